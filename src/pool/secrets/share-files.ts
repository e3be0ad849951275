/**
 * The places that hold the shares of a pool's key for secrets, and the format of their files. README.md in the parent
 * folder has the design. A share is one piece of the key, which by itself reveals nothing of it.
 */
import { Buffer } from 'node:buffer';
import { open } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { POSITION_MAX } from '../../base/crypto/key-shares.js';
import { asOperatingError, isErrno } from '../../base/errors.js';
import { replacePrivateFile, type Folders } from '../config/folders.js';
import type { Disk } from '../../data/disk/device/disk.js';
import { readWhole } from '../../data/disk/device/media.js';
import { openNativeDirectory } from '../../data/disk/device/native-disk.js';
import type { PoolMember } from '../../data/disk/identity/membership.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';

/** The largest file of key shares. A pool gets a further key only after it has lost one, and 48 shares fit. */
const SHARE_FILE_BYTES_MAX = 4096;
const SHARE_FILE = 'ostraka.share';
/**
 * The name of the file that holds the machine's share, on the disks of a pool that must open with one disk and no
 * machine.
 */
const SECOND_FILE = 'ostraka.share2';

/** The shares of one place, by the ids of their keys. */
export type Shares = ReadonlyMap<string, Buffer>;

/** A file with shares, on a disk or on the machine. */
export interface ShareFile {
  /** Names the place in messages. */
  readonly name: string;
  /** @throws OperatingError ENOENT */
  read(): Promise<Buffer>;
  /** Replaces the file atomically and durably. @throws OperatingError */
  write(text: string): Promise<void>;
  /** Identifies the file system of the machine's file, as `Capacity.fileSystem` does. */
  fileSystem?(): Promise<string | undefined>;
  /** The machine may be replaced at any time, as a container is. */
  readonly isTemporary?: boolean;
}

/** A file with shares, and the position that says which share of each key belongs in it. */
export interface SharePlace extends ShareFile {
  readonly position: number;
}

/**
 * The position of the share that the machine holds. The machine and all witnesses have the same share, because a
 * witness may be on the system disk.
 */
export const MACHINE_POSITION = POSITION_MAX;

/** Returns the path of the machine's shares, in the configuration directory. */
export const machineSharePath = (folders: Folders, poolId: string): string => join(folders.config, `${poolId}.share`);

export function machineShareFile(path: string): ShareFile {
  const fail = (thrown: unknown): never => {
    throw asOperatingError(thrown, { path });
  };
  const read = async (): Promise<Buffer> => {
    const file = await open(path);
    const { buffer, bytesRead } = await file.read(Buffer.alloc(SHARE_FILE_BYTES_MAX)).finally(() => file.close());
    return buffer.subarray(0, bytesRead);
  };
  const identify = async (): Promise<string | undefined> => {
    const directory = await openNativeDirectory(dirname(path));
    return (await directory.capacity().finally(() => directory.close())).fileSystem;
  };
  let identified: Promise<string | undefined> | undefined;
  return {
    name: path,
    read: () => read().catch(fail),
    write: (text) => replacePrivateFile(path, text).catch(fail),
    fileSystem: () => (identified ??= identify().catch(ignoreAsUnknown)),
  };
}

async function replaceFile(disk: Disk, name: string, text: string): Promise<void> {
  const temporary = `${name}.new`;
  if ((await disk.list('')).includes(temporary)) await disk.unlink(temporary);
  const file = await disk.open(temporary, { create: true, write: true });
  try {
    await file.write(0, [Buffer.from(text)]);
    await file.sync();
  } finally {
    await file.close();
  }
  await disk.rename(temporary, name);
  await disk.syncDirectory('');
}

function fileOn(disk: Disk, name: string): ShareFile {
  return {
    name: disk.directory,
    read: () => readWhole(disk, name, SHARE_FILE_BYTES_MAX),
    write: (text) => replaceFile(disk, name, text),
  };
}

/** Returns the place of a member's own share. */
export function diskPlace({ role, number }: PoolMember, disk: Disk): SharePlace {
  return {
    ...fileOn(disk, SHARE_FILE),
    position: role === 'witness' ? MACHINE_POSITION : 1 + ((number - 1) % (MACHINE_POSITION - 1)),
  };
}

/** Returns a second file on a disk, which holds the share of MACHINE_POSITION. */
export function secondPlace(disk: Disk): SharePlace {
  return { ...fileOn(disk, SECOND_FILE), name: join(disk.directory, SECOND_FILE), position: MACHINE_POSITION };
}

export async function removeShares(disk: Disk, which: 'all' | 'second' = 'all'): Promise<void> {
  const files = which === 'all' ? [SHARE_FILE, SECOND_FILE] : [SECOND_FILE];
  const found = (await disk.list('')).filter((name) => files.includes(name.replace(/\.new$/, '')));
  for (const name of found) await disk.unlink(name);
  if (which === 'all' || found.length > 0) await disk.syncDirectory('');
}

/** Drops a disk's file of shares from the page cache, so that the next read reaches the disk. */
export const dropShareCache = async (disk: Disk): Promise<void> => {
  const file = await disk.open(SHARE_FILE);
  await file.dropCache().finally(() => file.close());
};

/** Reads the shares in a file. A missing file has no shares, and a damaged line is left out. @throws OperatingError */
export async function readShares(file: ShareFile): Promise<Shares> {
  const bytes = await file.read().catch((error: unknown) => {
    if (!isErrno(error, 'ENOENT')) throw error;
    return Buffer.alloc(0);
  });
  const lines = bytes.toString('latin1').matchAll(/^([\da-f]{16}) ([\da-f]{66})\r?$/gm);
  return new Map([...lines].map(([, id = '', share = '']) => [id, Buffer.from(share, 'hex')]));
}

export function writeShares(file: ShareFile, shares: Shares): Promise<void> {
  return file.write(
    [...shares]
      .map(([id, share]) => `${id} ${share.toString('hex')}\n`)
      .join('')
      .slice(0, SHARE_FILE_BYTES_MAX),
  );
}
