/**
 * One pass over the extents. It collects the blobs that are due in batches, and finds all their extents. Each blob is
 * then read and hashed, and either recorded as an original or replaced. The marks in the index say what is done, so a
 * pass needs no cursor.
 */
import { LRUCache } from 'lru-cache';
import type { BlobId } from '../../../base/data/ids.js';
import { blobContentBytes, type Location } from '../../../base/data/location.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { FINISHED, type DuplicateRange } from '../../../metadata/index/schema/dedup-rows.js';
import { ROOT_INO } from '../../../metadata/index/schema/inode-row.js';
import { blobKey, parseBlobKey, tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import { listBorrowers } from '../../namespace/content/kept-blobs.js';
import { bytesOfSpans, subtractSpans } from '../../namespace/content/saved-ranges.js';
import { CONVERT_EXTENTS_MAX, CONVERT_SCAN_ROWS } from '../../namespace/limits.js';
import { DEDUP_CACHE_MAX, DEDUP_SHARE_MIN } from '../limits.js';
import { BlobBatch, tryDecodeBlobUser, findBlobLocation, type BlobUser } from '../../namespace/packing/blob-users.js';
import { BlobReader, type ReadBlob } from './blob-reader.js';
import type { HashTable } from './hash-table.js';
import { Matcher, unmatched, type Hashed } from './matcher.js';
import { Originals } from './originals.js';
import { usersLeft, type DedupDependencies, type DedupRun, type DedupObstacle } from './dependencies.js';
import { Replacements } from './replacements.js';
import { DedupScope } from './scope.js';

export class DedupPass {
  readonly #scope: DedupScope;
  readonly #originals: Originals;
  readonly #matcher: Matcher;
  readonly #reader: BlobReader;
  /** By class. */
  readonly #replacements = new Map<number, Replacements>();
  /** The freed bytes at the last attempt to gain room. */
  #reclaimedAt: number | undefined;
  #hasReopened = false;

  constructor(
    private readonly dependencies: DedupDependencies,
    private readonly table: HashTable,
    private readonly run: DedupRun,
  ) {
    this.#scope = new DedupScope(dependencies.metadataStore);
    this.#originals = new Originals(dependencies, run);
    this.#matcher = new Matcher(table, this.#originals, run);
    this.#reader = new BlobReader(dependencies, this.#scope);
  }

  async all(): Promise<void> {
    const { directory = ROOT_INO, pause } = this.run;
    // An original that is not synced yet could still lose a shard (I21).
    await this.dependencies.metadataStore.index.durable();
    if (directory !== ROOT_INO) await this.#scope.limitTo(directory, pause);
    await this.#scan();
    if (this.#hasReopened) await this.#scan();
  }

  async #scan(): Promise<void> {
    const { directory = ROOT_INO, below } = this.run;
    const first = await this.#plan(directory === ROOT_INO ? this.#allBlobs() : this.#blobsInScope());
    if (first >= below) return;
    const skipped = new LRUCache<BlobId, true>({ max: DEDUP_CACHE_MAX });
    let batch = new BlobBatch(this.dependencies);
    for await (const users of this.#extents(first)) {
      for (const user of users) {
        const { blob } = user.extent;
        if (!batch.has(blob)) {
          if (skipped.has(blob) || !(await this.#scope.includes(user.ino))) continue;
          const location = await this.#due(blob);
          if (location === undefined || (await this.#obstacleOf(location)) !== undefined) {
            skipped.set(blob, true);
            continue;
          }
          if (batch.isFull) {
            await this.#examineAll(batch);
            batch = new BlobBatch(this.dependencies);
          }
        }
        await batch.add(blob);
      }
    }
    await this.#examineAll(batch);
  }

  /** Yields pages of the extents whose blobs are older than the run, and not older than `first`. */
  async *#extents(first: BlobId = 0): AsyncGenerator<BlobUser[]> {
    const { metadataStore } = this.dependencies;
    const { below, pause } = this.run;
    for await (const rows of pages(metadataStore.index, tableRange(TABLES.extent, CONVERT_SCAN_ROWS), {
      yield: pause,
    })) {
      yield rows
        .map((row) => tryDecodeBlobUser(metadataStore, row, (blob) => blob >= first && blob < below))
        .filter((user) => user !== undefined);
    }
  }

  async *#allBlobs(): AsyncGenerator<BlobId> {
    const { metadataStore } = this.dependencies;
    const range = { ...tableRange(TABLES.blob, CHANGE_STEP_ROWS), end: blobKey(this.run.below) };
    for await (const rows of pages(metadataStore.index, range, { yield: this.run.pause })) {
      for (const { key } of rows) {
        try {
          yield parseBlobKey(key);
        } catch (error) {
          metadataStore.skipDamaged('a blob', error);
        }
      }
    }
  }

  /** A blob whose extents are far apart may be yielded again. */
  async *#blobsInScope(): AsyncGenerator<BlobId> {
    const seen = new LRUCache<BlobId, true>({ max: DEDUP_CACHE_MAX });
    for await (const users of this.#extents()) {
      for (const { ino, extent } of users) {
        if (seen.has(extent.blob) || !(await this.#scope.includes(ino))) continue;
        seen.set(extent.blob, true);
        yield extent.blob;
      }
    }
  }

  /** Reports the size of the blobs that are due, and returns the lowest id among them. */
  async #plan(blobs: AsyncIterable<BlobId>): Promise<BlobId> {
    let first = Infinity;
    let bytes = 0;
    for await (const blob of blobs) {
      const location = await this.#due(blob);
      if (location === undefined) continue;
      const obstacle = await this.#obstacleOf(location);
      if (obstacle === undefined) {
        first = Math.min(first, blob);
        bytes = bytes + blobContentBytes(location);
      }
      // The first scan has counted what the second one must leave.
      else if (!this.#hasReopened) {
        this.#leave(location, obstacle);
      }
    }
    this.run.onPlanned(bytes);
    return first;
  }

  /** Returns the location of a blob that this run has yet to examine. */
  async #due(blob: BlobId): Promise<Location | undefined> {
    const { metadataStore } = this.dependencies;
    const users = (await this.table.isDue(blob, this.run.number)) ? await usersLeft(metadataStore, blob) : 0;
    return users === 0 || users > CONVERT_EXTENTS_MAX ? undefined : findBlobLocation(metadataStore, blob);
  }

  async #obstacleOf(location: Location): Promise<DedupObstacle | undefined> {
    if (!(await this.#originals.seemsHealthy(location))) return 'unhealthy';
    return this.dependencies.metadataStore.classes.matches(location, undefined) ? undefined : 'changing';
  }

  #leave(location: Location, obstacle: DedupObstacle): void {
    this.run.totals.leftBytes[obstacle] += blobContentBytes(location);
  }

  async #examineAll(batch: BlobBatch): Promise<void> {
    const { totals, number, pause } = this.run;
    for await (const read of this.#reader.each(await batch.users(pause))) {
      const { location, hashed, isFinished, isUnreadable } = read;
      if (isUnreadable) this.#leave(location, 'unhealthy');
      if (hashed === undefined) await this.table.record(location.blob, isFinished ? FINISHED : number);
      else await this.#examine(read, hashed);
      totals.readBytes += hashed?.data.length ?? 0;
      await pause(blobContentBytes(location));
    }
    for (const replacements of this.#replacements.values()) await replacements.apply();
    this.#replacements.clear();
  }

  async #examine({ location, isFinished }: ReadBlob, hashed: Hashed): Promise<void> {
    const { dependencies, table, run } = this;
    const { blob, storageClass, users, spans, bytes, data } = hashed;
    const waiting =
      this.#replacements.get(storageClass) ??
      new Replacements({ ...dependencies, table, originals: this.#originals }, run, storageClass);
    const isWorthIt = (copies: readonly DuplicateRange[]): boolean => bytesOfSpans(copies) >= bytes * DEDUP_SHARE_MIN;
    // A blob that another partition has borrowed would keep its space.
    const isLent =
      dependencies.metadataStore.features.has('loans') &&
      (await listBorrowers(dependencies.metadataStore.index, blob)).length > 0;
    const found = await this.#matcher.propose(hashed, (copy) => waiting.keeps(copy));
    const proposed = await this.#preferCompressed(location, found, waiting);
    const duplicates = isLent || !isWorthIt(proposed) ? proposed : await this.#matcher.confirm(hashed, proposed);
    const chunks = unmatched(hashed.chunks, duplicates);
    if (isLent || !isWorthIt(duplicates)) return table.record(blob, isFinished ? FINISHED : run.number, chunks);

    const unique = subtractSpans(spans, duplicates);
    const uniqueBytes = bytesOfSpans(unique);
    let obstacle: DedupObstacle | undefined;
    if (waiting.refersTo(blob)) {
      obstacle = 'changing';
    } else if (uniqueBytes !== 0 && !run.dryRun) {
      obstacle = await this.#lackOfRoom(storageClass, waiting.bytes + uniqueBytes);
    }
    // The unique chunks serve as originals at once, whether or not they move.
    if (run.dryRun || obstacle !== undefined || chunks.length > 0) await table.record(blob, run.number, chunks);
    if (run.dryRun) {
      run.totals.freedBytes += Math.round(location.bytes * (1 - uniqueBytes / data.length));
    } else if (obstacle !== undefined) {
      this.#leave(location, obstacle);
    } else {
      waiting.add({ location, users, duplicates, unique, chunks, isFinished }, data);
      this.#replacements.set(storageClass, waiting);
      if (!waiting.isDue) return;
      this.#replacements.delete(storageClass);
      await waiting.apply();
    }
  }

  /**
   * Drops the uncompressed originals if they take more space than the whole examined blob. That blob becomes the
   * original instead, and the others are examined again.
   */
  async #preferCompressed(
    { bytes }: Location,
    proposed: DuplicateRange[],
    waiting: Replacements,
  ): Promise<DuplicateRange[]> {
    if (bytesOfSpans(proposed) <= bytes) return proposed;
    const plain = new Set<BlobId>();
    for (const blob of new Set(proposed.map((copy) => copy.blob))) {
      const location = waiting.has(blob) ? undefined : await findBlobLocation(this.dependencies.metadataStore, blob);
      if (location !== undefined && location.bytes >= blobContentBytes(location)) plain.add(blob);
    }
    if (bytesOfSpans(proposed.filter(({ blob }) => plain.has(blob))) <= bytes) return proposed;
    for (const blob of plain) await this.table.reopen(blob);
    this.#hasReopened = true;
    return proposed.filter(({ blob }) => !plain.has(blob));
  }

  /**
   * Says why a new blob cannot be stored. On a full pool, the space of the blobs that were replaced so far is freed
   * first.
   */
  async #lackOfRoom(storageClass: number, bytes: number): Promise<DedupObstacle | undefined> {
    const { storage, space } = this.dependencies;
    const { freedBytes } = this.run.totals;
    if (!storage.storesInFullAs(storageClass)) return 'unhealthy';
    const hasRoom = (): boolean => space.freeBytesOf(storageClass) >= bytes + storage.blobBytesMax;
    if (!hasRoom() && this.#reclaimedAt !== freedBytes) {
      this.#reclaimedAt = freedBytes;
      await space.reclaim();
    }
    return hasRoom() ? undefined : 'full';
  }
}
