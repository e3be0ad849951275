/** Answers the calls of other partitions for this one's keys. */
import { refuse } from '../../base/errors.js';
import { withCondition } from '../../frontend/s3/calls/condition.js';
import { ObjectError, type Bucket, type Draft } from '../../engine/namespace/api/object-store.js';
import { receiveDraft } from '../../engine/partitioning/ranges/moved-drafts.js';
import { sourceMethods } from '../partitions/remote-source.js';
import { RemoteListeners } from './listeners.js';
import { localBucket, type KeyCalls, type OnBucket, type RangeContext, type SentDraft } from './protocol.js';

function withDraft<T>(
  { dependencies, call }: RangeContext,
  sent: SentDraft,
  publish: (draft: Draft) => Promise<T>,
): Promise<T> {
  return receiveDraft(dependencies, sent.from, sent, async (draft, lenders) => {
    const involved = sent.extents.some(({ kind }) => kind === 'blob') ? [...new Set([sent.from, ...lenders])] : [];
    const [epoch = sent.epoch] = await Promise.all(involved.map((each) => call(each, 'checkpoint', undefined)));
    // A later leader may have freed the blobs before they were borrowed.
    return epoch === sent.epoch
      ? publish(draft)
      : refuse('EAGAIN', 'the leader that has received the upload was replaced');
  });
}

/** Answers the calls of `KeyCalls` from this partition's objects. */
export function keyCalls(context: RangeContext): KeyCalls {
  const { objects, snapshots } = context.dependencies;
  const { versions, uploads, buckets } = objects;
  const listeners = new RemoteListeners(context);
  const source = sourceMethods(objects);
  /**
   * Replaces the caller's copy of the bucket by this partition's. The caller may know of keys that this one has gained.
   */
  const own =
    <Wanted extends OnBucket, T>(run: (bucket: Bucket, wanted: Wanted) => Promise<T>) =>
    async (wanted: Wanted): Promise<T> => {
      const { name, owner, requester } = wanted.bucket;
      const attempt = async (): Promise<T> => run({ ...localBucket(context, name), owner, requester }, wanted);
      return attempt().catch(async (thrown: unknown) => {
        if (!(thrown instanceof ObjectError) || !['KeyMoved', 'NoSuchBucket'].includes(thrown.reason)) throw thrown;
        await context.layouts.read(name);
        return attempt();
      });
    };
  return {
    head: own((bucket, name) => source.head({ ...name, bucket })),
    bySourceId: own((bucket, name) => source.bySourceId({ ...name, bucket })),
    marker: own((bucket, name) => source.marker({ ...name, bucket })),
    open: own((bucket, name) => source.open({ ...name, bucket })),
    parts: own((bucket, name) => source.parts({ ...name, bucket })),
    read: own((bucket, range) => source.read({ ...range, bucket })),
    list: own((bucket, options) => objects.list(bucket, options)),
    listVersions: own((bucket, options) => versions.list(bucket, options)),
    listUploads: own((bucket, options) => uploads.list(bucket, options)),
    versionsOf: own((bucket, { key, limit, after }) => versions.of(bucket, key, limit, after)),
    restore: own((bucket, { key, version }) => versions.restore(bucket, key, version)),
    keep: own(async (bucket, { key, earlier }) => {
      // This fails if the key has just moved to another partition.
      await objects.head(bucket, key);
      return snapshots.keepKey(bucket, key, earlier);
    }),
    delete: own((bucket, { key, options }) => objects.delete(bucket, key, withCondition(options))),
    put: own((bucket, { key, draft, options }) =>
      withDraft(context, draft, (made) => objects.put(bucket, key, made, withCondition(options))),
    ),
    upload: own((bucket, name) => uploads.get(bucket, name)),
    usage: own(async (bucket, name) => uploads.usage(await uploads.get(bucket, name))),
    abort: own((bucket, name) => uploads.abort(bucket, name)),
    putPart: own((bucket, { draft, part, ...name }) =>
      withDraft(context, draft, (made) => uploads.putPart(bucket, name, made, part)),
    ),
    uploadTotals: own(async ({ directory }) => (await uploads.totals()).get(directory)),
    listen: own((bucket) => listeners.add(bucket)),
    events: async (id) => listeners.take(id),
    configure: own((bucket, { setting, value }) => buckets.configure(bucket, setting, value)),
  };
}
