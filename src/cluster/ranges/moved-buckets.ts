/** Writes the objects of a snapshot to the partitions that own their keys now. */
import { isDeepStrictEqual } from 'node:util';
import type { Time } from '../../base/async/clock.js';
import { autoClose } from '../../base/auto-close.js';
import { isSplit, findKeyRange } from '../../base/data/bucket-layout.js';
import { isErrno, refuse } from '../../base/errors.js';
import { backoffMs } from '../../base/tasks/backoff.js';
import { ACL_ENTRY, type Bucket, type Metadata } from '../../engine/namespace/api/object-store.js';
import type { MovedBuckets, SavedObject } from '../../engine/namespace/api/snapshots.js';
import { isKeyAway } from '../../engine/namespace/transactions/split-buckets.js';
import { toBytes } from '../../engine/objects/keys.js';
import { createMovedDraft, sendDraft } from '../../engine/partitioning/ranges/moved-drafts.js';
import { BACKOFF, KEY_WAIT_MS } from './limits.js';
import type { RangeContext } from './protocol.js';

const withoutAcl = (metadata: Metadata): Metadata => new Map([...metadata].filter(([name]) => name !== ACL_ENTRY));

/**
 * Returns the means with which a restore writes objects whose keys have moved to other partitions.
 * @param bucketIn returns a partition's copy of a bucket
 */
export function movedBuckets(
  context: RangeContext,
  bucketIn: (partition: number, name: string) => Promise<Bucket | undefined>,
): MovedBuckets {
  const { dependencies, layouts, call, clock, partition } = context;
  /** The name of the undo snapshot that each partition has taken. */
  const undoNames = new Map<number, string>();
  const atOwner = async <T>(bucket: Bucket, key: string, act: (owner: number) => Promise<T>): Promise<T> => {
    const endMs = clock.monotonicMs() + KEY_WAIT_MS;
    for (let failures = 1; ; failures++) {
      try {
        const { layout } = await layouts.read(bucket.name);
        return await act(findKeyRange(layout, toBytes(key)).partition);
      } catch (thrown) {
        if (!(isKeyAway(thrown) || isErrno(thrown, 'EAGAIN')) || clock.monotonicMs() > endMs) throw thrown;
        await clock.sleep(backoffMs(BACKOFF, failures));
      }
    }
  };
  const write = async (
    to: number,
    bucket: Bucket,
    key: string,
    object: SavedObject,
    admits: (present: Time | undefined) => Promise<boolean>,
  ): Promise<boolean> => {
    const { options } = object;
    const present = await call(to, 'head', { bucket, key, version: undefined });
    if (
      present?.etag === options.etag &&
      isDeepStrictEqual(withoutAcl(present.metadata), withoutAcl(options.metadata))
    ) {
      return false;
    }
    if (object.isPrivate) {
      refuse(
        'EPERM',
        'it was private in the mount, which it cannot be in a bucket that has moved; give --old-permissions, or --to with a directory',
      );
    }
    if (!(await admits(present?.modified))) return false;
    await using draft = autoClose(await createMovedDraft(dependencies, object));
    const own = to === partition ? dependencies.objects.buckets.get(bucket.name) : undefined;
    if (own !== undefined) {
      await dependencies.objects.put(own, key, draft, options);
    } else {
      await sendDraft(dependencies, draft, (moved) =>
        call(to, 'put', {
          bucket,
          key,
          draft: { ...moved, from: partition, epoch: dependencies.epoch },
          options: { ...options, precondition: undefined },
        }),
      );
    }
    return true;
  };
  return {
    async find(name) {
      const layout = (await layouts.find(name))?.layout;
      if (layout === undefined || (!isSplit(layout) && layout.primary === partition)) return undefined;
      const bucket = dependencies.objects.buckets.get(name) ?? (await bucketIn(layout.primary, name));
      return (
        bucket ?? refuse('EEXIST', `the bucket "${name}" is being created or deleted in partition ${layout.primary}`)
      );
    },
    put: (bucket, key, object, admits) => atOwner(bucket, key, (owner) => write(owner, bucket, key, object, admits)),
    keep: (bucket, key) =>
      atOwner(bucket, key, async (owner) => {
        const undo = await call(owner, 'keep', { bucket, key, earlier: undoNames.get(owner) });
        if (undo === undefined) return undefined;
        undoNames.set(owner, undo.snapshot);
        return { ...undo, partition: owner };
      }),
  };
}
