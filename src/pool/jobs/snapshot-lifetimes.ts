/**
 * Measures which snapshots share the data that only snapshots hold. It reads the index, and no file data.
 *
 * The saved extents of a snapshot are the data that it is the last to show. Finding the first takes a step for each
 * older snapshot, so only a sample of the extents is followed back, and each stands for the bytes since the one before.
 */
import { Buffer } from 'node:buffer';
import type { Clock } from '../../base/async/clock.js';
import { CHANGE_STEP_ROWS } from '../../base/limits.js';
import type { PoolNamespace } from '../../engine/filesystem/pool-namespace.js';
import { extentOfRow, type ContentId } from '../../engine/namespace/content/content.js';
import { savedContent, findUnsavedRanges } from '../../engine/namespace/content/saved-ranges.js';
import { estimateStoredBytes } from '../../engine/namespace/transactions/blob-usage.js';
import { readBlobUsage } from '../../engine/namespace/transactions/usage-change.js';
import { pages } from '../../metadata/index/kv/pages.js';
import type { Extent } from '../../metadata/index/schema/extent-row.js';
import { changeKey, parseChangeKey, parseContentKey } from '../../metadata/index/schema/snapshot-rows.js';
import { extentRange, TABLES } from '../../metadata/index/schema/tables.js';
import type { Lifetime } from './snapshot-thinning.js';

/** A measurement follows samples back for about this many steps: 4,000 samples with 64 snapshots. */
const LIFETIME_STEPS = 2 ** 18;
/** A measurement yields to the event loop after this many steps, each of which takes a few reads of the index. */
const LIFETIME_YIELD_STEPS = 32;

interface SavedExtent {
  readonly content: ContentId;
  readonly extent: Extent;
}

export class SnapshotLifetimes {
  #steps = 0;

  constructor(
    private readonly namespace: Pick<PoolNamespace, 'metadataStore' | 'snapshots' | 'meter'>,
    private readonly clock: Pick<Clock, 'yield'>,
    private readonly stopped: () => boolean,
  ) {}

  /**
   * Returns the lifetimes of the data that these snapshots are the last to show, or undefined if the pool is closing or
   * a snapshot was deleted meanwhile. No deleted snapshot may wait for its release.
   */
  async measure(lastIds: ReadonlySet<number>): Promise<Lifetime[] | undefined> {
    const { snapshots } = this.namespace;
    const all = snapshots.all();
    const sampleBytes = (snapshots.savedBytes * all.length) / LIFETIME_STEPS;
    const lifetimes: Lifetime[] = [];
    for (const { id } of all.filter((each) => lastIds.has(each.id))) {
      lifetimes.push(...(await this.#endingWith(id, sampleBytes)));
    }
    const left = new Set(snapshots.all().map(({ id }) => id));
    return this.stopped() || all.some(({ id }) => !left.has(id)) ? undefined : lifetimes;
  }

  async #endingWith(lastId: number, sampleBytes: number): Promise<Lifetime[]> {
    const found = new Map<number, Lifetime>();
    const add = async (sample: SavedExtent, bytes: number): Promise<void> => {
      const firstId = await this.#firstShowing(sample, lastId);
      const freedBytes = Math.ceil(bytes * (await this.#freedShareOf(sample.extent)));
      found.set(firstId, { firstId, lastId, freedBytes: freedBytes + (found.get(firstId)?.freedBytes ?? 0) });
    };

    let last: SavedExtent | undefined;
    let pendingBytes = 0;
    for await (const saved of this.#savedExtents(lastId)) {
      last = saved;
      pendingBytes += saved.extent.bytes;
      if (pendingBytes < sampleBytes) continue;
      await add(saved, pendingBytes);
      pendingBytes = 0;
    }
    if (last !== undefined && pendingBytes > 0) await add(last, pendingBytes);
    return [...found.values()];
  }

  async *#savedExtents(id: number): AsyncGenerator<SavedExtent, void, undefined> {
    const { index } = this.namespace.metadataStore;
    const start = changeKey(id, Buffer.of(TABLES.savedRange));
    const end = changeKey(id, Buffer.of(TABLES.savedRange + 1));
    for await (const changes of pages(index, { start, end, limit: CHANGE_STEP_ROWS }, this.clock)) {
      for (const change of changes) {
        const content = parseContentKey(parseChangeKey(change.key).key);
        const { ino, generation } = savedContent(content.ino, id);
        const range = extentRange(ino, generation, 0, undefined, CHANGE_STEP_ROWS);
        for await (const rows of pages(index, range, this.clock)) {
          if (this.stopped()) return;
          for (const row of rows) yield { content, extent: extentOfRow(row) };
        }
        await this.#pace();
      }
    }
  }

  /** Returns the id of the oldest snapshot that shows the middle of an extent. */
  async #firstShowing({ content, extent }: SavedExtent, lastId: number): Promise<number> {
    const { metadataStore } = this.namespace;
    const start = extent.offset + Math.floor(extent.bytes / 2);
    const middle = { start, end: start + 1 };
    for (let firstId = lastId; ;) {
      const { spans } = await metadataStore.exclusively(() =>
        findUnsavedRanges(metadataStore.index, metadataStore.snapshots, content, middle, firstId),
      );
      await this.#pace();
      const [older] = spans;
      if (older === undefined) return firstId;
      firstId = older.id;
    }
  }

  /** Returns the share of an extent's size that its release frees. Compression and live copies lower it. */
  async #freedShareOf(extent: Extent): Promise<number> {
    if (extent.kind === 'inline') return 1;
    const { metadataStore, meter } = this.namespace;
    await meter.measureIfOutdated(extent.blob);
    const usage = await readBlobUsage(metadataStore.index, extent.blob);
    if (usage === undefined) return 0;
    const ownBytes = Math.min(extent.bytes, usage.historyBytes);
    return estimateStoredBytes(usage, ownBytes) / extent.bytes;
  }

  async #pace(): Promise<void> {
    this.#steps++;
    if (this.#steps % LIFETIME_YIELD_STEPS === 0) await this.clock.yield();
  }
}
