/** Writes the definition of an existing pool from its superblocks, for `ostraka import`. The disks are not changed. */
import { OperatingError } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import { formatCode } from '../../base/values/code.js';
import { findPools } from '../../data/disk/identity/find-pools.js';
import type { PoolMember, Membership } from '../../data/disk/identity/membership.js';
import { isEncryptedPool, type Superblock } from '../../data/disk/identity/superblock.js';
import { placeOpener, resolvePlace } from '../../data/disk/places.js';
import { areAllMarked } from '../../data/disk/identity/unfinished.js';
import type { Folders } from '../../pool/config/folders.js';
import {
  addDefinition,
  changeDefinition,
  findDefinition,
  type PoolDefinition,
} from '../../pool/config/pool-definition.js';
import { newestState } from '../../pool/config/state-on-disks.js';
import { findForeignDisks } from '../../pool/pool-disks.js';
import { refuseMountedPool } from '../client/pool-status.js';
import { notEncrypted } from '../../pool/key-check.js';

export interface PoolImportOptions {
  readonly folders: Folders;
  readonly directories: readonly string[];
  /** The pool's name on this machine. If undefined, the name stored on its disks is used. */
  readonly name: string | undefined;
  /** Called before the definition is written, to verify the operator's key. */
  readonly verifyKey?: (definition: PoolDefinition, superblocks: readonly Superblock[]) => Promise<void>;
  /** The key file that the definition of an encrypted pool is to name. */
  readonly keyFile?: string | undefined;
  /** Accepts any number of missing disks. */
  readonly force?: boolean | undefined;
  /** The state directory of `ostraka server`. By default, a pool that has one on a disk keeps it. */
  readonly stateFolder?: string | undefined;
  /** The caller will serve the pool, and waits for the commands that have it open. */
  readonly staysOpen?: boolean;
}

/** The result of importing a pool. */
export interface Imported {
  readonly definition: PoolDefinition;
  /** The last known directories of the members that were not given. */
  readonly missing: readonly string[];
}

/**
 * Finds the pool in these directories, and writes its definition on this machine.
 * @throws OperatingError ENOENT or EBADMSG if a directory is not a disk; EINVAL if the disks belong to several pools;
 * EIO if there are too few; EEXIST if another pool has the name; EBUSY if the pool is mounted; ESTALE if a disk is from
 * another history of the pool
 */
export async function importPool(options: PoolImportOptions): Promise<Imported> {
  const { folders, directories, name: chosen, staysOpen = false } = options;
  const wanted = [...new Set(directories.map(resolvePlace))];
  const { pools, failures } = await findPools(placeOpener(), wanted);
  for (const { membership } of pools) await refuseForeignDisks(membership, wanted);

  const [failure] = failures;
  if (failure !== undefined) throw failure.error;
  const [pool, other] = pools;
  if (pool === undefined || other !== undefined) {
    const names = pools.map(({ membership }) => `"${membership.poolName}"`).join(', ');
    throw new OperatingError('EINVAL', `the disks belong to ${pools.length} pools: ${names}`, {
      hint: 'Import one pool at a time.',
    });
  }

  const { membership, missing, superblocks } = pool;
  const { cluster } = pool.settings;
  if (cluster !== undefined) {
    throw new OperatingError(
      'EINVAL',
      `these stores belong to cluster "${String(cluster)}", and cannot be imported as a pool`,
      {
        hint:
          'Add this machine with "ostraka cluster join". ' +
          'If the cluster has lost its etcd, see "ostraka recover --help".',
      },
    );
  }

  const encrypted = superblocks.some(isEncryptedPool);
  if (options.force !== true) checkEnough(membership, missing);
  await checkFinished(membership, [...pool.found.values()]);
  const name = chosen ?? membership.poolName;
  const stateFolder = options.stateFolder ?? (await newestState([...pool.found.values()]));
  const define = (known?: PoolDefinition): PoolDefinition => {
    if (known !== undefined && known.poolId !== membership.poolId) {
      throw new OperatingError('EEXIST', `another pool is already named "${name}"`, {
        hint: 'Import this pool under another name with --name NAME.',
      });
    }
    if (known?.encryption !== undefined && !encrypted) throw notEncrypted(known);
    return {
      version: 1,
      name,
      poolId: membership.poolId,
      code: formatCode(membership),
      members: membership.members.map(({ number, id, role, directory }) => {
        const before = known?.members.find((member) => member.id === id)?.directory;
        return { number, id, role, directory: pool.found.get(number) ?? before ?? directory };
      }),
      // The first command that opens the pool copies the settings from the disks.
      settings: known?.settings ?? {},
      ...(known?.synced !== undefined && { synced: known.synced }),
      lastMountpoint: known?.lastMountpoint ?? null,
      ...(known?.s3 !== undefined && { s3: known.s3 }),
      ...(known?.website !== undefined && { website: known.website }),
      ...serverOf(known, stateFolder),
      ...(known?.console !== undefined && { console: known.console }),
      ...(encrypted && { encryption: { keyFile: options.keyFile ?? known?.encryption?.keyFile } }),
    };
  };
  const existing = await findDefinition(folders, name);
  let definition = define(existing);
  if (existing !== undefined) await refuseMountedPool(folders, existing, { staysOpen });
  await options.verifyKey?.(definition, superblocks);
  if (existing === undefined) await addDefinition(folders, definition);
  else definition = await changeDefinition(folders, name, define);
  return { definition, missing: missing.map(({ directory }) => directory) };
}

/** A pool that this machine knows without a server keeps its state directory, which may hold a witness. */
function serverOf(known: PoolDefinition | undefined, found: string | undefined): Pick<PoolDefinition, 'server'> {
  const stateFolder = found ?? known?.server?.stateFolder;
  if (stateFolder === undefined) return {};
  if (known !== undefined && known.server === undefined) return {};
  return { server: { ...known?.server, stateFolder } };
}

/** The definition must not be made from the membership of another history. */
async function refuseForeignDisks({ poolId }: Membership, directories: readonly string[]): Promise<void> {
  const [first] = await findForeignDisks(placeOpener(), poolId, directories);
  if (first === undefined) return;
  const [disk, { code, message }] = first;
  throw new OperatingError(code, message, { disk, hint: 'Import the pool without this disk.' });
}

/** Refuses a pool whose creation was interrupted. */
async function checkFinished({ poolName }: Membership, directories: readonly string[]): Promise<void> {
  const isUnfinished = await areAllMarked(placeOpener(), directories);
  if (!isUnfinished) return;
  throw new OperatingError('EINVAL', `the creation of pool "${poolName}" was interrupted, and it holds no data`, {
    hint: 'Create it again with "ostraka init".',
  });
}

/** At most m data disks may be missing, so that every blob can be read. Missing voters only make the pool read-only. */
function checkEnough(membership: Membership, missing: readonly PoolMember[]): void {
  const absent = missing.filter(({ role }) => role === 'data');
  if (absent.length <= membership.m) return;
  const subject = plural(absent.length, 'of its disks was', 'of its disks were');
  const directories = absent.map(({ directory }) => directory).join(', ');
  throw new OperatingError(
    'EIO',
    `pool "${membership.poolName}" has code ${formatCode(membership)}, and ${subject} not given`,
    {
      hint:
        `At most ${membership.m} may be missing. Also give the disks that were last seen at ${directories}. ` +
        'If they are lost for good, "ostraka import --force" lets you save what remains.',
    },
  );
}
