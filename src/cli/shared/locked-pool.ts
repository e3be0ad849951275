/** Keeps the commands that work below the file system from removing locked files and held snapshots unnoticed. */
import type { DaemonClient } from '../../admin/operations.js';
import { taskPages } from '../../admin/paging.js';
import type { ListedSnapshot } from '../../admin/snapshots/reports.js';
import { asOperatingError, OperatingError, refuse } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import type { Folders } from '../../pool/config/folders.js';
import { findDefinition } from '../../pool/config/pool-definition.js';
import type { OptionalFeature } from '../../data/disk/identity/features.js';
import { inspectDisks } from '../../pool/members/inspect.js';
import { PlannedOutages } from '../../pool/members/planned-outages.js';
import { unlockToOpen } from '../keys/unlock-pool.js';
import { beginAction } from './audited.js';
import type { CommandContext } from './context.js';
import { formatLockEnd, formatTime } from './values.js';
import { withPool, type WithPoolOptions } from './with-pool.js';

/** Returns true if the pool's disks record that it has used the feature. It does not open the pool. */
export async function hasUsed(folders: Folders, name: string, feature: OptionalFeature): Promise<boolean> {
  const definition = await findDefinition(folders, name);
  if (definition === undefined) return false;
  const outages = await PlannedOutages.load(folders, definition);
  const disks = await inspectDisks(
    definition.members.map(({ directory }) => directory).filter((path) => !outages.covers(path)),
  );
  const superblocks = disks.flatMap((disk) => (disk instanceof OperatingError ? [] : [disk.superblock]));
  return superblocks.some(
    ({ membership, features }) => membership.poolId === definition.poolId && features?.includes(feature),
  );
}

/**
 * Refuses a pool that has locked files or held snapshots.
 * @param verb the command, which has the option --ignore-locks
 * @throws OperatingError EPERM if a lock or a hold is in force, or if the pool has had locks and cannot be opened
 */
export async function refuseLockedPool(context: CommandContext, name: string, verb: string): Promise<void> {
  // A wrong key is an error of its own, and must not pass for a pool that cannot be opened.
  const definition = context.keyFile === undefined ? undefined : await findDefinition(context.folders, name);
  if (definition !== undefined) await unlockToOpen(context, definition);
  await refuseLocks(context, name, verb).catch(async (thrown: unknown) => {
    const error = asOperatingError(thrown);
    if (error.code === 'EPERM') {
      const record = beginAction(context, name, verb.replace(' ', '-'));
      await record(error);
    }
    throw thrown;
  });
}

/** An import needs a stopped cluster, so it must open the partition itself. */
const inspecting = (verb: string): WithPoolOptions => ({
  quiet: true,
  showsProgress: false,
  repairs: verb === 'index import',
});

async function refuseLocks(context: CommandContext, name: string, verb: string): Promise<void> {
  if (await hasUsed(context.folders, name, 'snapshots')) await refuseHeldSnapshots(context, name, verb);
  if (!(await hasUsed(context.folders, name, 'locks'))) return;
  const hint = 'Nothing was changed. To proceed although locked files may be lost, add --ignore-locks.';
  const options = inspecting(verb);
  const locks = await withPool(context, name, verb, (client) => client.request({ verb: 'lock-pool' }), options).catch(
    (thrown: unknown) => {
      const { code, message } = asOperatingError(thrown);
      if (code === 'EBUSY') throw thrown;
      throw new OperatingError(
        'EPERM',
        `pool "${name}" may hold locked files, and cannot be opened to find out: ${message}`,
        { hint },
      );
    },
  );
  if (locks.holds_locks) {
    refuse('EPERM', `pool "${name}" holds files that are locked ${formatLockEnd(locks.holds_locks_until)}`, hint);
  }
}

async function heldSnapshots(client: DaemonClient): Promise<ListedSnapshot[]> {
  const held: ListedSnapshot[] = [];
  for await (const { items } of taskPages(client, { verb: 'snapshot-list', sizes: false })) {
    held.push(...items.filter(({ held_until: until }) => until !== null));
  }
  return held;
}

/**
 * Most pools with snapshots have no hold, so one that cannot be opened gets only a warning, unless it merely was not
 * unlocked.
 */
async function refuseHeldSnapshots(context: CommandContext, name: string, verb: string): Promise<void> {
  const definition = await findDefinition(context.folders, name);
  const isEncrypted = definition?.encryption !== undefined;
  const hint = 'Nothing was changed. To proceed although held snapshots may be lost, add --ignore-locks.';
  const held = await withPool(context, name, verb, heldSnapshots, inspecting(verb)).catch((thrown: unknown) => {
    const { code, message } = asOperatingError(thrown);
    if (code === 'EBUSY') throw thrown;
    const problem = `pool "${name}" may have held snapshots, and cannot be opened to find out: ${message}`;
    if (isEncrypted && context.unlocked === undefined && code !== 'ENXIO') {
      refuse('EACCES', problem, `Give its key with --key-file FILE. ${hint}`);
    }
    context.output.warning(problem);
    return [];
  });
  const [last] = held.sort((a, b) => (b.held_until ?? 0) - (a.held_until ?? 0));
  if (last === undefined) return;
  const others =
    held.length === 1 ? '' : `, and ${plural(held.length - 1, 'other snapshot is', 'other snapshots are')} held too`;
  refuse('EPERM', `snapshot "${last.name}" is held until ${formatTime(last.held_until ?? 0)}${others}`, hint);
}
