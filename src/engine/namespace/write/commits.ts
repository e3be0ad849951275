/**
 * Commits a write buffer, which makes it the file's content. `CommitPlanner` first stores the data that is still in
 * memory. One transaction then writes the extents, size and times and ends the write-back (I2, I3).
 *
 * A commit that does not fit in one log entry is split into several. Each of them leaves a version that could also have
 * been committed had the writes arrived in another order.
 *
 *   frozen ───────all data stored────────▶ prepared ──transaction──▶ committed
 *    ▲ ├────────────any other failure────────┼──▶ poisoned
 *    └─┴────────────no space─────────────────┘
 */
import type { CoreDependencies } from '../inodes/core-dependencies.js';
import { assert, must } from '../../../base/assert.js';
import { when, type Awaitable } from '../../../base/async/awaitable.js';
import { asOperatingError } from '../../../base/errors.js';
import type { Clock } from '../../../base/async/clock.js';
import { CHANGE_STEP_BYTES, CHANGE_STEP_ROWS } from '../../../base/limits.js';
import { inodeStorageClass } from '../../../metadata/index/schema/class-rows.js';
import type { Extent } from '../../../metadata/index/schema/extent-row.js';
import { sliceExtent } from '../../../metadata/index/schema/extent-row.js';
import { changedInode, type InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { packableKey } from '../../../metadata/index/schema/tables.js';
import { encodeNumber } from '../../../metadata/index/schema/work-rows.js';
import { isPackable } from '../inodes/inode-writer.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';
import { preallocatedOverlap, trimmedPreallocation } from '../transactions/preallocations.js';
import { clearRange, dropContent, putExtent, type ContentStep as Cleared, cutStep } from '../content/content.js';
import type { FreshExtent, FreshFile } from '../packing/fresh-files.js';
import type { WriteBuffer } from '../inodes/write-buffer.js';
import type { ActiveInode } from '../inodes/active-inode.js';
import { withWriteBuffer } from '../inodes/active-inode.js';
import { abortWriteBack, dropStagedBlobs } from '../content/staged-blobs.js';
import type { UnsavedFiles } from '../inodes/unsaved.js';
import { CommitPlanner, type Prepared } from './commit-plan.js';
import type { WriteBack } from './write-back.js';

/**
 * The longest time for which the `fsync` of a large write waits for other large writes. Six rotating disks need that
 * long for the windows that eight writers hold.
 */
export const SYNC_GATHER_MS_MAX = 500;
/** A commit yields after this many extents. Each costs one index read and up to three rows. */
const YIELD_EXTENTS = 64;

/** The position at which the next step of a commit continues. */
interface Cursor {
  readonly index: number;
  readonly offset: number;
}

/** A commit in progress. */
interface ActiveCommit {
  readonly active: ActiveInode;
  readonly writeBuffer: WriteBuffer;
  readonly leavingBytes: number;
  prepared: Prepared | undefined;
  hasFailed: boolean;
}

/** The outcome of one step of a commit. */
interface Stepped {
  readonly next: Cursor | undefined;
  /** True if rows of staged blobs remain. */
  readonly stagedLeft: boolean;
  /** True if the inode was removed or the write buffer was dropped. */
  readonly gone: boolean;
}

/** The progress within one step of a commit. */
interface Step {
  readonly row: InodeRow;
  index: number;
  offset: number;
  size: number;
  allocatedBytes: number;
  /** The holes that it fills in the range of the file's preallocation. */
  preallocatedBytes: number;
  fresh: FreshExtent[];
  /** The offsets at which inline extents may begin after this step. */
  inline: number[];
}

export interface CommitterOptions extends Pick<
  CoreDependencies,
  'metadataStore' | 'storage' | 'writer' | 'memory' | 'space'
> {
  readonly clock: Pick<Clock, 'yield' | 'after' | 'monotonicMs'>;
  readonly writeBack: WriteBack;
  readonly unsaved: UnsavedFiles;
  /**
   * Called as an `onCommit` effect with the inline bytes that could be packed. `file` is set if they are all that the
   * file has.
   */
  readonly onPackable: (bytes: number, file?: FreshFile) => void;
  /** Called as an `onCommit` effect of each step, with the offsets at which inline extents may begin. */
  readonly onInline: (ino: number, offsets: readonly number[]) => void;
  /** Called when a commit has ended. */
  readonly onSettled: (active: ActiveInode) => void;
}

export class Committer {
  readonly #options: CommitterOptions;
  readonly #planner: CommitPlanner;
  /**
   * Truncations that are in progress, or that an error interrupted. Their remaining extents must be dropped before the
   * file grows again.
   */
  readonly #unfinishedCuts = new Map<number, number>();

  constructor(options: CommitterOptions) {
    this.#options = options;
    this.#planner = new CommitPlanner(options);
  }

  /**
   * Commits everything written to the inode before this call. It never throws or rejects: a loss is reported through
   * the handles, and a commit that has found no space is repeated later.
   */
  commit(active: ActiveInode): Promise<void> | undefined {
    return this.#commitUpTo(active, active.sequence, active.failures);
  }

  /**
   * Works like `commit`, for a caller that depends on the result.
   * @param isForSync the caller will sync
   * @throws the error of a failed commit
   */
  commitOrThrow(active: ActiveInode, isForSync = false): Awaitable<void> {
    const { failures } = active;
    return when(isForSync ? this.#commitForSync(active) : this.commit(active), () => {
      if (active.failures !== failures) throw must(active.lastError, 'a failed commit has an error');
    });
  }

  /** Drops the changes of a removed file. */
  discard(active: ActiveInode): Promise<void> | undefined {
    this.#options.writeBack.discard(active);
    if (active.commitDone === undefined) this.#options.onSettled(active);
    return active.commitDone;
  }

  /**
   * Works like `commit`, for a caller that will sync. A file with full windows then lets other large writes finish, so
   * that they share the sync: each one interrupts all streams on a rotating disk. It waits no longer than its own data
   * has taken.
   */
  #commitForSync(active: ActiveInode): Promise<void> | undefined {
    const large = [active.committing, active.current].find(
      (buffer) => buffer !== undefined && buffer.staged.length > 0,
    );
    return large === undefined ? this.commit(active) : this.#commitAndGather(active, large.sinceMs);
  }

  async #commitAndGather(active: ActiveInode, sinceMs: number): Promise<void> {
    const { clock, writer } = this.#options;
    await this.commit(active);
    const ageMs = clock.monotonicMs() - sinceMs;
    await writer.drained(clock, Math.min(SYNC_GATHER_MS_MAX, ageMs));
  }

  /**
   * @param failures those of the inode before the call, which makes only one attempt at a commit that finds no space
   */
  #commitUpTo(active: ActiveInode, target: number, failures: number): Promise<void> | undefined {
    while (active.settledSequence < target) {
      if (active.commitDone === undefined && (active.top === undefined || active.failures !== failures)) break;
      const done = active.commitDone ?? this.#begin(active);
      if (done !== undefined) return done.then(() => this.#commitUpTo(active, target, failures));
    }
    return undefined;
  }

  /** Returns undefined if the commit has already ended. */
  #begin(active: ActiveInode): Promise<void> | undefined {
    const { writeBack, memory, onSettled } = this.#options;
    const writeBuffer = active.committing ?? writeBack.freeze(active);
    const leavingBytes = writeBuffer.dirtyMemoryBytes();
    memory.budget.leaving(leavingBytes);
    const commit: ActiveCommit = { active, writeBuffer, leavingBytes, prepared: undefined, hasFailed: false };
    let running: Awaitable<void> = undefined;
    try {
      running = this.#commit(commit);
    } catch (error) {
      this.#fail(commit, error);
    }
    const ending = running instanceof Promise ? this.#endLater(commit, running) : this.#end(commit);
    if (ending === undefined) {
      onSettled(active);
    } else {
      active.commitDone = ending.finally(() => {
        active.commitDone = undefined;
        onSettled(active);
      });
    }
    return active.commitDone;
  }

  #commit(commit: ActiveCommit): Awaitable<void> {
    return commit.writeBuffer.staged.length > 0 ? this.#commitAfterStaging(commit) : this.#commitStored(commit);
  }

  async #commitAfterStaging(commit: ActiveCommit): Promise<void> {
    for (const chunk of commit.writeBuffer.staged) await chunk.settled;
    await this.#commitStored(commit);
  }

  #commitStored(commit: ActiveCommit): Awaitable<void> {
    const { active, writeBuffer } = commit;
    if (writeBuffer.dead) return;
    return when(this.#planner.prepare(writeBuffer, inodeStorageClass(active.row)), (prepared) => {
      commit.prepared = prepared;
      if (writeBuffer.dead) return;
      return this.#apply(active, writeBuffer, prepared);
    });
  }

  async #endLater(commit: ActiveCommit, running: Promise<void>): Promise<void> {
    try {
      await running;
    } catch (error) {
      this.#fail(commit, error);
    }
    await this.#end(commit);
  }

  #fail(commit: ActiveCommit, error: unknown): void {
    commit.hasFailed = true;
    this.#options.writeBack.fail(commit.active, commit.writeBuffer, asOperatingError(error));
  }

  #end({ active, writeBuffer, leavingBytes, prepared, hasFailed }: ActiveCommit): Promise<void> | undefined {
    const { memory, writeBack, unsaved } = this.#options;
    memory.budget.left(leavingBytes);
    const isStalled = hasFailed && !writeBuffer.dead && active.committing === writeBuffer;
    if (isStalled) return this.#abandon(prepared);
    if (active.committing === writeBuffer) active.committing = undefined;
    active.settledSequence =
      active.current === undefined ? active.sequence : Math.max(active.settledSequence, writeBuffer.sequence);
    // The order matters if the process dies here: the truncation must not be repeated once the records of the written
    // ranges are gone.
    if (!writeBuffer.dead) unsaved.changed(active);
    writeBack.end(active, writeBuffer);
    unsaved.settled(active);
    return writeBuffer.dead ? this.#abandon(prepared) : undefined;
  }

  /** Queues the blobs of a failed commit for the collector. */
  async #abandon(prepared: Prepared | undefined): Promise<void> {
    for (const stored of prepared?.blobs ?? []) await this.#options.writer.abandon(stored);
  }

  /** Writes the prepared extents to the index. */
  #apply(active: ActiveInode, writeBuffer: WriteBuffer, prepared: Prepared): Awaitable<void> {
    return when(this.#unfinishedCuts.has(active.ino) ? this.#finishCut(active) : undefined, () =>
      when(this.#applyStep(active, writeBuffer, prepared, undefined), (stepped) => {
        if (this.#unfinishedCuts.has(active.ino)) return this.#apply(active, writeBuffer, prepared);
        return stepped.next === undefined && !stepped.stagedLeft
          ? undefined
          : this.#applyRest(active, writeBuffer, prepared, stepped);
      }),
    );
  }

  async #applyRest(active: ActiveInode, writeBuffer: WriteBuffer, prepared: Prepared, first: Stepped): Promise<void> {
    let stepped = first;
    while (stepped.next !== undefined) {
      await this.#options.clock.yield();
      stepped = await this.#applyStep(active, writeBuffer, prepared, stepped.next);
    }
    const { metadataStore, clock } = this.#options;
    if (stepped.stagedLeft && writeBuffer.writeBackId !== undefined) {
      await abortWriteBack(metadataStore, writeBuffer.writeBackId, clock);
    }
  }

  /** @param from undefined for the first step, which also applies the truncation */
  #applyStep(
    active: ActiveInode,
    writeBuffer: WriteBuffer,
    prepared: Prepared,
    from: Cursor | undefined,
  ): Awaitable<Stepped> {
    const changed = this.#options.metadataStore.change((change) =>
      when(change.inode(active.ino), (row) => {
        if (row === undefined || writeBuffer.dead) return { next: undefined, stagedLeft: true, gone: true };
        // The changes were accepted, even if a limit was lowered since (I22).
        change.quotas.enforced = false;
        const shortened =
          from === undefined && writeBuffer.cutOffset < row.size
            ? this.#shortened(change, active, writeBuffer.cutOffset, row)
            : row;
        return when(shortened, (now) =>
          now === undefined
            ? { next: undefined, stagedLeft: true, gone: false }
            : this.#step(change, active, writeBuffer, prepared, from, now),
        );
      }),
    );
    return when(changed, ({ value, position }) => {
      if (position > 0) active.position = position;
      if (value.gone) writeBuffer.dead = true;
      return value;
    });
  }

  /**
   * Returns the row after the buffer's truncation, or undefined if that needs further steps. A content truncated to
   * zero is replaced by a new, empty generation.
   */
  #shortened(
    change: MetadataTransaction,
    active: ActiveInode,
    cutOffset: number,
    before: InodeRow,
  ): Awaitable<InodeRow | undefined> {
    if (cutOffset > 0) return this.#cut(change, active, cutOffset);
    const row = change.withChangedContent(before);
    return when(dropContent(change, row), () =>
      changedInode(row, { size: 0, allocatedBytes: 0, generation: row.generation + 1 }),
    );
  }

  /** Runs one step of a truncation, and returns the row if that was the last. */
  async #cut(change: MetadataTransaction, active: ActiveInode, offset: number): Promise<InodeRow | undefined> {
    const done = await cutStep(change, active.ino, offset);
    change.onCommit(() => {
      active.contentVersion++;
      if (done) this.#unfinishedCuts.delete(active.ino);
      else this.#unfinishedCuts.set(active.ino, offset);
    });
    return done ? change.inode(active.ino) : undefined;
  }

  /**
   * Writes as many extents from `from` on as one step allows. In the result, `next` is undefined after the last step.
   */
  #step(
    change: MetadataTransaction,
    active: ActiveInode,
    writeBuffer: WriteBuffer,
    prepared: Prepared,
    from: Cursor | undefined,
    row: InodeRow,
  ): Awaitable<Stepped> {
    const { index, offset } = from ?? { index: 0, offset: prepared.extents[0]?.offset ?? 0 };
    const { size, allocatedBytes } = row;
    const step: Step = { row, index, offset, size, allocatedBytes, preallocatedBytes: 0, fresh: [], inline: [] };
    return when(this.#putExtents(change, active, prepared, step), () => {
      // The write-back may have failed while this step yielded. Nothing of it may commit then.
      if (writeBuffer.dead) throw must(active.lastError, 'a failed write-back has an error');
      const next = step.index < prepared.extents.length ? { index: step.index, offset: step.offset } : undefined;
      this.#putRow(change, writeBuffer, prepared, step, next === undefined);
      change.onCommit(() => {
        // The claim ends exactly when the usage is counted. Other writers run while this step waits for the lock
        // or for room in the log.
        if (next === undefined) this.#options.metadataStore.claims.release(writeBuffer);
        active.contentVersion++;
        if (next === undefined && active.committing === writeBuffer) active.committing = undefined;
      });
      const dropped =
        next === undefined && writeBuffer.writeBackId !== undefined
          ? dropStagedBlobs(change, writeBuffer.writeBackId)
          : true;
      return when(dropped, (all) => ({ next, stagedLeft: !all, gone: false }));
    });
  }

  /** @param puts the extents that this step has already written */
  #putExtents(
    change: MetadataTransaction,
    active: ActiveInode,
    prepared: Prepared,
    step: Step,
    puts = 0,
  ): Awaitable<void> {
    const { extents } = prepared;
    for (let done = puts; step.index < extents.length; done++) {
      const extent = extents[step.index];
      assert(extent !== undefined && step.offset >= extent.offset, 'cursor behind its extent');
      if (done >= CHANGE_STEP_ROWS * 4 || (done > 0 && change.entryBytes > CHANGE_STEP_BYTES)) return;
      // The transaction stays open across the yield, so that the commit remains atomic (I3).
      if (done > puts && done % YIELD_EXTENTS === 0) {
        return this.#options.clock.yield().then(() => this.#putExtents(change, active, prepared, step, done));
      }
      // There is nothing to clear past the end of the content.
      const end = extent.offset + extent.bytes;
      const cleared =
        step.offset >= step.size ? undefined : clearRange(change, step.row, step.offset, end, active.writesInPlace);
      if (cleared instanceof Promise) {
        return cleared.then((later) => {
          this.#putExtent(change, active, extents, step, later);
          return this.#putExtents(change, active, prepared, step, done + 1);
        });
      }
      this.#putExtent(change, active, extents, step, cleared);
    }
  }

  /** @param cleared the result of clearing the extent's range, which may have stopped early */
  #putExtent(
    change: MetadataTransaction,
    active: ActiveInode,
    extents: readonly Extent[],
    step: Step,
    cleared: Cleared | undefined,
  ): void {
    const { offset, row } = step;
    const extent = must(extents[step.index], 'the step goes on');
    const end = extent.offset + extent.bytes;
    const { droppedBytes, reached } = cleared ?? { droppedBytes: 0, reached: end };
    active.writesInPlace = cleared?.inPlace === true;
    if (extent.kind === 'blob' && this.#options.metadataStore.locations.expected(extent.blob) !== undefined) {
      change.registerBlob(extent.blob);
    }
    putExtent(change, row, sliceExtent(extent, offset, reached));
    const fresh = isPackable(extent) ? [{ offset, bytes: reached - offset }] : [];
    // The rest of an extent that this one splits may begin at its end.
    const inline = [offset, reached];
    if (step.inline.length === 0) {
      // Most steps write one extent, and an array that grows by a push reserves room for sixteen more.
      step.fresh = fresh;
      step.inline = inline;
    } else {
      step.fresh.push(...fresh);
      step.inline.push(...inline);
    }
    const preallocation = this.#options.metadataStore.preallocations.get(row.ino);
    step.preallocatedBytes += Math.max(0, preallocatedOverlap(preallocation, offset, reached) - droppedBytes);
    step.allocatedBytes += reached - offset - droppedBytes;
    step.size = Math.max(step.size, reached);
    step.offset = reached === end ? (extents[++step.index]?.offset ?? end) : reached;
  }

  #putRow(
    change: MetadataTransaction,
    writeBuffer: WriteBuffer,
    { extents, packableBytes }: Prepared,
    step: Step,
    last: boolean,
  ): void {
    const { row, size, allocatedBytes, fresh, inline } = step;
    const { ino, generation } = row;
    change.count(0, allocatedBytes - row.allocatedBytes);
    const written = withWriteBuffer(row, writeBuffer, { size: last ? writeBuffer.size : size, allocatedBytes });
    // A commit may carry nothing but times.
    change.putInode(extents.length > 0 || written.size !== row.size ? change.withChangedContent(written) : written);
    if (packableBytes > 0) change.put(packableKey(ino), encodeNumber(0));
    const { preallocations } = this.#options.metadataStore;
    const preallocation = trimmedPreallocation(preallocations.get(ino), writeBuffer.trimOffset);
    if (preallocation !== undefined) {
      preallocations.put(change, written, { ...preallocation, bytes: preallocation.bytes - step.preallocatedBytes });
    }
    if (last) writeBuffer.recordChange?.(change);
    const bytes = fresh.reduce((sum, extent) => sum + extent.bytes, 0);
    const whole = row.allocatedBytes === 0 ? { ino, generation, extents: fresh, bytes } : undefined;
    change.onCommit(() => {
      this.#options.onInline(ino, inline);
      if (last && packableBytes > 0) this.#options.onPackable(packableBytes, whole);
    });
  }

  /**
   * A truncation that is too large for one transaction ends before the writes that follow it. After a crash,
   * `finishCuts` completes it.
   */
  async #finishCut(active: ActiveInode): Promise<void> {
    const { metadataStore, clock } = this.#options;
    const offset = must(this.#unfinishedCuts.get(active.ino), 'the caller has found it');
    while (this.#unfinishedCuts.has(active.ino)) {
      await clock.yield();
      const { position } = await metadataStore.change((change) => this.#cut(change, active, offset));
      if (position > 0) active.position = position;
    }
  }
}
