/**
 * Resolves the arguments that name a pool or a disk, before any verb runs. A verb gets this by the names of its
 * arguments:
 *
 *   NAME, POOL   a pool's name or mount point; the verb receives the name
 *   DISK, OLD    a disk of that pool, in any form; the verb receives the form that every daemon knows
 */
import { resolve } from 'node:path';
import type { Command } from 'commander';
import { listPoolMounts, type PoolMount } from '../../admin/client/pool-mounts.js';
import { OperatingError } from '../../base/errors.js';
import { exists } from '../../base/owned-files.js';
import type { Folders } from '../../pool/config/folders.js';
import { mountSources } from '../../pool/config/partition-name.js';
import {
  definedPools,
  definitionPath,
  findDefinition,
  isPoolName,
  readDefinition,
  type PoolDefinition,
} from '../../pool/config/pool-definition.js';
import { isStoreAddress } from '../../data/disk/identity/disk-opener.js';
import { resolvePlace } from '../../data/disk/places.js';
import { isPoolMount, mountTable, type MountEntry } from '../../frontend/fuse/mount-table.js';
import { isSameDiskPlace } from '../../pool/members/store-disks.js';
import type { CommandContext } from './context.js';
import { pathResolver } from '../../frontend/fuse/physical-path.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';

/** `init` names a pool that does not exist yet, and mount(8) passes a source that its helper interprets. */
const LITERAL_NAME = new Set(['init', 'mount-helper']);

/**
 * Replaces the pool and disk arguments of the verb that is about to run.
 * @returns the mount, if the pool was given by the mount point of a cluster or a partition
 */
export async function resolveArguments(context: CommandContext, verb: Command): Promise<PoolMount | undefined> {
  if (LITERAL_NAME.has(verb.name())) return undefined;
  const values: unknown[] = verb.processedArgs;
  let pool: string | undefined;
  let mount: PoolMount | undefined;
  for (const [place, argument] of verb.registeredArguments.entries()) {
    const kind = argument.name().split('|')[0];
    const text = values[place];
    if (Array.isArray(text) && kind === 'DISK' && pool !== undefined) {
      const definition = await readDefinition(context.folders, pool);
      values[place] = await Promise.all(text.map((each) => diskName(context, definition, String(each))));
    }
    if (typeof text !== 'string') continue;
    if (kind === 'NAME' || kind === 'POOL') {
      pool = await poolName(context.folders, text);
      values[place] = pool;
      if (pool !== text) mount = await nodeMountOf(context.folders, await readDefinition(context.folders, pool));
    } else if ((kind === 'DISK' || kind === 'OLD') && pool !== undefined) {
      values[place] = await diskName(context, await readDefinition(context.folders, pool), text);
    }
  }
  return mount;
}

/** Returns the present or last mount of a partition on this node, or undefined for any other pool. */
async function nodeMountOf(folders: Folders, definition: PoolDefinition): Promise<PoolMount | undefined> {
  if (definition.cluster === undefined) return undefined;
  const mounts = await listPoolMounts(folders, definition);
  return mounts.find(({ pool }) => pool === definition.name);
}

/**
 * A defined name takes precedence over a relative path. An unknown name is returned as it is, for the verb to report.
 */
async function poolName(folders: Folders, text: string): Promise<string> {
  if (text === '' || (isPoolName(text) && (await exists(definitionPath(folders, text))))) return text;
  const physical = await pathResolver();
  const { path } = await physical(text);
  const found = await findPoolsAtPath(folders, path);
  const [only, other] = found;
  if (only !== undefined && other === undefined) return only.name;
  if (only !== undefined) {
    throw new OperatingError('ENOENT', 'no pool is mounted at this path, and several were last mounted there', {
      path,
      hint: `Give the pool's name: ${found.map(({ name }) => name).join(', ')}.`,
    });
  }

  const mounts = await mountTable();
  const mount = mounts.findLast(({ mountpoint }) => `${path}/`.startsWith(`${mountpoint}/`));
  const ours = mount !== undefined && isPoolMount(mount) && isPoolName(mount.source);
  // If the definition of the mounted pool is damaged, that is the cause to report.
  if (ours && mount.mountpoint === path) await findDefinition(folders, mount.source);
  if (!text.includes('/') && !text.startsWith('.')) return text;
  throw new OperatingError('ENOENT', 'no known pool is mounted at this path', {
    path,
    hint:
      ours && mount.mountpoint !== path
        ? `The path is inside pool "${mount.source}". Give its name, or its mount point ${mount.mountpoint}.`
        : '"ostraka list" shows where pools are mounted.',
  });
}

/**
 * Returns the known pool that is mounted at a path or, if none is mounted, the pools that were last mounted there.
 * Damaged definitions are skipped.
 * @param path in the form that the mount table uses
 */
export async function findPoolsAtPath(folders: Folders, path: string): Promise<PoolDefinition[]> {
  const mounts = await mountTable();
  const mount = mounts.findLast((entry) => entry.mountpoint === path && isPoolMount(entry));
  const found: PoolDefinition[] = [];
  for (const name of await definedPools(folders)) {
    const definition = await findDefinition(folders, name).catch(ignoreAsUnknown);
    if (definition === undefined) continue;
    if (mount !== undefined && !mountSources(definition).includes(mount.source)) continue;
    const nodeMount = await nodeMountOf(folders, definition);
    const last = nodeMount?.mountpoint ?? definition.lastMountpoint;
    if (last === path || (mount !== undefined && (await hasMoved(folders, definition, mount)))) {
      found.push(definition);
    }
  }
  return found;
}

/**
 * A mount moves when a parent directory is renamed. It may also be a bind mount, or another user's pool of the same
 * name.
 */
async function hasMoved(folders: Folders, definition: PoolDefinition, mount: MountEntry): Promise<boolean> {
  const { poolStatus } = await import('../../admin/client/pool-status.js');
  const status = await poolStatus(folders, definition).catch(ignoreAsUnknown);
  return status?.mountpoint === mount.mountpoint;
}

const severalDisks = (text: string): OperatingError =>
  new OperatingError('EINVAL', `"${text}" matches several disks`, {
    hint: 'Give the number that "ostraka disk list" shows.',
  });

/** A disk's number or a prefix of its id takes precedence over a relative path. */
async function diskName({ output }: CommandContext, { members }: PoolDefinition, text: string): Promise<string> {
  if (isStoreAddress(text)) return storeName(members, text);
  const absolute = resolve(text);
  const named = members.filter(
    ({ number, id }) => String(number) === text || (/^[0-9a-f]{4,}$/.test(text) && id.startsWith(text)),
  );
  const here = members.find(({ directory }) => directory === absolute);
  if (named.length > 0) {
    if (here !== undefined && !named.includes(here)) {
      output.warning(
        `"${text}" is taken as disk ${named[0]?.number ?? ''}. For disk ${here.number}, at ${absolute}, write ./${text}`,
      );
    }
    return text;
  }
  if (here !== undefined) return absolute;
  if (text === '') return text;

  const physical = await pathResolver();
  const { path } = await physical(text);
  const places = await Promise.all(members.map(({ directory }) => physical(directory)));
  const atPath = members.filter((_, i) => places[i]?.path === path);
  const [only, other] = new Set(atPath.map(({ directory }) => directory));
  if (only !== undefined && other !== undefined) throw severalDisks(text);
  // The daemon may know the disk by a directory that the definition lacks. It has another working directory.
  const isPath = text.includes('/') || text.startsWith('.') || (await exists(absolute));
  return only ?? (isPath ? absolute : text);
}

/** The options of a store may be omitted if its bucket and prefix identify it. */
function storeName(members: PoolDefinition['members'], text: string): string {
  const places = members.map(({ directory }) => directory);
  const address = text.includes('?') ? resolvePlace(text) : undefined;
  const beforeOptions = `${text.replace(/(?<!\/)\/+$/, '')}?`;
  const matches = (place: string): boolean =>
    address === undefined ? place.startsWith(beforeOptions) : isSameDiskPlace(place, address);
  const [only, other] = new Set(places.filter(matches));
  if (other !== undefined) throw severalDisks(text);
  return only ?? resolvePlace(text);
}
