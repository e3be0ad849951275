/** Reads keys and passphrases from files, standard input and the terminal. */
import { Buffer } from 'node:buffer';
import { createReadStream } from 'node:fs';
import { realpath, stat } from 'node:fs/promises';
import { join, resolve, sep } from 'node:path';
import type { NewSlot } from '../../base/crypto/key-slots.js';
import { Secret } from '../../base/crypto/secret.js';
import { asOperatingError, ignoreFailure, OperatingError, orElse, refuse } from '../../base/errors.js';
import { MiB } from '../../base/limits.js';
import { nativeIo } from '../../base/native/native-io.js';
import { shellWord } from '../../base/printable.js';
import type { PoolDefinition } from '../../pool/config/pool-definition.js';
import type { KeyContext } from './key-context.js';

/** The name of a key file that means standard input. */
export const STANDARD_INPUT = '-';
/** A longer file was probably named by mistake, and a device such as /dev/urandom has no end. */
const KEY_FILE_BYTES_MAX = 1 * MiB;
/** A shorter passphrase gets a warning. */
const SHORT_PASSPHRASE_BYTES = 12;

/**
 * Returns the content of a key file, which may be empty. It may also be a pipe.
 * @param what how an error message names the file
 * @throws OperatingError EINVAL if it is too large, or the error of a failed read
 */
export async function readSecretFile(file: string, what = 'the key file'): Promise<Secret> {
  nativeIo().forbidCoreDumps();
  const path = file === STANDARD_INPUT ? undefined : resolve(file);
  const pieces: Buffer[] = [];
  let bytes = 0;
  try {
    const input: AsyncIterable<Buffer> = path === undefined ? process.stdin : createReadStream(path);
    for await (const piece of input) {
      pieces.push(piece);
      bytes += piece.length;
      if (bytes > KEY_FILE_BYTES_MAX) break;
    }
  } catch (thrown) {
    const { code, message } = asOperatingError(thrown);
    if (code === 'ENOENT') throw new OperatingError(code, `${what} does not exist`, { path });
    if (code === 'EISDIR') throw new OperatingError('EINVAL', `${what} is a directory`, { path });
    throw new OperatingError(code, `${what} cannot be read: ${message}`, { path });
  }
  if (bytes > KEY_FILE_BYTES_MAX) throw new OperatingError('EINVAL', `${what} is larger than 1 MiB`, { path });
  return new Secret(Buffer.concat(pieces));
}

/** Whether the key is typed: no file is named, or it is standard input and that is a terminal. */
export function isTyped({ output }: KeyContext, file: string | undefined): file is undefined {
  return file === undefined || (file === STANDARD_INPUT && output.interactive);
}

/** Works like `readSecretFile`, but refuses an empty file, and warns if other users can read it. */
export async function readKeyFile({ output }: KeyContext, file: string): Promise<Secret> {
  const secret = await readSecretFile(file);
  if (file === STANDARD_INPUT && secret.length === 0) refuse('EINVAL', 'standard input holds no key');
  if (secret.length === 0) throw new OperatingError('EINVAL', 'the key file is empty', { path: resolve(file) });
  const found = file === STANDARD_INPUT ? undefined : await stat(file).catch(ignoreFailure);
  if (found?.isFile() === true && (found.mode & 0o044) !== 0) {
    output.warning(`other users can read the key file. Protect it: chmod 600 ${shellWord(resolve(file))}`);
  }
  return secret;
}

/** @throws OperatingError EACCES if nothing is entered */
export async function askPassphrase({ output }: KeyContext, question: string): Promise<Secret> {
  nativeIo().forbidCoreDumps();
  const secret = new Secret((await output.askSecret(question)) ?? '');
  if (secret.length === 0) refuse('EACCES', 'no passphrase was entered', 'Nothing was changed.');
  return secret;
}

/** The places of a pool where a key file must not lie. */
interface PoolPlaces {
  /** Those of its disks and witnesses. */
  readonly directories: readonly string[];
  readonly mountpoint?: string | null;
}

/**
 * Refuses a key file inside the pool or one of its disks' directories, and warns of one on the same file system as a
 * disk.
 * @throws OperatingError EINVAL
 */
export async function checkKeyFilePlace(
  { output }: KeyContext,
  file: string,
  { directories, mountpoint }: PoolPlaces,
): Promise<void> {
  const found = file === STANDARD_INPUT ? undefined : await stat(file).catch(ignoreFailure);
  if (found?.isFile() !== true) return;
  const path = await realpath(file).catch(orElse(resolve(file)));
  const isBelow = async (directory: string): Promise<boolean> => {
    const realDirectory = await realpath(directory).catch(orElse(resolve(directory)));
    return path.startsWith(join(realDirectory, sep));
  };
  const hint = 'Keep the key file on another device.';
  if (typeof mountpoint === 'string' && (await isBelow(mountpoint))) {
    throw new OperatingError('EINVAL', 'the key file is inside the pool that it would unlock', { path, hint });
  }

  let sharing: string | undefined;
  for (const directory of directories) {
    if (await isBelow(directory)) {
      throw new OperatingError('EINVAL', 'the key file is on a disk of the pool, and would be stolen with it', {
        path,
        hint,
      });
    }
    const disk = await stat(directory).catch(ignoreFailure);
    if (disk?.dev === found.dev) sharing ??= directory;
  }
  if (sharing !== undefined) {
    output.warning(
      `the key file is on the same file system as ${sharing}, so that device alone reveals the key. ${hint}`,
    );
  }
}

/**
 * Reads a new key from `file`, or asks twice for a new passphrase.
 * @param option the option that names the file, for the error without a terminal
 */
export async function readNewSecret(
  context: KeyContext,
  file: string | undefined,
  option: string,
  places: PoolPlaces,
): Promise<{ readonly secret: Secret; readonly kind: 'passphrase' | 'key-file' }> {
  let secret: Secret;
  if (isTyped(context, file)) {
    secret = await askTwice(context, option);
  } else {
    secret = await readKeyFile(context, file);
    await checkKeyFilePlace(context, file, places);
  }
  if (secret.plain().length < SHORT_PASSPHRASE_BYTES) {
    context.output.warning('this key is short, so it can be guessed from a stolen disk.');
  }
  return { secret, kind: file === undefined || file === STANDARD_INPUT ? 'passphrase' : 'key-file' };
}

async function askTwice(context: KeyContext, option: string): Promise<Secret> {
  if (!context.output.interactive) {
    throw new OperatingError('EINVAL', 'there is no terminal on which to ask for the new passphrase', {
      hint: `Give ${option} FILE, or pipe the passphrase to ${option} -`,
    });
  }
  const secret = await askPassphrase(context, 'New passphrase: ');
  const repeated = await askPassphrase(context, 'Repeat the new passphrase: ');
  if (secret.reveal().equals(repeated.reveal())) return secret;
  return refuse('EINVAL', 'the two passphrases differ', 'Nothing was changed. Run the command again.');
}

/**
 * Reads a password from `file`, or from the terminal. Space around it is dropped.
 * @param option the option that names the file
 */
export async function readPassword(
  context: KeyContext,
  file: string | undefined,
  option: string,
  asks: 'once' | 'twice',
): Promise<string> {
  if (!isTyped(context, file)) {
    const secret = await readSecretFile(file, `the file of ${option}`);
    return secret.reveal().toString().trim();
  }
  const { output } = context;
  if (!output.interactive) {
    refuse('EINVAL', 'there is no terminal on which to ask for the password', `Give ${option} FILE.`);
  }
  const password = (await output.askSecret(asks === 'once' ? 'Password of the account: ' : 'New password: ')) ?? '';
  if (asks === 'twice' && password !== (await output.askSecret('Repeat the new password: '))) {
    refuse('EINVAL', 'the two passwords differ');
  }
  return password.trim();
}

export const REMEMBER_HELP =
  "store the key file's path in the pool's definition, so that later commands need no --key-file";

/** These paths name something else in each process. */
const PER_PROCESS_PATH = /^\/(dev\/(fd\/|stdin$)|proc\/)/;

/**
 * Returns the absolute path of a key file that a definition is to name.
 * @throws OperatingError EINVAL unless later commands can read it too
 */
export async function pathToRemember(file: string | undefined): Promise<string> {
  const path = file === undefined || file === STANDARD_INPUT ? undefined : resolve(file);
  if (path !== undefined && !PER_PROCESS_PATH.test(path)) {
    // A missing file is reported when it is read.
    const found = await stat(path).catch(ignoreFailure);
    if (found === undefined || found.isFile()) return path;
  }
  return refuse('EINVAL', 'only the path of a regular key file can be remembered', 'Give --key-file FILE.');
}

export function printRecoveryKey(
  output: { line(text?: string): void; paragraph(text: string): void },
  recoveryKey: string,
): void {
  output.line();
  output.line(`Recovery key: ${recoveryKey}`);
  output.line();
  output.paragraph(
    'Write it down and keep it away from the disks. It is shown only now, and unlocks the pool like a passphrase. ' +
      'If all keys are lost, so is the data.',
  );
}

/** Returns the secrets for the first key slots of a new pool or cluster. */
export async function firstSecrets(
  context: KeyContext,
  recoveryKey: string,
  directories: readonly string[],
): Promise<Omit<NewSlot, 'number'>[]> {
  return [
    await readNewSecret(context, context.keyFile, '--key-file', { directories }),
    { kind: 'recovery', secret: new Secret(recoveryKey) },
  ];
}

export function placesOf({ members, lastMountpoint }: PoolDefinition): PoolPlaces {
  return { directories: members.map(({ directory }) => directory), mountpoint: lastMountpoint };
}
