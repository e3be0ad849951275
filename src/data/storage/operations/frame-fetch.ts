/**
 * Reads a range whose shards are damaged in different places. One stripe call gives up a whole record at its first bad
 * frame or sector, so it fails if more than m records have one. The range is then read in smaller parts, down to single
 * frames, and is lost only if fewer than k shards are good in one of those (I19).
 */
import { OperatingError } from '../../../base/errors.js';
import { FRAME_BYTES } from '../../../base/limits.js';
import type { ShardFailure, ShardRecord, StripeGeometry, StripeIo } from '../../disk/device/stripe.js';

export class FrameFetch {
  readonly #failures = new Map<number, ShardFailure>();
  readonly #framesPerShard: number;

  /** Takes the arguments of a call of `StripeIo.fetch` that has failed. */
  constructor(
    private readonly stripeIo: StripeIo,
    private readonly geometry: StripeGeometry,
    private readonly records: readonly ShardRecord[],
    private readonly offset: number,
    private readonly out: Uint8Array,
  ) {
    this.#framesPerShard = Math.ceil(geometry.shardBytes / FRAME_BYTES);
  }

  /**
   * Fills `out`, and resolves with the records that were unusable in some part. Resolves with the error of the first
   * frame that cannot be read, if there is one.
   * @param error why the whole range could not be read
   */
  async run(error: OperatingError): Promise<ShardFailure[] | OperatingError> {
    const first = this.#frameAt(this.offset);
    const end = this.#frameAt(this.offset + this.out.length - 1) + 1;
    if (end - first === 1) return error;
    // Records that are bad as a whole are the usual cause, and the first frame shows that at once.
    const unreadable = (await this.#read(first, first + 1)) ?? (await this.#readHalves(first + 1, end));
    return unreadable ?? [...this.#failures.values()];
  }

  /** Reads the frames from `first` up to `end`, which are numbered through all data shards. */
  async #read(first: number, end: number): Promise<OperatingError | undefined> {
    const from = Math.max(this.offset, this.#offsetOf(first));
    const part = this.out.subarray(from - this.offset, this.#offsetOf(end) - this.offset);
    try {
      const failures = await this.stripeIo.fetch(this.geometry, this.records, from, part);
      for (const failure of failures) this.#failures.set(failure.shard, failure);
      return undefined;
    } catch (thrown) {
      if (!(thrown instanceof OperatingError)) throw thrown;
      return end - first > 1 ? this.#readHalves(first, end) : thrown;
    }
  }

  async #readHalves(first: number, end: number): Promise<OperatingError | undefined> {
    if (end - first === 1) return this.#read(first, end);
    const middle = Math.floor((first + end) / 2);
    return (await this.#read(first, middle)) ?? this.#read(middle, end);
  }

  #frameAt(offset: number): number {
    const { shardBytes } = this.geometry;
    const shard = Math.floor(offset / shardBytes);
    return shard * this.#framesPerShard + Math.floor((offset % shardBytes) / FRAME_BYTES);
  }

  #offsetOf(frame: number): number {
    const shard = Math.floor(frame / this.#framesPerShard);
    return shard * this.geometry.shardBytes + (frame % this.#framesPerShard) * FRAME_BYTES;
  }
}
