/** Sets and lifts locks for `ostraka lock` and for chattr(1). */
import type { Clock, Time } from '../../../base/async/clock.js';
import { refuse } from '../../../base/errors.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import type { Committed, IndexStore } from '../../../metadata/index/api/index-store.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { decodeOrder } from '../../../metadata/index/schema/dirent-row.js';
import { changedInode, type InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { encodeSetting, featureKey } from '../../../metadata/index/schema/pool-rows.js';
import { orderRange, parseOrderKey, orderKey, tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import { hasLock, LockError, inodeLock, withLock, type LockChange, addsLock } from '../../namespace/api/locks.js';
import { isDirectory, S_IFDIR } from '../../namespace/api/modes.js';
import type { FileCaller, Ino } from '../../namespace/api/namespace.js';
import { MirrorError } from '../../namespace/api/mirror-error.js';
import type { FlushKernel, LockedFiles } from '../../namespace/files/locked-files.js';
import type { ObjectChanges } from '../object-changes.js';
import { findEntryName } from '../../namespace/transactions/entry-names.js';
import type { LinkedLocks } from '../../namespace/transactions/linked-locks.js';
import { changeLock } from '../../namespace/transactions/lock-changes.js';
import { lockedBelowUntilMs } from '../../namespace/transactions/locked-entries.js';
import type { MetadataStore } from '../../namespace/transactions/metadata-store.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import type { WriteBack } from '../../namespace/write/write-back.js';

/** Identifies a name by its order row. */
type OrderPosition = Pick<InodeRow, 'parent' | 'cookie'>;

/**
 * Finds a name of a file for chattr(1), whose request carries only the inode. Only a file whose row has no valid hint
 * needs a search.
 */
class NameSearch {
  /** A search begins where the last one ended, because `chattr -R` visits the entries of a directory in this order. */
  #last: OrderPosition = { parent: 0, cookie: 0 };

  constructor(
    private readonly index: IndexStore,
    private readonly clock: Pick<Clock, 'yield'>,
  ) {}

  /** Returns undefined if the row already leads to a name, or if the inode has none. */
  async placeOf(row: InodeRow): Promise<OrderPosition | undefined> {
    if (isDirectory(row.mode) || row.links === 0 || (await findEntryName(this.index, row)) !== undefined) {
      return undefined;
    }
    const all = tableRange(TABLES.order, CHANGE_STEP_ROWS);
    const middle = orderKey(this.#last.parent, this.#last.cookie);
    for (const range of [
      { ...all, start: middle },
      { ...all, end: middle },
    ]) {
      for await (const rows of pages(this.index, range, this.clock)) {
        const found = rows.find(({ value }) => decodeOrder(value).ino === row.ino);
        if (found !== undefined) {
          this.#last = parseOrderKey(found.key);
          return this.#last;
        }
      }
    }
    return undefined;
  }
}

export interface LockerOptions {
  readonly metadataStore: MetadataStore;
  readonly lockedFiles: LockedFiles;
  readonly linkedLocks: LinkedLocks;
  readonly changes: ObjectChanges;
  readonly writeBack: Pick<WriteBack, 'room'>;
  readonly clock: Pick<Clock, 'now' | 'yield'>;
  readonly beforeFeature: (feature: 'locks') => Promise<void>;
}

/**
 * The directories of a walk that have entries left, outermost first, each with the cookie of the last entry that was
 * visited.
 */
export type LockCursor = readonly (readonly [directory: Ino, cookie: number])[];

/** The result of one step of changing the locks of a tree. */
export interface LockStep {
  readonly changed: number;
  /** The inodes that already had this lock, or a retention that is at least as strict. */
  readonly unchanged: number;
  /** The inodes whose retention forbids the change, and the reason for the first. */
  readonly refused: number;
  readonly refusal: string | undefined;
  /** The number of entries in the directories that this step has reached. */
  readonly found: number;
  /** Where the next step continues. Empty after the last step. */
  readonly cursor: LockCursor;
}

interface FileToLock {
  readonly ino: Ino;
  /** One of its names. */
  readonly place: OrderPosition | undefined;
}

type Outcome = 'changed' | 'unchanged' | 'gone' | 'busy' | LockError;

/** Runs a transaction in a pool that has, or then gains, the feature `locks`. */
type Run = <T>(body: (change: MetadataTransaction, now: Time) => Promise<T>) => Promise<T>;

export class Locker {
  readonly #options: LockerOptions;
  readonly #names: NameSearch;
  /**
   * Runs a transaction, and waits until it is durable and known to the kernel. A request from the kernel cannot wait
   * for that.
   */
  readonly #notifying: Run = (body) => this.#options.changes.first('locks', body);

  constructor(options: LockerOptions) {
    this.#options = options;
    this.#names = new NameSearch(options.metadataStore.index, options.clock);
  }

  /** Returns the latest end of a lock on anything that has a name below a directory, or 0. */
  async lockedBelowUntilMs(directory: Ino): Promise<number> {
    const { metadataStore, linkedLocks } = this.#options;
    return Math.max(await lockedBelowUntilMs(metadataStore.index, directory), await linkedLocks.below(directory, true));
  }

  /**
   * Changes an inode's lock on a request from the kernel.
   * @throws OperatingError ESTALE, ENOSPC; LockError
   */
  async setForKernel(ino: Ino, lock: LockChange, caller: FileCaller | undefined): Promise<Committed<void>> {
    const { metadataStore, clock, beforeFeature } = this.#options;
    let position = 0;
    const run: Run = async (body) => {
      const isFirst = !metadataStore.hasLocks;
      if (isFirst) await beforeFeature('locks');
      const committed = await metadataStore.change(async (change) => {
        if (isFirst) {
          change.put(featureKey('locks'), encodeSetting('yes'));
          change.onCommit(() => metadataStore.features.add('locks'));
        }
        const outcome = await body(change, clock.now());
        if (change.inodes.has(ino)) caller?.recordChange?.(change);
        return outcome;
      });
      ({ position } = committed);
      return committed.value;
    };
    await this.#setOne(ino, undefined, lock, run, caller?.flushKernel);
    return { value: undefined, position };
  }

  /**
   * Changes the lock of a file or directory. For a directory, the result has the cursor for `continueTree`.
   * @param name the name by which the caller knows the inode
   * @throws OperatingError ESTALE, ENOSPC, EROFS; LockError
   */
  async set(
    ino: Ino,
    name: { readonly parent: Ino; readonly name: string } | undefined,
    lock: LockChange,
  ): Promise<LockStep> {
    const { metadataStore, changes } = this.#options;
    const entry = name && (await metadataStore.dirent(name.parent, name.name));
    const place = name !== undefined && entry?.ino === ino ? { parent: name.parent, cookie: entry.cookie } : undefined;
    const outcome = await this.#setOne(ino, place, lock, this.#notifying, changes.flushKernel);
    // The lock that is already there may not be durable yet.
    await metadataStore.index.durable();
    const row = await metadataStore.inode(ino);
    return row !== undefined && isDirectory(row.mode)
      ? stepOf([outcome], row.size, [[ino, 0]])
      : stepOf([outcome], 0, []);
  }

  /**
   * Changes the locks of the next entries of a tree. A directory comes before its entries, so that it cannot be moved
   * during the walk.
   */
  async continueTree(from: LockCursor, lock: LockChange): Promise<LockStep> {
    const { metadataStore, changes } = this.#options;
    const cursor = [...from];
    const targets: FileToLock[] = [];
    let found = 0;
    for (let reads = 0; reads < CHANGE_STEP_ROWS; reads++) {
      const [parent, after] = cursor.pop() ?? [];
      if (parent === undefined || after === undefined) break;
      const [next] = await metadataStore.index.scan(orderRange(parent, after, 1));
      if (next === undefined) continue;
      const { cookie } = parseOrderKey(next.key);
      const { ino, type } = decodeOrder(next.value);
      targets.push({ ino, place: { parent, cookie } });
      cursor.push([parent, cookie]);
      if (type !== S_IFDIR) continue;
      cursor.push([ino, 0]);
      found += (await metadataStore.inode(ino))?.size ?? 0;
    }
    const outcomes =
      targets.length === 0 ? [] : await this.#setAll(targets, lock, true, this.#notifying, changes.flushKernel);
    return stepOf(outcomes, found, cursor);
  }

  async #setOne(
    ino: Ino,
    given: OrderPosition | undefined,
    lock: LockChange,
    run: Run,
    flush: FlushKernel | undefined,
  ): Promise<Outcome> {
    const { metadataStore } = this.#options;
    const row = (await metadataStore.inode(ino)) ?? refuse('ESTALE', 'the file does not exist any more');
    const locked = withLock(row, lock, metadataStore.clockWatch.trustedMs);
    // A request that changes nothing must not give the pool the feature, which earlier releases refuse.
    if (locked === row && !hasLock(row)) return 'unchanged';
    const place = given ?? (hasLock(locked) ? await this.#names.placeOf(row) : undefined);
    const [outcome = 'gone'] = await this.#setAll([{ ino, place }], lock, false, run, flush);
    if (outcome instanceof LockError) throw outcome;
    return outcome === 'gone' ? refuse('ESTALE', 'the file does not exist any more') : outcome;
  }

  /** Uses one transaction for all the targets, and one more for each that is being written. */
  async #setAll(
    targets: readonly FileToLock[],
    lock: LockChange,
    inTree: boolean,
    run: Run,
    flush: FlushKernel | undefined,
  ): Promise<Outcome[]> {
    const { metadataStore, lockedFiles, writeBack } = this.#options;
    const adds = addsLock(lock);
    if (!adds && !metadataStore.hasLocks) return targets.map(() => 'unchanged');
    // Lifting a lock must work on a full pool, so that files can be deleted.
    if (adds) await writeBack.room();
    const outcomes = await run(async (change, now) => {
      const made: Outcome[] = [];
      for (const target of targets) {
        made.push(await apply(change, target, lock, inTree, now, adds && lockedFiles.needsFlush(target.ino)));
      }
      return made;
    });
    for (const [at, target] of targets.entries()) {
      if (outcomes[at] !== 'busy') continue;
      const locked = (row: InodeRow): InodeRow =>
        withLock(row, inTree ? forTree(row, lock) : lock, metadataStore.clockWatch.trustedMs);
      const commit = (): Promise<Outcome> => run((change, now) => apply(change, target, lock, inTree, now, false));
      outcomes[at] = await lockedFiles.whileLocking(target.ino, locked, flush, commit);
    }
    return outcomes;
  }
}

/** @param isBusy true if the inode's changes must be committed before its lock */
async function apply(
  change: MetadataTransaction,
  { ino, place }: FileToLock,
  lock: LockChange,
  inTree: boolean,
  now: Time,
  isBusy: boolean,
): Promise<Outcome> {
  const row = await change.inode(ino);
  if (row === undefined) return 'gone';
  const wanted = inTree ? forTree(row, lock) : lock;
  try {
    if (withLock(row, wanted, change.clockWatch.trustedMs) === row) return 'unchanged';
  } catch (error) {
    if (error instanceof LockError) return error;
    throw error;
  }
  // The rest of a tree can be locked although it holds a mirror.
  if (inTree && (await change.mirrors.of(row)) !== undefined) return new LockError(new MirrorError().message);
  if (isBusy) return 'busy';
  // The hint selects the name that the locked entries record. An earlier lock keeps its choice.
  const keepsHint =
    place === undefined || isDirectory(row.mode) || (hasLock(row) && (await findEntryName(change, row)) !== undefined);
  changeLock(change, keepsHint ? row : changedInode(row, place), wanted, now);
  return 'changed';
}

/**
 * An entry of a tree keeps a retention that is at least as strict as the one asked for, unless the caller wants to
 * shorten it.
 */
function forTree(row: InodeRow, lock: LockChange): LockChange {
  const { retention, bypassGovernance } = lock;
  const old = inodeLock(row).retention;
  if (!retention || old === undefined || bypassGovernance === true) return lock;
  const isStricter = old.untilMs >= retention.untilMs && (old.mode === 'compliance' || retention.mode === 'governance');
  // Setting it again makes a bucket's default retention lock the file itself.
  return isStricter ? { ...lock, retention: old } : lock;
}

function stepOf(outcomes: readonly Outcome[], found: number, cursor: LockCursor): LockStep {
  const refusals = outcomes.filter((outcome) => outcome instanceof LockError);
  const changed = outcomes.filter((outcome) => outcome === 'changed').length;
  const unchanged = outcomes.filter((outcome) => outcome === 'unchanged').length;
  return { changed, unchanged, refused: refusals.length, refusal: refusals[0]?.message, found, cursor };
}
