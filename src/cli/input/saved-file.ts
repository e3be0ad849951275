/** Reads the files that people save and name to a command: documents, passwords, tokens and keys. */
import { Buffer } from 'node:buffer';
import { createReadStream } from 'node:fs';
import { resolve } from 'node:path';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import { MiB } from '../../base/limits.js';
import { nativeIo } from '../../base/native/native-io.js';
import { decodeText, trimInvisible } from '../../base/values/text.js';
import { expandHome } from './typed-paths.js';

/** The name of a file that means standard input. */
export const STANDARD_INPUT = '-';
/** A longer file was probably named by mistake, and a device such as /dev/urandom has no end. */
const FILE_BYTES_MAX = 1 * MiB;

/**
 * Returns the absolute path of a file argument, or undefined for standard input. It accepts the AWS CLI's file://
 * before a path.
 */
export const pathOfFile = (file: string): string | undefined =>
  file === STANDARD_INPUT ? undefined : resolve(expandHome(file.replace(/^file:\/\//, '')));

/**
 * Reads a file, a pipe or standard input, and stops once it has more than `bytesMax`.
 * @param what how an error names the file, such as "the key file"
 */
export async function readLimited(file: string, what: string, bytesMax: number): Promise<Buffer> {
  const path = pathOfFile(file);
  const pieces: Buffer[] = [];
  let bytes = 0;
  try {
    const input: AsyncIterable<Buffer> = path === undefined ? process.stdin : createReadStream(path);
    for await (const piece of input) {
      pieces.push(piece);
      bytes += piece.length;
      if (bytes > bytesMax) break;
    }
  } catch (thrown) {
    const { code, message } = asOperatingError(thrown);
    if (code === 'ENOENT') throw new OperatingError(code, `${what} does not exist`, { path });
    if (code === 'EISDIR') throw new OperatingError('EINVAL', `${what} is a directory`, { path });
    throw new OperatingError(code, `${what} cannot be read: ${message}`, { path });
  }
  return Buffer.concat(pieces);
}

/** Reads a file that may hold a secret. @throws OperatingError EINVAL if it is too large, or the error of the read */
export async function readSavedBytes(file: string, what: string): Promise<Buffer> {
  nativeIo().forbidCoreDumps();
  const bytes = await readLimited(file, what, FILE_BYTES_MAX);
  if (bytes.length <= FILE_BYTES_MAX) return bytes;
  throw new OperatingError('EINVAL', `${what} is larger than 1 MiB`, { path: pathOfFile(file) });
}

/** Throws the error for a file whose encoding is not supported. */
export function refuseEncoding(file: string, what: string): never {
  throw new OperatingError('EINVAL', `${what} is not text in UTF-8, or in UTF-16 with a byte order mark`, {
    path: pathOfFile(file),
    hint: 'Save it as UTF-8.',
  });
}

/** Reads a text file. @throws OperatingError EINVAL if its encoding is not supported */
export async function readSavedText(file: string, what: string): Promise<string> {
  return decodeText(await readSavedBytes(file, what)) ?? refuseEncoding(file, what);
}

/** What tools leave in the place of a secret until it is decrypted or filled in, with the name of the tool. */
const STAND_INS: readonly (readonly [RegExp, string])[] = [
  [/^.GITCRYPT/s, 'git-crypt'],
  [/ENC\[(AES256_GCM|PKCS7|GPG),/, 'sops or eyaml'],
  [/^(age-encryption\.org\/|-----BEGIN AGE ENCRYPTED)/, 'age'],
  [/^-----BEGIN PGP MESSAGE/, 'GnuPG'],
  [/^\$ANSIBLE_VAULT;/, 'Ansible Vault'],
  [/^(Salted__|U2FsdGVkX1)/, 'OpenSSL or transcrypt'],
  [/^version https:\/\/git-lfs/, 'Git LFS'],
  [/^(op:\/\/|ref\+\w+:\/\/)/, 'a secret manager'],
  [/^(\$\{\w+\}|\$?\{\{.*\}\})\s*$/, 'a template'],
  [/^(undefined|<(no value|sensitive|redacted|secret)>|\[object Object\]|\*{8,})\s*$/i, 'a program that lacks it'],
];

/**
 * Refuses a text that only stands in for a secret.
 * @throws OperatingError EINVAL if the text is an encrypted secret, or a reference to one
 */
export function refuseSecretPlaceholder(text: string, what: string, path?: string): void {
  const [, tool] = STAND_INS.find(([pattern]) => pattern.test(text)) ?? [];
  if (tool === undefined) return;
  throw new OperatingError('EINVAL', `${what} does not hold a secret, but what ${tool} keeps in its place`, {
    path,
    hint: 'Decrypt it, or fill it in.',
  });
}

/**
 * Reads a password, token or URL, without the space around it.
 * @throws OperatingError EINVAL if it is blank, or plainly something else
 */
export async function readSecretText(file: string, what: string): Promise<string> {
  const bytes = await readSavedBytes(file, what);
  refuseSecretPlaceholder(bytes.toString('latin1'), what, pathOfFile(file));
  const text = decodeText(bytes) ?? refuseEncoding(file, what);
  const secret = trimInvisible(text).replaceAll('\r\n', '\n');
  refuseSecretPlaceholder(secret, what, pathOfFile(file));
  if (secret === '') throw new OperatingError('EINVAL', `${what} is empty`, { path: pathOfFile(file) });
  return secret;
}
