/**
 * Replaces blobs of one class that hold duplicates. Their unique data is collected in one new blob. All extents of an
 * old blob are then pointed to that and to the originals, so extents that have shared data still do, which incremental
 * backups rely on.
 */
import { Buffer } from 'node:buffer';
import { assert } from '../../../base/assert.js';
import type { BlobId } from '../../../base/data/ids.js';
import { blobContentBytes, type Location } from '../../../base/data/location.js';
import { MiB } from '../../../base/limits.js';
import { FINISHED, type DuplicateRange } from '../../../metadata/index/schema/dedup-rows.js';
import { bytesOfSpans, type OffsetSpan } from '../../namespace/content/saved-ranges.js';
import { DEDUP_SHARE_MIN } from '../limits.js';
import { PACK_BYTES_MAX, PACK_EXTENTS_MAX } from '../../namespace/limits.js';
import { BlobRewriter, type Moved } from '../../namespace/packing/blob-rewriter.js';
import { countReferences, unchangedUsers, type BlobUser } from '../../namespace/packing/blob-users.js';
import { sliceCopies, inOrder, storedSpan } from './copies.js';
import type { ChunkPart, HashTable } from './hash-table.js';
import type { Originals } from './originals.js';
import { usersLeft, type DedupDependencies, type DedupRun } from './dependencies.js';

/**
 * The size of the blobs that wait for the pack of their unique data. The longer they wait, the more of their extents
 * change.
 */
const DEDUP_WAITING_BYTES_MAX = 64 * MiB;

/** The plan for replacing one blob that holds duplicates. */
export interface Replacement {
  readonly location: Location;
  readonly users: readonly BlobUser[];
  /**
   * The ranges of the blob that have an original, which may be among the unique ranges of this or another waiting blob.
   */
  readonly duplicates: readonly DuplicateRange[];
  /** All other ranges that extents cover. */
  readonly unique: readonly OffsetSpan[];
  /** The chunks in those. */
  readonly chunks: readonly ChunkPart[];
  /** False if a later run must look at the unique data again. */
  readonly isFinished: boolean;
}

export class Replacements {
  /** The size of the new blob so far. */
  bytes = 0;
  readonly #rewriter: BlobRewriter;
  /** Each comes with the places of its unique ranges in the new blob, whose id is not known yet. */
  readonly #waiting = new Map<BlobId, Replacement & { readonly places: readonly DuplicateRange[] }>();
  readonly #originals = new Set<BlobId>();
  readonly #data: Buffer[] = [];
  #extents = 0;
  #oldBytes = 0;

  constructor(
    private readonly dependencies: DedupDependencies & { readonly table: HashTable; readonly originals: Originals },
    private readonly run: DedupRun,
    private readonly storageClass: number,
  ) {
    this.#rewriter = new BlobRewriter(dependencies);
  }

  /** If this is false, the unique data of any further blob fits, because a tenth of that blob is a duplicate. */
  get isDue(): boolean {
    const bytesMax = Math.min(PACK_BYTES_MAX, this.dependencies.storage.blobBytesMax * DEDUP_SHARE_MIN);
    return (
      this.bytes === 0 ||
      this.bytes >= bytesMax ||
      this.#extents >= PACK_EXTENTS_MAX ||
      this.#oldBytes >= DEDUP_WAITING_BYTES_MAX
    );
  }

  has(blob: BlobId): boolean {
    return this.#waiting.has(blob);
  }

  /** Returns true if the blob is about to gain extents. */
  refersTo(blob: BlobId): boolean {
    return this.#originals.has(blob);
  }

  /** Returns false if the copy lies in a waiting blob, and will not be part of the new one. */
  keeps(copy: DuplicateRange): boolean {
    const places = this.#waiting.get(copy.blob)?.places;
    return places === undefined || bytesOfSpans(sliceCopies(places, storedSpan(copy))) === copy.end - copy.start;
  }

  /** @param data the content of the blob, of which the unique ranges are copied */
  add(replacement: Replacement, data: Buffer): void {
    const { location, users, duplicates, unique } = replacement;
    const places: DuplicateRange[] = [];
    for (const { start, end } of unique) {
      places.push({ start, end, blob: 0, blobOffset: this.bytes });
      this.#data.push(Buffer.from(data.subarray(start, end)));
      this.bytes += end - start;
    }
    this.#waiting.set(location.blob, { ...replacement, places });
    for (const { blob } of duplicates) this.#originals.add(blob);
    this.#extents += users.length;
    this.#oldBytes += data.length;
  }

  /**
   * The object is used up after this.
   * @throws OperatingError if the new blob cannot be stored
   */
  async apply(): Promise<void> {
    if (this.bytes === 0) return this.#replaceAll(0);
    const waiting = [...this.#waiting.values()];
    await this.#rewriter.withNewBlob(this.#data, this.storageClass, async ({ blob, bytes }) => {
      await this.#replaceAll(blob);
      if ((await countReferences(this.dependencies.metadataStore, blob)) === 1) return;
      this.run.totals.freedBytes -= bytes;
      const chunks = waiting.flatMap((each) =>
        each.chunks.flatMap((part) => this.#moved(part, blob).map((copy) => ({ ...part, ...copy }))),
      );
      await this.dependencies.table.record(
        blob,
        waiting.every(({ isFinished }) => isFinished) ? FINISHED : this.run.number,
        chunks,
      );
    });
  }

  /** Returns where the bytes of a copy are once the waiting blobs are replaced. */
  #moved(copy: DuplicateRange, fresh: BlobId): DuplicateRange[] {
    const places = this.#waiting.get(copy.blob)?.places;
    return places === undefined
      ? [copy]
      : sliceCopies(places, storedSpan(copy), copy.start).map((place) => ({ ...place, blob: fresh }));
  }

  async #replaceAll(fresh: BlobId): Promise<void> {
    const { totals, number } = this.run;
    for (const { location, users, duplicates, places } of this.#waiting.values()) {
      const copies = [
        ...duplicates.flatMap((copy) => this.#moved(copy, fresh)),
        ...places.map((place) => ({ ...place, blob: fresh })),
      ];
      if ((await this.#areIntact(copies, fresh)) && (await this.#replace(location.blob, users, inOrder(copies)))) {
        totals.freedBytes += location.bytes;
      } else {
        totals.leftBytes.changing += blobContentBytes(location);
        await this.dependencies.table.record(location.blob, number);
      }
    }
  }

  /** The run may have been paused for days since the comparison. */
  async #areIntact(copies: readonly DuplicateRange[], fresh: BlobId): Promise<boolean> {
    for (const blob of new Set(copies.map((copy) => copy.blob))) {
      if (blob !== fresh && !(await this.dependencies.originals.isIntact(blob))) return false;
    }
    return true;
  }

  /** Returns false if the blob still has extents. None is moved if some have appeared or changed since the search. */
  async #replace(blob: BlobId, found: readonly BlobUser[], copies: readonly DuplicateRange[]): Promise<boolean> {
    const { metadataStore, clock } = this.dependencies;
    const users = await unchangedUsers(metadataStore, found, () => clock.yield());
    if (users.length === (await usersLeft(metadataStore, blob))) {
      await this.#rewriter.move(
        users.map((user) => movedBy(copies, user)),
        (step) => this.#areFit(step),
      );
    }
    return (await usersLeft(metadataStore, blob)) === 0;
  }

  /** An original may have been deleted, or lost a disk, since it was compared. */
  async #areFit(step: readonly Moved[]): Promise<boolean> {
    for (const blob of new Set(step.flatMap(({ extents }) => extents.map((extent) => extent.blob)))) {
      if ((await this.dependencies.originals.judge(blob, this.storageClass)) !== 'fit') return false;
    }
    return true;
  }
}

function movedBy(copies: readonly DuplicateRange[], user: BlobUser): Moved {
  const { offset, bytes, blobOffset: start } = user.extent;
  const found = sliceCopies(copies, { start, end: start + bytes }, offset);
  assert(bytesOfSpans(found) === bytes, 'every byte of an extent has a new place');
  return {
    user,
    extents: found.map(({ blob, blobOffset, ...span }) => ({
      kind: 'blob',
      offset: span.start,
      bytes: span.end - span.start,
      blob,
      blobOffset,
    })),
  };
}
