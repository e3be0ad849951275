/**
 * Creates files and directories so that root leaves nothing in a user's configuration and state directories that the
 * user cannot open. In the directory of another user, root gives a new entry to that user. Everywhere else, these
 * functions change no owner.
 *
 * The user controls every name in such a directory. Root therefore works through a descriptor of it, follows no link in
 * it, and changes the owner only of what it has just created. An entry gets its name after its owner, so a killed
 * process leaves nothing that is in the way.
 */
import { constants, link, mkdir, open, readdir, rename, rm, rmdir, stat, type FileHandle } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { asOperatingError, OperatingError, orElse } from './errors.js';
import { ignoreAbsent, ignoreOptionalStep, ignoreReportedElsewhere } from './expected-errors.js';

const { O_APPEND, O_CREAT, O_DIRECTORY, O_NOFOLLOW, O_NONBLOCK, O_WRONLY } = constants;

interface Owner {
  readonly uid: number;
  readonly gid: number;
}

let temporaries = 0;

const pathOf = ({ fd }: FileHandle): string => `/proc/self/fd/${fd}`;

function beside(path: string): string {
  temporaries++;
  return join(dirname(path), `.ostraka-${process.pid}-${temporaries}`);
}

/** Returns false also if the path cannot be examined. */
export function exists(path: string): Promise<boolean> {
  return stat(path).then(() => true, orElse(false));
}

/**
 * Works like `exists`, for a caller that would replace or delete something after a wrong "no".
 * @throws OperatingError
 */
export async function existsOrThrow(path: string): Promise<boolean> {
  const stats = await stat(path).catch(ignoreAbsent);
  return stats !== undefined;
}

/** Returns the owner of a path if this process is root's and the path is another user's. */
export async function otherOwner(path: string): Promise<Owner | undefined> {
  const found = process.geteuid?.() === 0 ? await stat(path).catch(ignoreReportedElsewhere) : undefined;
  return found?.uid === 0 ? undefined : found;
}

/**
 * Calls `use` only if `path` is in another user's directory. It passes a path that stays in that directory, whatever is
 * renamed.
 */
async function forOwner<T>(path: string, use: (pinned: string, owner: Owner) => Promise<T>): Promise<T | undefined> {
  if ((await otherOwner(dirname(path))) === undefined) return undefined;
  await using parent = await open(dirname(path), O_DIRECTORY);
  try {
    const owner = await parent.stat();
    if (owner.uid === 0) throw new OperatingError('ESTALE', 'the directory was replaced', { path });
    return await use(join(pathOf(parent), basename(path)), owner);
  } catch (thrown) {
    const { code, message } = asOperatingError(thrown);
    throw new OperatingError(code, message.replaceAll(pathOf(parent), dirname(path)), { path, cause: thrown });
  }
}

async function createAs(path: string, mode: number, { uid, gid }: Owner): Promise<FileHandle> {
  const file = await open(path, 'wx', mode);
  // Some file systems have no owners.
  await file.chown(uid, gid).catch(ignoreOptionalStep);
  return file;
}

/** Opens a new file that the caller will rename. It replaces what an earlier process has left at this path. */
export async function createTemporary(path: string, mode: number): Promise<FileHandle> {
  await rm(path, { force: true });
  return (await forOwner(path, (pinned, owner) => createAs(pinned, mode, owner))) ?? open(path, 'wx', mode);
}

/**
 * In another user's directory, creates an empty private file unless it exists. If that fails, the caller's own open
 * reports the cause.
 */
export async function prepareFile(path: string): Promise<void> {
  await forOwner(path, async (pinned, owner) => {
    if (await exists(pinned)) return;
    const temporary = beside(pinned);
    const created = await createAs(temporary, 0o600, owner);
    await created.close();
    await link(temporary, pinned).finally(() => rm(temporary));
  }).catch(ignoreOptionalStep);
}

/** Opens a private file for appending, and creates it if necessary. */
export async function openToAppend(path: string, flags = O_WRONLY | O_APPEND | O_CREAT): Promise<FileHandle> {
  await prepareFile(path);
  const opened = await forOwner(path, async (pinned, owner) => {
    const file = await open(pinned, flags | O_NOFOLLOW | O_NONBLOCK, 0o600);
    const { uid, nlink } = await file.stat();
    if (uid === owner.uid || nlink === 1) return file;
    await file.close();
    throw new OperatingError('EACCES', "this is a hard link to another user's file", { path });
  });
  return opened ?? open(path, flags, 0o600);
}

/** Creates a private directory and its parents, unless it exists. */
export async function makePrivateDirectory(path: string): Promise<void> {
  if (!(await exists(dirname(path)))) await makePrivateDirectory(dirname(path));
  await forOwner(path, async (pinned, { uid, gid }) => {
    if (await exists(pinned)) return;
    const temporary = beside(pinned);
    await mkdir(temporary, 0o700);
    const made = await open(temporary, O_DIRECTORY | O_NOFOLLOW);
    try {
      // The user may have renamed another directory to this name.
      if ((await readdir(pathOf(made))).length === 0) await made.chown(uid, gid).catch(ignoreOptionalStep);
    } finally {
      await made.close();
    }
    if (await exists(pinned)) await rmdir(temporary);
    else await rename(temporary, pinned);
  }).catch(ignoreOptionalStep);
  await mkdir(path, { recursive: true, mode: 0o700 });
}
