/** Runs an operation at the owner of its key, and repeats it while that key is moving. */
import { intersection, isSplit, findKeyRange, type OwnedSpan } from '../../base/data/bucket-layout.js';
import { backoffMs } from '../../base/tasks/backoff.js';
import { Misdirected } from '../../frontend/s3/api/partition.js';
import { ObjectError, type Bucket, type ObjectListOptions } from '../../engine/namespace/api/object-store.js';
import { toBytes } from '../../engine/objects/keys.js';
import { KEY_WAIT_MS, BACKOFF } from './limits.js';
import type { ListRange } from './listings.js';
import type { RangeContext } from './protocol.js';

export class KeyRouter {
  constructor(private readonly context: RangeContext) {}

  /** @param remote without it, the whole request must go to the owner */
  at<T>(bucket: Bucket, key: string, local: () => Promise<T>, remote?: (partition: number) => Promise<T>): Promise<T> {
    return this.inRange(bucket, toBytes(key), ({ partition }) =>
      partition === this.context.partition
        ? local()
        : (remote?.(partition) ?? Promise.reject(new Misdirected(bucket.name, partition))),
    );
  }

  listing<Options extends ObjectListOptions, Page>(
    bucket: Bucket,
    local: (options: Options) => Promise<Page>,
    remote: (partition: number, options: Options) => Promise<Page>,
  ): ListRange<Options, Page> {
    return (given, wanted) =>
      this.inRange(bucket, wanted.start, async (range) => {
        const options = { ...given, span: intersection(range, wanted) };
        const listing = range.partition === this.context.partition ? local(options) : remote(range.partition, options);
        return {
          page: await listing,
          end: range.end,
        };
      });
  }

  /** @param key has one character for each byte */
  async inRange<T>({ name }: Bucket, key: string, attempt: (range: OwnedSpan) => Promise<T>): Promise<T> {
    const { layouts, clock, partition } = this.context;
    const endMs = clock.monotonicMs() + KEY_WAIT_MS;
    for (let failures = 1; ; failures++) {
      const layout = layouts.known(name);
      // A bucket that is gone or hidden here may be another one elsewhere, for which the request is not authorised.
      if (layout === undefined || (!isSplit(layout) && layout.primary !== partition)) {
        throw new ObjectError('NoSuchBucket', `there is no bucket "${name}"`);
      }
      const range = findKeyRange(layout, key);
      try {
        return await attempt(range);
      } catch (thrown) {
        const reason = thrown instanceof ObjectError ? thrown.reason : undefined;
        if ((reason !== 'KeyMoved' && reason !== 'KeyMoving') || clock.monotonicMs() > endMs) throw thrown;
        await clock.sleep(backoffMs(BACKOFF, failures));
        if (reason === 'KeyMoved' && range.partition !== partition) await layouts.read(name);
      }
    }
  }
}
