/**
 * Commits that no operation on their file waits for: of files kept open, when `commitIntervalMs` have passed; of the oldest uploads, when memory is short; of all,
 * when the whole pool is synced.
 */
import type { Cancel, Clock } from '../../base/async/clock.js';
import { Semaphore } from '../../base/async/semaphore.js';
import type { Background } from '../../base/async/background.js';
import type { NamespaceSettings } from '../api/settings.js';
import type { Budget } from '../inodes/budget.js';
import type { Committer } from './commits.js';
import type { WriteBuffer } from '../inodes/write-buffer.js';
import type { ActiveInode } from '../inodes/active-inode.js';
import { COMMITS_IN_FLIGHT_MAX } from '../limits.js';
import type { WriteBack } from './write-back.js';

/** After so long others have their turn: commits of small files end where they begin. */
const TURN_MS = 5;

export class CommitScheduler {
  readonly #writeBack: WriteBack;
  readonly #committer: Committer;
  readonly #budget: Budget;
  readonly #background: Background;
  readonly #clock: Clock;
  readonly #settings: Pick<NamespaceSettings, 'commitIntervalMs'>;
  readonly #slots = new Semaphore(COMMITS_IN_FLIGHT_MAX);
  /** On their way to a commit. */
  readonly #due = new Set<ActiveInode>();
  #timer: Cancel | undefined;
  /** When others had their turn last. */
  #turnMs = -Infinity;
  /** They have it now. */
  #turn: Promise<void> | undefined;
  #stopped = false;

  constructor(
    writeBack: WriteBack,
    committer: Committer,
    budget: Budget,
    background: Background,
    clock: Clock,
    settings: Pick<NamespaceSettings, 'commitIntervalMs'>,
  ) {
    this.#writeBack = writeBack;
    this.#committer = committer;
    this.#budget = budget;
    this.#background = background;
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
    const due: ActiveInode[] = [];
    let oldestMs = Infinity;
    for (const active of this.#writeBack.dirty.values()) {
      const { current } = active;
      if (current === undefined || active.restoring || isScratch(active, current)) continue;
      if (now - current.sinceMs < intervalMs) oldestMs = Math.min(oldestMs, current.sinceMs);
      else if (!this.#due.has(active)) due.push(active);
    }
    for (const active of due) this.#due.add(active);
    if (due.length > 0)
      this.#background.run(
        'commits of files kept open',
        aFewAtOnce(due, (active) => this.#commitDue(active)),
      );
    if (oldestMs < Infinity) this.#arm(Math.max(1, oldestMs + intervalMs - now));
    else if (this.#writeBack.dirty.size > 0) this.#arm(intervalMs);
  }

  #relieve(): void {
    for (const active of this.#writeBack.dirty.values()) {
      if (this.#due.size >= COMMITS_IN_FLIGHT_MAX) return;
      // A half of a file is committed only where its other half would wait for ever.
      if (!active.restoring || this.#budget.overdrawn) this.#commitSoon(active);
    }
  }

  /** Commits what was written to these files. */
  commitAll(activeInodes: readonly ActiveInode[]): Promise<void> {
    return aFewAtOnce(activeInodes, (active) => this.#commit(active));
  }

  async #commit(active: ActiveInode): Promise<void> {
    await this.#committer.commit(active);
    await this.#pause();
  }

  /** Thousands of small files may be due at one time. */
  #pause(): Promise<void> | undefined {
    if (this.#clock.monotonicMs() - this.#turnMs < TURN_MS) return undefined;
    // One for all: with a turn of their own they would go on one behind the other, each for so long.
    this.#turn ??= this.#clock.yield().then(() => {
      this.#turnMs = this.#clock.monotonicMs();
      this.#turn = undefined;
    });
    return this.#turn;
  }

  async #commitDue(active: ActiveInode): Promise<void> {
    await this.#slots.run(() => this.#commit(active));
    this.#due.delete(active);
    if (this.#budget.tight) this.#relieve();
  }

  #commitSoon(active: ActiveInode): void {
    if (this.#due.has(active)) return;
    this.#due.add(active);
    // Not in this turn: whoever brought the memory to its limit is still writing to its layer.
    const later = Promise.resolve().then(() => this.#commitDue(active));
    this.#background.run(`commit of inode ${active.ino}`, later);
  }
}

/** Each that waits for its transaction waits in the line of all others, which has an end: beyond it what was written would be lost. */
async function aFewAtOnce(activeInodes: readonly ActiveInode[], commit: (active: ActiveInode) => Promise<void>): Promise<void> {
  const left = activeInodes.values();
  const work = async (): Promise<void> => {
    for (const active of left) await commit(active);
  };
  await Promise.all(Array.from({ length: COMMITS_IN_FLIGHT_MAX }, work));
}

/**
 * Nobody looks for the content of a file without a name after a crash, so it need not be committed: unless it takes more space than it has bytes, or nobody has it
 * open any more (the kernel may tell its times that late), when it goes with its commit.
 */
function isScratch({ row, handles }: ActiveInode, current: WriteBuffer): boolean {
  return row.links === 0 && handles.length > 0 && !current.hasDeadParts;
}
