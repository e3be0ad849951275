/**
 * Reads the kernel's mount table, /proc/self/mountinfo. This touches no mounted file system, so a dead mount cannot
 * block it.
 */
import { Buffer } from 'node:buffer';
import { readFile, realpath } from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';
import { crashOnBug, OperatingError } from '../../base/errors.js';
import { ignoreAbsent } from '../../base/expected-errors.js';

/** The part of our mounts' type after the dot. */
export const MOUNT_SUBTYPE = 'ostraka';
/** The type of a mount without a block device. */
export const MOUNT_TYPE = `fuse.${MOUNT_SUBTYPE}`;
/** The type of a mount with one (block-device.ts). */
export const BLOCK_MOUNT_TYPE = `fuseblk.${MOUNT_SUBTYPE}`;

export interface MountEntry {
  /** The kernel's mount id. It is unique among current mounts, and does not change with the path. */
  readonly id: string;
  readonly parentId: string;
  /** The directory of the file system that is mounted. */
  readonly root: string;
  /** The mounts of a peer group pass mounts and unmounts on to each other and to their slaves. */
  readonly peerGroup: string | undefined;
  readonly isSlave: boolean;
  readonly mountpoint: string;
  /** The file system's major:minor. */
  readonly device: string;
  readonly type: string;
  /** What was mounted: a device, or the name of a pool. */
  readonly source: string;
  /** The kernel's flags for this mount, such as "rw,nosuid,nodev". */
  readonly flags: string;
  /** The options of the file system itself. */
  readonly options: string;
}

/** True if the mount is that of a pool. */
export function isPoolMount(mount: MountEntry | undefined): boolean {
  return mount?.type === MOUNT_TYPE || mount?.type === BLOCK_MOUNT_TYPE;
}

/** The table writes white space and backslashes as three octal digits. */
function unescaped(text: string): string {
  return text.replace(/\\([0-7]{3})/g, (_, digits: string) => String.fromCharCode(parseInt(digits, 8)));
}

/**
 * Parses the table, decoded as latin1. Mounts are in order of creation, so the last one at a path is the visible one.
 */
export function parseMountTable(table: string): MountEntry[] {
  const entries: MountEntry[] = [];
  for (const line of table.split('\n')) {
    const fields = line.split(' ');
    const dash = fields.indexOf('-', 6);
    const [type, source = '', options = ''] = fields.slice(dash + 1);
    const [id = '', parentId = '', device, root = '', path, flags = ''] = fields;
    if (device === undefined || path === undefined || type === undefined) continue;
    const text = (field: string): string => Buffer.from(unescaped(field), 'latin1').toString('utf8');
    const tag = (name: string): string | undefined => fields.slice(6, dash).find((field) => field.startsWith(name));
    const propagation = { peerGroup: tag('shared:'), isSlave: tag('master:') !== undefined };
    const texts = { root: text(root), mountpoint: text(path), source: text(source) };
    entries.push({ id, parentId, ...texts, ...propagation, device, type, flags, options });
  }
  return entries;
}

/**
 * Returns the path in the form that the mount table uses. Symbolic links are resolved only in the parent directory,
 * because the last component may be a dead mount.
 * @throws OperatingError ENOENT if the parent directory cannot be resolved, for whatever reason. A pool must stay
 *   usable if its last mount point lies in a directory that has failed or that the user may no longer enter.
 */
export async function tablePath(path: string): Promise<string> {
  const absolute = resolve(path);
  try {
    return absolute === '/' ? absolute : join(await realpath(dirname(absolute)), basename(absolute));
  } catch (thrown) {
    crashOnBug(thrown);
    throw new OperatingError('ENOENT', `cannot find the directory ${dirname(absolute)}`, { path, cause: thrown });
  }
}

export async function mountTable(): Promise<MountEntry[]> {
  return parseMountTable(await readFile('/proc/self/mountinfo', 'latin1'));
}

/**
 * Returns a mount's current path, which changes if a parent directory is renamed, or undefined if it is unmounted or
 * covered.
 */
export async function currentMountPath(mount: MountEntry | undefined): Promise<string | undefined> {
  const table = await mountTable();
  const place = table.find(({ id, device }) => id === mount?.id && device === mount.device)?.mountpoint;
  return table.findLast(({ mountpoint }) => mountpoint === place)?.id === mount?.id ? place : undefined;
}

/** Returns the mount that holds an absolute path without symbolic links. */
export function findMountOfPath(table: readonly MountEntry[], path: string): MountEntry | undefined {
  const above = table.filter(({ mountpoint }) => join(path, '/').startsWith(join(mountpoint, '/')));
  return above.sort((a, b) => a.mountpoint.length - b.mountpoint.length).at(-1);
}

/** Whether the path's file system loses its content at a reboot. */
export function isInMemory(table: readonly MountEntry[], path: string): boolean {
  const type = findMountOfPath(table, path)?.type;
  return type === 'tmpfs' || type === 'ramfs';
}

/** All mounts at exactly this path, the visible one last. */
export async function listMountsAtPath(path: string): Promise<MountEntry[]> {
  const wanted = await tablePath(path);
  return (await mountTable()).filter((entry) => entry.mountpoint === wanted);
}

/** Works like `listMountsAtPath` for a stored path, whose parent may have been renamed or removed since. */
export async function listMountsAtStoredPath(path: string): Promise<MountEntry[]> {
  const mounts = await listMountsAtPath(path).catch(ignoreAbsent);
  return mounts ?? [];
}

/** The kernel's own form of a mount's device number, which names its connection below /sys/fs/fuse. */
export function mountNumber({ device }: MountEntry): number {
  const [major = 0, minor = 0] = device.split(':').map(Number);
  return major * 2 ** 20 + minor;
}

/** Returns the source of the mount of this kind and device number (st_dev), or undefined if there is none. */
export async function sourceOfDevice(
  isOfKind: (mount: MountEntry) => boolean,
  device: number,
): Promise<string | undefined> {
  const text = `${(device >>> 8) & 0xfff}:${(device & 0xff) | ((device >>> 12) & 0xfff00)}`;
  return (await mountTable()).find((entry) => isOfKind(entry) && entry.device === text)?.source;
}
