/**
 * The interface that the S3 front end uses: the files of the namespace, addressed by bucket and key. Every change is
 * durable, and known to the mount, when its promise resolves (I11). So is the state for which a change is refused. The
 * store checks no policies, and the permissions of files only if the bucket of a call has a `requester`.
 *
 * Keys are well-formed strings of 1 to KEY_BYTES_MAX bytes in UTF-8, and are ordered by those bytes. A method fails
 * with an `ObjectError`, or with another `OperatingError`: EDQUOT, ENOSPC, EROFS, EIO, or EAGAIN if too many requests
 * are in progress. A `LockError` (EPERM) means that a lock forbids the change.
 */
import type { Cancel, Time } from '../../../base/async/clock.js';
import type { KeySpan } from '../../../base/data/bucket-layout.js';
import { OperatingError, type ErrnoName } from '../../../base/errors.js';
import type { BucketRow, DefaultRetention } from '../../../metadata/index/schema/bucket-rows.js';
import type { Checksum, CustomerEncryption, Metadata, ObjectPart } from '../../../metadata/index/schema/object-rows.js';
import type { DirectDraft, DirectReader } from '../../../data/storage/api/direct.js';
import type { StoreSpace } from '../../../base/data/store-space.js';
import type { DraftSizes } from './draft-sizes.js';
import type { FileRequester, LocalAccess } from './access-settings.js';
import type { Accounts, User } from './accounts.js';
import type { Lock, LockChange } from './locks.js';
import type { Ino } from './namespace.js';
import type { Cause, EventOutbox } from './outbox.js';

export type { Checksum, DefaultRetention, Metadata, ObjectPart, FileRequester };

export interface Bucket extends BucketRow {
  /**
   * A caller adds this to act for somebody else, if `obeysFilePermissions` says so (I24). Listings then leave out what
   * the permissions of the files keep from the requester, and other calls fail with FileForbidden.
   */
  readonly requester?: FileRequester | undefined;
}

/**
 * Identifies a version or a delete marker of a key. 0 is the null version, which is all that a bucket without
 * versioning has. Other ids are safe integers that increase with time, and never denote two contents (I12).
 */
export type VersionId = number;

/** A new content, a change of the metadata or the lock, or a deletion. */
export type ObjectChange = 'put' | 'modify' | 'remove';

/** The entry of an object's metadata that holds its S3 ACL. No extended attribute that a user can set has this name. */
export const ACL_ENTRY = '\0acl';
/** The extended attribute that stores the entry. Only root can see or change it through the mount. */
export const S3_ACL_XATTR = 'trusted.s3.acl';

/**
 * Runs inside the transaction that changes an object in place, and throws to prevent that. It may run more than once.
 */
export type MetadataCheck = (metadata: Metadata) => void;

/** The parts of a lock that S3 knows. */
export type ObjectLock = Pick<Lock, 'retention' | 'legalHold'>;

const ERRNOS = {
  NoSuchBucket: 'ENOENT',
  NoSuchUpload: 'ENOENT',
  BucketExists: 'EEXIST',
  BucketNotEmpty: 'ENOTEMPTY',
  InvalidBucketName: 'EINVAL',
  TooManyBuckets: 'ENOSPC',
  KeyTooLong: 'ENAMETOOLONG',
  MetadataTooLarge: 'E2BIG',
  /** A part to be joined does not exist, or was replaced meanwhile. */
  InvalidPart: 'EINVAL',
  /** A file made through the mount is in the way of the directory `.s3-keys`. */
  KeyConflict: 'EEXIST',
  /** The permissions of the key's file, or of a directory above it, keep the requester out. */
  FileForbidden: 'EACCES',
  /** The file was changed in place, through the mount, after it was opened. The caller may start again. */
  ObjectChanged: 'ESTALE',
  /** The bucket cannot get the wanted versioning or Object Lock, or cannot lose it. The message gives the reason. */
  InvalidBucketState: 'EINVAL',
  /** A lock was given for a bucket without Object Lock. */
  NoObjectLock: 'EINVAL',
  /** The pool's mount cannot learn of changes that do not pass through it. */
  MountedExclusively: 'EROFS',
  /**
   * The key lies in a mirror to which changes are being applied. The caller may try again. Nodes exchange this name.
   */
  ReplicaChanging: 'EAGAIN',
  /** The key belongs to another partition of the cluster, or is on its way there. Nothing was changed. */
  KeyMoved: 'EAGAIN',
  KeyMoving: 'EAGAIN',
} as const satisfies Record<string, ErrnoName>;

export class ObjectError extends OperatingError {
  constructor(
    readonly reason: keyof typeof ERRNOS,
    message: string,
    hint?: string,
  ) {
    super(ERRNOS[reason], message, { hint });
  }
}

export const FILE_FORBIDDEN_TEXT = 'the permissions of the file, or of a directory above it, do not allow that';

export const isFileForbidden = (thrown: unknown): boolean =>
  thrown instanceof ObjectError && thrown.reason === 'FileForbidden';

/** Refuses access to the content of an object with a customer key, for all but the S3 front end. */
export function needsCustomerKey(): OperatingError {
  return new OperatingError('ENOKEY', 'the file is encrypted with a key that only its S3 client has (SSE-C)', {
    hint: 'Read it through the S3 API, with that key.',
  });
}

/** The name of class 0, which every pool has. */
export const STANDARD_CLASS = 'STANDARD';

/** The storage classes of the pool. Names are in upper case. */
export interface ClassNames {
  /** STANDARD comes first. */
  names(): string[];
  /** Returns undefined if no class has this name. */
  numberOf(name: string): number | undefined;
  /** An undefined or unknown number stands for STANDARD. */
  nameOf(number?: number): string;
}

/**
 * The owner of the files that a request creates, unless the bucket names one. They also count in the quota of the user
 * `name`.
 */
export type FileOwner = Pick<User, 'uid' | 'gid'> & Partial<Pick<User, 'name'>>;

/** What lifecycle rules judge. Times are milliseconds since 1970. */
export interface ObjectAge {
  readonly isCurrent: boolean;
  /**
   * When the version arrived, or when it became noncurrent. Unlike the modification time, no program can set it back.
   * Only `head` and `open` take the moves of the directories above it into account.
   */
  readonly sinceMs: number;
  /** The end of its last lock: 0 if it has none, and Infinity for one without an end. */
  readonly lockedUntilMs: number;
  /** Changes with the content, the metadata and the lock. */
  readonly changed: Time;
}

/** What a listing shows of an object. */
export interface ObjectSummary {
  readonly key: string;
  readonly size: number;
  /**
   * Without quotes: an MD5 in hexadecimal, `md5-N` after a multipart upload, or a value ending in `-1` after a write
   * through the mount.
   */
  readonly etag: string;
  readonly modified: Time;
  readonly version: VersionId;
  readonly age: ObjectAge;
  /** The number of its storage class. It is absent for STANDARD, and for a key that is a directory. */
  readonly storageClass?: number;
}

export interface ObjectInfo extends ObjectSummary {
  /** The mount can change these, so the front end must not trust their form. */
  readonly metadata: Metadata;
  readonly checksum: Checksum | undefined;
  /** The multipart upload that made the content, or 0. */
  readonly upload: number;
  readonly lock: ObjectLock;
  /**
   * Set if the content is encrypted with a customer key. `size` is then that of the plaintext, but a reader yields the
   * stored bytes.
   */
  readonly customerKey?: { readonly check: string; readonly storedBytes: number } | undefined;
}

export interface DeleteMarker {
  readonly isMarker: true;
  readonly key: string;
  readonly version: VersionId;
  readonly modified: Time;
}

/** An item of a listing of versions. */
export type ListedVersion = (DeleteMarker | (ObjectSummary & { readonly isMarker: false })) & {
  readonly isLatest: boolean;
};

/**
 * Runs inside the transaction that replaces or deletes an object, and throws to prevent that. It may run more than
 * once, and must have no other effect.
 */
export type Precondition = (current: ObjectSummary | undefined) => void;

/** A range of an object that is read into the caller's buffers. The caller must close it before the object. */
export interface ObjectRange {
  /**
   * Fills `target` with the next verified bytes. Calls may overlap.
   * @throws ObjectError ObjectChanged, like `ObjectReader.read`
   */
  fill(target: Uint8Array): Promise<void>;
  close(): Promise<void>;
}

/** One version of an object. Replacing or deleting the key does not affect it. The caller must close it. */
export interface ObjectReader extends DirectReader {
  readonly info: ObjectInfo;
  /** Returns the parts of a multipart object in order, or none. @throws ObjectError ObjectChanged */
  parts(): Promise<readonly ObjectPart[]>;
  /**
   * Yields the verified bytes from `start` to `end` in pieces of at most 1 MiB. A piece is valid until the caller asks
   * for the next one.
   * @param isUncached the bytes must come from the disks, even if they are in the read cache
   * @throws ObjectError ObjectChanged, normally before the first piece; later only if the range has very many extents
   */
  read(start: number, end: number, isUncached?: boolean): AsyncGenerator<Uint8Array, void, undefined>;
  /** Reads past the cache, which saves a copy. Only the readers of the pool's own store have this. */
  readDirectly?(start: number, end: number): ObjectRange;
  close(): Promise<void>;
}

/**
 * The content of a new object or part. Nothing of it is visible before `put` or `putPart`. The caller must close it in
 * any case.
 */
export interface Draft extends DirectDraft {
  readonly size: number;
  /** Appends bytes. They are copied by the time the promise resolves. The caller makes one call at a time. */
  write(data: Uint8Array): Promise<void>;
  /** Appends a range of an object by sharing its blobs. @throws ObjectError ObjectChanged */
  share(source: ObjectReader, start: number, end: number): Promise<void>;
  /** Frees the content unless it was published. It never rejects. */
  close(): Promise<void>;
}

/** A draft in the process that owns the pool. */
export interface OwnDraft extends Draft {
  /**
   * Appends blobs of at most `blobBytesMax` bytes without copying them, in the place of `write`. They become neighbours
   * on the disks, and must not change until the promise settles.
   */
  appendRun(blobs: readonly Uint8Array[]): Promise<void>;
  /** Works like `appendRun` for the end of the content, which needs no blob if it is short. */
  appendLast(data: Uint8Array): Promise<void>;
}

export interface PutOptions {
  readonly owner: FileOwner;
  readonly etag: string;
  readonly checksum?: Checksum | undefined;
  /** Set if the caller has encrypted the content. The mount cannot open such a file. */
  readonly encryption?: CustomerEncryption | undefined;
  readonly metadata: Metadata;
  readonly precondition?: Precondition | undefined;
  /** By default the object gets the class that its draft was given, or else that of its directory. */
  readonly storageClass?: number | undefined;
  /**
   * The retention and legal hold of the new object. It needs a bucket with Object Lock. Without a retention, the
   * bucket's default applies.
   */
  readonly lock?: ObjectLock | undefined;
  /** The source of a copy within the bucket. Clients rename by a copy, which must not open a private file. */
  readonly copyOf?: { readonly key: string; readonly version?: VersionId | undefined } | undefined;
  readonly cause?: Cause | undefined;
}

export interface DeleteOptions {
  readonly cause?: Cause | undefined;
  /** Removes this version or delete marker permanently. By default, a versioned bucket gains a delete marker. */
  readonly version?: VersionId | undefined;
  /** With `version`, it is given that version, or undefined for a delete marker. */
  readonly precondition?: Precondition | undefined;
  /** The caller checks the permission. */
  readonly bypassGovernance?: boolean | undefined;
  /** Nothing is removed unless `version` is a delete marker whose removal makes no version current. */
  readonly onlyIdleMarker?: true;
  /**
   * Nothing is removed unless `version` is noncurrent, and at least this many noncurrent versions are newer. It is at
   * least 1.
   */
  readonly newerVersionsMin?: number | undefined;
  /** The current version is not deleted while the mount has it open for writing, or has uncommitted changes of it. */
  readonly sparesWriters?: true;
}

/** The result of deleting a key or a version. */
export interface Deleted {
  /** False if the key, or the given version, did not exist. */
  readonly existed: boolean;
  /** The delete marker that was added or removed, if any. */
  readonly marker: VersionId | undefined;
}

export interface ObjectListOptions {
  readonly prefix: string;
  /** An empty string means none. */
  readonly delimiter: string;
  /** Only keys and common prefixes that are greater than this are listed. */
  readonly after: string;
  /** The most keys and common prefixes together. */
  readonly limit: number;
  /** The keys that this partition must own. By default, those that it owns are listed. */
  readonly span?: KeySpan | undefined;
}

export interface ObjectListing {
  readonly objects: readonly ObjectSummary[];
  readonly prefixes: readonly string[];
  /** The `after` of the next page, or undefined if nothing follows. */
  readonly next: string | undefined;
}

export interface VersionListing {
  /** By key, and for each key from the newest to the oldest. */
  readonly versions: readonly ListedVersion[];
  readonly prefixes: readonly string[];
  /** The `after` and `afterVersion` of the next page, or undefined if nothing follows. */
  readonly next: { readonly key: string; readonly version: VersionId | undefined } | undefined;
}

export interface BucketVersions {
  /**
   * With `afterVersion`, the older versions of the key `after` are listed too, even if that version has been removed.
   */
  list(
    bucket: Bucket,
    options: ObjectListOptions & { readonly afterVersion?: VersionId | undefined },
  ): Promise<VersionListing>;
  /**
   * Returns at most `limit` versions of one key, from the newest or from the one that follows `after`. The key may be a
   * deleted one.
   */
  of(bucket: Bucket, key: string, limit: number, after?: VersionId): Promise<ListedVersion[]>;
  /**
   * Returns the given version, or by default the latest, if it is a delete marker. It explains why `head` or `open`
   * found nothing.
   */
  marker(bucket: Bucket, key: string, version?: VersionId): Promise<DeleteMarker | undefined>;
  /**
   * Returns the version that a migration has made of the one with this id at its source. It may have been deleted
   * since.
   */
  bySourceId(bucket: Bucket, key: string, id: string): Promise<VersionId | undefined>;
  /**
   * Makes a copy of a version the key's current one. It shares the blobs, and has the version's mode, owner, times and
   * extended attributes, but not its lock. The result is undefined if there is no such version, or if it is a delete
   * marker.
   */
  restore(bucket: Bucket, key: string, version: VersionId): Promise<ObjectSummary | undefined>;
  /**
   * Changes a version's lock, by default the current one's. Returns false if it has no content.
   * @throws ObjectError, LockError
   */
  lock(
    bucket: Bucket,
    key: string,
    change: Pick<LockChange, 'retention' | 'legalHold' | 'bypassGovernance'>,
    version?: VersionId,
    check?: MetadataCheck,
    cause?: Cause,
  ): Promise<boolean>;
}

/** Identifies a multipart upload. Ids are never reused, and increase with time. */
export interface UploadName {
  readonly key: string;
  readonly id: number;
}

export interface MultipartUpload extends UploadName {
  readonly initiator: string;
  readonly created: Time;
  readonly metadata: Metadata;
  /** The checksum that the parts must have. Both are empty if none was asked for. */
  readonly checksumAlgorithm: string;
  readonly checksumType: string;
  /** The lock of the completed object; see `PutOptions`. */
  readonly lock?: ObjectLock | undefined;
  /**
   * The storage class that was chosen for the upload. Without it, the completed object gets the class of its directory.
   * `get` and `list` then report that class.
   */
  readonly storageClass?: number | undefined;
  /** Headers of the first request, which the front end needs to authorise the later ones. */
  readonly headers?: ReadonlyMap<string, string> | undefined;
}

export interface Part extends ObjectPart {
  readonly etag: string;
  readonly modified: Time;
  /** Distinguishes this part from a later one with the same number. */
  readonly ino: Ino;
}

export interface PartName {
  /** The id of the upload. */
  readonly upload: number;
  readonly number: number;
}

export interface UploadUsage {
  readonly parts: number;
  readonly bytes: number;
  /**
   * When the upload was started or last received a part, in milliseconds since 1970. It is Infinity while a request is
   * using it.
   */
  readonly activeMs: number;
}

/** The unfinished uploads of one bucket. */
export interface UploadTotals {
  readonly count: number;
  readonly bytes: number;
  /** When the oldest was started, in milliseconds since 1970. */
  readonly oldestMs: number;
}

export interface UploadListing {
  readonly uploads: readonly MultipartUpload[];
  readonly prefixes: readonly string[];
  /** The `after` and `afterId` of the next page, or undefined if nothing follows. */
  readonly next: { readonly key: string; readonly id: number | undefined } | undefined;
}

export interface MultipartUploads {
  create(bucket: Bucket, upload: Omit<MultipartUpload, 'id' | 'created'>): Promise<MultipartUpload>;
  /** @throws ObjectError NoSuchUpload, as do the other methods that take an `UploadName` */
  get(bucket: Bucket, name: UploadName): Promise<MultipartUpload>;
  /** Lists by key, then by id. With `afterId`, later uploads of the key `after` are listed too. */
  list(bucket: Bucket, options: ObjectListOptions & { readonly afterId?: number | undefined }): Promise<UploadListing>;
  /** Adds or replaces a part. */
  putPart(
    bucket: Bucket,
    name: UploadName,
    draft: Draft,
    part: Pick<Part, 'number' | 'etag' | 'checksum'>,
  ): Promise<Part>;
  /** Returns at most `limit` parts whose numbers are greater than `after`, in order. */
  parts(bucket: Bucket, name: UploadName, after: number, limit: number): Promise<Part[]>;
  /**
   * Joins parts without moving data, and publishes the object with the upload's metadata and lock. The upload stays if
   * that fails.
   * @param parts as `parts` returned them; the caller has checked their order and sizes
   * @param trailer bytes that follow the last part
   */
  complete(
    bucket: Bucket,
    name: UploadName,
    parts: readonly Part[],
    options: Omit<PutOptions, 'metadata' | 'lock'>,
    trailer?: Uint8Array,
  ): Promise<ObjectSummary>;
  /** @param check runs inside the transaction, and throws to prevent it */
  abort(bucket: Bucket, name: UploadName, check?: (usage: UploadUsage) => void): Promise<void>;
  /** Reads all parts of an upload. */
  usage(upload: MultipartUpload): Promise<UploadUsage>;
  /**
   * Returns the totals by the directories of the buckets that have uploads. With very many parts, the figures may be
   * some minutes old.
   */
  totals(): Promise<ReadonlyMap<Ino, UploadTotals>>;
}

export interface NewBucket {
  readonly name: string;
  /** The name of the user who owns it. */
  readonly owner: string;
  /** The owner of a new directory, unless `files` is given. */
  readonly creator: FileOwner;
  /** An existing directory to publish. By default the directory /NAME is made, and must not exist. */
  readonly directory?: Ino | undefined;
  /**
   * Given for a bucket that returns from a snapshot, which gets no settings but its own. It is true if the directory
   * was made for the bucket, and is removed with it.
   */
  readonly madeDirectory?: boolean | undefined;
  /** The group that may use a new directory through the mount. */
  readonly group?: number | undefined;
  /** The owner of all files made in the bucket. */
  readonly files?: FileOwner | undefined;
  readonly settings?: Bucket['settings'] | undefined;
  readonly versioning?: VersioningChange | undefined;
}

/** A change of a bucket's versioning and Object Lock settings. A part that is undefined stays as it is. */
export interface VersioningChange {
  /** A bucket with Object Lock cannot be suspended. */
  readonly state?: 'enabled' | 'suspended' | undefined;
  /** Switches Object Lock on. Object Lock needs enabled versioning, and cannot be switched off. */
  readonly objectLock?: true | undefined;
  /**
   * The bucket's default retention. It needs Object Lock, and applies to versions that are written later. Null removes
   * it.
   */
  readonly defaultRetention?: DefaultRetention | null | undefined;
}

export interface Buckets {
  get(name: string): Bucket | undefined;
  /** In order of their names. */
  all(): Bucket[];
  /** @throws OperatingError EINVAL if the directory is a bucket, is inside one or contains one */
  create(bucket: NewBucket): Promise<Bucket>;
  /**
   * Removes a bucket and aborts its uploads. Its directory is removed if `create` made it and it is empty.
   * @param keepFiles remove the bucket although it has keys, and leave its directory; older versions and delete markers
   * still prevent it
   */
  delete(bucket: Bucket, keepFiles?: boolean): Promise<void>;
  /**
   * Returns the changed bucket. Calls that were given the bucket with its old owner fail with NoSuchBucket.
   * @param owner the name of a user, or empty for none
   */
  setOwner(bucket: Bucket, owner: string, files?: Bucket['files']): Promise<Bucket>;
  /**
   * Closes a directory that was made for its bucket to other local users, except for the members of a group.
   * @throws OperatingError EINVAL if the directory was published
   */
  closeDirectory(bucket: Bucket, access: LocalAccess): Promise<void>;
  /** Closes the directories again that a rollback or a recovery has returned to an earlier state. */
  closeReopened(): Promise<void>;
  /** Stores a setting such as the CORS rules, or removes it. The front end defines the names and their contents. */
  configure(bucket: Bucket, name: string, value: string | undefined): Promise<void>;
  /**
   * Returns the changed bucket. The first call for a bucket visits all of its files.
   * @throws ObjectError InvalidBucketState, also if a file of the bucket has several hard links
   */
  setVersioning(bucket: Bucket, change: VersioningChange): Promise<Bucket>;
}

export interface ObjectStore extends DraftSizes {
  readonly accounts: Accounts;
  readonly buckets: Buckets;
  readonly uploads: MultipartUploads;
  readonly versions: BucketVersions;
  readonly classes: ClassNames;
  readonly outbox: EventOutbox;
  /** While this is false, so is every result of `isInMirror`. */
  readonly hasMirrors: boolean;
  /**
   * Calls `changed`, which must not throw, at each commit, or at those that change the accounts, buckets, classes or
   * `hasMirrors`.
   */
  watch(what: 'commits' | 'settings', changed: () => void): Cancel;
  /**
   * Waits until all that the caller has seen is durable. An answer that rests on a read, such as a failed condition,
   * needs this.
   */
  settled(): Promise<void>;
  /** @throws OperatingError if the pool refuses all changes now */
  checkWritable(): void;
  /** Returns true if the key lies in a mirror, and so cannot be changed. The empty key stands for the bucket. */
  isInMirror(bucket: Bucket, key: string): Promise<boolean>;
  space(): Promise<StoreSpace>;
  /**
   * Returns a version, by default the current one. The result is undefined for a delete marker too; see
   * `BucketVersions.marker`.
   */
  head(bucket: Bucket, key: string, version?: VersionId): Promise<ObjectInfo | undefined>;
  /** Fails with FileForbidden if such a change would, as far as this partition's files show. It changes nothing. */
  checkChange(bucket: Bucket, key: string, change: ObjectChange, version?: VersionId): Promise<void>;
  open(bucket: Bucket, key: string, version?: VersionId): Promise<ObjectReader | undefined>;
  list(bucket: Bucket, options: ObjectListOptions): Promise<ObjectListing>;
  /**
   * @param bytes the final size if it is known; a lack of space or quota is then reported at once
   * @param storageClass the default is the class of the key's directory
   * @param part given if the draft is for `putPart`
   * @param owner its quotas are tested at once too, and a part counts in them
   */
  draft(
    bucket: Bucket,
    key: string,
    bytes: number | undefined,
    storageClass?: number,
    part?: PartName,
    owner?: FileOwner,
  ): Promise<OwnDraft>;
  /** Makes the draft the key's content with one transaction (I3). */
  put(bucket: Bucket, key: string, draft: Draft, options: PutOptions): Promise<ObjectSummary>;
  /**
   * Sets entries of an object's metadata in place, or removes those that are undefined. The ETag and the modification
   * time stay.
   * @returns false if the key or the version does not exist, or is a delete marker
   */
  updateMetadata(
    bucket: Bucket,
    key: string,
    changes: ReadonlyMap<string, string | undefined>,
    version?: VersionId,
    check?: MetadataCheck,
    cause?: Cause,
  ): Promise<boolean>;
  /**
   * Changes the storage class of a version, by default the current one, and queues its data for conversion. Its
   * content, times, ETag and id stay, and a lock does not prevent the change.
   * @returns false if the key or the version does not exist, or is a delete marker or a directory
   * @throws OperatingError EINVAL if the class is not defined
   */
  setClass(
    bucket: Bucket,
    key: string,
    storageClass: number,
    options?: Pick<DeleteOptions, 'version' | 'precondition'>,
  ): Promise<boolean>;
  /** Concurrent calls share the wait for the disks. */
  delete(bucket: Bucket, key: string, options?: DeleteOptions): Promise<Deleted>;
}
