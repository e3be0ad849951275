/**
 * Implements the storage layer as a map of blobs, for tests of the layers above it. It can simulate stores that fail
 * (`failStores`), wait (`hold`) or leave shards missing (`missing`), a full pool (`capacityBytes`) and reads that fail
 * (`failReads`). Reading or freeing a blob that does not exist fails an assertion.
 */
import { assert, must } from '../../../src/base/assert.js';
import { OperatingError, type ErrnoName } from '../../../src/base/errors.js';
import { makeBlobId, makeSegmentId, segmentEpoch, type BlobId, type SegmentId } from '../../../src/base/data/ids.js';
import type { Location, ShardPlace } from '../../../src/base/data/location.js';
import { ClassLayouts } from '../../../src/data/storage/disks/class-layouts.js';
import type { BlobSurvival } from '../../../src/data/storage/api/protection.js';
import type {
  BlobProfile,
  ClassLayout,
  FoundRecord,
  ParityVerdict,
  PoolCapacity,
  ScannedRecord,
  SegmentUse,
  ShardDamage,
  Storage,
  StoredBlob,
} from '../../../src/data/storage/api/storage.js';

interface Kept {
  readonly data: Buffer;
  /** Places that were not freed. */
  readonly places: Map<string, { shard: number; place: ShardPlace }>;
}

export class MemoryStorage implements Storage {
  readonly k = 4;
  readonly m = 2;
  readonly blobBytesMax: number;
  readonly smallBytesMax: number;
  readonly unsyncedBytes = 0;
  readonly syncFailure = undefined;
  readonly syncBlocked = false;
  /** Whether disks are known to be offline. */
  lacking = false;
  readonly blobs = new Map<BlobId, Kept>();
  epoch = 1;
  capacityBytes = 2 ** 40;
  /** What a repack and claimed data may use beyond the capacity. */
  reserveBytes = 0;
  /** The share of that which overwrites may claim. Mappings may claim twice as much. */
  overwriteReserveBytes = 0;
  indexRoom = Infinity;
  /** The next so many stores fail with this. */
  failStores: { count: number; code: ErrnoName } = { count: 0, code: 'EIO' };
  /** The writer may offer a blob again after ENOSPC, which counts as the same store. */
  readonly #refused = new WeakSet<Uint8Array>();
  failReads = 0;
  /** Shards that the next stores leave out. */
  missing: readonly number[] = [];
  /** Freed while a read on it was under way, or twice: callers must not. */
  reads = 0;
  stores = 0;
  inFlightMax = 0;
  readonly #classes = new ClassLayouts(this);
  #inFlight = 0;
  #backupBytes = (): number => 0;
  #counter = 0;
  #offset = 0;
  #held: (() => void)[] | undefined;
  #heldReads: (() => void)[] | undefined;

  constructor(blobBytesMax = 64 * 1024, smallBytesMax = 4096) {
    this.blobBytesMax = blobBytesMax;
    this.smallBytesMax = smallBytesMax;
  }

  /** The same blobs once more, as another life of the pool finds them. */
  copy(): MemoryStorage {
    const copy = new MemoryStorage(this.blobBytesMax, this.smallBytesMax);
    for (const [blob, { data, places }] of this.blobs) copy.blobs.set(blob, { data, places: new Map(places) });
    copy.#offset = this.#offset;
    return copy;
  }

  get storesInFull(): boolean {
    return !this.lacking;
  }

  storesInFullAs(): boolean {
    return !this.lacking;
  }

  setClasses(layouts: readonly ClassLayout[]): void {
    this.#classes.set(layouts);
  }

  profileOf(storageClass: number): BlobProfile {
    return this.#classes.get(storageClass);
  }

  disksFor(location: Location): ReadonlySet<number> | undefined {
    return this.#classes.disksFor(location);
  }

  get nextBlob(): BlobId {
    return makeBlobId(this.epoch, this.#counter);
  }

  get usedBytes(): number {
    let bytes = 0;
    for (const { data } of this.blobs.values()) bytes += data.length;
    return bytes;
  }

  /** Stores wait from now on, until `letGo`. */
  hold(): void {
    this.#held ??= [];
  }

  /** Stores that wait. */
  get heldStores(): number {
    return this.#held?.length ?? 0;
  }

  /** Reads wait from now on, until `letReadsGo`; they have found their blob and fetch its bytes then. */
  holdReads(): void {
    this.#heldReads ??= [];
  }

  get heldReadCount(): number {
    return this.#heldReads?.length ?? 0;
  }

  letReadsGo(): void {
    const held = this.#heldReads ?? [];
    this.#heldReads = undefined;
    for (const go of held) go();
  }

  letGo(): void {
    const held = this.#held ?? [];
    this.#held = undefined;
    for (const go of held) go();
  }

  async alteredShards(): Promise<number[]> {
    return [];
  }

  async withEncoding(location: Location): Promise<Location> {
    return location;
  }

  async store(
    data: Uint8Array,
    _streamed?: boolean,
    { storageClass, k, m, usesReserve } = this.profileOf(0),
  ): Promise<StoredBlob> {
    assert(data.length > 0 && data.length <= this.blobBytesMax, `blob of ${data.length} bytes`);
    this.stores++;
    this.#inFlight++;
    this.inFlightMax = Math.max(this.inFlightMax, this.#inFlight);
    const before = Buffer.from(data);
    try {
      const held = this.#held;
      if (held !== undefined) await new Promise<void>((resolve) => held.push(resolve));
      else await new Promise((resolve) => setImmediate(resolve));
    } finally {
      this.#inFlight--;
    }
    assert(before.equals(data), 'data changed while it was stored');
    if (this.#refused.has(data)) throw new OperatingError('ENOSPC', 'told to fail');
    if (this.failStores.count > 0) {
      if (this.failStores.code === 'ENOSPC') this.#refused.add(data);
      this.failStores.count--;
      throw new OperatingError(this.failStores.code, 'told to fail');
    }
    if (this.usedBytes + data.length > this.capacityBytes + (usesReserve ? this.reserveBytes : -this.#backupBytes())) {
      throw new OperatingError('ENOSPC', 'full');
    }
    const serial = this.#counter++;
    const blob = makeBlobId(this.epoch, serial);
    const shards = Array.from({ length: k + m }, (_, shard) =>
      this.missing.includes(shard) ? nowhere : this.#place(shard),
    );
    const location: Location = {
      blob,
      codec: 0,
      k,
      m,
      bytes: data.length,
      shards,
      ...(storageClass > 0 && { storageClass }),
    };
    this.blobs.set(blob, { data: before, places: new Map() });
    this.#keep(location);
    return { location, missing: this.missing };
  }

  #place(shard: number): ShardPlace {
    return { disk: shard + 1, segment: makeSegmentId(this.epoch, 0), offset: (this.#offset += 4096) };
  }

  #keep({ blob, shards }: Location): void {
    const kept = must(this.blobs.get(blob), 'blob is there');
    shards.forEach((place, shard) => {
      if (place.disk !== 0) kept.places.set(placeName(place), { shard, place });
    });
  }

  async read(location: Location, offset: number, out: Uint8Array): Promise<void> {
    this.reads++;
    const find = (): Buffer => {
      const kept = must(this.blobs.get(location.blob), `blob ${location.blob} was freed`);
      const good = location.shards.filter((place) => kept.places.has(placeName(place))).length;
      assert(good >= location.k, `blob ${location.blob} has ${good} shards`);
      return kept.data;
    };
    find();
    const held = this.#heldReads;
    if (held !== undefined) await new Promise<void>((resolve) => held.push(resolve));
    else await new Promise((resolve) => setImmediate(resolve));
    if (this.failReads > 0) {
      this.failReads--;
      throw new OperatingError('EIO', 'told to fail');
    }
    const data = find();
    assert(offset + out.length <= data.length, 'read beyond the blob');
    out.set(data.subarray(offset, offset + out.length));
  }

  async isReadable(): Promise<boolean> {
    return false;
  }

  async isRangeReadable(): Promise<boolean> {
    return false;
  }

  doubtReadability(): void {
    // Nothing is remembered.
  }

  readonly unavailableDisks = [];

  /** Every shard that has a place is online. */
  protectionOf({ k, m, shards }: Location, bad: readonly number[]): BlobSurvival {
    const onlineShards = shards.flatMap(({ disk }, shard) => (disk === 0 || bad.includes(shard) ? [] : [shard]));
    const spare = onlineShards.length - k;
    return { m, spare, onlineSpare: spare, zoneExcess: 0, onlineShards, offlineDisks: [] };
  }

  protectionOfNewBlob(storageClass: number): BlobSurvival {
    const { m } = this.profileOf(storageClass);
    const spare = this.lacking ? m - this.missing.length : m;
    return { m, spare, onlineSpare: spare, zoneExcess: 0, onlineShards: [], offlineDisks: [] };
  }

  async verify(location: Location): Promise<boolean> {
    return this.blobs.has(location.blob);
  }

  async sync(): Promise<boolean> {
    return true;
  }

  current(location: Location): Location {
    return location;
  }

  passed(): Location[] {
    return [];
  }

  async free(location: Location): Promise<void> {
    for (const place of location.shards) this.#drop(location.blob, place);
  }

  leavesRecords = false;
  readonly unfreedSegments = new Set<number>();

  leave(): void {
    this.leavesRecords = true;
  }

  discard(location: Location): Promise<void> {
    return this.free(location);
  }

  #drop(blob: BlobId, place: ShardPlace): void {
    const kept = this.blobs.get(blob);
    kept?.places.delete(placeName(place));
    if (kept?.places.size === 0) this.blobs.delete(blob);
  }

  /** A shard is lost, as when its disk breaks. */
  lose(blob: BlobId, shard: number): void {
    for (const { place, shard: number } of this.blobs.get(blob)?.places.values() ?? []) {
      if (number === shard) this.#drop(blob, place);
    }
  }

  async rebuild(location: Location, shards: readonly number[]): Promise<StoredBlob> {
    const now = {
      ...location,
      shards: location.shards.map((place, shard) => (shards.includes(shard) ? this.#place(shard) : place)),
    };
    this.#keep(now);
    return { location: now, missing: now.shards.flatMap(({ disk }, shard) => (disk === 0 ? [shard] : [])) };
  }

  async inspect(location: Location): Promise<ShardDamage[]> {
    const kept = this.blobs.get(location.blob);
    return location.shards.flatMap((place, shard) =>
      place.disk === 0 || kept?.places.has(placeName(place)) ? [] : [{ shard, code: 'EBADMSG' as const }],
    );
  }

  /** There are no shards that could disagree. */
  async compareParity({ shards }: Location): Promise<ParityVerdict> {
    return { kind: 'decided', complete: true, digests: shards.map(() => 0), wrong: [] };
  }

  async *scanRecords(disk: number): AsyncIterable<ScannedRecord> {
    for (const [blob, { data, places }] of [...this.blobs]) {
      for (const { shard, place } of [...places.values()]) {
        if (place.disk === disk) {
          const { k, m } = this;
          const cursor = { segment: place.segment, offset: place.offset + 4096 };
          const header = { codec: 0, k, m, blobBytes: data.length, digest: 0 };
          yield {
            kind: 'record',
            state: 'good',
            code: undefined,
            blob,
            shard,
            ...place,
            bytes: 4096,
            ...header,
            cursor,
          };
        }
      }
    }
  }

  async setAside(): Promise<boolean> {
    return true;
  }

  async survey(): Promise<void> {
    // There are no segments.
  }

  expectNamed(): void {
    // The same.
  }

  async segmentFiles(): Promise<SegmentId[]> {
    return [];
  }

  segments(): SegmentUse[] {
    return [];
  }

  async *scan(): AsyncIterable<FoundRecord> {
    for (const [blob, { places }] of [...this.blobs]) {
      for (const { shard, place } of [...places.values()]) {
        if (segmentEpoch(place.segment) < this.epoch) yield { blob, shard, ...place, bytes: 4096 };
      }
    }
  }

  async freeRecord({ blob, disk, segment, offset }: FoundRecord): Promise<void> {
    this.#drop(blob, { disk, segment, offset });
  }

  reserveForIndexBackup(bytes: () => number): void {
    this.#backupBytes = bytes;
  }

  async capacity(): Promise<PoolCapacity> {
    const freeBytes = (reserveBytes: number): number =>
      Math.max(0, this.capacityBytes + reserveBytes - this.usedBytes - this.#backupBytes());
    const usableFreeBytes = freeBytes(0);
    return {
      usableBytes: this.capacityBytes,
      usableFreeBytes,
      overwriteFreeBytes: freeBytes(this.overwriteReserveBytes),
      mappingFreeBytes: freeBytes(2 * this.overwriteReserveBytes),
      promisedFreeBytes: freeBytes(Math.max(3 * this.overwriteReserveBytes, (3 * this.reserveBytes) / 4)),
      refusal: undefined,
      rawTotalBytes: this.capacityBytes * 1.5,
      rawFreeBytes: usableFreeBytes * 1.5,
    };
  }

  onLostBlob(): void {
    // This storage loses no blobs.
  }

  syncFrees(): Promise<void> {
    return Promise.resolve();
  }

  readonly #postponed: FoundRecord[] = [];

  postpone(record: FoundRecord): void {
    this.#postponed.push(record);
  }

  postponed(): FoundRecord[] {
    return this.#postponed.splice(0);
  }

  get hasPostponed(): boolean {
    return this.#postponed.length > 0;
  }

  async syncRecord(): Promise<boolean> {
    return true;
  }

  roomBytes(): ReadonlyMap<number, number> {
    return new Map();
  }

  async indexRoomBytes(freedBytes = 0): Promise<number> {
    return this.indexRoom + freedBytes;
  }

  async close(): Promise<void> {
    // Nothing is held.
  }
}

const nowhere: ShardPlace = { disk: 0, segment: 0, offset: 0 };

function placeName({ disk, segment, offset }: ShardPlace): string {
  return `${disk}/${segment}/${offset}`;
}
