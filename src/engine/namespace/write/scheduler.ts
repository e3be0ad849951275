/**
 * Starts the commits that no operation on the file itself waits for: of files that stay open, and of stalled ones,
 * after `commitIntervalMs`; of the oldest write buffers, when memory is short; and of all files, when the pool is
 * synced.
 */
import type { Cancel, Clock } from '../../../base/async/clock.js';
import { Semaphore } from '../../../base/async/semaphore.js';
import type { Supervisor } from '../../../base/tasks/supervisor.js';
import type { MemoryBudget } from '../inodes/budget.js';
import type { Committer } from './commits.js';
import type { WriteBuffer } from '../inodes/write-buffer.js';
import type { ActiveInode } from '../inodes/active-inode.js';
import type { MetadataStore } from '../transactions/metadata-store.js';
import type { Preallocations } from '../transactions/preallocations.js';
import type { WriteBack } from './write-back.js';
import type { NamespaceSettings } from '../api/namespace.js';

/** The concurrent commits caused by memory or time, and those of each pool-wide sync. Each may hold a gather buffer. */
const COMMITS_IN_FLIGHT_MAX = 4;
/**
 * The scheduler yields after this time. Commits of small files finish synchronously and would otherwise block the event
 * loop.
 */
const YIELD_INTERVAL_MS = 5;

export class CommitScheduler {
  readonly #writeBack: WriteBack;
  readonly #committer: Committer;
  readonly #budget: MemoryBudget;
  readonly #tasks: Supervisor;
  readonly #clock: Clock;
  readonly #settings: Pick<NamespaceSettings, 'commitIntervalMs'>;
  readonly #slots = new Semaphore(COMMITS_IN_FLIGHT_MAX);
  /** The inodes whose commit is queued or running. */
  readonly #due = new Set<ActiveInode>();
  #timer: Cancel | undefined;
  /** The time of the last yield. */
  #yieldedMs = -Infinity;
  /** The yield in progress. */
  #yielding: Promise<void> | undefined;
  #stopped = false;

  constructor(
    writeBack: WriteBack,
    committer: Committer,
    budget: MemoryBudget,
    tasks: Supervisor,
    clock: Clock,
    settings: Pick<NamespaceSettings, 'commitIntervalMs'>,
  ) {
    this.#writeBack = writeBack;
    this.#committer = committer;
    this.#budget = budget;
    this.#tasks = tasks;
    this.#clock = clock;
    this.#settings = settings;
    budget.relieve = () => {
      this.#relieve();
    };
    writeBack.onDirty = (active, urgent) => {
      if (urgent && !active.restoring) this.#commitSoon(active);
      this.#arm(settings.commitIntervalMs);
    };
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.();
  }

  #arm(delayMs: number): void {
    if (this.#stopped || this.#timer !== undefined) return;
    this.#timer = this.#clock.after(delayMs, () => {
      this.#timer = undefined;
      this.#tick();
    });
  }

  #tick(): void {
    const now = this.#clock.monotonicMs();
    const intervalMs = this.#settings.commitIntervalMs;
    const { stalled } = this.#writeBack.poolRoom;
    const due = [...stalled].filter((active) => !this.#due.has(active));
    let oldestMs = Infinity;
    for (const active of this.#writeBack.dirty.values()) {
      const { current } = active;
      if (current === undefined || stalled.has(active)) continue;
      if (active.restoring || isScratch(active, current)) {
        // No commit will store its held windows.
        this.#writeBack.sequences.end(current);
        continue;
      }
      if (now - current.sinceMs < intervalMs) oldestMs = Math.min(oldestMs, current.sinceMs);
      else if (!this.#due.has(active)) due.push(active);
    }
    for (const active of due) this.#due.add(active);
    if (due.length > 0) void this.#tasks.finish(() => aFewAtOnce(due, (active) => this.#commitDue(active)));
    if (oldestMs < Infinity) this.#arm(Math.max(1, oldestMs + intervalMs - now));
    else if (this.#writeBack.dirty.size + stalled.size > 0) this.#arm(intervalMs);
  }

  #relieve(): void {
    // Full windows go first, because a commit cuts a window into two blobs.
    let started = false;
    while (this.#budget.tight && this.#writeBack.sequences.startLongest()) started = true;
    if (started && !this.#budget.tight) return;
    for (const active of this.#writeBack.dirty.values()) {
      if (this.#due.size >= COMMITS_IN_FLIGHT_MAX) return;
      if (this.#writeBack.poolRoom.stalled.has(active)) continue;
      // A partly restored file is committed only if the rest of it would otherwise wait for memory forever.
      if (!active.restoring || this.#budget.overdrawn) this.#commitSoon(active);
    }
  }

  /** Commits the changes of these files. */
  commitAll(activeInodes: readonly ActiveInode[]): Promise<void> {
    return aFewAtOnce(activeInodes, (active) => this.#commit(active));
  }

  /**
   * Commits those of the files in which written data replaces other data, or a preallocation. A file that is being
   * replaced as a whole is left alone.
   */
  commitOverwrites(activeInodes: readonly ActiveInode[], preallocations: Preallocations): Promise<void> {
    const fillsPreallocation = ({ ino, top, restoring }: ActiveInode): boolean =>
      top !== undefined && !restoring && preallocations.get(ino) !== undefined;
    return this.commitAll(activeInodes.filter((active) => overwrites(active) || fillsPreallocation(active)));
  }

  /** Commits those of the files whose usage and claims together may be more than they will take of a quota. */
  commitForQuota(activeInodes: readonly ActiveInode[], metadataStore: MetadataStore): Promise<void> {
    const { ownerQuotas, preallocations } = metadataStore;
    const hasQuota = ({ row }: ActiveInode): boolean => row.quota !== 0 || ownerQuotas.limiting(row).length > 0;
    const mayShrink = (active: ActiveInode): boolean =>
      isEstimated(active) || preallocations.get(active.ino) !== undefined;
    const changed = activeInodes.filter(({ top, restoring }) => top !== undefined && !restoring);
    return this.commitAll(changed.filter((active) => hasQuota(active) && mayShrink(active)));
  }

  async #commit(active: ActiveInode): Promise<void> {
    const isRemoved = active.row.links === 0 && active.handles.length + active.holds === 0;
    await (isRemoved ? this.#committer.discard(active) : this.#committer.commit(active));
    await this.#pause();
  }

  /** Thousands of small files may be due at once. */
  #pause(): Promise<void> | undefined {
    if (this.#clock.monotonicMs() - this.#yieldedMs < YIELD_INTERVAL_MS) return undefined;
    // All workers share one yield. With one each, they would run back to back, each for the full time.
    this.#yielding ??= this.#clock.yield().then(() => {
      this.#yieldedMs = this.#clock.monotonicMs();
      this.#yielding = undefined;
    });
    return this.#yielding;
  }

  async #commitDue(active: ActiveInode): Promise<void> {
    await this.#slots.run(() => this.#commit(active));
    this.#due.delete(active);
    if (this.#budget.tight) this.#relieve();
  }

  #commitSoon(active: ActiveInode): void {
    if (this.#due.has(active)) return;
    this.#due.add(active);
    // The commit must not start synchronously, because the writer that filled the memory is still using its write
    // buffer.
    void this.#tasks.finish(() => Promise.resolve().then(() => this.#commitDue(active)));
  }
}

function overwrites({ current, committing, row, restoring }: ActiveInode): boolean {
  const writeBuffers = [committing, current].filter((writeBuffer) => writeBuffer !== undefined);
  if (restoring || writeBuffers.some(({ cutOffset }) => cutOffset < Infinity)) return false;
  return writeBuffers.some((writeBuffer) => writeBuffer.coveredBytes(0, row.size) > 0 || writeBuffer.hasDeadBlobs);
}

/** Returns true if a file is truncated, or `estimateHoleBytes` may have counted some of its data as holes. */
function isEstimated({ current, committing, row }: ActiveInode): boolean {
  const writeBuffers = [committing, current].filter((writeBuffer) => writeBuffer !== undefined);
  const isSparse = row.allocatedBytes < row.size;
  return isSparse || writeBuffers.length > 1 || writeBuffers.some(({ cutOffset }) => cutOffset < Infinity);
}

/**
 * Limits concurrency, because the queue of waiting transactions is bounded and a refused commit would lose written
 * data.
 */
async function aFewAtOnce(
  activeInodes: readonly ActiveInode[],
  commit: (active: ActiveInode) => Promise<void>,
): Promise<void> {
  const left = activeInodes.values();
  const work = async (): Promise<void> => {
    for (const active of left) await commit(active);
  };
  await Promise.all(Array.from({ length: COMMITS_IN_FLIGHT_MAX }, work));
}

/**
 * Returns true for an unlinked file that need not be committed, since no program can find it after a crash. It is still
 * committed if overwritten staged blobs waste space.
 */
function isScratch({ row, handles }: ActiveInode, current: WriteBuffer): boolean {
  return row.links === 0 && handles.length > 0 && !current.hasDeadBlobs;
}
