/**
 * Remembers where a pool was last mounted on this machine. A partition of a cluster has a file of its own for that: its
 * node takes the `lastMountpoint` of a definition for a mount that the pool's daemon serves.
 */
import { rm } from 'node:fs/promises';
import * as v from 'valibot';
import { ignoreAsUnknown } from '../../base/expected-errors.js';
import { poolPaths, replacePrivateFile, type Folders } from './folders.js';
import { readJsonFile } from './json-file.js';
import { definedPartitions, type PoolDefinition } from './pool-definition.js';

const lastMountSchema = v.object({ mountpoint: v.string(), source: v.string() });

/** A mount point, and the source that the mount table shows there. */
export type LastMount = v.InferOutput<typeof lastMountSchema>;

export async function readLastNodeMount(folders: Folders, pool: string): Promise<LastMount | undefined> {
  const file = await readJsonFile(poolPaths(folders, pool).lastMount).catch(ignoreAsUnknown);
  const parsed = v.safeParse(lastMountSchema, file);
  return parsed.success ? parsed.output : undefined;
}

export async function readLastMountpoint(folders: Folders, definition: PoolDefinition): Promise<string | undefined> {
  if (definition.cluster === undefined) return definition.lastMountpoint ?? undefined;
  const last = await readLastNodeMount(folders, definition.name);
  return last?.mountpoint;
}

/** Records the mount of a partition. Another partition that was mounted at the same path forgets it. */
export async function recordNodeMount(
  folders: Folders,
  cluster: string,
  pool: string,
  mount: LastMount,
): Promise<void> {
  for (const other of await definedPartitions(folders, cluster)) {
    const last = other === pool ? undefined : await readLastNodeMount(folders, other);
    if (last?.mountpoint === mount.mountpoint) await rm(poolPaths(folders, other).lastMount, { force: true });
  }
  await replacePrivateFile(poolPaths(folders, pool).lastMount, `${JSON.stringify(mount)}\n`);
}
