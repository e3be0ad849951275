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
import { LIFETIME_REST_FACTOR, LIFETIME_REST_MS_MIN, LIFETIME_STEPS, LIFETIME_YIELD_STEPS } from '../limits.js';
import type { Lifetime } from './snapshot-thinning.js';

interface SavedExtent {
  readonly content: ContentId;
  readonly extent: Extent;
}

interface Measurement {
  readonly lifetimes: readonly Lifetime[];
  /** The snapshot that followed. When that is deleted, this one inherits some of its data. */
  readonly nextId: number | undefined;
  readonly endedMs: number;
  readonly tookMs: number;
}

export class SnapshotLifetimes {
  /** By the id of each snapshot. */
  #measurements = new Map<number, Measurement>();
  #steps = 0;

  constructor(
    private readonly namespace: Pick<PoolNamespace, 'metadataStore' | 'snapshots' | 'meter'>,
    private readonly clock: Pick<Clock, 'yield' | 'monotonicMs'>,
    private readonly stopped: () => boolean,
  ) {}

  /**
   * Returns the lifetimes of all saved data, or undefined if the pool is closing or a snapshot was deleted meanwhile.
   * Calls must not overlap, and no deleted snapshot may wait for its release.
   */
  async measure(): Promise<Lifetime[] | undefined> {
    const { clock } = this;
    const { snapshots } = this.namespace;
    const all = snapshots.all();
    const totalMs = [...this.#measurements.values()].reduce((sum, { tookMs }) => sum + tookMs, 0);
    const oldestMs = clock.monotonicMs() - Math.max(LIFETIME_REST_MS_MIN, LIFETIME_REST_FACTOR * totalMs);
    const sampleBytes = (snapshots.savedBytes * all.length) / LIFETIME_STEPS;

    const measurements = new Map<number, Measurement>();
    for (const [at, { id }] of all.entries()) {
      const nextId = all[at + 1]?.id;
      const known = this.#measurements.get(id);
      if (known !== undefined && known.nextId === nextId && known.endedMs > oldestMs) {
        measurements.set(id, known);
        continue;
      }
      const startMs = clock.monotonicMs();
      const lifetimes = await this.#endingWith(id, sampleBytes);
      const endedMs = clock.monotonicMs();
      measurements.set(id, { lifetimes, nextId, endedMs, tookMs: endedMs - startMs });
    }

    const left = new Set(snapshots.all().map(({ id }) => id));
    if (this.stopped() || all.some(({ id }) => !left.has(id))) return undefined;
    this.#measurements = measurements;
    return [...measurements.values()].flatMap(({ lifetimes }) => lifetimes);
  }

  async #endingWith(lastId: number, sampleBytes: number): Promise<Lifetime[]> {
    const found = new Map<string, Lifetime>();
    const add = async (sample: SavedExtent, bytes: number): Promise<void> => {
      const firstId = await this.#firstShowing(sample, lastId);
      const { share, storageClass } = await this.#spaceOf(sample.extent);
      const key = `${firstId} ${storageClass}`;
      const sum = found.get(key) ?? { firstId, lastId, storageClass, bytes: 0, freedBytes: 0 };
      found.set(key, { ...sum, bytes: sum.bytes + bytes, freedBytes: sum.freedBytes + Math.ceil(share * bytes) });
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
  async #spaceOf(extent: Extent): Promise<{ share: number; storageClass: number | undefined }> {
    if (extent.kind === 'inline') return { share: 1, storageClass: undefined };
    const { metadataStore, meter } = this.namespace;
    await meter.measureIfOutdated(extent.blob);
    const usage = await readBlobUsage(metadataStore.index, extent.blob);
    if (usage === undefined) return { share: 0, storageClass: undefined };
    const ownBytes = Math.min(extent.bytes, usage.historyBytes);
    return { share: estimateStoredBytes(usage, ownBytes) / extent.bytes, storageClass: usage.storageClass };
  }

  async #pace(): Promise<void> {
    this.#steps++;
    if (this.#steps % LIFETIME_YIELD_STEPS === 0) await this.clock.yield();
  }
}
