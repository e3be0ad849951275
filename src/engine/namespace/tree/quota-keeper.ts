/**
 * Sets and clears quotas. Each takes effect with one transaction. The existing contents of the directory are then
 * counted or reassigned in bounded steps that continue after a crash. An inode is "marked" with a quota if its row
 * names that quota.
 *
 * Counting walks down from the top and marks a directory before it reads the entries, so new entries inherit the mark.
 * One row for each directory still to be read records the progress. No inode can gain the mark of a quota being
 * cleared, so one pass over all inodes finds those that have it.
 *
 *   set ──▶ counting ──every directory below was walked──▶ active ──clear, or the directory goes──▶ clearing ──no inode
 *   is marked any more──▶ (gone)
 *               └──────────────────────────────clear───────────────────────────────────────────────────▲
 */
import type { CoreDependencies } from '../inodes/core-dependencies.js';
import { tryDecode } from '../../../base/data/bytes.js';
import type { Clock } from '../../../base/async/clock.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import type { Task } from '../../../base/tasks/task.js';
import type { Row } from '../../../metadata/index/api/index-store.js';
import { decodeOrder } from '../../../metadata/index/schema/dirent-row.js';
import { changedInode, decodeInode } from '../../../metadata/index/schema/inode-row.js';
import type { QuotaRow } from '../../../metadata/index/schema/quota-row.js';
import {
  inodeKey,
  orderRange,
  parseNumberKey,
  parseOrderKey,
  parseQuotaWalkKey,
  quotaWalkKey,
  quotaWalkRange,
  tableRange,
  TABLES,
} from '../../../metadata/index/schema/tables.js';
import { decodeNumber, encodeNumber } from '../../../metadata/index/schema/work-rows.js';
import { refuse } from '../../../base/errors.js';
import { decodeVersionLink, versionLinkKey } from '../../../metadata/index/schema/version-rows.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';
import { directory } from './directories.js';
import { isDirectory } from '../api/modes.js';
import type { Ino } from '../api/namespace.js';
import { QUOTAS_MAX } from '../limits.js';

/** The limits that an operator sets. Undefined keeps a limit as it is, and null removes it. */
export interface QuotaLimits {
  readonly inodesMax?: number | null | undefined;
  readonly bytesMax?: number | null | undefined;
}

export interface QuotaKeeperOptions extends Pick<CoreDependencies, 'metadataStore' | 'tasks' | 'stopped'> {
  readonly clock: Pick<Clock, 'yield'>;
  /** Assigns the parts of multipart uploads to their quotas. It follows all counting, and each start of the pool. */
  readonly assignParts: () => Promise<void>;
}

/**
 * Stands in a walk row for the older versions of all buckets, which are in no directory. It sorts after every
 * directory.
 */
const OLDER_VERSIONS = Number.MAX_SAFE_INTEGER;

/** Returns a limit after a change: undefined keeps the old one, and null removes it. */
export const changedLimit = (asked: number | null | undefined, before: number | undefined): number | undefined =>
  asked === undefined ? before : (asked ?? undefined);

export class QuotaKeeper {
  readonly #options: QuotaKeeperOptions;
  readonly #task: Task;
  /** The quotas whose marks are being removed. None of them may be set again until that has ended. */
  #sweeping: ReadonlySet<number> = new Set();

  constructor(options: QuotaKeeperOptions) {
    this.#options = options;
    this.#task = options.tasks.add({
      name: 'quota-count',
      what: 'counting quota usage',
      effect: 'writes',
      step: () => this.#work(),
    });
  }

  /** Continues any unfinished counting or clearing in the background. */
  resume(): void {
    this.#task.run();
  }

  /** Resolves when nothing is being counted or cleared. */
  async settled(): Promise<void> {
    await this.#task.settled();
  }

  /**
   * Sets or changes a directory's limits. A limit below the current usage allows no further growth.
   * @throws OperatingError ENOENT, ENOTDIR; ENOSPC if the pool has QUOTAS_MAX quotas
   */
  async set(ino: Ino, limits: QuotaLimits): Promise<void> {
    const { metadataStore } = this.#options;
    for (;;) {
      const { value: done } = await metadataStore.change(async (change) => {
        if (this.#sweeping.has(ino)) return false;
        return writeQuota(change, metadataStore.quotas.size, ino, limits);
      });
      this.resume();
      if (done) return;
      // The directory's previous quota is still being cleared.
      await this.settled();
      if (this.#options.stopped()) refuse('EBUSY', 'the pool is being closed');
    }
  }

  /**
   * Clears a directory's quota.
   * @throws OperatingError ENODATA if it has none
   */
  async clear(ino: Ino): Promise<void> {
    await this.#options.metadataStore.change((change) => clearStep(change, ino));
    this.resume();
  }

  async #work(): Promise<void> {
    const { metadataStore, clock, stopped } = this.#options;
    while (!stopped()) {
      const open = metadataStore.quotas.all().find(([, { state }]) => state !== 'active');
      if (open === undefined) break;
      const [quota, { state }] = open;
      if (state === 'clearing') await this.#sweep();
      else await metadataStore.change((change) => countStep(change, quota));
      await clock.yield();
    }
    while (!stopped() && (await metadataStore.change((change) => dropStrayWalk(change))).value) await clock.yield();
    if (!stopped()) await this.#options.assignParts();
  }

  /**
   * Reassigns the inodes of cleared quotas. One pass over all inodes serves as many quotas as one transaction can
   * delete.
   */
  async #sweep(): Promise<void> {
    const { quotas } = this.#options.metadataStore;
    const clearing = quotas.all().filter(([, { state }]) => state === 'clearing');
    this.#sweeping = new Set(clearing.slice(0, CHANGE_STEP_ROWS).map(([quota]) => quota));
    await this.#sweepMarks(this.#sweeping).finally(() => (this.#sweeping = new Set()));
  }

  async #sweepMarks(cleared: ReadonlySet<number>): Promise<void> {
    const { metadataStore, clock, stopped } = this.#options;
    const isLeft = (): boolean => [...cleared].some((quota) => metadataStore.quotas.get(quota)?.state === 'clearing');
    let next = 0;
    while (isLeft()) {
      if (stopped()) return;
      const rows = await metadataStore.index.scan({
        ...tableRange(TABLES.inode, CHANGE_STEP_ROWS),
        start: inodeKey(next),
      });
      const marked = rows.filter((row) => cleared.has(markOf(row) ?? 0)).map(({ key }) => parseNumberKey(key));
      const last = rows.at(-1);
      const end = last === undefined || rows.length < CHANGE_STEP_ROWS;
      if (marked.length > 0 || end) await metadataStore.change((change) => sweepStep(change, cleared, marked, end));
      if (last !== undefined) next = parseNumberKey(last.key) + 1;
      await clock.yield();
    }
  }
}

/** Returns false if the caller must wait until the directory's previous quota is gone. */
export async function writeQuota(
  change: MetadataTransaction,
  count: number,
  ino: Ino,
  { inodesMax, bytesMax }: QuotaLimits,
): Promise<boolean> {
  const inode = await directory(change, ino);
  const before = change.quotas.get(ino);
  if (before?.state === 'clearing') return false;
  change.quotas.enforced = false;
  const limits = {
    inodesMax: changedLimit(inodesMax, before?.inodesMax),
    bytesMax: changedLimit(bytesMax, before?.bytesMax),
  };
  if (before !== undefined) {
    change.quotas.put(ino, { ...before, ...limits });
    return true;
  }
  if (count >= QUOTAS_MAX) refuse('ENOSPC', `a pool has at most ${QUOTAS_MAX} quotas`);
  const empty = inode.size === 0;
  const hasVersions = (await change.scan(tableRange(TABLES.versionLink, 1))).length > 0;
  const row: QuotaRow = {
    state: empty && !hasVersions ? 'active' : 'counting',
    parent: change.quotas.effective(inode.quota),
    usedInodes: 0,
    usedBytes: 0,
    ...limits,
  };
  change.quotas.put(ino, row);
  change.putInode(changedInode(inode, { quota: ino }));
  if (!empty) change.put(quotaWalkKey(ino, ino), encodeNumber(0));
  if (hasVersions) change.put(quotaWalkKey(ino, OLDER_VERSIONS), encodeNumber(0));
  return true;
}

async function clearStep(change: MetadataTransaction, ino: Ino): Promise<void> {
  const { quotas } = change;
  const row = quotas.get(ino);
  if (row === undefined || !quotas.isSet(ino)) refuse('ENODATA', 'the directory has no quota of its own');
  quotas.enforced = false;
  quotas.clear(ino);
  const inode = await change.inode(ino);
  if (inode !== undefined) change.putInode(changedInode(inode, { quota: row.parent }));
  const around = quotas.get(row.parent);
  if (row.state !== 'counting' || around === undefined) return;
  // The enclosing quota skipped this directory, so it must now count what was not counted yet.
  quotas.put(row.parent, { ...around, state: 'counting' });
  change.put(quotaWalkKey(row.parent, ino), encodeNumber(0));
}

/** Counts one batch of one directory. When no directory is left, the quota becomes active. */
async function countStep(change: MetadataTransaction, quota: number): Promise<void> {
  const row = change.quotas.get(quota);
  if (row?.state !== 'counting') return;
  change.quotas.enforced = false;
  const [walk] = await change.scan(quotaWalkRange(quota, 1));
  if (walk === undefined) {
    change.quotas.put(quota, { ...row, state: 'active' });
    return;
  }
  const { ino } = parseQuotaWalkKey(walk.key);
  if (ino === OLDER_VERSIONS) return countVersions(change, quota, walk);
  const inode = await change.inode(ino);
  // If the directory has left the quota since, its contents were reassigned by that move.
  const entries =
    inode?.quota === quota ? await change.scan(orderRange(ino, decodeNumber(walk.value), CHANGE_STEP_ROWS)) : [];
  for (const { value } of entries) await takeIn(change, quota, decodeOrder(value).ino);
  const last = entries.at(-1);
  if (last === undefined || entries.length < CHANGE_STEP_ROWS) change.delete(walk.key);
  else change.put(walk.key, encodeNumber(parseOrderKey(last.key).cookie));
}

/** An older version counts where the directory of its last name does, or, if that is gone, where its bucket does. */
async function countVersions(change: MetadataTransaction, quota: number, walk: Row): Promise<void> {
  const start = versionLinkKey(decodeNumber(walk.value));
  const links = (await change.scan({ ...tableRange(TABLES.versionLink, CHANGE_STEP_ROWS), start })).map(
    decodeVersionLink,
  );
  for (const { ino, bucket } of links) {
    const row = await change.inode(ino);
    const above = row && ((await change.inode(row.parent)) ?? (await change.inode(bucket)));
    if (above?.quota === quota) await takeIn(change, quota, ino);
  }
  const last = links.at(-1);
  if (last === undefined || links.length < CHANGE_STEP_ROWS) change.delete(walk.key);
  else change.put(walk.key, encodeNumber(last.ino + 1));
}

async function takeIn(change: MetadataTransaction, quota: number, ino: Ino): Promise<void> {
  const row = await change.inode(ino);
  if (row === undefined) return;
  if (row.quota === ino && change.quotas.isSet(ino)) {
    change.quotas.moveBelow(ino, quota);
    return;
  }
  if (row.quota !== quota) change.putInode(changedInode(row, { quota }));
  // A marked directory may have unmarked contents: it may have been in a quota that was cleared before counting had
  // finished.
  if (isDirectory(row.mode) && row.size > 0) change.put(quotaWalkKey(quota, ino), encodeNumber(0));
}

/** Returns undefined if the row is damaged. */
function markOf({ key, value }: Row): number | undefined {
  return tryDecode(() => decodeInode(parseNumberKey(key), value).quota);
}

async function sweepStep(
  change: MetadataTransaction,
  cleared: ReadonlySet<number>,
  marked: readonly Ino[],
  end: boolean,
): Promise<void> {
  const { quotas } = change;
  quotas.enforced = false;
  const isClearing = (quota: number): boolean => cleared.has(quota) && quotas.get(quota)?.state === 'clearing';
  for (const ino of marked) {
    const row = await change.inode(ino);
    if (row !== undefined && isClearing(row.quota)) {
      change.putInode(changedInode(row, { quota: quotas.effective(row.quota) }));
    }
  }
  if (!end) return;
  // No inode is marked any more. A count of zero deletes the rows, whatever they said before.
  for (const quota of cleared) {
    const row = quotas.get(quota);
    if (row?.state === 'clearing') quotas.put(quota, { ...row, usedInodes: 0 });
  }
}

/** Drops walk rows of quotas that are no longer counting. Returns true if there may be more. */
async function dropStrayWalk(change: MetadataTransaction): Promise<boolean> {
  const rows = await change.scan(tableRange(TABLES.quotaWalk, CHANGE_STEP_ROWS));
  const stray = rows.filter(({ key }) => change.quotas.get(parseQuotaWalkKey(key).quota)?.state !== 'counting');
  for (const { key } of stray) change.delete(key);
  return stray.length > 0;
}
