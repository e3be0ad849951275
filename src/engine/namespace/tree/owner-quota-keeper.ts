/**
 * Sets and clears owner quotas. Each takes effect with one transaction. The inodes that exist by then are counted in
 * the order of their numbers, in bounded steps that continue after a crash. A transaction charges a change only if the
 * count has passed that inode, or will never reach it. Each inode is therefore counted exactly once, whatever happens
 * to it meanwhile.
 *
 * An object may have no writer, because the pool did not record writers yet, or because it was migrated into a bucket
 * without an owner. The count for an S3 user makes that user the writer of such objects in the user's own buckets.
 */
import type { CoreDependencies } from '../inodes/core-dependencies.js';
import type { Clock } from '../../../base/async/clock.js';
import { orElse, refuse } from '../../../base/errors.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import type { Task } from '../../../base/tasks/task.js';
import { changedInode, decodeInode, hasName, type InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { isOwnerId, type OwnerId } from '../../../metadata/index/schema/quota-row.js';
import { inodeKey, parseNumberKey, tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import { decodeVersionLink, versionLinkKey } from '../../../metadata/index/schema/version-rows.js';
import { DIRECTORY_DEPTH_MAX, QUOTAS_MAX } from '../limits.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';
import { charged, isCounted, isCounting, listQuotaOwners } from '../transactions/owner-quotas.js';
import { changedLimit, type QuotaLimits } from './quota-keeper.js';

/** The rows of this many quotas of users fit into one entry of the log. */
export const RECOUNTED_QUOTAS_MAX = 2000;

export interface OwnerQuotaKeeperOptions extends Pick<CoreDependencies, 'metadataStore' | 'tasks' | 'stopped'> {
  readonly clock: Pick<Clock, 'yield'>;
  /** Runs a transaction that needs the feature `owner-quotas`, and waits until it is durable. */
  readonly transact: <T>(body: (change: MetadataTransaction) => Promise<T>) => Promise<T>;
}

/** The directory of an older version may be gone, so its bucket stands in. */
async function directoryOf(change: MetadataTransaction, row: InodeRow): Promise<number> {
  if (hasName(row)) return row.parent;
  const key = versionLinkKey(row.ino);
  const value = await change.get(key);
  return value === undefined ? 0 : decodeVersionLink({ key, value }).bucket;
}

function resetUsage(change: MetadataTransaction, owners: readonly OwnerId[]): void {
  const uncounted = { countFrom: 0, countEnd: change.newIno(), usedBytes: 0, usedInodes: 0 };
  for (const owner of owners) {
    const quota = change.ownerQuotas.get(owner);
    if (quota !== undefined) change.ownerQuotas.put(owner, { ...quota, ...uncounted });
  }
}

export class OwnerQuotaKeeper {
  readonly #task: Task;
  #pauses = 0;

  constructor(private readonly options: OwnerQuotaKeeperOptions) {
    const what = 'counting the usage of owners';
    this.#task = options.tasks.add({ name: 'owner-quota-count', what, effect: 'writes', step: () => this.#work() });
  }

  /** Continues any unfinished counting in the background. */
  resume(): void {
    if (this.#counting().length > 0) this.#task.run();
  }

  /** Resolves when nothing is being counted. */
  async settled(): Promise<void> {
    await this.#task.settled();
  }

  /**
   * Sets or changes an owner's limits. A limit below the current usage allows no further growth.
   * @throws OperatingError EINVAL, EROFS; ENOSPC if the pool has QUOTAS_MAX owner quotas
   */
  async set(owner: OwnerId, { bytesMax, inodesMax }: QuotaLimits): Promise<void> {
    const { metadataStore, transact } = this.options;
    if (!isOwnerId(owner)) refuse('EINVAL', 'no user, uid or gid can have this name');
    await transact(async (change) => {
      const before = change.ownerQuotas.get(owner);
      if (before === undefined && metadataStore.ownerQuotas.rows.size >= QUOTAS_MAX) {
        refuse('ENOSPC', `a pool has at most ${QUOTAS_MAX} quotas of users, uids and gids`);
      }
      const usage = before ?? { countFrom: 0, countEnd: change.newIno(), usedBytes: 0, usedInodes: 0 };
      const limits = {
        bytesMax: changedLimit(bytesMax, before?.bytesMax),
        inodesMax: changedLimit(inodesMax, before?.inodesMax),
      };
      change.ownerQuotas.put(owner, { ...usage, ...limits });
    }).finally(() => this.resume());
  }

  /**
   * Counts the quotas of S3 users again after `commit`, which charges them for objects that have arrived without a
   * writer. They may not fit into one entry of the log, so they are reset first, while the count pauses. After a crash,
   * either the caller repeats the call, or all of them are reset.
   */
  async recountUsersAfter(commit: () => Promise<unknown>): Promise<void> {
    const { metadataStore } = this.options;
    const users = [...metadataStore.ownerQuotas.rows.keys()].filter((each) => each.startsWith('user:'));
    this.#pauses++;
    try {
      while (users.length > 0) {
        const batch = users.splice(0, RECOUNTED_QUOTAS_MAX);
        await metadataStore.cleanUp(async (change) => resetUsage(change, batch));
      }
      await commit();
    } finally {
      this.#pauses--;
      this.resume();
    }
  }

  /** Returns false if the owner has no quota. @throws OperatingError EROFS */
  async clear(owner: OwnerId): Promise<boolean> {
    const { metadataStore, transact } = this.options;
    if (!metadataStore.recordsWriters) return false;
    return transact(async (change) => {
      const had = change.ownerQuotas.get(owner) !== undefined;
      if (had) change.ownerQuotas.put(owner, undefined);
      return had;
    });
  }

  /**
   * Returns the quotas that are being counted, each with its next inode. The one that is furthest behind comes first.
   */
  #counting(): { readonly owner: OwnerId; readonly from: number }[] {
    if (this.#pauses > 0) return [];
    const rows = [...this.options.metadataStore.ownerQuotas.rows].filter(([, row]) => isCounting(row));
    return rows.map(([owner, { countFrom }]) => ({ owner, from: countFrom })).sort((a, b) => a.from - b.from);
  }

  async #work(): Promise<void> {
    const { metadataStore, clock, stopped } = this.options;
    await clock.yield();
    while (!stopped() && this.#counting().length > 0) {
      await metadataStore.change((change) => this.#step(change));
      await clock.yield();
    }
  }

  /**
   * Counts one batch of inodes. A quota that is behind catches up with the others, and one pass then serves them all.
   */
  async #step(change: MetadataTransaction): Promise<void> {
    const behind = this.#counting().slice(0, CHANGE_STEP_ROWS);
    if (behind[0] === undefined) return;
    change.quotas.enforced = false;
    const rows = await change.scan({ ...tableRange(TABLES.inode, CHANGE_STEP_ROWS), start: inodeKey(behind[0].from) });
    const owned = new Map<OwnerId, InodeRow[]>(behind.map(({ owner }) => [owner, []]));
    const unclaimed: InodeRow[] = [];
    let end = 0;
    for (const { key, value } of rows) {
      try {
        const ino = parseNumberKey(key);
        end = ino + 1;
        const row = decodeInode(ino, value);
        for (const owner of listQuotaOwners(row)) owned.get(owner)?.push(row);
        if (row.writer === '' && row.etag !== '' && row.links > 0) unclaimed.push(row);
      } catch (error) {
        this.options.metadataStore.skipDamaged('an inode', error);
      }
    }
    if (rows.length < CHANGE_STEP_ROWS || end === 0) end = Infinity;
    for (const [owner, inodes] of owned) {
      const quota = change.ownerQuotas.get(owner);
      if (quota === undefined || quota.countFrom >= end) continue;
      const total = inodes.reduce((sum, row) => (isCounted(quota, row.ino) ? sum : charged(sum, row, 1)), quota);
      change.ownerQuotas.put(owner, { ...total, countFrom: Math.min(end, quota.countEnd) });
    }
    if (behind.some(({ owner }) => owner.startsWith('user:'))) await this.#claim(change, unclaimed, owned);
  }

  /** The count has just passed these objects, so the transaction charges their new writers as for any other change. */
  async #claim(
    change: MetadataTransaction,
    objects: readonly InodeRow[],
    counting: ReadonlyMap<OwnerId, unknown>,
  ): Promise<void> {
    const owners = new Map<number, string>();
    change.skipVersioning();
    change.reports?.only();
    for (const object of objects) {
      const ino = object.ino;
      const parent = await directoryOf(change, object).catch(orElse(0));
      const writer = owners.get(parent) ?? (await this.#bucketOwner(change, parent).catch(orElse('')));
      owners.set(parent, writer);
      const row = counting.has(`user:${writer}`) ? await change.inode(ino) : undefined;
      if (row !== undefined) change.putInode(changedInode(row, { writer }));
    }
  }

  /** Returns an empty text unless the directory is in a bucket that has an owner and is no mirror. */
  async #bucketOwner(change: MetadataTransaction, directory: number): Promise<string> {
    for (let at = directory, depth = 0; at !== 0 && depth < DIRECTORY_DEPTH_MAX; depth++) {
      const bucket = this.options.metadataStore.buckets.get(at);
      if (bucket !== undefined) return (await change.mirrors.around(at)) === undefined ? bucket.owner : '';
      const parent = (await change.inode(at))?.parent ?? 0;
      at = parent === at ? 0 : parent;
    }
    return '';
  }
}
