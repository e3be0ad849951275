/**
 * Protects the directories above every name of a locked file (I12). The table of locked entries knows only the name in
 * the file's row, and no table leads from a file to its other names. Before a directory moves, this file therefore
 * searches its tree for such a file.
 *
 * A survey of the locked entries runs in step with the search, and ends it if the pool has no such file. The survey's
 * result is kept, so in most pools a rename searches nothing.
 *
 * A locked file keeps its names, and the directories above them cannot move. A search therefore needs no lock, and its
 * result holds until the lock of such a file changes.
 */
import { LRUCache } from 'lru-cache';
import type { Clock } from '../../../base/async/clock.js';
import { DecodeError } from '../../../base/data/bytes.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import type { IndexStore, IndexRange } from '../../../metadata/index/api/index-store.js';
import { keyAfter } from '../../../metadata/index/kv/keys.js';
import { decodeOrder } from '../../../metadata/index/schema/dirent-row.js';
import { decodeInode, hasName, type InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { NO_DIRECTORY, NO_END, parseLockedEntryKey } from '../../../metadata/index/schema/lock-rows.js';
import { inodeKey, orderRange, tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import { isDirectory, S_IFDIR } from '../api/modes.js';
import type { ClockWatch } from './clock-watch.js';
import { ownLockUntilMs } from './locked-entries.js';

/**
 * The directories that are remembered to hold no locked file with several names, between the search for one and their
 * renames.
 */
const SEARCHED_DIRECTORIES_MAX = 1024;

interface Survey {
  /** The locked entries that are still to be read. */
  left: IndexRange | undefined;
  /** The latest end of a lock on a file with unrecorded names, among those read so far. */
  untilMs: number;
  /** The directories whose trees have no such lock in force. */
  readonly free: LRUCache<number, true>;
}

/** Returns the end of the lock if the file has a name that its locked entry does not cover, and otherwise 0. */
export function unrecordedUntilMs(row: InodeRow | undefined): number {
  if (row === undefined || isDirectory(row.mode) || !hasName(row)) return 0;
  return row.links > 1 || row.parent === NO_DIRECTORY ? ownLockUntilMs(row) : 0;
}

function newSurvey(): Survey {
  return {
    left: tableRange(TABLES.lockedEntry, CHANGE_STEP_ROWS),
    untilMs: 0,
    free: new LRUCache({ max: SEARCHED_DIRECTORIES_MAX }),
  };
}

export class LinkedLocks {
  #survey = newSurvey();

  constructor(
    private readonly index: Pick<IndexStore, 'get' | 'scan'>,
    private readonly clock: Pick<Clock, 'now' | 'yield'>,
    private readonly clockWatch: ClockWatch,
  ) {}

  /** Takes the first step of the survey, which is the only one in a pool with few locks. */
  start(): Promise<void> {
    return this.#advance(this.#survey, this.clockWatch.trustedMs);
  }

  /** Is called at a commit that changes `unrecordedUntilMs` of a file. */
  changed(): void {
    this.#survey = newSurvey();
  }

  /**
   * Returns the end of a lock in force on a file with unrecorded names below the directory, or 0. It reads the
   * committed state.
   * @param latest find the latest end, and not just the first
   */
  async below(directory: number, latest = false): Promise<number> {
    const survey = this.#survey;
    if (survey.free.has(directory)) return 0;
    const nowMs = this.clockWatch.trustedMs;
    let foundMs = 0;
    // The walk is depth first, so it holds at most one page of directories for each level.
    const ranges = [orderRange(directory, 0, CHANGE_STEP_ROWS)];
    for (let range = ranges.pop(); range !== undefined; range = ranges.pop()) {
      await this.#advance(survey, nowMs);
      if (survey.left === undefined && survey.untilMs <= nowMs) return 0;
      const rows = await this.index.scan(range);
      const last = rows[CHANGE_STEP_ROWS - 1];
      if (last !== undefined) ranges.push({ ...range, start: keyAfter(last.key) });
      for (const { ino, type } of rows.map(({ value }) => decodeOrder(value))) {
        if (type === S_IFDIR) ranges.push(orderRange(ino, 0, CHANGE_STEP_ROWS));
        else foundMs = Math.max(foundMs, await this.#untilMs(ino));
      }
      if (foundMs > nowMs && !latest) break;
      if (ranges.length > 0) await this.clock.yield();
    }
    if (foundMs > nowMs) return foundMs;
    survey.free.set(directory, true);
    return 0;
  }

  async #advance(survey: Survey, nowMs: number): Promise<void> {
    const { left } = survey;
    if (left === undefined || survey.untilMs > nowMs) return;
    const rows = await this.index.scan(left);
    for (const { key } of rows) {
      const foundMs = await this.#surveyed(key, nowMs);
      survey.untilMs = Math.max(survey.untilMs, foundMs);
    }
    const last = rows[CHANGE_STEP_ROWS - 1];
    // Another search may have advanced the survey meanwhile.
    if (survey.left === left) survey.left = last && { ...left, start: keyAfter(last.key) };
  }

  /** A damaged row may stand for any lock. It must not keep unrelated directories from being renamed. */
  async #surveyed(key: Buffer, nowMs: number): Promise<number> {
    try {
      const { ino, untilMs } = parseLockedEntryKey(key);
      return untilMs > nowMs ? await this.#untilMs(ino) : 0;
    } catch (error) {
      if (error instanceof DecodeError) return NO_END;
      throw error;
    }
  }

  /**
   * Returns the end of a file's lock if its locked entry does not cover all its names. It bypasses the cache of inodes,
   * which a large tree would flush.
   */
  async #untilMs(ino: number): Promise<number> {
    const value = await this.index.get(inodeKey(ino));
    return unrecordedUntilMs(value && decodeInode(ino, value));
  }
}
