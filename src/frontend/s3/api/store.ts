/**
 * The part of the object store that requests use. The pool's own `ObjectStore` has this type, and so has the
 * `RemoteStore` of a worker process. A condition is therefore also data, and what the store does not keep in memory may
 * need a promise.
 */
import type { Awaitable } from '../../../base/async/awaitable.js';
import type { Time } from '../../../base/async/clock.js';
import type { AccountView, Accounts } from '../../../engine/namespace/api/accounts.js';
import type * as store from '../../../engine/namespace/api/object-store.js';
import type { OutboxRules, EventOutbox, TargetRow } from '../../../engine/namespace/api/outbox.js';

/** Identifies the object that a write expects to replace. The time tells two writes of the same content apart. */
export interface Replaced {
  readonly etag: string;
  readonly modified?: Time;
  readonly version?: number;
  /** See `ObjectAge.sinceMs`. */
  readonly sinceMs?: number;
}

/** What must hold for the object that a request replaces or deletes. An ETag of `*` matches any object. */
export interface Terms {
  readonly key: string;
  readonly ifMatch?: readonly string[] | undefined;
  readonly ifNoneMatch?: readonly string[] | undefined;
  readonly unmodifiedSinceSeconds?: number | undefined;
  readonly size?: number | undefined;
  readonly modifiedSeconds?: number | undefined;
  /** The key must not hold a later object than this one, or any if it is null. */
  readonly replaces?: Replaced | null | undefined;
}

/** The condition of a write, both as the store's test and as data that a worker can send. */
export type WriteCondition = store.Precondition & { readonly terms: Terms };

/** The options of a write, with the condition as plain data. */
export type WithTerms<Options> = Omit<Options, 'precondition'> & { readonly precondition?: Terms | undefined };
/** The options of a write, with the condition as a `WriteCondition`. */
export type Conditional<Options> = Omit<Options, 'precondition'> & {
  readonly precondition?: WriteCondition | undefined;
};

/**
 * Promises that the caller uses only a reader's `info` and `parts`, or that it may also read, but has no draft share
 * the content. The answer may then come from a worker's cache.
 */
export type ReaderPurpose = 'describe' | 'read';

/** The read-only view of the accounts that requests use. */
export type ServedAccounts = AccountView & Pick<Accounts, 'revision'>;

/** The store's multipart uploads, as requests use them. */
export interface ServedUploads extends Pick<
  store.MultipartUploads,
  'create' | 'get' | 'list' | 'putPart' | 'parts' | 'usage'
> {
  complete(
    bucket: store.Bucket,
    name: store.UploadName,
    parts: readonly store.Part[],
    options: Conditional<Omit<store.PutOptions, 'metadata' | 'lock'>>,
    trailer?: Uint8Array,
  ): Promise<store.ObjectSummary>;
  abort(bucket: store.Bucket, name: store.UploadName): Promise<void>;
}

/** What is needed to match a target with an ARN in a bucket's rules. */
export type NamedTarget = Pick<TargetRow, 'name' | 'buckets' | 'destination'>;

/** The store's outbox of events, as requests use it. */
export interface ServedOutbox extends Pick<EventOutbox, 'enable' | 'replicationStatus' | 'listen'> {
  targets(): Awaitable<readonly NamedTarget[]>;
  setRules(bucket: store.Bucket, change: () => Partial<OutboxRules>): Promise<OutboxRules>;
}

/** The object store, as requests use it. */
export interface ServedStore extends Pick<
  store.ObjectStore,
  'classes' | 'settled' | 'isInMirror' | 'space' | 'head' | 'list' | 'updateMetadata'
> {
  readonly accounts: ServedAccounts;
  readonly buckets: Omit<store.Buckets, 'setOwner' | 'closeDirectory' | 'closeReopened'>;
  readonly uploads: ServedUploads;
  readonly versions: Omit<store.BucketVersions, 'restore'>;
  readonly outbox: ServedOutbox;
  /**
   * Precedes each request. If it returns a promise, the accounts, buckets and classes are outdated until that resolves.
   */
  refresh?(): Promise<void> | undefined;
  checkWritable(): Awaitable<void>;
  open(
    bucket: store.Bucket,
    key: string,
    version?: store.VersionId,
    purpose?: ReaderPurpose,
  ): Promise<store.ObjectReader | undefined>;
  draft(...wanted: Parameters<store.ObjectStore['draft']>): Promise<store.Draft>;
  put(
    bucket: store.Bucket,
    key: string,
    draft: store.Draft,
    options: Conditional<store.PutOptions>,
  ): Promise<store.ObjectSummary>;
  delete(bucket: store.Bucket, key: string, options?: Conditional<store.DeleteOptions>): Promise<store.Deleted>;
}
