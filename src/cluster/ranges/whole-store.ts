/**
 * The object store that requests use in a cluster. It shows all keys of a split bucket, while the namespace's own store
 * has only those of this partition. Routers send a request to the owner of its key, so only listings, copies and a few
 * others need a second partition.
 */
import { Semaphore } from '../../base/async/semaphore.js';
import { isSplit } from '../../base/data/bucket-layout.js';
import type { SourceStore } from '../../frontend/s3/api/partition.js';
import type { WriteCondition, WithTerms } from '../../frontend/s3/api/store.js';
import type * as api from '../../engine/namespace/api/object-store.js';
import { toBytes } from '../../engine/objects/keys.js';
import { sendDraft } from '../../engine/partitioning/ranges/moved-drafts.js';
import { remoteSource } from '../partitions/remote-source.js';
import { KeyRouter } from './key-router.js';
import { wholeOutbox } from './listeners.js';
import { joinObjects, joinUploads, joinVersions } from './listings.js';
import type { OnBucket, RangeContext, SentDraft } from './protocol.js';

/**
 * The open readers of other partitions' keys, which bounds their ranges to 256 MiB. They are copies, and downloads that
 * met a move.
 */
const REMOTE_READERS_MAX = 32;

const on = ({ name, owner, requester }: api.Bucket): OnBucket => ({ bucket: { name, owner, requester } });

/** Returns undefined if the condition is a function that cannot go to another process. */
function withTerms<T extends { readonly precondition?: api.Precondition | undefined }>(
  options: T,
): WithTerms<T> | undefined {
  const terms = (options.precondition as Partial<WriteCondition> | undefined)?.terms;
  return options.precondition !== undefined && terms === undefined ? undefined : { ...options, precondition: terms };
}

function withSent<T>(
  { dependencies, partition }: RangeContext,
  draft: api.Draft,
  send: (sent: SentDraft) => Promise<T>,
): Promise<T> {
  return sendDraft(dependencies, draft, (moved) => send({ ...moved, from: partition, epoch: dependencies.epoch }));
}

/** Each call finds the owner again, so a read continues after a move. */
function sourceOf({ call }: RangeContext, router: KeyRouter): SourceStore {
  const ask = <T>(
    { bucket, key }: { bucket: api.Bucket; key: string },
    remote: (partition: number) => Promise<T>,
  ): Promise<T> => router.inRange(bucket, toBytes(key), ({ partition }) => remote(partition));
  return remoteSource(
    {
      head: (name) => ask(name, (to) => call(to, 'head', name)),
      marker: (name) => ask(name, (to) => call(to, 'marker', name)),
      bySourceId: (name) => ask(name, (to) => call(to, 'bySourceId', name)),
      open: (name) => ask(name, (to) => call(to, 'open', name)),
      parts: (name) => ask(name, (to) => call(to, 'parts', name)),
      read: (range) => ask(range, (to) => call(to, 'read', range)),
    },
    new Semaphore(REMOTE_READERS_MAX),
  );
}

function wholeVersions(
  { dependencies, call }: RangeContext,
  router: KeyRouter,
  source: SourceStore,
): api.BucketVersions {
  const own = dependencies.objects.versions;
  return {
    list: (bucket, given) =>
      joinVersions(
        given,
        router.listing(bucket, own.list.bind(own, bucket), (to, options) =>
          call(to, 'listVersions', { ...options, ...on(bucket) }),
        ),
      ),
    of: (bucket, key, limit, after) =>
      router.at(
        bucket,
        key,
        () => own.of(bucket, key, limit, after),
        (to) => call(to, 'versionsOf', { ...on(bucket), key, limit, after }),
      ),
    marker: (bucket, key, version) =>
      router.at(
        bucket,
        key,
        () => own.marker(bucket, key, version),
        () => source.versions.marker(bucket, key, version),
      ),
    bySourceId: (bucket, key, id) =>
      router.at(
        bucket,
        key,
        () => own.bySourceId(bucket, key, id),
        () => source.versions.bySourceId(bucket, key, id),
      ),
    restore: (bucket, key, version) =>
      router.at(
        bucket,
        key,
        () => own.restore(bucket, key, version),
        (to) => call(to, 'restore', { ...on(bucket), key, version }),
      ),
    lock: (bucket, key, ...rest) => router.at(bucket, key, () => own.lock(bucket, key, ...rest)),
  };
}

/** `usage` gets only an upload, so one of another partition carries the name of its bucket. */
type FoundUpload = api.MultipartUpload & { readonly inBucket?: string };

function wholeUploads(context: RangeContext, router: KeyRouter): api.MultipartUploads {
  const { dependencies, call } = context;
  const own = dependencies.objects.uploads;
  const named = (bucket: api.Bucket, { key, id }: api.UploadName): OnBucket & api.UploadName => ({
    ...on(bucket),
    key,
    id,
  });
  const found = ({ name }: api.Bucket, upload: api.MultipartUpload): FoundUpload => ({ ...upload, inBucket: name });
  return {
    create: (bucket, upload) => router.at(bucket, upload.key, () => own.create(bucket, upload)),
    get: (bucket, name) =>
      router.at(
        bucket,
        name.key,
        () => own.get(bucket, name),
        async (to) => found(bucket, await call(to, 'upload', named(bucket, name))),
      ),
    list: (bucket, given) =>
      joinUploads(
        given,
        router.listing(bucket, own.list.bind(own, bucket), async (to, options) => {
          const page = await call(to, 'listUploads', { ...options, ...on(bucket) });
          return { ...page, uploads: page.uploads.map((upload) => found(bucket, upload)) };
        }),
      ),
    putPart: (bucket, name, draft, part) =>
      router.at(
        bucket,
        name.key,
        () => own.putPart(bucket, name, draft, part),
        (to) => withSent(context, draft, (sent) => call(to, 'putPart', { ...named(bucket, name), draft: sent, part })),
      ),
    parts: (bucket, name, ...rest) => router.at(bucket, name.key, () => own.parts(bucket, name, ...rest)),
    complete: (bucket, name, ...rest) => router.at(bucket, name.key, () => own.complete(bucket, name, ...rest)),
    abort: (bucket, name, check) =>
      router.at(
        bucket,
        name.key,
        () => own.abort(bucket, name, check),
        check ? undefined : (to) => call(to, 'abort', named(bucket, name)),
      ),
    usage: (upload: FoundUpload) => {
      const bucket = dependencies.objects.buckets.get(upload.inBucket ?? '');
      if (bucket === undefined) return own.usage(upload);
      return router.inRange(bucket, toBytes(upload.key), ({ partition }) =>
        call(partition, 'usage', named(bucket, upload)),
      );
    },
    totals: () => own.totals(),
  };
}

function wholeBuckets({ dependencies, layouts, call, partition }: RangeContext): api.Buckets {
  const own = dependencies.objects.buckets;
  return {
    get: (name) => own.get(name),
    all: () => own.all(),
    create: (bucket) => own.create(bucket),
    delete: (bucket, keepFiles) => own.delete(bucket, keepFiles),
    setOwner: (bucket, owner, files) => own.setOwner(bucket, owner, files),
    closeDirectory: (bucket, access) => own.closeDirectory(bucket, access),
    closeReopened: () => own.closeReopened(),
    setVersioning: (bucket, change) => own.setVersioning(bucket, change),
    // The first object with an ACL changes a setting, in whichever partition it is.
    configure: (bucket, setting, value) => {
      const layout = layouts.known(bucket.name);
      if (layout === undefined || !isSplit(layout) || layout.primary === partition) {
        return own.configure(bucket, setting, value);
      }
      return call(layout.primary, 'configure', { ...on(bucket), setting, value });
    },
  };
}

/** Returns the object store that shows all keys of a split bucket, whichever partition has them. */
export function wholeStore(context: RangeContext): api.ObjectStore {
  const own = context.dependencies.objects;
  const { call } = context;
  const router = new KeyRouter(context);
  const source = sourceOf(context, router);
  const { accounts, classes, blobBytesMax, uploadMemoryBytes } = own;
  return {
    accounts,
    classes,
    blobBytesMax,
    uploadMemoryBytes,
    outbox: wholeOutbox(context),
    buckets: wholeBuckets(context),
    uploads: wholeUploads(context, router),
    versions: wholeVersions(context, router, source),
    get hasMirrors() {
      return own.hasMirrors;
    },
    watch: (what, changed) => own.watch(what, changed),
    settled: () => own.settled(),
    checkWritable: () => own.checkWritable(),
    space: () => own.space(),
    isInMirror: (bucket, key) => own.isInMirror(bucket, key),
    checkChange: (...wanted) => own.checkChange(...wanted),
    head: (bucket, key, version) =>
      router.at(
        bucket,
        key,
        () => own.head(bucket, key, version),
        () => source.head(bucket, key, version),
      ),
    open: (bucket, key, version) =>
      router.at(
        bucket,
        key,
        () => own.open(bucket, key, version),
        () => source.open(bucket, key, version),
      ),
    list: (bucket, given) =>
      joinObjects(
        given,
        router.listing(bucket, own.list.bind(own, bucket), (to, options) =>
          call(to, 'list', { ...options, ...on(bucket) }),
        ),
      ),
    draft: (...wanted) => own.draft(...wanted),
    put: (bucket, key, draft, given) => {
      const options = withTerms(given);
      const remote =
        options &&
        ((to: number) =>
          withSent(context, draft, (sent) => call(to, 'put', { ...on(bucket), key, draft: sent, options })));
      return router.at(bucket, key, () => own.put(bucket, key, draft, given), remote);
    },
    delete: (bucket, key, given = {}) => {
      const options = withTerms(given);
      return router.at(
        bucket,
        key,
        () => own.delete(bucket, key, given),
        options && ((to) => call(to, 'delete', { ...on(bucket), key, options })),
      );
    },
    updateMetadata: (bucket, key, ...rest) => router.at(bucket, key, () => own.updateMetadata(bucket, key, ...rest)),
    setClass: (bucket, key, ...rest) => router.at(bucket, key, () => own.setClass(bucket, key, ...rest)),
  };
}
