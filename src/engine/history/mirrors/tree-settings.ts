/** Reads what a restore needs to know of a tree apart from its changes, and gives a restored tree those settings. */
import type { Clock } from '../../../base/async/clock.js';
import { asOperatingError } from '../../../base/errors.js';
import { inodeStorageClass, withClass } from '../../../metadata/index/schema/class-rows.js';
import { type InodeRow, ROOT_INO } from '../../../metadata/index/schema/inode-row.js';
import { tableRows } from '../../../metadata/index/schema/table-rows.js';
import type { TablesWith } from '../../../metadata/index/schema/traits.js';
import { S_IFDIR } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import type { ClassNames } from '../../namespace/api/object-store.js';
import { hasRules, NOTIFICATION_SETTING, readOutboxRules } from '../../namespace/api/outbox.js';
import { ancestorIdentity, type TreeSettings } from '../../namespace/api/restore-plan.js';
import { QUOTAS_MAX } from '../../namespace/limits.js';
import type { TreeReader } from '../../objects/key-lookup.js';
import { toText } from '../../objects/keys.js';
import type { SavedState } from '../snapshots/saved-state.js';
import { StatePaths } from '../snapshots/state-paths.js';
import { admitsEveryone } from '../../namespace/tree/private-paths.js';
import type { ApplyPlan } from './apply-step.js';
import { asReceiver, type ReceiverDependencies } from './receipts.js';

/** Returns the directories on a path as far as they exist, beginning with `from`. */
export async function listPathDirectories(
  tree: TreeReader,
  path: readonly string[],
  from = ROOT_INO,
): Promise<InodeRow[]> {
  const rows: InodeRow[] = [];
  for (let row = await tree.inode(from); row !== undefined;) {
    const name = path[rows.push(row) - 1];
    const entry = name === undefined ? undefined : await tree.dirent(row.ino, name);
    row = entry?.type === S_IFDIR ? await tree.inode(entry.ino) : undefined;
  }
  return rows;
}

/**
 * Resolves with the identities of the directories above a path that keep some users out.
 * @param depth the number of directories that are left out, from the root down
 */
export async function listPrivateAncestors(state: SavedState, path: readonly string[], depth = 0): Promise<string[]> {
  const found: string[] = [];
  for (const row of (await listPathDirectories(state, path)).slice(depth, path.length)) {
    if (!(await admitsEveryone(state, row))) found.push(ancestorIdentity(row));
  }
  return found;
}

const joined = (names: readonly string[]): string => names.map((name) => `/${name}`).join('');

/** Returns the settings of a part of a tree. */
export function settingsWithin({ topClass, quotas, rules }: TreeSettings, names: readonly string[]): TreeSettings {
  const top = joined(names);
  const isWithin = (path: string): boolean => `${path}/`.startsWith(`${top}/`);
  return {
    topClass: top === '' ? topClass : '',
    quotas: quotas.filter(([path]) => isWithin(path)).map(([path, ...limits]) => [path.slice(top.length), ...limits]),
    rules: rules.filter(({ path }) => isWithin(path)).map((each) => ({ ...each, path: each.path.slice(top.length) })),
  };
}

export async function readSettings(
  state: SavedState,
  top: readonly string[],
  classes: Pick<ClassNames, 'nameOf'>,
  clock: Clock,
): Promise<TreeSettings & Record<`${TablesWith<'sent', 'setting'>}s`, unknown>> {
  const paths = new StatePaths(state, clock);
  const pathOf = async (ino: Ino): Promise<string | undefined> => {
    const name = ino === ROOT_INO ? undefined : await paths.directory(ino);
    const names = ino === ROOT_INO ? [] : name && (await paths.pathOf(name));
    return names && joined(names);
  };
  const quotas: TreeSettings['quotas'][number][] = [];
  const rules: TreeSettings['rules'][number][] = [];
  for await (const [ino, quota] of tableRows(state, 'quota', clock)) {
    const path = await pathOf(ino);
    if (path !== undefined && quota.state !== 'clearing') {
      quotas.push([path, quota.bytesMax ?? null, quota.inodesMax ?? null]);
    }
  }
  for await (const bucket of tableRows(state, 'bucket', clock)) {
    if (!hasRules(bucket)) continue;
    const path = await pathOf(bucket.directory);
    const { notification, replication } = readOutboxRules(bucket);
    if (path !== undefined) rules.push({ path, notification: [...notification], replicates: replication.length > 0 });
  }
  const number = inodeStorageClass((await listPathDirectories(state, top))[top.length] ?? { flags: 0 });
  return {
    ...settingsWithin({ topClass: '', quotas, rules }, top),
    topClass: number === 0 ? '' : classes.nameOf(number),
  };
}

/**
 * Applies the settings of a received tree. It runs after the files have arrived, which may be over a limit, and can be
 * repeated. A quota, class or rule that the top has already stays.
 */
export async function applySettings(
  dependencies: ReceiverDependencies,
  { directory: top, note }: ApplyPlan,
  settings: TreeSettings,
): Promise<void> {
  const { metadataStore, changes, buckets } = dependencies;
  const find = async (path: string): Promise<Ino | undefined> => {
    dependencies.checkRunning();
    await dependencies.clock.yield();
    const names = path.split('/').slice(1);
    return (await listPathDirectories(metadataStore, names, top))[names.length]?.ino;
  };
  await changes.commit(async (change) => {
    const row = await change.inode(top);
    const number = change.classes.numberOf(settings.topClass);
    if (row !== undefined && number !== undefined && inodeStorageClass(row) === 0) {
      change.putInode(withClass(row, number));
    }
  });
  for (const [path, bytesMax, inodesMax] of settings.quotas) {
    const ino = await find(path);
    if (ino === undefined || (metadataStore.quotas.get(ino)?.state ?? 'clearing') !== 'clearing') continue;
    if (metadataStore.quotas.size < QUOTAS_MAX) await dependencies.quotas.set(ino, { bytesMax, inodesMax });
    else note(`The quota of .${toText(path)} is left out, because a pool has at most ${QUOTAS_MAX}.`);
  }
  for (const { path, notification, replicates } of settings.rules) {
    const bucket = metadataStore.buckets.get((await find(path)) ?? 0);
    if (bucket === undefined) continue;
    if (replicates) {
      note(`The bucket "${bucket.name}" comes without its rules for replication, which could overwrite newer copies.`);
    }
    if (notification.length === 0 || bucket.settings.has(NOTIFICATION_SETTING)) continue;
    await changes.first('outbox', async (change) => {
      asReceiver(change);
      try {
        buckets.putIn(change, {
          ...bucket,
          settings: new Map(bucket.settings).set(NOTIFICATION_SETTING, JSON.stringify(notification)),
        });
      } catch (thrown) {
        note(
          `The bucket "${bucket.name}" comes without its rules for notifications, because ${asOperatingError(thrown).message}.`,
        );
      }
    });
  }
}
