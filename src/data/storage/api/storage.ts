/**
 * The public interface of blob storage: it stores immutable blobs and returns verified bytes. ../README.md describes
 * the formats.
 */
import type { BlobId, DiskNumber, SegmentId } from '../../../base/data/ids.js';
import type { ErrnoName, OperatingError } from '../../../base/errors.js';
import type { Location } from '../../../base/data/location.js';
import type { BlobSource, RemoteContent } from './direct.js';
import type { BlobSurvival } from './protection.js';

/**
 * A stored blob. `missing` lists the shards that were not written (disk 0 in the location), which make the blob
 * endangered.
 */
export interface StoredBlob {
  readonly location: Location;
  readonly missing: readonly number[];
}

/** The bytes from `start` up to, but not including, `end`. */
export interface ByteRange {
  readonly start: number;
  readonly end: number;
}

/** Says how a new blob is stored. */
export interface BlobProfile {
  /** The number of the storage class, from 0 to 255. */
  readonly storageClass: number;
  readonly k: number;
  readonly m: number;
  /** The zstd level, or 0 for no compression. */
  readonly compressionLevel: number;
  /**
   * The blob may use most of the disks' reserve, because its data was accepted, or its caller frees more than it takes.
   */
  readonly usesReserve?: boolean;
}

/**
 * A storage class, as placement needs to know it. The compression level of class 0 is ignored, because that is the
 * pool's setting.
 */
export interface ClassLayout extends BlobProfile {
  /** The disks that may hold its blobs. If undefined, all data disks may. */
  readonly disks: ReadonlySet<DiskNumber> | undefined;
}

/** A shard record that a scan of segments found. */
export interface FoundRecord {
  readonly blob: BlobId;
  readonly shard: number;
  readonly disk: DiskNumber;
  readonly segment: SegmentId;
  readonly offset: number;
  /** The size of the record, including its header. */
  readonly bytes: number;
}

/**
 * The progress of a scan of one disk. The scan visits segments in numerical order and has seen everything before this
 * position.
 */
export interface RecordCursor {
  readonly segment: SegmentId;
  /** The offset in the segment file at which the scan continues. */
  readonly offset: number;
}

/** A record with an intact header. Its state is `bad` if a frame does not match its checksum or cannot be read. */
export interface ScannedShard extends FoundRecord {
  readonly kind: 'record';
  readonly state: 'good' | 'bad';
  /** Why the record is bad: EBADMSG, ENODATA (the file ends early) or the error of the read. */
  readonly code: ErrnoName | undefined;
  /**
   * The blob's codec. This field and the next three describe the blob, so that recovery can rebuild its location
   * without an index.
   */
  readonly codec: number;
  readonly k: number;
  readonly m: number;
  readonly blobBytes: number;
  /** The digest of the record's content. Only the index knows whether it is the expected one. */
  readonly digest: number;
  readonly cursor: RecordCursor;
}

/**
 * Bytes that are neither zeros nor a record: a damaged header, a torn write or an unreadable range. Only the index
 * knows what was there.
 */
export interface ScannedStray {
  readonly kind: 'stray';
  readonly disk: DiskNumber;
  readonly segment: SegmentId;
  readonly offset: number;
  readonly bytes: number;
  /** EBADMSG, or the error of the read. */
  readonly code: ErrnoName;
  readonly cursor: RecordCursor;
}

/** Marks the end of a segment in a scan. */
export interface ScannedSegment {
  readonly kind: 'segment';
  readonly disk: DiskNumber;
  readonly segment: SegmentId;
  /** The segment's position, from 0, among the disk's `count` segments. */
  readonly index: number;
  readonly count: number;
  /** The length of the file. */
  readonly bytes: number;
  readonly cursor: RecordCursor;
}

/** What a scan of a disk yields. */
export type ScannedRecord = ScannedShard | ScannedStray | ScannedSegment;

export interface ScanOptions {
  /**
   * If false, the scan verifies only headers and reports every record with an intact header as good. The default is
   * true.
   */
  readonly frames?: boolean;
}

/** A shard whose record is absent or does not match the blob's location. */
export interface ShardDamage {
  readonly shard: number;
  readonly code: ErrnoName;
}

/** The result of comparing a blob's parity with its data. */
export type ParityVerdict =
  /** Fewer than k shards are intact. */
  | { readonly kind: 'unreadable' }
  /**
   * The shards disagree, and which are wrong cannot be determined. `complete`: every shard that may still exist took
   * part.
   */
  | { readonly kind: 'inconsistent'; readonly complete: boolean }
  /**
   * The comparison has determined the digests of the blob. The shards in `wrong` have valid checksums and other
   * content.
   */
  | {
      readonly kind: 'decided';
      readonly complete: boolean;
      readonly digests: readonly number[];
      readonly wrong: readonly number[];
    };

export interface RebuildOptions {
  /** Disks that must not receive any of the shards. */
  readonly avoid?: ReadonlySet<DiskNumber>;
  /** The only disks that may receive the shards. */
  readonly targets?: readonly DiskNumber[];
  /**
   * No shard of the blob is recorded as damaged. A shard of an encoded blob is then copied without decoding the blob
   * first.
   */
  readonly healthy?: boolean;
  /** The move frees dead space on a disk that cannot punch holes, so it may use more of the reserve than heal. */
  readonly freesSpace?: boolean;
  /**
   * The shards leave the whole reserve of each disk unused, and this share of its size besides. Without it, they may
   * use a part of the reserve.
   */
  readonly headroomShare?: number | undefined;
}

/** The space usage of one segment file. */
export interface SegmentUse {
  readonly disk: DiskNumber;
  readonly segment: SegmentId;
  /** The offset at which the last record ends. */
  readonly bytes: number;
  /** The total size of the records that have not been freed. */
  readonly liveBytes: number;
  readonly liveRecords: number;
  /** The space that its freed records still take, because its file system cannot punch holes. */
  readonly deadBytes: number;
}

/** Pool space in bytes. */
export interface PoolCapacity {
  /** The raw free space of the online disks. */
  readonly rawFreeBytes: number;
  readonly rawTotalBytes: number;
  /** The amount of user data that all disks together can hold in the class that was asked for, by default class 0. */
  readonly usableBytes: number;
  readonly usableFreeBytes: number;
  /** The free space together with the share of the reserve that overwrites, mappings and preallocations may use. */
  readonly overwriteFreeBytes: number;
  readonly mappingFreeBytes: number;
  readonly promisedFreeBytes: number;
  /** The raw space that compaction can free, on disks whose file systems cannot punch holes. */
  readonly rawDeadBytes?: number;
  /** The raw space that is missing from the reserves of the disks. Freed space goes there first. */
  readonly rawOverdrawnBytes?: number;
  /**
   * Why no blob can be stored regardless of free space: too few disks are online (EIO), or some of them are read-only
   * (EROFS).
   */
  readonly refusal: OperatingError | undefined;
}

/** Describes a damaged or unreachable shard that a reader found. */
export interface DamageReport {
  readonly blob: BlobId;
  readonly shard: number;
  readonly disk: DiskNumber;
  readonly code: string;
}

export interface Storage {
  /** The code with which the pool was created. Class 0 has it unless `setClasses` gives it another. */
  readonly k: number;
  readonly m: number;
  /** Replaces the defined classes. */
  setClasses(layouts: readonly ClassLayout[]): void;
  /** Returns the profile for a new blob of a class. A number without a definition stands for class 0. */
  profileOf(storageClass: number): BlobProfile;
  /** Returns the disks to which a rebuild confines the blob's shards, or undefined if any disk may take them. */
  disksFor(location: Location): ReadonlySet<DiskNumber> | undefined;
  /** No blob has this id or a higher one yet. */
  readonly nextBlob: BlobId;
  /** The size of the largest blob under this code. */
  readonly blobBytesMax: number;
  /**
   * Smaller data is better stored in an index row and packed later. This is k × FRAME_BYTES, at most
   * COMMIT_INLINE_BYTES_MAX.
   */
  readonly smallBytesMax: number;
  /** Some disks are stores, where each shard costs a request. */
  readonly hasStores?: boolean;
  /**
   * Encodes `data` as a new blob and writes its shards. Resolves when they are written, but not yet synced. If a disk
   * fails, its shard goes to another disk. A shard is left out only after the offline disks have been recorded in the
   * index. `data` must not change until the promise settles.
   * @param streamed see `StripeIo.store`
   * @param profile the default is class 0, with the pool's code and compression setting
   * @throws OperatingError ENOSPC if too few disks have room; EIO or EROFS if fewer than k shards could be written
   */
  store(data: Uint8Array, streamed?: boolean, profile?: BlobProfile): Promise<StoredBlob>;
  /**
   * Works like `store`, but another node encodes and writes the shards. If it fails with any of them, the whole call
   * fails.
   */
  storeFrom?(content: RemoteContent, profile: BlobProfile): Promise<StoredBlob>;
  /**
   * Describes a pinned blob to another node, which will read `bytes` of it. Returns undefined if only `read` can do
   * that.
   */
  sourceOf?(location: Location, bytes: number): BlobSource | undefined;
  /**
   * Fills `out` with verified bytes from `offset` in the blob's content, reconstructing them if necessary.
   * @throws OperatingError EIO if fewer than k shards are good in a frame of the range, or the blob cannot be decoded
   */
  read(location: Location, offset: number, out: Uint8Array): Promise<void>;
  /** Checks that at least k shards are present and intact. */
  verify(location: Location): Promise<boolean>;
  /**
   * Returns true if all of the blob can be read now. That may be so with more than m damaged shards, if each frame is
   * good in k of them. The answer is remembered for a while (operations/readability.ts).
   * @param fresh reads the blob in any case
   */
  isReadable(location: Location, fresh?: boolean): Promise<boolean>;
  /**
   * Returns true if a range of a blob's content can be read now. It reads only if the range lies in a `bad` shard, or
   * needs a reconstruction that may succeed.
   */
  isRangeReadable(location: Location, range: ByteRange, bad: readonly number[]): Promise<boolean>;
  /** Forgets which blobs and ranges were found readable. */
  doubtReadability(): void;
  /** @param bad the shards that are recorded as missing or damaged */
  protectionOf(location: Location, bad: readonly number[]): BlobSurvival;
  /** Returns the protection that a blob of this class would get now. */
  protectionOfNewBlob(storageClass: number): BlobSurvival;
  /** The data disks that cannot be read. */
  readonly unavailableDisks: readonly DiskNumber[];
  /**
   * Makes everything written so far durable. Resolves to false if a sync failed and shards may have been moved (see
   * `onMoved`) since the call; the caller must then call it again.
   * @throws OperatingError EIO while written data can be neither synced nor read back; also any error of `onMoved` or
   * `onDiskOut`
   */
  sync(): Promise<boolean>;
  /** Why records whose sync failed could not be rewritten elsewhere. Nothing becomes durable while this is set. */
  readonly syncFailure: OperatingError | undefined;
  /**
   * True if written data can be neither synced nor read back. Later commits cannot become durable, and the next start
   * would discard them (I4). Each `sync` tries again.
   */
  readonly syncBlocked: boolean;
  /**
   * Sets the function that `sync` asks before it fails because of a blob. It returns true if the blob's last reference
   * was dropped by an entry that is in the log. The blob is then given up, and `sync` resolves false.
   */
  onLostBlob(isDeleted: (blob: BlobId) => Promise<boolean>): void;
  /**
   * True if enough disks are online for every shard of a new blob of any class. Otherwise some are stored with fewer
   * shards.
   */
  readonly storesInFull: boolean;
  /** True if enough disks are online for every shard of a new blob of this class. */
  storesInFullAs(storageClass: number): boolean;
  /** Bytes written since the last sync began. */
  readonly unsyncedBytes: number;
  /**
   * Returns the location updated with any moves that followed failed syncs, or the same object if there were none. A
   * blob can move before the index knows it, so the caller must pass a location through this method in the transaction
   * that stores it, without awaiting in between. Do not pass the result of `replacedShards`: it would be mapped to the
   * shards that are in use.
   */
  current(location: Location): Location;
  /**
   * Returns the intermediate places of shards that moved more than once since `location` was made, in the form that
   * `free` takes. The index may never have held these places, because moves of a blob without a row are not recorded
   * there. As with `current`, do not pass the result of `replacedShards`.
   */
  passed(location: Location): Location[];
  /**
   * Frees a blob's space after the reads in flight on it have finished. The caller guarantees that the last reference
   * was dropped durably, and that no reader can reach the blob (I5). Records on offline disks remain until `scan` finds
   * them.
   * @throws OperatingError if an online disk refused to free its shard. The other shards are freed; the caller retries
   * with the same location.
   */
  free(location: Location): Promise<void>;
  /**
   * Like `free`, for a blob of this epoch that no row ever referenced. If a disk refuses, storage retries later instead
   * of rejecting.
   */
  discard(location: Location): Promise<void>;
  /** True if unreferenced records remain that only a `scan` in a later epoch will find. */
  readonly leavesRecords: boolean;
  /**
   * Segments in which a record could not be freed, up to UNFREED_SEGMENTS_MAX. The caller removes those that it has
   * noted.
   */
  readonly unfreedSegments: Set<SegmentId>;
  /**
   * Notes that records remain which no row ever referenced.
   * @param blob the blob that they belong to; `sync` then need not save it
   */
  leave(blob?: BlobId): void;
  /**
   * Writes the given shards to new places and resolves to the new location. The old location stays valid.
   *
   * An intact shard is copied, or keeps its place if there is no other. A shard that is missing, damaged or on an
   * offline disk is reconstructed. If it finds no new place, it is listed in `missing` and keeps any place that it had.
   * Corrupt records are set aside (see `setAside`). Before a shard of a blob without digests is reconstructed, the
   * others are compared (see `compareParity`), so the new location may have gained digests.
   * @throws OperatingError EIO if a frame is good in fewer than k shards, the shards disagree, a reconstructed shard
   * does not match its digest, or no disk can take any of the shards; ENOSPC if no disk has room
   */
  rebuild(location: Location, shards: readonly number[], options?: RebuildOptions): Promise<StoredBlob>;
  /**
   * Returns the shards that are absent or damaged on online disks. Depth `headers` checks that each record is in its
   * place, and `frames` also verifies its content. Nothing is reported to `onDamage`.
   * @param shards limits the check to these shards
   */
  inspect(location: Location, depth: InspectionDepth, shards?: readonly number[]): Promise<ShardDamage[]>;
  /**
   * Decodes all of an encoded blob, and returns the shards that have valid checksums but do not belong to the result.
   * Damage that the checksums reveal may be reported to `onDamage`. A plain blob of an unencrypted pool is not read.
   * @returns undefined if k shards can be read, but the blob cannot be decoded from them
   */
  alteredShards(location: Location): Promise<number[] | undefined>;
  /**
   * Completes a location that was rebuilt from record headers with the encoding in the blob's trailer.
   * @throws OperatingError EIO if the trailer cannot be read or is not authentic
   */
  withEncoding(location: Location): Promise<Location>;
  /**
   * Reads all shards of a blob without digests and compares its parity with its data. Changes nothing and reports
   * nothing to `onDamage`.
   */
  compareParity(location: Location): Promise<ParityVerdict>;
  /**
   * Lists the segment files of an online disk. A file that was deleted from outside is no longer read after this, even
   * if it is still open.
   * @throws OperatingError ENODEV if the disk is offline, or the error of the listing
   */
  segmentFiles(disk: DiskNumber): Promise<readonly SegmentId[]>;
  /**
   * Yields everything on an online disk, segment by segment, for all epochs. A segment that is still growing is scanned
   * as far as it was written when the scan reached it. Frames are verified off the main thread, and unreadable ranges
   * are reported and skipped. The scan reads only a little ahead of the caller. A record that is freed during the scan
   * is not reported as damaged.
   * @param after the position at which to resume
   * @throws OperatingError ENODEV if the disk is or goes offline; the disk's error if nothing on it can be read
   */
  scanRecords(disk: DiskNumber, after?: RecordCursor, options?: ScanOptions): AsyncIterable<ScannedRecord>;
  /**
   * Copies a corrupt record or stray bytes to `damaged/` on the same disk, for inspection. The oldest copies are
   * deleted to bound the directory. Resolves to false if no copy could be made, for example because the disk is full or
   * offline.
   */
  setAside(record: Pick<FoundRecord, 'disk' | 'segment' | 'offset' | 'bytes'>): Promise<boolean>;
  /**
   * Scans up to `count` segments of earlier epochs that no scan has seen since the start, and deletes those that are
   * empty. It picks small segments, segments in which a record was freed, and segments of which the index references
   * little (see `expectNamed`). The next call continues with the remaining ones.
   * @throws OperatingError if listing or reading failed and the disk is still online
   */
  survey(disk: DiskNumber, count: number): Promise<void>;
  /**
   * Tells storage how many bytes the index references in each segment of a disk. Only this reveals what was freed
   * before the start.
   */
  expectNamed(disk: DiskNumber, bytes: ReadonlyMap<SegmentId, number>): void;
  /**
   * Returns a disk's closed segments of this epoch, and the older ones that `scan` or `survey` has seen since the
   * start.
   */
  segments(disk: DiskNumber): SegmentUse[];
  /**
   * Yields all records in segments of earlier epochs, disk by disk, so that the caller can find unreferenced ones.
   * @throws OperatingError at the end, if an online disk could not be scanned completely. The first error ends the scan
   * of that disk only.
   */
  scan(filter?: SegmentFilter): AsyncIterable<FoundRecord>;
  /** Leaves a record that no row names on its disk, and remembers it for `postponed`. */
  postpone(record: FoundRecord): void;
  /**
   * Yields and forgets the postponed records on the online disks. They include the records of this epoch that `free`
   * had to leave on an offline or read-only disk; `scan` finds those of earlier epochs. One caller at a time may use
   * it.
   */
  postponed(): Iterable<FoundRecord>;
  /** True if `postponed` has any. */
  readonly hasPostponed: boolean;
  /**
   * Prepares a record that no row names for use: it makes the record durable, and drops it from the page cache so that
   * a verification sees the media. Resolves with false if the disk has gone offline, or the file is gone.
   * @throws OperatingError
   */
  syncRecord(record: FoundRecord): Promise<boolean>;
  /** Ensures that a power cut brings no freed record back. A failure sets `leavesRecords`. */
  syncFrees(): Promise<void>;
  /**
   * Frees one record of `scan` or `postponed`.
   * @throws OperatingError if the disk fails to read or free the record and is still online
   */
  freeRecord(record: FoundRecord): Promise<void>;
  /**
   * Returns the pool's capacity. The disks' figures may be a second old, adjusted for later stores and frees; `fresh`
   * queries them again.
   */
  capacity(fresh?: boolean, storageClass?: number): Promise<PoolCapacity>;
  /**
   * Keeps room for an index backup of this size on each disk, because the space of moved data is freed only after one
   * (I14).
   */
  reserveForIndexBackup(bytes: () => number): void;
  /**
   * Returns the bytes that new blobs may take on each writable disk, by the figures of the last call of `capacity`.
   * @param headroomShare gives the room for a rebuild with this `RebuildOptions.headroomShare` instead
   */
  roomBytes(headroomShare?: number): ReadonlyMap<DiskNumber, number>;
  /**
   * Returns the bytes by which the log and the index replicas may grow on the voters' disks while deletions can still
   * commit. It measures now.
   * @param freedBytes counts as free, in equal shares on the data disks
   */
  indexRoomBytes(freedBytes?: number): Promise<number>;
  close(): Promise<void>;
}

/** Chooses among the segments of one disk, which are in ascending order. */
export type SegmentFilter = (segments: readonly SegmentId[]) => readonly SegmentId[];

/**
 * How much of each shard record an inspection verifies. `presence` reports only the records that were never written:
 * their header is blank, or beyond the end of the file. `headers` checks that each record is in its place, and `frames`
 * also verifies its content.
 */
export type InspectionDepth = 'presence' | 'headers' | 'frames';
