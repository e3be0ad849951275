/** Tells another node where the bytes of a range are, and keeps their blobs pinned while that node reads them (I5). */
import { Mutex } from '../../../base/async/mutex.js';
import { refuse } from '../../../base/errors.js';
import type { Extent } from '../../../metadata/index/schema/extent-row.js';
import type { BlobSource, PinnedRange, DirectSpan } from '../../../data/storage/api/direct.js';
import { LOCATED_BYTES_MIN } from '../limits.js';
import { DirectRange, type RangeSource } from './direct-range.js';

/** A `RangeSource` that can also tell another node where the shards of a blob are. */
export interface LocatingSource extends RangeSource {
  /** Returns undefined if only this process can read the blob. */
  sourceOf(extent: Extent & { kind: 'blob' }, bytes: number): Promise<BlobSource | undefined>;
}

const endOf = ({ offset, bytes }: Extent): number => offset + bytes;
const isWorthLocating = (extent: Extent): extent is Extent & { kind: 'blob' } =>
  extent.kind === 'blob' && extent.bytes >= LOCATED_BYTES_MIN;

export class LocatedRange implements PinnedRange {
  readonly #planning = new Mutex();
  /** The extents from `#kept` to `#reached`, whose blobs are pinned. */
  readonly #extents: Extent[] = [];
  /** The starts of the last two spans, and of the next. */
  #kept: number;
  #last: number;
  #at: number;
  #reached: number;

  constructor(
    private readonly source: LocatingSource,
    start: number,
    private readonly end: number,
  ) {
    this.#reached = start;
    this.#at = start;
    this.#last = start;
    this.#kept = start;
  }

  next(bytesMax: number): Promise<DirectSpan> {
    return this.#planning.enqueue(async () => {
      const at = this.#at;
      if (at >= this.end || !Number.isInteger(bytesMax) || bytesMax <= 0) {
        refuse('EINVAL', 'the range has no such span');
      }
      this.#keepFrom(this.#last);
      if (at === this.#reached) this.#reached = await this.source.pin(this.#extents, at, this.end);
      const span = await this.#spanAt(at, Math.min(at + bytesMax, this.#reached));
      this.#last = at;
      this.#at = at + span.bytes;
      return span;
    });
  }

  async read(offset: number, target: Uint8Array): Promise<void> {
    const { source } = this;
    const end = offset + target.length;
    const pin = async (extents: Extent[]): Promise<number> => {
      if (!Number.isInteger(offset) || offset < this.#kept || end > this.#at) {
        refuse('EINVAL', 'the bytes are not pinned');
      }
      extents.push(...this.#extents.filter((extent) => extent.offset < end && endOf(extent) > offset));
      for (const extent of extents) {
        if (extent.kind === 'blob') source.pins.pin(extent.blob);
      }
      return end;
    };
    const range = new DirectRange({ ...source, pin }, offset, end);
    await range.fill(target).finally(() => range.close());
  }

  close(): Promise<void> {
    return this.#planning.enqueue(() => {
      this.#at = Infinity;
      return this.#keepFrom(Infinity);
    });
  }

  /** Holes, inline data and small extents form one span, which reaches to the next large extent. */
  async #spanAt(at: number, stop: number): Promise<DirectSpan> {
    const extent = this.#extents.find((each) => endOf(each) > at && isWorthLocating(each));
    if (extent?.kind !== 'blob' || extent.offset > at) return { bytes: Math.min(extent?.offset ?? stop, stop) - at };
    const bytes = Math.min(endOf(extent), stop) - at;
    const source = await this.source.sourceOf(extent, bytes);
    return { bytes, from: source && { source, offset: extent.blobOffset + at - extent.offset } };
  }

  #keepFrom(offset: number): void {
    this.#kept = offset;
    const first = this.#extents.findIndex((extent) => endOf(extent) > offset);
    for (const extent of this.#extents.splice(0, first < 0 ? Infinity : first)) {
      if (extent.kind === 'blob') this.source.pins.unpin(extent.blob);
    }
  }
}
