/**
 * Chooses the blobs that the repacker rewrites next. It reads the index's list of sparse blobs, which is ordered by the
 * gain, and their back references, so its cost does not depend on the size of the pool.
 */
import { LRUCache } from 'lru-cache';
import { type BlobId, EPOCH_MAX, makeBlobId } from '../../../base/data/ids.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import { keyAfter } from '../../../metadata/index/kv/keys.js';
import { isUndecided, restoredEpoch, unverifiedLoansEpoch } from '../../../metadata/index/schema/pool-rows.js';
import { type BlobUsage, parseSparseBlobKey, sparseBlobKey } from '../../../metadata/index/schema/usage-rows.js';
import { parseBlobKey, tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import { survivesAsMuch } from '../../../data/storage/api/protection.js';
import { countOwnBlobUses } from '../content/kept-blobs.js';
import { readProtection } from '../content/replacement-rule.js';
import type { CoreDependencies } from '../inodes/core-dependencies.js';
import { CONVERT_EXTENTS_MAX, REPACK_RANKS } from '../limits.js';
import { blobDiskBytes, repackRank, repackedBytesMin, estimateStoredBytes } from '../transactions/blob-usage.js';
import { readBlobUsage } from '../transactions/usage-change.js';
import type { UsageMeter } from '../usage/meter.js';
import { buildRepackSource, type RepackSource } from './blob-rewriter.js';
import { findBlobLocation, unchangedUsers, listBlobUsers } from './blob-users.js';

/**
 * The sparse blobs that are examined for one new blob, and the unreadable ones that are remembered. Only damage
 * exhausts it.
 */
const REPACK_EXAMINED_MAX = 65_536;
/** An unreadable blob is examined again after this time. */
const REPACK_RETRY_MS = 60_000;

export interface SparseBlobsOptions extends Pick<CoreDependencies, 'metadataStore' | 'storage' | 'clock'> {
  readonly meter: UsageMeter;
}

/** Blobs of one class whose used data fits in one new blob. */
export interface RepackGroup {
  readonly storageClass: number;
  readonly sources: readonly RepackSource[];
  /** The content of the new blob. */
  readonly bytes: number;
  /** The space that the old blobs take on the disks. */
  readonly oldBytes: number;
  /** Some of them are compressed. */
  readonly isCompressed: boolean;
}

/** The conditions under which sparse blobs are chosen for one new blob. */
export interface Choice {
  readonly storageClass: number;
  /** Only blobs of lower ranks are chosen. */
  readonly rankEnd: number;
  /** The most content that the new blob may have. */
  readonly bytesMax: number;
}

interface Candidate {
  readonly source: RepackSource;
  readonly usage: BlobUsage;
}

const sumOf = (candidates: readonly Candidate[], of: (candidate: Candidate) => number): number =>
  candidates.reduce((sum, candidate) => sum + of(candidate), 0);

export class SparseBlobs {
  /** The blobs that could not be read, and when they are examined again. */
  readonly #unreadable = new LRUCache<BlobId, number>({ max: REPACK_EXAMINED_MAX });

  constructor(private readonly options: SparseBlobsOptions) {}

  /** Leaves out a blob until it can be read again. */
  skip(blob: BlobId): void {
    this.#unreadable.set(blob, this.options.clock.monotonicMs() + REPACK_RETRY_MS);
  }

  /** Allows another attempt at all blobs that were left out. */
  retryAll(): void {
    this.#unreadable.clear();
  }

  /** Takes back the blobs that can be read again, and returns the sparse space of the others on the disks, by class. */
  async unreadableDiskBytes(): Promise<Map<number, number>> {
    const { metadataStore, storage, clock } = this.options;
    const byClass = new Map<number, number>();
    for (const [blob, retryMs] of [...this.#unreadable.entries()]) {
      const usage = await metadataStore.unlessDamaged(`blob ${blob}`, () => readBlobUsage(metadataStore.index, blob));
      const location = await findBlobLocation(metadataStore, blob);
      const isDue = retryMs <= clock.monotonicMs();
      if (usage === undefined || (isDue && location !== undefined && (await storage.isReadable(location)))) {
        this.#unreadable.delete(blob);
        continue;
      }
      if (isDue) this.skip(blob);
      byClass.set(usage.storageClass, (byClass.get(usage.storageClass) ?? 0) + usage.sparseDiskBytes);
      await clock.yield();
    }
    return byClass;
  }

  /** Returns the most profitable group, or undefined if no rewrite would gain space. */
  async next(choice: Choice): Promise<RepackGroup | undefined> {
    const { storage, metadataStore } = this.options;
    const { storageClass } = choice;
    const bytesMax = Math.min(choice.bytesMax, storage.blobBytesMax);
    const enoughBytes = repackedBytesMin(metadataStore.classes.get(storageClass).k, storage.blobBytesMax);
    let chosen: Candidate[] = [];
    for await (const candidate of this.#candidates(choice)) {
      const larger = [...chosen, candidate];
      const fits = sumOf(larger, ({ source }) => source.bytes) <= bytesMax;
      const isBounded = sumOf(larger, ({ source }) => source.users.length) <= CONVERT_EXTENTS_MAX;
      const earlier = fits && isBounded ? undefined : this.#groupOf(storageClass, chosen);
      if (earlier !== undefined) return earlier;
      chosen = fits && isBounded ? larger : [candidate];
      if (sumOf(chosen, ({ source }) => source.bytes) < enoughBytes) continue;
      const group = this.#groupOf(storageClass, chosen);
      if (group !== undefined) return group;
      chosen = [];
    }
    return this.#groupOf(storageClass, chosen);
  }

  /** Returns undefined if the new blob would take nearly as much space as the old ones. */
  #groupOf(storageClass: number, chosen: readonly Candidate[]): RepackGroup | undefined {
    const oldBytes = sumOf(chosen, ({ usage }) => usage.liveDiskBytes + usage.historyDiskBytes + usage.sparseDiskBytes);
    const storedBytes = sumOf(chosen, ({ source, usage }) => estimateStoredBytes(usage, source.bytes));
    const gainBytes = oldBytes - blobDiskBytes(this.options.metadataStore.classes.get(storageClass), storedBytes);
    if (chosen.length === 0 || gainBytes * 2 * REPACK_RANKS < oldBytes) return undefined;
    const sources = chosen.map(({ source }) => source);
    const bytes = sumOf(chosen, ({ source }) => source.bytes);
    const isCompressed = chosen.some(({ usage }) => usage.storedBytes < usage.contentBytes);
    return { storageClass, sources, bytes, oldBytes, isCompressed };
  }

  async *#candidates(choice: Choice): AsyncGenerator<Candidate, void, undefined> {
    const { metadataStore, clock } = this.options;
    let examined = 0;
    for await (const blob of this.#listed(choice)) {
      examined++;
      if (examined > REPACK_EXAMINED_MAX) return;
      if (this.#unreadable.has(blob)) continue;
      const candidate = await metadataStore.unlessDamaged(`blob ${blob}`, () => this.#candidateOf(blob, choice));
      if (candidate !== undefined) yield candidate;
      await clock.yield();
    }
  }

  /**
   * Yields the sparse blobs of a class, the most profitable first. It passes over those that a recovery keeps from
   * being freed (I14).
   */
  async *#listed({ storageClass, rankEnd }: Choice): AsyncGenerator<BlobId, void, undefined> {
    const { metadataStore, clock } = this.options;
    const { index } = metadataStore;
    const undecidedEpoch = (await isUndecided(index)) ? await restoredEpoch(index) : 0;
    const firstEpoch = Math.max(1, undecidedEpoch, await unverifiedLoansEpoch(index));
    const firstBlob = Math.max(makeBlobId(Math.min(firstEpoch, EPOCH_MAX), 0), await this.#firstMovable(storageClass));
    const end = sparseBlobKey({ storageClass, rank: rankEnd, blob: 0 });
    let start = sparseBlobKey({ storageClass, rank: 0, blob: firstBlob });
    for (;;) {
      const rows = await index.scan({ start, end, limit: CHANGE_STEP_ROWS });
      if (rows.length === 0) return;
      for (const { key } of rows) {
        const listed = metadataStore.unlessDamaged('a sparse blob', () => parseSparseBlobKey(key));
        start = keyAfter(key);
        if (listed === undefined) continue;
        if (listed.blob < firstBlob) {
          start = sparseBlobKey({ ...listed, blob: firstBlob });
          break;
        }
        yield listed.blob;
      }
      await clock.yield();
    }
  }

  /** While new blobs lack shards, only endangered ones may move, so the search skips all that are older than those. */
  async #firstMovable(storageClass: number): Promise<BlobId> {
    const { metadataStore, storage } = this.options;
    if (storage.storesInFullAs(storageClass)) return 0;
    const [row] = await metadataStore.index.scan(tableRange(TABLES.endangered, 1));
    if (row === undefined) return storage.nextBlob;
    return metadataStore.unlessDamaged('an endangered blob', () => parseBlobKey(row.key)) ?? 0;
  }

  /** Returns undefined unless the blob's extents may move, and that would free it. @throws DecodeError */
  async #candidateOf(blob: BlobId, { storageClass, rankEnd, bytesMax }: Choice): Promise<Candidate | undefined> {
    const { metadataStore, storage, meter, clock } = this.options;
    const protection = await readProtection(this.options, blob);
    if (!survivesAsMuch(storage.protectionOfNewBlob(storageClass), protection)) return undefined;
    await meter.measureIfOutdated(blob);
    return metadataStore.exclusively(async () => {
      const usage = await readBlobUsage(metadataStore.index, blob);
      if (usage === undefined || (repackRank(usage) ?? rankEnd) >= rankEnd) return undefined;
      if (usage.liveBytes + usage.historyBytes > bytesMax) return undefined;
      const users = await unchangedUsers(metadataStore, await listBlobUsers(metadataStore, blob, clock), () =>
        clock.yield(),
      );
      // A write-back that has staged the blob may still add extents.
      if (users.length === 0 || users.length !== (await countOwnBlobUses(metadataStore, blob))) return undefined;
      return { source: buildRepackSource(blob, users), usage };
    });
  }
}
