/**
 * Finds the physical devices below file systems, and the disks of a pool that share one. It reads only sysfs and the
 * mount table, so a disk that hangs cannot delay it.
 */
import { access, readdir, realpath } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { orElse } from '../../base/errors.js';
import { hostOfPrefix } from '../../base/net/host-access.js';
import { type MountEntry, findMountOfPath, sourceOfDevice } from '../../frontend/fuse/mount-table.js';
import { parseStoreAddress } from '../../data/disk/s3/address.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';

/** Encryption on LVM on RAID on partitions is four levels deep. The bound only guards against a cycle. */
const STACK_DEPTH_MAX = 16;
const BTRFS_PREFIX = 'btrfs-';

/** A disk with its file system and its zone, which decide with which others it fails. */
export interface PlacedDisk {
  readonly directory: string;
  /** As `Capacity.fileSystem` names it; undefined if the disk is not available. */
  readonly fileSystem: string | undefined;
  readonly zone: string | undefined;
}

const isStore = ({ directory }: PlacedDisk): boolean => directory.startsWith('s3://');

/** Returns the disks on each physical device or server. A disk may be on several. */
async function disksByDevice<T extends PlacedDisk>(disks: readonly T[], sysfs: string): Promise<Map<string, T[]>> {
  const groups = new Map<string, T[]>();
  // Amazon S3 spreads a bucket over several sites by itself.
  for (const disk of disks.filter(isStore)) {
    const { endpoint, cluster, prefix } = parseStoreAddress(disk.directory);
    // The endpoint with which a host has joined may belong to another one by now.
    const server = cluster === undefined ? endpoint : hostOfPrefix(prefix);
    if (server !== undefined) groups.getOrInsert(server, []).push(disk);
  }
  for (const fileSystem of new Set(disks.flatMap((disk) => (isStore(disk) ? [] : (disk.fileSystem ?? []))))) {
    const sharers = disks.filter((disk) => disk.fileSystem === fileSystem);
    const devices = await physicalDevices(fileSystem, sysfs);
    const groupNames = devices.length > 0 ? devices : [fileSystem];
    for (const device of groupNames) {
      groups.getOrInsert(device, []).push(...sharers);
    }
  }
  return groups;
}

/** Returns the numbers of the disks that fail together, in groups that may overlap. */
export async function sharingDevices(
  disks: readonly (PlacedDisk & { readonly number: number })[],
  sysfs = '/sys',
): Promise<number[][]> {
  return [...(await disksByDevice(disks, sysfs)).values()].map((group) => group.map(({ number }) => number));
}

/**
 * Returns one warning for each group of disks that share a file system, a physical device or a server. Disks that the
 * operator put into one zone are known to fail together, and need no warning.
 * @param involving limits the warnings to groups that contain this directory
 */
export async function sharedDeviceWarnings(
  disks: readonly PlacedDisk[],
  { involving, sysfs = '/sys' }: { readonly involving?: string; readonly sysfs?: string } = {},
): Promise<string[]> {
  // The devices of one RAID array all have the same group.
  const warnings = new Map<string, string>();
  for (const [device, group] of await disksByDevice(disks, sysfs)) {
    const [first, ...others] = group;
    if (first === undefined || others.length === 0) continue;
    if (first.zone !== undefined && others.every(({ zone }) => zone === first.zone)) continue;
    const directories = group.map(({ directory }) => directory);
    if (involving !== undefined && !directories.includes(involving)) continue;
    const place = others.every(({ fileSystem }) => fileSystem === first.fileSystem)
      ? 'one file system'
      : `one device (${device})`;
    const named = directories.join(', ');
    if (isStore(first)) {
      warnings.set(
        named,
        `these stores are on one server and fail together: ${named}. Use separate servers, or give them one zone.`,
      );
    } else if (!warnings.has(named)) {
      warnings.set(named, `these disks are on ${place} and fail together: ${named}. Put each on a device of its own.`);
    }
  }
  return [...warnings.values()];
}

/** Returns the names of the whole devices that hold a file system, or nothing if the kernel does not report them. */
export async function physicalDevices(fileSystem: string, sysfs: string): Promise<string[]> {
  if (fileSystem.startsWith(BTRFS_PREFIX)) {
    const folder = join(sysfs, 'fs/btrfs', fileSystem.slice(BTRFS_PREFIX.length), 'devices');
    return devicesBelow(await entries(folder), 0);
  }
  if (!/^\d+$/.test(fileSystem)) return [];
  const device = Number(fileSystem);
  // The shifts follow the encoding of dev_t in makedev(3). Linux uses its low 32 bits.
  const major = (device >>> 8) & 0xfff;
  const minor = (device & 0xff) | ((device >>> 12) & 0xfff00);
  if (major !== 0) return devicesBelow([join(sysfs, 'dev/block', `${major}:${minor}`)], 0);
  const dataset = await sourceOfDevice(({ type }) => type === 'zfs', device).catch(ignoreAsUnknown);
  return dataset === undefined ? [] : [`ZFS pool ${dataset.split('/', 1).join('')}`];
}

/** Works like `physicalDevices`, for an entry of the mount table. */
async function devicesOfMount(mount: MountEntry | undefined, sysfs: string): Promise<string[]> {
  if (mount === undefined) return [];
  const { type, device, source } = mount;
  if (type === 'zfs') return [`ZFS pool ${source.split('/', 1).join('')}`];
  if (type !== 'btrfs') return devicesBelow([join(sysfs, 'dev/block', device)], 0);
  // The table names only one of the devices of a btrfs.
  const named = basename(await realpath(source).catch(orElse(source)));
  for (const folder of await entries(join(sysfs, 'fs/btrfs'))) {
    const members = await entries(join(folder, 'devices'));
    if (members.some((member) => basename(member) === named)) return devicesBelow(members, 0);
  }
  return [];
}

/** Returns a disk that is on another file system than a path, but on the same drive. No path has symbolic links. */
export async function diskOnSameDrive(
  mounts: readonly MountEntry[],
  path: string,
  disks: readonly string[],
  sysfs = '/sys',
): Promise<{ readonly disk: string; readonly drive: string } | undefined> {
  const own = findMountOfPath(mounts, path);
  const drives = await devicesOfMount(own, sysfs);
  for (const disk of disks) {
    const mount = findMountOfPath(mounts, disk);
    const others = mount?.device === own?.device ? [] : await devicesOfMount(mount, sysfs);
    const drive = others.find((each) => drives.includes(each));
    if (drive !== undefined) return { disk, drive };
  }
  return undefined;
}

/** Follows partitions to their device, and device-mapper and md devices to the devices that they are made of. */
async function devicesBelow(links: readonly string[], depth: number): Promise<string[]> {
  if (depth >= STACK_DEPTH_MAX) return [];
  const found = new Set<string>();
  for (const link of links) {
    const node = await realpath(link).catch(ignoreAsUnknown);
    if (node === undefined) continue;
    const isPartition = await access(join(node, 'partition')).then(() => true, orElse(false));
    const whole = isPartition ? dirname(node) : node;
    const lower = await devicesBelow(await entries(join(whole, 'slaves')), depth + 1);
    if (lower.length === 0) found.add(basename(whole));
    for (const name of lower) found.add(name);
  }
  return [...found];
}

async function entries(directory: string): Promise<string[]> {
  return (await readdir(directory).catch(orElse<string[]>([]))).map((name) => join(directory, name));
}
