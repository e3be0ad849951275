/**
 * Reads many extents at once, past the cache that the pool's users share. Extents that lie close together in a blob, as
 * the files of a pack do, cost one read.
 */
import { Buffer } from 'node:buffer';
import { must } from '../../../base/assert.js';
import type { Semaphore } from '../../../base/async/semaphore.js';
import type { BlobId } from '../../../base/data/ids.js';
import type { Location } from '../../../base/data/location.js';
import type { Pins } from '../../../base/data/pins.js';
import { allSettled, asOperatingError, OperatingError } from '../../../base/errors.js';
import { FRAME_BYTES } from '../../../base/limits.js';
import { type Extent, GIVEN_UP } from '../../../metadata/index/schema/extent-row.js';
import type { Storage } from '../../../data/storage/api/storage.js';
import type { ContentId } from '../../namespace/content/content.js';
import type { OffsetSpan } from '../../namespace/content/saved-ranges.js';
import type { SavedState } from '../snapshots/saved-state.js';
import { CACHE_SIGNATURE } from '../../namespace/api/exclusions.js';
import type { MetadataStore } from '../../namespace/transactions/metadata-store.js';

export interface ReadDependencies {
  readonly metadataStore: MetadataStore;
  readonly storage: Pick<Storage, 'read'>;
  readonly pins: Pins;
  /** Bounds the reads of all transfers. */
  readonly readSlots: Semaphore;
}

/**
 * A request to read one extent. `ExtentReads.run` sets `result` to the bytes of the extent, or to the reason why they
 * cannot be read.
 */
export interface ExtentRead {
  readonly extent: Extent;
  result?: Buffer | OperatingError;
}

/** Whether a failure concerns only the data that was read, and not the whole pool. */
export const isDataError = ({ code }: OperatingError): boolean => code === 'EIO' || code === 'EBADMSG';

interface BlobRange {
  readonly read: ExtentRead;
  readonly start: number;
  readonly end: number;
}

export class ExtentReads {
  readonly #blobs = new Map<BlobId, { readonly location: Location | undefined; readonly ranges: BlobRange[] }>();

  constructor(
    private readonly dependencies: ReadDependencies,
    private readonly allocate = (bytes: number): Buffer => Buffer.allocUnsafeSlow(bytes),
  ) {}

  /**
   * Pins the extent's blob until `run` has ended (I5). The caller holds the lock of the `MetadataStore`, under which it
   * found the extent.
   */
  async add(extent: Extent): Promise<ExtentRead> {
    if (extent.kind === 'inline') return { extent, result: Buffer.from(extent.data) };
    const { blob, blobOffset, bytes } = extent;
    if (blob === GIVEN_UP) return { extent, result: new OperatingError('EIO', 'the data was given up') };
    let known = this.#blobs.get(blob);
    if (known === undefined) {
      known = { location: await this.dependencies.metadataStore.locations.find(blob), ranges: [] };
      this.#blobs.set(blob, known);
      this.dependencies.pins.pin(blob);
    }
    const read = { extent };
    known.ranges.push({ read, start: blobOffset, end: blobOffset + bytes });
    return read;
  }

  /** Must be called once. It reports failures only in the results. */
  async run(): Promise<void> {
    const { pins } = this.dependencies;
    const reads = [...this.#blobs].map(([blob, { location, ranges }]) =>
      this.#readBlob(blob, location, ranges).finally(() => pins.unpin(blob)),
    );
    await allSettled(reads);
  }

  async #readBlob(blob: BlobId, location: Location | undefined, ranges: BlobRange[]): Promise<void> {
    ranges.sort((a, b) => a.start - b.start);
    for (let first = 0, next = 0; first < ranges.length; first = next) {
      const start = ranges[first]?.start ?? 0;
      let end = start;
      for (let range = ranges[next]; range !== undefined && range.start <= end + FRAME_BYTES; range = ranges[++next]) {
        end = Math.max(end, range.end);
      }
      const data = await this.dependencies.readSlots
        .run(() => this.#read(blob, location, start, end))
        .catch((error: unknown) => asOperatingError(error));
      for (const range of ranges.slice(first, next)) {
        if (!(data instanceof OperatingError)) {
          range.read.result = data.subarray(range.start - start, range.end - start);
        }
        // The damage may lie in a neighbour.
        else if (next > first + 1) {
          await this.#readBlob(blob, location, [range]);
        } else {
          range.read.result = data;
        }
      }
    }
  }

  /** @param pinned the location at the time of the pin; it serves if a rewrite has dropped the blob's row since */
  async #read(blob: BlobId, pinned: Location | undefined, start: number, end: number): Promise<Buffer> {
    const location = (await this.dependencies.metadataStore.locations.find(blob)) ?? pinned;
    if (location === undefined) throw new OperatingError('EIO', `the index has no location of blob ${blob}`);
    const data = this.allocate(end - start);
    await this.dependencies.metadataStore.locations.read(this.dependencies.storage, location, start, data);
    return data;
  }
}

/** Returns the bytes of the extents in a range of a file, without its holes. */
export async function readExtents(
  dependencies: ReadDependencies,
  state: SavedState,
  file: ContentId,
  { start, end }: OffsetSpan,
): Promise<Buffer> {
  const reads = new ExtentReads(dependencies);
  const pieces: ExtentRead[] = [];
  try {
    await dependencies.metadataStore.exclusively(async () => {
      for (let at = start; at < end;) {
        const found = await state.extents(file, { start: at, end });
        for (const extent of found.extents) pieces.push(await reads.add(extent));
        at = found.end;
      }
    });
  } finally {
    await reads.run();
  }
  return Buffer.concat(
    pieces.map(({ result }) => {
      if (result instanceof OperatingError) throw result;
      return must(result, 'the reads have ended');
    }),
  );
}

export async function hasCacheSignature(
  dependencies: ReadDependencies,
  state: SavedState,
  file: ContentId,
): Promise<boolean> {
  const start = await readExtents(dependencies, state, file, { start: 0, end: CACHE_SIGNATURE.length });
  return start.toString('latin1') === CACHE_SIGNATURE;
}
