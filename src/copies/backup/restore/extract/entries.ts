/**
 * The calls with which an extraction changes a file system. Each takes an open directory and one name, and follows no
 * symbolic link, so neither a name nor a link leads out of that directory. Names have one character for each byte.
 */
import type { Buffer } from 'node:buffer';
import { closeSync, constants, write, writeSync } from 'node:fs';
import { opendir } from 'node:fs/promises';
import { getSystemErrorMap, promisify } from 'node:util';
import { errnoName, type ErrnoName, OperatingError } from '../../../../base/errors.js';
import { nativeIo } from '../../../../base/native/native-io.js';
import { isDirectory, S_IFDIR } from '../../../../engine/namespace/api/modes.js';

const { O_CREAT, O_DIRECTORY, O_EXCL, O_RDONLY, O_WRONLY } = constants;
const DESCRIPTIONS = getSystemErrorMap();
const writeAsync = promisify(write);

export const PRIVATE_MODE = 0o700;

/** A name in an open directory. With the empty name, it is the open file or directory itself. */
export interface DescriptorEntry {
  readonly fd: number;
  readonly name: string;
}

/** Whether the status of a native call, which is a negative errno on failure, is one of these errors. */
export const hasErrno = (status: number, ...codes: ErrnoName[]): boolean =>
  status < 0 && codes.includes(errnoName(-status));

export const lacksRoom = ({ code }: OperatingError): boolean => code === 'ENOSPC' || code === 'EDQUOT';

/** Returns the text for the negative errno of a native call. */
export const describeStatus = (status: number): string => DESCRIPTIONS.get(status)?.[1] ?? errnoName(-status);

/** Returns the result of a native call. @throws OperatingError */
export function succeeded(status: number): number {
  if (status < 0) throw new OperatingError(errnoName(-status), describeStatus(status));
  return status;
}

/** Returns a path for Node's own calls. */
export const descriptorPath = (fd: number): string => `/proc/self/fd/${fd}`;

export const entryExists = (fd: number, name: string): boolean => nativeIo().entryMode(fd, name) >= 0;

export function openDirectory(fd: number, name: string): number {
  return succeeded(nativeIo().openEntry(fd, name, O_RDONLY | O_DIRECTORY));
}

export function makeDirectoryEntry(fd: number, name: string): void {
  succeeded(nativeIo().makeEntry(fd, name, S_IFDIR, 0, ''));
}

/** Returns a descriptor, or the status of the failure. */
export function tryToCreateFile({ fd, name }: DescriptorEntry): number {
  return nativeIo().openEntry(fd, name, O_WRONLY | O_CREAT | O_EXCL);
}

export function createFile(fd: number, name: string): number {
  return succeeded(tryToCreateFile({ fd, name }));
}

export function writeToDescriptor(fd: number, data: Buffer, offset: number): void {
  for (let done = 0; done < data.length;) done += writeSync(fd, data, done, data.length - done, offset + done);
}

/** Works like `writeToDescriptor`, on a thread of Node's pool. */
export async function writeAllOnThread(fd: number, data: Buffer, offset: number): Promise<void> {
  for (let done = 0; done < data.length;) {
    const { bytesWritten } = await writeAsync(fd, data, done, data.length - done, offset + done);
    done += bytesWritten;
  }
}

export async function* readDirectoryNames(fd: number): AsyncGenerator<string, void, undefined> {
  for await (const { name } of await opendir(descriptorPath(fd), { encoding: 'latin1' })) yield name;
}

/** Removes an entry with all that lies below it, if it exists. */
export async function removeTree(fd: number, name: string): Promise<void> {
  const mode = nativeIo().entryMode(fd, name);
  if (hasErrno(mode, 'ENOENT')) return;
  const isFolder = isDirectory(succeeded(mode));
  if (isFolder) {
    nativeIo().setEntryMode(fd, name, PRIVATE_MODE);
    const own = openDirectory(fd, name);
    try {
      for await (const below of readDirectoryNames(own)) await removeTree(own, below);
    } finally {
      closeSync(own);
    }
  }
  succeeded(nativeIo().removeEntry(fd, name, isFolder));
}
