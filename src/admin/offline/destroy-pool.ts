/**
 * Destroys a pool, for `ostraka destroy`. It decides which directories hold the pool's disks, locks them, and lets the
 * caller confirm. It then writes a record (../config/destroy-record.ts), empties the disks (destroy-disks.ts), and
 * removes the local files (destroy-local.ts).
 */
import { readdir, realpath } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { Uuid } from '../../base/data/ids.js';
import { asOperatingError, OperatingError, orElse } from '../../base/errors.js';
import { ignoreAbsent, ignoreAsUnknown } from '../../base/expected-errors.js';
import { findDestroyRecord, writeDestroyRecord, type DestroyRecord } from '../../pool/config/destroy-record.js';
import { poolPaths, type Folders } from '../../pool/config/folders.js';
import {
  definedPools,
  findDefinition,
  following,
  readDefinition,
  type PoolDefinition,
} from '../../pool/config/pool-definition.js';
import { findPools } from '../../data/disk/identity/find-pools.js';
import type { Superblock } from '../../data/disk/identity/superblock.js';
import { placeOpener } from '../../data/disk/places.js';
import { inspectDisks } from '../../pool/members/inspect.js';
import { PlannedOutages } from '../../pool/members/planned-outages.js';
import { findForeignDisks } from '../../pool/pool-disks.js';
import { cleanDeadMount, refuseMountedPool } from '../client/pool-status.js';
import { destroyDisks, fileCount, openDoomed, type DoomedDisk } from './destroy-disks.js';
import { destroyLocal } from './destroy-local.js';

type Members = DestroyRecord['members'];

/** What `destroy` is about to do. The field names appear in `--json`. */
export interface DestroyPlan {
  readonly pool: string;
  /** The name that `destroy --disk` needs for a disk that was skipped. */
  readonly name_on_disks: string;
  /** An earlier run was interrupted. */
  readonly resumed: boolean;
  readonly disks: readonly {
    readonly number: number;
    readonly path: string;
    readonly role: string;
    readonly files: number;
  }[];
  /**
   * The members that are not touched. `missing` means that the disk may still hold the pool's files, and can be cleaned
   * later.
   */
  readonly skipped: readonly {
    readonly number: number;
    readonly path: string;
    readonly reason: string;
    readonly missing: boolean;
  }[];
}

export interface DestroyResult extends DestroyPlan {
  /** The files and directories on the disks that are not Ostraka's. */
  readonly kept: readonly string[];
}

export interface DestroyOptions {
  readonly folders: Folders;
  readonly name: string;
  /** Called with the disks locked, before anything is removed. It throws to refuse. */
  readonly confirm: (plan: DestroyPlan) => Promise<void>;
  readonly progress: (doneFiles: number, totalFiles: number) => void;
}

/**
 * Deletes a pool from its disks and from this machine, once the caller has confirmed that.
 * @throws OperatingError ENOENT if the pool is unknown; EBUSY if it is in use; ENOTSUP if it needs a newer release
 */
export async function destroyPool(options: DestroyOptions): Promise<DestroyResult> {
  const { folders, name } = options;
  const known = await findDefinition(folders, name);
  if (known?.cluster !== undefined) {
    throw new OperatingError('EBUSY', `pool "${name}" belongs to a cluster, which this command does not destroy`, {
      hint:
        `Run "ostraka cluster leave ${known.cluster.name}" on every node. ` +
        `Then delete the cluster's keys in etcd and its prefixes in the stores.`,
    });
  }

  const found = await findDestroyRecord(folders, name);
  const earlier = known === undefined || known.poolId === found?.poolId ? found : undefined;
  if (known !== undefined) await refuseMountedPool(folders, known);
  const outages = known && (await PlannedOutages.load(folders, known));
  const record = earlier ?? (await survey(folders, await readDefinition(folders, name)));
  const disks: DoomedDisk[] = [];
  const skipped: DestroyPlan['skipped'][number][] = [];
  try {
    const shared = await directoriesOfOthers(folders, name, record.poolId);
    for (const { number, directory: path } of record.members) {
      const skip = (reason: string, missing: boolean): number => skipped.push({ number, path, reason, missing });
      if (outages?.covers(path) === true) {
        skip('it was taken offline', true);
        continue;
      }
      if (record.foreign.includes(path)) {
        skip('it belongs to a copy of the pool', false);
        continue;
      }

      const other = shared.get(await realPathOf(path));
      if (other !== undefined) {
        skip(`pool "${other}" on this machine uses it too`, false);
        continue;
      }
      try {
        const disk = await openDoomed(path, (superblock) => checkMember(record, disks, superblock));
        disks.push(disk);
      } catch (thrown) {
        const error = asOperatingError(thrown);
        if (error.code === 'EBUSY' || error.code === 'ENOTSUP') throw error;
        skip(error.message, true);
      }
    }
    // A member may have been found in another member's directory.
    const unfound = skipped.filter(({ number }) => !disks.some(({ superblock }) => superblock.diskNumber === number));
    const plan = { pool: name, name_on_disks: record.nameOnDisks, resumed: earlier !== undefined, skipped: unfound };
    return await carryOut(options, { ...plan, disks: disks.map(describe) }, disks, {
      before: async () => {
        if (known !== undefined) await cleanDeadMount(known);
        await writeDestroyRecord(folders, name, record);
      },
      after: () => destroyLocal(folders, name, record, shared.size > 0),
    });
  } finally {
    for (const { opened } of disks) await opened.close();
  }
}

/**
 * Empties disks that no pool on this machine uses: those that were missing when their pool was destroyed, or were
 * removed from it.
 * @throws OperatingError EEXIST if a disk is another pool's; EBUSY if it is a member of a defined pool, or in use;
 * ENOENT if it is no disk
 */
export async function destroyLeftovers(
  options: DestroyOptions,
  directories: readonly string[],
): Promise<DestroyResult> {
  const { folders, name } = options;
  const defined = await otherDefinitions(folders, undefined);
  // If this pool's definition is damaged, its members are unknown.
  const known = await findDefinition(folders, name);
  const disks: DoomedDisk[] = [];
  try {
    for (const directory of new Set(directories)) {
      const real = await realPathOf(directory);
      const check = ({ diskId, diskNumber, membership, settings }: Superblock): void => {
        // A store has no lock that would show whether the cluster still uses it.
        if (settings.cluster !== undefined) {
          throw new OperatingError('EBUSY', `this store belongs to cluster "${String(settings.cluster)}"`, {
            disk: directory,
            hint: 'If the cluster no longer uses it, delete its prefix with an S3 client. Nothing was removed.',
          });
        }
        if (membership.poolName !== name && membership.poolId !== known?.poolId) {
          throw new OperatingError(
            'EEXIST',
            `this is disk ${diskNumber} of pool "${membership.poolName}", not of "${name}"`,
            { disk: directory, hint: 'Check the directory and the name. Nothing was removed.' },
          );
        }
        const user = defined.find(({ members }) => members.some(({ id }) => id === diskId));
        if (user !== undefined) {
          throw new OperatingError('EBUSY', `this disk is still a member of pool "${user.name}"`, {
            disk: directory,
            hint: 'Remove it with "ostraka disk remove", or destroy the entire pool without --disk.',
          });
        }
      };
      const openPaths = await Promise.all(disks.map(({ opened }) => realPathOf(opened.directory)));
      if (!openPaths.includes(real)) disks.push(await openDoomed(directory, check));
    }
    const resumed = disks.some(({ retired }) => retired);
    const plan = { pool: name, name_on_disks: name, resumed, disks: disks.map(describe), skipped: [] };
    return await carryOut(options, plan, disks);
  } finally {
    for (const { opened } of disks) await opened.close();
  }
}

/** The address of a store, and the path of a missing or failed disk, stay as they are. */
function realPathOf(place: string): Promise<string> {
  return realpath(place).catch(orElse(place));
}

async function carryOut(
  { confirm, progress }: DestroyOptions,
  plan: DestroyPlan,
  disks: readonly DoomedDisk[],
  steps?: { readonly before: () => Promise<void>; readonly after: () => Promise<void> },
): Promise<DestroyResult> {
  await confirm(plan);
  await steps?.before();
  const total = disks.reduce((sum, disk) => sum + fileCount(disk), 0);
  let done = 0;
  const kept = await destroyDisks(disks, () => {
    done++;
    progress(done, total);
  });
  await steps?.after();
  return { ...plan, kept };
}

function describe(disk: DoomedDisk): DestroyPlan['disks'][number] {
  const { diskNumber: number, membership } = disk.superblock;
  const role = membership.members.find((member) => member.number === number)?.role ?? 'data';
  return { number, path: disk.opened.directory, role, files: fileCount(disk) };
}

/** Reads the pool's members and history from its disks. It changes nothing. */
async function survey(folders: Folders, definition: PoolDefinition): Promise<DestroyRecord> {
  const { poolId, name } = definition;
  const opener = (await PlannedOutages.load(folders, definition)).guard(placeOpener());
  const directoriesOf = ({ members }: Pick<PoolDefinition, 'members'>): string[] =>
    members.map(({ directory }) => directory);
  const foreign = await findForeignDisks(opener, poolId, directoriesOf(definition));
  const own = directoriesOf(definition).filter((directory) => !foreign.has(directory));
  const { pools } = await findPools(opener, own);
  const membership = pools.find((pool) => pool.membership.poolId === poolId)?.membership;
  // Another machine may have added or removed disks since the definition was written.
  const { members } = membership === undefined ? definition : following(definition, membership);
  const all = await findForeignDisks(opener, poolId, [...directoriesOf(definition), ...directoriesOf({ members })]);
  const former = await formerWitnesses(folders, definition, members);
  return {
    poolId,
    nameOnDisks: membership?.poolName ?? name,
    members: [...members, ...former],
    foreign: [...all.keys()],
  };
}

/** Finds the witnesses that Ostraka created in the state directory and that have since been removed from the pool. */
async function formerWitnesses(folders: Folders, { name, poolId }: PoolDefinition, members: Members): Promise<Members> {
  const own = poolPaths(folders, name).witness;
  const entries = await readdir(dirname(own)).catch(ignoreAbsent);
  if (entries === undefined) return [];
  const paths = entries.map((entry) => join(dirname(own), entry));
  const ours = paths.filter(
    (path) => path === own || (path.startsWith(`${own}-`) && path.endsWith(`-${poolId.slice(0, 8)}`)),
  );
  const former = ours.filter((path) => !members.some(({ directory }) => directory === path));
  const inspected = await inspectDisks(former);
  return inspected.flatMap((found) => {
    if (found instanceof OperatingError || found.superblock.membership.poolId !== poolId) return [];
    const { diskNumber, diskId } = found.superblock;
    return [{ number: diskNumber, id: diskId, role: 'witness' as const, directory: found.directory }];
  });
}

/** A member may be in another member's directory, because device names change between boots. */
function checkMember({ poolId, members }: DestroyRecord, opened: readonly DoomedDisk[], found: Superblock): void {
  const { diskId, diskNumber, membership } = found;
  if (membership.poolId !== poolId) {
    throw new OperatingError('ESTALE', `the directory holds a disk of another pool, "${membership.poolName}"`);
  }
  if (!members.some(({ id }) => id === diskId)) {
    throw new OperatingError('ESTALE', `the directory holds former disk ${diskNumber}`);
  }
  if (opened.some(({ superblock }) => superblock.diskId === diskId)) {
    throw new OperatingError('ESTALE', `the directory holds disk ${diskNumber} or a copy of it`);
  }
}

/** A damaged definition is skipped, because it must not affect other pools. */
async function otherDefinitions(folders: Folders, except: string | undefined): Promise<PoolDefinition[]> {
  const found: PoolDefinition[] = [];
  for (const name of await definedPools(folders)) {
    const definition = name === except ? undefined : await findDefinition(folders, name).catch(ignoreAsUnknown);
    if (definition !== undefined) found.push(definition);
  }
  return found;
}

/**
 * A copy of a pool has the original's ids, and its definition names the original's directory for any disk that `import`
 * was not given.
 */
async function directoriesOfOthers(folders: Folders, name: string, poolId: Uuid): Promise<Map<string, string>> {
  const found = new Map<string, string>();
  for (const other of await otherDefinitions(folders, name)) {
    if (other.poolId !== poolId) continue;
    for (const { directory } of other.members) found.set(await realPathOf(directory), other.name);
  }
  return found;
}
