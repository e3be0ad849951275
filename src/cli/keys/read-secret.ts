/** Reads keys and passphrases from files, standard input and the terminal. */
import { realpath, stat } from 'node:fs/promises';
import { join, resolve, sep } from 'node:path';
import { listPoolMounts } from '../../admin/client/pool-mounts.js';
import type { NewSlot } from '../../base/crypto/key-slots.js';
import { Secret } from '../../base/crypto/secret.js';
import { OperatingError, orElse, refuse } from '../../base/errors.js';
import { nativeIo } from '../../base/native/native-io.js';
import { shellWordForMessage } from '../../base/printable.js';
import type { Folders } from '../../pool/config/folders.js';
import type { PoolDefinition } from '../../pool/config/pool-definition.js';
import { readSavedBytes, readSecretText, STANDARD_INPUT } from '../input/saved-file.js';
import type { KeyContext } from './key-context.js';
import { ignoreAsUnknown, ignoreReportedElsewhere } from '../../base/expected-errors.js';

/** A shorter passphrase gets a warning. */
const SHORT_PASSPHRASE_BYTES = 12;

/** Returns the content of a key file, which may be empty. It may also be a pipe. */
export async function readSecretFile(file: string): Promise<Secret> {
  return new Secret(await readSavedBytes(file, 'the key file'));
}

/** Whether the key is typed: no file is named, or it is standard input and that is a terminal. */
export function isTyped({ output }: KeyContext, file: string | undefined): file is undefined {
  return file === undefined || (file === STANDARD_INPUT && output.interactive);
}

/** Warns if other users can read a file that holds a secret. */
export async function warnOfReaders({ output }: KeyContext, file: string): Promise<void> {
  const found = file === STANDARD_INPUT ? undefined : await stat(file).catch(ignoreAsUnknown);
  if (found?.isFile() === true && (found.mode & 0o044) !== 0) {
    output.warning(`other users can read the key file. Protect it: chmod 600 ${shellWordForMessage(resolve(file))}`);
  }
}

function refuseEmptyKey(file: string): never {
  if (file === STANDARD_INPUT) refuse('EINVAL', 'standard input holds no key');
  throw new OperatingError('EINVAL', 'the key file is empty', { path: resolve(file) });
}

/** Reads a key that is to open something. Earlier releases made slots for blank keys, so those get only a warning. */
export async function readKeyFile(context: KeyContext, file: string): Promise<Secret> {
  const secret = await readSecretFile(file);
  if (secret.length === 0) refuseEmptyKey(file);
  if (secret.isBlank) context.output.warning('the key file is blank. If it is the right key, change it now.');
  await warnOfReaders(context, file);
  return secret;
}

/** Reads a key that is to protect something. @throws OperatingError EINVAL if it is blank */
export async function readNewKeyFile(context: KeyContext, file: string): Promise<Secret> {
  const secret = await readSecretFile(file);
  if (secret.isBlank) refuseEmptyKey(file);
  await warnOfReaders(context, file);
  return secret;
}

/** Asks for a passphrase on the terminal, without showing it. @throws OperatingError EACCES if nothing is entered */
export async function askPassphrase({ output }: KeyContext, question: string): Promise<Secret> {
  nativeIo().forbidCoreDumps();
  const secret = new Secret((await output.askSecret(question)) ?? '');
  if (secret.length === 0) refuse('EACCES', 'no passphrase was entered', 'Nothing was changed.');
  return secret;
}

/** The places of a pool where a key file must not lie. */
interface PoolPlaces {
  /** The directories of the pool's disks and witnesses. */
  readonly directories: readonly string[];
  /** The present or last mount points of the pool, or of its cluster. */
  readonly mountpoints?: readonly string[];
}

/**
 * Refuses a key file inside the pool or one of its disks' directories, and warns of one on the same file system as a
 * disk.
 * @throws OperatingError EINVAL
 */
export async function checkKeyFilePlace(
  { output }: KeyContext,
  file: string,
  { directories, mountpoints = [] }: PoolPlaces,
): Promise<void> {
  const found = file === STANDARD_INPUT ? undefined : await stat(file).catch(ignoreAsUnknown);
  if (found?.isFile() !== true) return;
  const path = await realpath(file).catch(orElse(resolve(file)));
  const isBelow = async (directory: string): Promise<boolean> => {
    const realDirectory = await realpath(directory).catch(orElse(resolve(directory)));
    return path.startsWith(join(realDirectory, sep));
  };
  const hint = 'Keep the key file on another device.';
  for (const mountpoint of mountpoints) {
    if (!(await isBelow(mountpoint))) continue;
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
    const disk = await stat(directory).catch(ignoreAsUnknown);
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
    secret = await readNewKeyFile(context, file);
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
  if (secret.isBlank) refuse('EINVAL', 'the passphrase is blank', 'Nothing was changed.');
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
  if (!isTyped(context, file)) return readSecretText(file, `the file of ${option}`);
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

/** Matches the paths that name something else in each process. */
const PER_PROCESS_PATH = /^\/(dev\/(fd\/|stdin$)|proc\/)/;

/**
 * Returns the absolute path of a key file that a definition is to name.
 * @throws OperatingError EINVAL unless later commands can read it too
 */
export async function pathToRemember(file: string | undefined): Promise<string> {
  const path = file === undefined || file === STANDARD_INPUT ? undefined : resolve(file);
  if (path !== undefined && !PER_PROCESS_PATH.test(path)) {
    // A missing file is reported when it is read.
    const found = await stat(path).catch(ignoreReportedElsewhere);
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

export const diskDirectories = ({ members }: PoolDefinition): string[] => members.map(({ directory }) => directory);

/** Returns the directories of a pool's disks, and its mount points. */
export async function listPoolPlaces(folders: Folders, definition: PoolDefinition): Promise<Required<PoolPlaces>> {
  const mounts = await listPoolMounts(folders, definition);
  return { directories: diskDirectories(definition), mountpoints: mounts.map(({ mountpoint }) => mountpoint) };
}
