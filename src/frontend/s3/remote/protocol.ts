/** The calls that make up the object store of a worker. README.md explains them. */
import type * as store from '../../../engine/namespace/api/object-store.js';
import type { OutboxRules, Cause, EventRow, ReplicationStatus } from '../../../engine/namespace/api/outbox.js';
import type { BlobPlaces, BlobRecipe, EncodedFields, DirectSpan } from '../../../data/storage/api/direct.js';
import type { BucketSummary } from '../api/partition.js';
import type { ServedOutbox, WithTerms } from '../api/store.js';
import type { PackedListing } from './packed-listing.js';
import type { WorkerSettingsChange } from './settings.js';
import type { SharedMemoryRange } from './shared-memory.js';

/**
 * Names the bucket that a request was authorised for. `isElsewhere` marks the source of a copy in another partition of
 * a cluster.
 */
export type BucketName = readonly [
  name: string,
  directory: number,
  owner: string,
  requester?: store.FileRequester | undefined,
  isElsewhere?: true,
];

/** Names a draft, a reader, a range or a listener in the owner. The worker chooses it. */
export type WorkerHandle = number;

/** The arguments with which the owner starts a draft for a worker. */
export type NewDraft = readonly [
  bucket: BucketName,
  key: string,
  bytes: number | undefined,
  storageClass: number | undefined,
  part: store.PartName | undefined,
  owner: store.FileOwner | undefined,
];

/** A draft that is to be published, with its last bytes. A small one does not exist in the owner before that. */
export type DraftContent = readonly [draft: WorkerHandle | NewDraft, last: SharedMemoryRange | undefined];

/**
 * The metadata for which the worker has authorised a change, or `any`. Undefined stands for none, and so asks what the
 * object has.
 */
export type Approved = store.Metadata | undefined | 'any';
/** The result of a change that the worker has authorised, or the metadata that has prevented it. */
export type Rechecked = boolean | store.Metadata;

/** The owner's answer when a worker opens an object. */
export interface OpenedReader {
  readonly info: store.ObjectInfo;
  /** `none`: the owner has closed the object. `content`: it has copied all content to the given place before that. */
  readonly left: 'handle' | 'content' | 'none';
  /** Whether the reader has `pinRange`. */
  readonly canPin: boolean;
}

/** Returns the size of an object as it is stored, which for SSE-C differs from that of its plaintext. */
export const storedBytes = ({ size, customerKey }: store.ObjectInfo): number => customerKey?.storedBytes ?? size;

/** The arguments of a method of the store that follow its bucket. */
type OnBucket<Method> = Method extends (bucket: store.Bucket, ...rest: infer Rest) => infer Result
  ? (bucket: BucketName, ...rest: Rest) => Result
  : never;

/** What the owner does for a worker. */
export interface StoreCalls {
  settled: () => Promise<void>;
  checkWritable: () => void;
  space: store.ObjectStore['space'];
  isInMirror: OnBucket<store.ObjectStore['isInMirror']>;
  head: (
    bucket: BucketName,
    key: string,
    version: store.VersionId | undefined,
  ) => Promise<store.ObjectInfo | undefined>;
  list: OnBucket<(bucket: store.Bucket, options: store.ObjectListOptions) => Promise<PackedListing>>;

  /** @param wanted `info` if the content is not needed, or the place for a small content */
  open: (
    bucket: BucketName,
    key: string,
    version: store.VersionId | undefined,
    reader: WorkerHandle,
    wanted: 'handle' | 'info' | SharedMemoryRange,
  ) => Promise<OpenedReader | undefined>;
  partsOfObject: (reader: WorkerHandle) => Promise<readonly store.ObjectPart[]>;
  /** @param isDirect see `ObjectReader.readDirectly` */
  beginRange: (reader: WorkerHandle, range: WorkerHandle, start: number, end: number, isDirect?: boolean) => void;
  /** Fills a place with the next bytes of a range. */
  read: (range: WorkerHandle, into: SharedMemoryRange) => Promise<void>;
  /** See `PinnedRange`. */
  pinRange: (reader: WorkerHandle, range: WorkerHandle, start: number, end: number) => void;
  nextSpan: (range: WorkerHandle, bytesMax: number) => Promise<DirectSpan>;
  readSpan: (range: WorkerHandle, offset: number, into: SharedMemoryRange) => Promise<void>;

  draft: (draft: WorkerHandle, wanted: NewDraft) => Promise<void>;
  append: (draft: WorkerHandle, blobs: readonly SharedMemoryRange[]) => Promise<void>;
  /** The owner reaches the content through `encodeBlob` and `writeBlob`. */
  appendFrom: (draft: WorkerHandle, bytes: number) => Promise<boolean>;
  share: (draft: WorkerHandle, reader: WorkerHandle, start: number, end: number) => Promise<void>;
  /** Publishes content under a key. This call and `putPart` close the draft. */
  put: (
    bucket: BucketName,
    key: string,
    content: DraftContent,
    options: WithTerms<store.PutOptions>,
  ) => Promise<store.ObjectSummary>;
  release: (handle: WorkerHandle) => Promise<void>;

  delete: (bucket: BucketName, key: string, options: WithTerms<store.DeleteOptions>) => Promise<store.Deleted>;
  updateMetadata: (
    bucket: BucketName,
    key: string,
    changes: ReadonlyMap<string, string | undefined>,
    version: store.VersionId | undefined,
    approved: Approved,
    cause: Cause | undefined,
  ) => Promise<Rechecked>;
  lock: (
    bucket: BucketName,
    key: string,
    change: Parameters<store.BucketVersions['lock']>[2],
    version: store.VersionId | undefined,
    approved: Approved,
    cause: Cause | undefined,
  ) => Promise<Rechecked>;
  listVersions: OnBucket<store.BucketVersions['list']>;
  versionsOf: OnBucket<store.BucketVersions['of']>;
  bySourceId: OnBucket<store.BucketVersions['bySourceId']>;
  marker: OnBucket<store.BucketVersions['marker']>;

  createUpload: OnBucket<store.MultipartUploads['create']>;
  getUpload: OnBucket<store.MultipartUploads['get']>;
  listUploads: OnBucket<store.MultipartUploads['list']>;
  partsOfUpload: OnBucket<store.MultipartUploads['parts']>;
  usageOfUpload: (upload: store.MultipartUpload) => Promise<store.UploadUsage>;
  abortUpload: (bucket: BucketName, name: store.UploadName) => Promise<void>;
  putPart: (
    bucket: BucketName,
    name: store.UploadName,
    content: DraftContent,
    part: Parameters<store.MultipartUploads['putPart']>[3],
  ) => Promise<store.Part>;
  completeUpload: (
    bucket: BucketName,
    name: store.UploadName,
    parts: readonly store.Part[],
    options: WithTerms<Omit<store.PutOptions, 'metadata' | 'lock'>>,
    trailer: Uint8Array | undefined,
  ) => Promise<store.ObjectSummary>;

  createBucket: (bucket: store.NewBucket) => Promise<store.Bucket>;
  deleteBucket: OnBucket<store.Buckets['delete']>;
  configureBucket: OnBucket<store.Buckets['configure']>;
  setVersioning: OnBucket<store.Buckets['setVersioning']>;

  targets: ServedOutbox['targets'];
  setRules: (bucket: BucketName, rules: Partial<OutboxRules>) => Promise<OutboxRules>;
  enableOutbox: () => Promise<void>;
  replicationStatus: (
    bucket: BucketName,
    key: string,
    version: store.VersionId,
  ) => Promise<ReplicationStatus | undefined>;
  listen: (
    bucket: BucketName | undefined,
    listener: WorkerHandle,
    requester: store.FileRequester | undefined,
  ) => Promise<void>;

  /** Resolves with true if other partitions exist. This call and the next two are called only in a cluster. */
  othersExist: () => Promise<boolean>;
  otherBuckets: () => Promise<BucketSummary[]>;
  otherBucket: (name: string) => Promise<store.Bucket | undefined>;
}

/** What the owner tells or asks a worker. */
export interface StoreNotices {
  settings: (change: WorkerSettingsChange) => void;
  event: (listener: WorkerHandle, event?: EventRow) => void;
  encodeBlob: (draft: WorkerHandle, recipe: BlobRecipe) => Promise<EncodedFields>;
  writeBlob: (draft: WorkerHandle, places: BlobPlaces) => Promise<readonly number[]>;
}
