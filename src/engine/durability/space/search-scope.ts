/**
 * Limits a partition's search for stranded records (I10), so that a new leader does not read the header of every
 * record. A failover strands records only in the last segments of an epoch, and a store that is offline only in
 * segments that the storage layer names.
 *
 * A late write can strand a record anywhere, and a crash can lose such a name. All segments are therefore searched once
 * a week, when scrub has seen a stranded record, and after a recovery. A marker in the index carries this state from
 * one leader to the next.
 */
import type { Clock } from '../../../base/async/clock.js';
import { segmentEpoch, type SegmentId } from '../../../base/data/ids.js';
import { UNFREED_SEGMENTS_MAX } from '../../../base/limits.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import { encodeSetting, lastSearch, lastSearchKey, type LastSearch } from '../../../metadata/index/schema/pool-rows.js';
import type { SegmentFilter, Storage } from '../../../data/storage/api/storage.js';
import { protectedEpoch } from './older-index.js';
import { ignoreUntilRetry } from '../../../base/expected-errors.js';

/**
 * A partition's leader searches this many segments at the end of an epoch on each store: writes may outlast the start
 * of the next one.
 */
const SEARCHED_LAST_SEGMENTS = 2;
/**
 * The interval at which a partition's leader searches all segments for stranded records, which costs a request for each
 * record.
 */
const FULL_SEARCH_SECONDS = 7 * 86_400;
/** The least time from a failover, or from the last attempt, to a search of all segments. */
const FULL_SEARCH_DELAY_MS = 3_600_000;

export interface SearchScopeOptions {
  readonly index: Pick<IndexStore, 'get' | 'transact'>;
  readonly storage: Pick<Storage, 'unfreedSegments'>;
  readonly epoch: number;
  readonly clock: Pick<Clock, 'now' | 'monotonicMs'>;
}

/**
 * Decides which segments a partition's search for stranded records covers. Its asynchronous methods must not overlap.
 */
export class SearchScope {
  #wantsAll = false;
  #notBeforeMs: number;

  constructor(private readonly options: SearchScopeOptions) {
    this.#notBeforeMs = options.clock.monotonicMs() + FULL_SEARCH_DELAY_MS;
  }

  /** Makes the next search cover all segments. */
  widen(): void {
    this.#wantsAll = true;
  }

  /**
   * Records the segments that have missed a deletion. Resolves with true if a search of all segments has become due.
   * @param allOnline a search that lacks a store would have to be repeated
   */
  async poll(allOnline: boolean): Promise<boolean> {
    const { index, storage, clock } = this.options;
    const last = await lastSearch(index);
    if (last === undefined) return false;
    const added = [...storage.unfreedSegments];
    const segments = [...new Set([...last.segments, ...added])].slice(0, UNFREED_SEGMENTS_MAX);
    const fullSeconds = segments.length < UNFREED_SEGMENTS_MAX ? last.fullSeconds : 0;
    if (segments.length > last.segments.length) await this.#save({ ...last, segments, fullSeconds });
    for (const segment of added) storage.unfreedSegments.delete(segment);
    const isDue = Math.abs(clock.now().seconds - fullSeconds) >= FULL_SEARCH_SECONDS;
    if (!isDue || !allOnline || clock.monotonicMs() < this.#notBeforeMs) return false;
    this.#notBeforeMs = clock.monotonicMs() + FULL_SEARCH_DELAY_MS;
    this.#wantsAll = true;
    return this.#wantsAll;
  }

  /**
   * @param search resolves with true if it has ended with all stores online. Without a filter it covers all segments.
   */
  async run(search: (filter?: SegmentFilter) => Promise<boolean>): Promise<void> {
    const { index, epoch, clock } = this.options;
    const last = await lastSearch(index);
    const kept = (await protectedEpoch(index)) ?? null;
    const wanted = this.#wantsAll;
    // A recovery changes which records are stranded, and so does the decision about it.
    const since = wanted || last?.kept !== kept ? undefined : last;
    let isComplete = false;
    this.#wantsAll = isComplete;
    try {
      isComplete = await search(since && ((segments) => chosen(segments, since)));
    } finally {
      this.#wantsAll ||= wanted && !isComplete;
    }
    // No search sees the segments of its own epoch.
    const segments = last?.segments.filter((segment) => segmentEpoch(segment) >= epoch) ?? [];
    const fullSeconds = since?.fullSeconds ?? clock.now().seconds;
    // Without the new marker, the next search only covers more.
    if (isComplete) await this.#save({ epoch, kept, segments, fullSeconds }).catch(ignoreUntilRetry);
  }

  async #save(search: LastSearch): Promise<void> {
    await this.options.index.transact((tx) => tx.put(lastSearchKey(), encodeSetting(JSON.stringify(search))));
  }
}

/** The epoch before the last search is searched a second time, because its leader may still have been writing. */
function chosen(segments: readonly SegmentId[], last: LastSearch): SegmentId[] {
  const named = new Set(last.segments);
  return segments.filter((segment, at) => {
    const epoch = segmentEpoch(segment);
    return (
      named.has(segment) ||
      (epoch >= last.epoch - 1 && segmentEpoch(segments[at + SEARCHED_LAST_SEGMENTS] ?? 0) !== epoch)
    );
  });
}
