/**
 * Assembles blob storage from its parts, forwards calls to them, and bounds how many run at once. The daemon calls
 * `createStorage` after it has become the pool's leader, when the epoch is known.
 */
import { assert } from '../../base/assert.js';
import { withFinally } from '../../base/async/awaitable.js';
import { refuse, type OperatingError } from '../../base/errors.js';
import { ignoreUntilRetry } from '../../base/expected-errors.js';
import { makeBlobId, type BlobId, type DiskNumber, type SegmentId } from '../../base/data/ids.js';
import {
  BLOB_BYTES_MAX,
  BLOB_SHARDS_MAX,
  COMMIT_INLINE_BYTES_MAX,
  FRAME_BYTES,
  STORES_IN_FLIGHT_MAX,
  MiB,
} from '../../base/limits.js';
import type { Location } from '../../base/data/location.js';
import { Semaphore } from '../../base/async/semaphore.js';
import type { DigestRequest } from '../disk/device/stripe.js';
import { takesWrites } from '../disk/disk-set.js';
import { Damaged } from './operations/damaged.js';
import { Freeing } from './operations/freeing.js';
import { Inspector } from './operations/inspector.js';
import { MISSING, missingShards } from './format/location-codec.js';
import { ShardMoves } from './operations/moves.js';
import { StorageState, presentShards, type StorageOptions } from './disks/pool.js';
import { Readability } from './operations/readability.js';
import { ShardReader } from './operations/reader.js';
import { stripeGeometry, recordSeeds, bytesPerShard } from './format/record.js';
import { ShardRebuilder } from './operations/rebuilder.js';
import type {
  BlobProfile,
  ByteRange,
  ClassLayout,
  FoundRecord,
  ParityVerdict,
  PoolCapacity,
  RebuildOptions,
  RecordCursor,
  ScannedRecord,
  ScanOptions,
  SegmentUse,
  ShardDamage,
  Storage,
  StoredBlob,
  SegmentFilter,
  InspectionDepth,
} from './api/storage.js';
import type { BlobSurvival } from './api/protection.js';
import { blobProtection, newBlobProtection } from './disks/blob-protection.js';
import type { BlobSource, RemoteContent } from './api/direct.js';
import { describeBlobSource, storeRemoteContent } from './direct/leases.js';
import { synchronousCodec } from './codec/chunk-codec.js';
import { Encoder, type Encoded } from './codec/encoder.js';
import { StoredBuffers } from './codec/stored-buffers.js';
import { Syncer } from './operations/sync.js';
import { VoterSpace } from './disks/voter-space.js';
import { Decoder } from './operations/decoder.js';
import { Writer, type Fill } from './operations/writer.js';

/** A store waits for a sync when this much data is written but not yet synced. */
export const UNSYNCED_BYTES_MAX = 256 * MiB;
/**
 * The native memory of concurrent rebuilds: four 8 MiB blobs of a 4+2 code, so that some are read while others are
 * written.
 */
const REBUILD_BYTES_MAX = 48 * MiB;

export type { StorageOptions } from './disks/pool.js';

class BlobStorage implements Storage {
  readonly k: number;
  readonly m: number;
  readonly blobBytesMax: number;
  readonly smallBytesMax: number;
  readonly #pool: StorageState;
  readonly #reader: ShardReader;
  readonly #readability: Readability;
  readonly #buffers: StoredBuffers;
  readonly #encoder: Encoder;
  readonly #decoder: Decoder;
  readonly #writer: Writer;
  readonly #syncer: Syncer;
  readonly #freeing: Freeing;
  readonly #inspector: Inspector;
  readonly #damaged: Damaged;
  readonly #rebuilder: ShardRebuilder;
  readonly #voterSpace: VoterSpace;
  readonly #moves = new ShardMoves();
  readonly #slots = new Semaphore(STORES_IN_FLIGHT_MAX);
  readonly #rebuilds = new Semaphore(REBUILD_BYTES_MAX);
  #running = 0;
  /** Called when nothing is under way any more. */
  #idle: (() => void) | undefined;
  #tidying: Promise<void> | undefined;
  #blobs = 0;
  #closed = false;

  constructor(options: StorageOptions) {
    const { k, m } = options;
    assert(k > 0 && m >= 0 && k + m <= BLOB_SHARDS_MAX, `code ${k}+${m}`);
    this.k = k;
    this.m = m;
    this.blobBytesMax = Math.min(options.blobBytesMax ?? BLOB_BYTES_MAX, BLOB_BYTES_MAX);
    this.smallBytesMax = Math.min(k * FRAME_BYTES, COMMIT_INLINE_BYTES_MAX);
    this.#pool = new StorageState(options);
    this.#voterSpace = new VoterSpace(options.diskSet, options.clock);
    this.#reader = new ShardReader(this.#pool);
    const { chunkCodec: codec = synchronousCodec, keys, random, mayCompress } = options;
    this.#buffers = new StoredBuffers(options.clock);
    this.#encoder = new Encoder({ codec, buffers: this.#buffers, keys, random, mayCompress });
    this.#decoder = new Decoder(this.#pool, this.#reader, codec, this.#buffers);
    this.#readability = new Readability(this.#pool, this.#reader, this.#decoder);
    this.#writer = new Writer(this.#pool, (bytes) => {
      this.#syncer.writtenBytes += bytes;
    });
    this.#freeing = new Freeing(this.#pool);
    this.#inspector = new Inspector(this.#pool);
    this.#damaged = new Damaged(this.#pool);
    this.#rebuilder = new ShardRebuilder({
      pool: this.#pool,
      reader: this.#reader,
      decoder: this.#decoder,
      writer: this.#writer,
      damaged: this.#damaged,
      freeing: this.#freeing,
    });
    this.#syncer = new Syncer(this.#pool, this.#reader, this.#writer, this.#moves, this.#freeing);
  }

  get syncFailure(): OperatingError | undefined {
    return this.#syncer.failure;
  }

  get syncBlocked(): boolean {
    return this.#syncer.blocked;
  }

  onLostBlob(isDeleted: (blob: BlobId) => Promise<boolean>): void {
    this.#syncer.isDeleted = isDeleted;
  }

  get storesInFull(): boolean {
    return this.#pool.classes.all().every((layout) => this.#pool.storesInFull(layout));
  }

  storesInFullAs(storageClass: number): boolean {
    return this.#pool.storesInFull(this.#pool.classes.get(storageClass));
  }

  get unsyncedBytes(): number {
    return this.#syncer.writtenBytes;
  }

  /** Runs `work` and makes `close` wait for it. */
  #run<T>(work: () => Promise<T>): Promise<T> {
    assert(!this.#closed, 'the storage is closed');
    this.#running++;
    return withFinally(work, this.#ended);
  }

  /** Works like `#run`, for work that opens the segment files of a blob. */
  #runOn<T>({ shards }: Location, work: () => Promise<T>): Promise<T> {
    return this.#run(() => this.#pool.withFiles(shards.length, work));
  }

  readonly #ended = (): void => {
    this.#running--;
    if (this.#running === 0) this.#idle?.();
  };

  store(data: Uint8Array, streamed = false, profile = this.profileOf(0)): Promise<StoredBlob> {
    assert(data.length > 0 && data.length <= this.blobBytesMax, () => `blob of ${data.length} bytes`);
    return this.#run(async () => {
      await this.#boundUnsynced();
      return this.#slots.run(() => {
        const blob = this.#nextBlobId();
        return this.#encoder.with(blob, data, profile, (encoded) => this.#write(blob, encoded, profile, streamed));
      });
    });
  }

  /**
   * Stores a blob whose content another process has. It takes no slot, because it needs no memory here, and a paused
   * node must not hold up other writes.
   */
  storeFrom(content: RemoteContent, profile: BlobProfile): Promise<StoredBlob> {
    return this.#run(async () => {
      if (content.length > this.blobBytesMax) refuse('EFBIG', 'another node has offered a blob that is too large');
      await this.#boundUnsynced();
      const blob = this.#nextBlobId();
      return stored(await storeRemoteContent(this.#pool, this.#writer, blob, content, profile));
    });
  }

  get hasStores(): boolean {
    return this.#pool.space.dataMembers().some(({ disk }) => disk?.remote);
  }

  #nextBlobId(): BlobId {
    const serial = this.#blobs++;
    return makeBlobId(this.#pool.options.epoch, serial);
  }

  sourceOf(location: Location, bytes: number): BlobSource | undefined {
    return describeBlobSource(this.#pool, location, bytes);
  }

  async #write(blob: BlobId, { fields, data }: Encoded, profile: BlobProfile, streamed: boolean): Promise<StoredBlob> {
    const { k, m, storageClass, usesReserve } = profile;
    const shards = Array.from({ length: k + m }, (_, shard) => shard);
    const location: Location = {
      blob,
      ...fields,
      k,
      m,
      shards: shards.map(() => MISSING),
      ...(storageClass > 0 && { storageClass }),
    };
    const { stripeIo, poolId } = this.#pool.options;
    let digests: readonly number[] | undefined;
    const request: DigestRequest = {
      seeds: recordSeeds(poolId, location),
      computed: (computed) => (digests = computed),
    };
    const fill: Fill = (records, watch) =>
      stripeIo.store(stripeGeometry(location), data, records, watch, streamed, digests ? undefined : request);
    const result = await this.#writer.write({
      purpose: 'store',
      usesReserve,
      location,
      shards,
      fill,
      streamed,
      digests: () => digests,
    });
    return stored(result.blob.location);
  }

  setClasses(layouts: readonly ClassLayout[]): void {
    this.#pool.classes.set(layouts);
  }

  profileOf(number: number): BlobProfile {
    const { storageClass, k, m, compressionLevel } = this.#pool.classes.get(number);
    return {
      storageClass,
      k,
      m,
      compressionLevel: storageClass > 0 ? compressionLevel : (this.#pool.options.compressionLevel?.() ?? 0),
    };
  }

  disksFor(location: Location): ReadonlySet<DiskNumber> | undefined {
    return this.#pool.classes.disksFor(location);
  }

  get nextBlob(): BlobId {
    return makeBlobId(this.#pool.options.epoch, this.#blobs);
  }

  /**
   * Bounds the data that a crash can lose, and the time of a sync. A sync begins at half of the bound, so that the
   * disks work while the other half is written.
   */
  async #boundUnsynced(): Promise<void> {
    const { tally } = this.#pool;
    if (tally.unsyncedBytes >= UNSYNCED_BYTES_MAX / 2 && !this.#syncer.isRunning) this.sync().catch(ignoreUntilRetry);
    while (tally.unsyncedBytes >= UNSYNCED_BYTES_MAX) await this.sync();
  }

  read(location: Location, offset: number, out: Uint8Array): Promise<void> {
    const reader = this.#decoder.isPlain(location) ? this.#reader : this.#decoder;
    return this.#runOn(location, () => reader.read(location, offset, out));
  }

  verify(location: Location): Promise<boolean> {
    return this.#runOn(
      location,
      async () => (await this.#reader.goodShards(location, presentShards(location))).length >= location.k,
    );
  }

  isReadable(location: Location, fresh = false): Promise<boolean> {
    return this.#runOn(location, () => this.#readability.isReadable(location, fresh));
  }

  isRangeReadable(location: Location, range: ByteRange, bad: readonly number[]): Promise<boolean> {
    return this.#runOn(location, () => this.#readability.isRangeReadable(location, range, bad));
  }

  doubtReadability(): void {
    this.#readability.doubt();
  }

  protectionOf(location: Location, bad: readonly number[]): BlobSurvival {
    return blobProtection(this.#pool, location, bad);
  }

  protectionOfNewBlob(storageClass: number): BlobSurvival {
    return newBlobProtection(this.#pool, this.#pool.classes.get(storageClass));
  }

  get unavailableDisks(): DiskNumber[] {
    const unavailable = this.#pool.space.dataMembers().filter(({ disk }) => disk === undefined);
    return unavailable.map(({ member }) => member.number);
  }

  async sync(): Promise<boolean> {
    try {
      // The log calls this for every flush, even if all data is inline and no blob was written.
      return this.#syncer.clean || (await this.#run(() => this.#syncer.sync()));
    } finally {
      // Cleanup runs in the background, because a disk may be slow.
      if (!this.#closed && this.#tidying === undefined) {
        this.#tidying = this.#run(() => this.#tidy()).finally(() => {
          this.#tidying = undefined;
        });
      }
    }
  }

  async #tidy(): Promise<void> {
    await this.#freeing.retry();
    await this.#freeing.sweep();
  }

  current(location: Location): Location {
    return this.#moves.current(location);
  }

  passed(location: Location): Location[] {
    return this.#moves.passed(location);
  }

  free(location: Location): Promise<void> {
    return this.#run(async () => {
      this.#syncer.forget(location);
      await this.#pool.withFiles(location.shards.length, () => this.#freeing.free(location));
      // Forget the moves only now: a caller that retries needs to know where the shards went.
      if (missingShards(location).length === 0) this.#moves.forget(location.blob);
    });
  }

  discard(location: Location): Promise<void> {
    return this.#run(async () => {
      this.#syncer.forget(location);
      await this.#pool.withFiles(location.shards.length, () => this.#freeing.discard(location));
    });
  }

  get leavesRecords(): boolean {
    return this.#freeing.leavesRecords;
  }

  get unfreedSegments(): Set<SegmentId> {
    return this.#pool.unfreedSegments;
  }

  leave(blob?: BlobId): void {
    this.#pool.leavesRecords = true;
    if (blob !== undefined) this.#syncer.leave(blob);
  }

  rebuild(location: Location, shards: readonly number[], options?: RebuildOptions): Promise<StoredBlob> {
    const bytes = location.digests
      ? (location.k + shards.length) * bytesPerShard(location.bytes, location.k)
      : comparedBytes(location);
    return this.#runOn(location, () =>
      this.#rebuilds.run(() => this.#rebuilder.rebuild(location, shards, options), bytes),
    );
  }

  inspect(location: Location, depth: InspectionDepth, shards?: readonly number[]): Promise<ShardDamage[]> {
    return this.#runOn(location, () => this.#inspector.inspect(location, depth, shards));
  }

  alteredShards(location: Location): Promise<number[] | undefined> {
    return this.#runOn(location, () => this.#decoder.alteredShards(location));
  }

  withEncoding(location: Location): Promise<Location> {
    return this.#runOn(location, () => this.#decoder.withEncoding(location));
  }

  compareParity(location: Location): Promise<ParityVerdict> {
    return this.#runOn(location, () =>
      this.#rebuilds.run(() => this.#reader.compareParity(location), comparedBytes(location)),
    );
  }

  segmentFiles(disk: DiskNumber): Promise<readonly SegmentId[]> {
    return this.#run(() => this.#inspector.segmentFiles(disk));
  }

  scanRecords(disk: DiskNumber, after?: RecordCursor, options?: ScanOptions): AsyncIterable<ScannedRecord> {
    return this.#inspector.scan(disk, after, options);
  }

  setAside(record: Pick<FoundRecord, 'disk' | 'segment' | 'offset' | 'bytes'>): Promise<boolean> {
    return this.#run(() => this.#damaged.setAside(record));
  }

  survey(disk: DiskNumber, count: number): Promise<void> {
    return this.#run(() => this.#freeing.survey(disk, count));
  }

  expectNamed(disk: DiskNumber, bytes: ReadonlyMap<SegmentId, number>): void {
    this.#freeing.expectNamed(disk, bytes);
  }

  segments(disk: DiskNumber): SegmentUse[] {
    return this.#freeing.segments(disk);
  }

  scan(filter?: SegmentFilter): AsyncIterable<FoundRecord> {
    return this.#freeing.scan(filter);
  }

  syncFrees(): Promise<void> {
    return this.#run(() => this.#freeing.syncFrees());
  }

  postpone(record: FoundRecord): void {
    this.#freeing.postpone(record);
  }

  postponed(): Iterable<FoundRecord> {
    return this.#freeing.postponed();
  }

  get hasPostponed(): boolean {
    return this.#freeing.hasPostponed;
  }

  syncRecord(record: FoundRecord): Promise<boolean> {
    return this.#run(() => this.#freeing.syncRecord(record));
  }

  freeRecord(record: FoundRecord): Promise<void> {
    return this.#run(() => this.#freeing.freeRecord(record));
  }

  capacity(fresh = false, storageClass = 0): Promise<PoolCapacity> {
    return this.#run(async () => {
      const layout = this.#pool.classes.get(storageClass);
      const capacity = await this.#pool.space.capacity(layout, fresh);
      const disks = this.#pool.space.dataMembers(layout.disks).filter(takesWrites);
      const rawDeadBytes = disks.reduce((sum, { member }) => sum + this.#freeing.deadBytes(member.number), 0);
      return rawDeadBytes === 0 ? capacity : { ...capacity, rawDeadBytes };
    });
  }

  reserveForIndexBackup(bytes: () => number): void {
    this.#pool.space.indexBackupBytes = bytes;
  }

  roomBytes(headroomShare?: number): ReadonlyMap<DiskNumber, number> {
    const { space } = this.#pool;
    const roomy = space.withRoom(space.dataMembers().filter(takesWrites), 0, 1, headroomShare);
    return new Map(roomy.map(({ disk, freeBytes }) => [disk, freeBytes]));
  }

  indexRoomBytes(freedBytes = 0): Promise<number> {
    return this.#run(() => this.#voterSpace.roomBytes(freedBytes));
  }

  async close(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    this.#pool.slowDisks.close();
    if (this.#running > 0) {
      await new Promise<void>((resolve) => {
        this.#idle = resolve;
      });
    }
    for (const diskSegments of this.#pool.allDiskSegments()) await diskSegments.retireAll();
    await this.#freeing.retry();
    await this.#freeing.sweep();
    this.#buffers.close();
    this.#pool.close();
  }
}

/** The memory of a comparison: all shards as they were read, and m as they were computed. */
function comparedBytes({ k, m, bytes }: Location): number {
  return (k + 2 * m) * bytesPerShard(bytes, k);
}

function stored(location: Location): StoredBlob {
  return { location, missing: missingShards(location) };
}

/** Opens blob storage. This does no I/O. */
export async function createStorage(options: StorageOptions): Promise<Storage> {
  return new BlobStorage(options);
}
