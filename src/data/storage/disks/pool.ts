/**
 * The state that the parts of blob storage share: each disk's segments and free space, and which disks the index has
 * recorded as offline. It also decides what an I/O error means for a disk. create-storage.ts makes the only instance.
 */
import { must } from '../../../base/assert.js';
import type { Clock, Random } from '../../../base/async/clock.js';
import { descriptorLimit, onDescriptorShortage } from '../../../base/async/descriptors.js';
import type { PoolKeys } from '../../../base/crypto/pool-keys.js';
import type { OperatingError } from '../../../base/errors.js';
import { asOperatingError, type ErrnoName } from '../../../base/errors.js';
import { NO_DISK, makeSegmentId, type DiskNumber, type Uuid, type SegmentId } from '../../../base/data/ids.js';
import type { Location } from '../../../base/data/location.js';
import { UNFREED_SEGMENTS_MAX, GiB } from '../../../base/limits.js';
import { Semaphore } from '../../../base/async/semaphore.js';
import { takesWrites, type DiskSet, type SetMember } from '../../disk/disk-set.js';
import type { PoolMember } from '../../disk/identity/membership.js';
import type { StripeIo } from '../../disk/device/stripe.js';
import { tryWriting } from '../../disk/device/trial.js';
import { shardsThatFit, zoneLimit, type Zoned } from './placement.js';
import type { SegmentTotals } from '../segments/segment.js';
import { descriptorBudget, type DescriptorBudget } from '../segments/descriptor-budget.js';
import { ClassLayouts } from './class-layouts.js';
import { LateDisks } from './late-disks.js';
import { DiskSegments } from '../segments/disk-segments.js';
import { Pins } from '../../../base/data/pins.js';
import type { Log } from '../../../base/log.js';
import { SlowDisks } from './slow-disks.js';
import { DiskSpace } from './space.js';
import type { ClassLayout, DamageReport, StoredBlob } from '../api/storage.js';
import type { ChunkCodec } from '../codec/chunk-codec.js';
import { diskError } from '../../disk/device/disk-error.js';

/**
 * A segment is closed once it exceeds this size, which bounds the scan of one file. It grows after 128 TiB in one epoch
 * (segment.ts).
 */
const SEGMENT_BYTES_MAX = 1 * GiB;
/**
 * A disk is taken offline after the pool has waited this long for it alone. A sleeping disk can spin up in this time.
 */
const LATE_BUDGET_MS = 10_000;
/** Replaces LATE_BUDGET_MS if the other disks can hold all shards of a blob, so that new data loses no redundancy. */
const LATE_SPARE_BUDGET_MS = 2_000;
/**
 * The number of reads failing with EIO within BAD_SECTORS_MS that takes a disk offline. Fewer are bad sectors, which
 * healthy disks also have.
 */
const BAD_SECTORS_MAX = 8;
const BAD_SECTORS_MS = 10_000;

export interface StorageOptions {
  readonly poolId: Uuid;
  /** The leader's epoch. It is part of the id of every new blob and segment. */
  readonly epoch: number;
  /** The code of new blobs. */
  readonly k: number;
  readonly m: number;
  /** Returns the pool's compression setting: a zstd level, or 0 for none. */
  readonly compressionLevel?: () => number;
  /**
   * Awaited before a compressed blob is written. It records the feature, or resolves to false, and the blob is then not
   * compressed.
   */
  readonly mayCompress?: () => Promise<boolean>;
  /** The default works without threads. */
  readonly chunkCodec?: ChunkCodec | undefined;
  /** Set in an encrypted pool. */
  readonly keys?: PoolKeys | undefined;
  readonly diskSet: DiskSet;
  readonly stripeIo: StripeIo;
  /** Overrides SEGMENT_BYTES_MAX, so that tests fill segments sooner. */
  readonly segmentBytesMax?: number;
  /** Overrides BLOB_BYTES_MAX, so that small test files have many blobs. */
  readonly blobBytesMax?: number;
  /** If true, an inconsistent blob is read from its data shards, which may be wrong. Otherwise reading it fails. */
  readonly salvage?: boolean | undefined;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /**
   * Records in the index that a disk is offline (I2). Storage awaits this before it leaves out a shard. It may be
   * called repeatedly.
   */
  readonly onDiskOut: (disk: DiskNumber) => Promise<void>;
  /**
   * Called and awaited when a failed sync caused shards to be moved or to become missing. The callee replaces the
   * location in the index with `Storage.current` of it, and frees the `replacedShards` once that change is durable.
   */
  readonly onMoved: (old: Location, now: StoredBlob) => Promise<void>;
  /** Called when a reader finds a damaged or unreachable shard, usually once per shard. */
  readonly onDamage: (report: DamageReport) => void;
  /**
   * Called, possibly repeatedly, when a segment file has disappeared. The callee must check all blobs to learn what was
   * lost.
   */
  readonly onFileGone: () => void;
}

/** Answers to a read that mean that this record is bad, not the disk. */
const badRecord: ReadonlySet<ErrnoName> = new Set(['EBADMSG', 'ENODATA']);

/** Returns whether the error means that the disk has no room. */
export function isFull(error: OperatingError): boolean {
  return error.code === 'ENOSPC' || error.code === 'EDQUOT';
}

export class StorageState {
  readonly options: StorageOptions;
  readonly space: DiskSpace;
  readonly classes: ClassLayouts;
  readonly pins = new Pins();
  readonly slowDisks: SlowDisks;
  readonly lateDisks: LateDisks;
  readonly tally: SegmentTotals = { unsyncedBytes: 0 };
  /** True if unreferenced records remain that this process does not track. The next epoch's scan finds them. */
  leavesRecords = false;
  /** See `Storage.unfreedSegments`. */
  readonly unfreedSegments = new Set<SegmentId>();
  readonly #descriptors: DescriptorBudget;
  readonly #filesInUse: Semaphore | undefined;
  readonly #stopReleasing: () => void;
  readonly #diskSegments = new Map<DiskNumber, DiskSegments>();
  readonly #declared = new Map<DiskNumber, Promise<void>>();
  /** When reads of each disk failed lately. */
  readonly #sectors = new Map<DiskNumber, number[]>();
  /** The segments that were reported as missing, by the object of their disk. */
  readonly #goneSegments = new WeakMap<object, Set<SegmentId>>();
  #segments = 0;

  constructor(options: StorageOptions) {
    this.options = options;
    this.classes = new ClassLayouts(options);
    this.#descriptors = descriptorBudget(descriptorLimit(), options.diskSet.members().length);
    this.#filesInUse = this.#descriptors.inUse === Infinity ? undefined : new Semaphore(this.#descriptors.inUse);
    this.#stopReleasing = onDescriptorShortage(() => {
      for (const diskSegments of this.#diskSegments.values()) diskSegments.close();
    });
    this.space = new DiskSpace(options.diskSet, options.clock, (disk) => this.#diskSegments.get(disk));
    this.slowDisks = new SlowDisks({
      clock: options.clock,
      m: options.m,
      report: (disk, ms) => {
        options.diskSet.reportSlow(disk, ms);
      },
    });
    this.lateDisks = new LateDisks({
      clock: options.clock,
      m: options.m,
      isOnline: ({ disk, object }) => object !== undefined && options.diskSet.disk(disk) === object,
      budgetMs: (disk) => this.#lateBudgetMs(disk),
      tooLate: (disk, ms) => {
        this.#tooLate(disk, ms);
      },
      bypassed: (disk) => {
        this.slowDisks.lateWrite(disk, this.lateDisks.timeoutMs, () => this.#tryWriting(disk));
      },
    });
    options.diskSet.onChange((number, disk) => {
      if (!disk) this.lateDisks.forget(number);
      if (disk) this.#declared.delete(number);
      else this.slowDisks.forget(number);
      this.#diskSegments.get(number)?.setDisk(disk);
    });
  }

  /**
   * Runs `work`, which holds up to `files` segment files open, once the descriptor limit allows it. Calls must not
   * nest, and `sync` must not use this, because `work` may wait for a sync.
   */
  withFiles<T>(files: number, work: () => Promise<T>): Promise<T> {
    return this.#filesInUse === undefined ? work() : this.#filesInUse.run(work, files);
  }

  /** Closes the cached files. */
  close(): void {
    this.#stopReleasing();
    for (const diskSegments of this.allDiskSegments()) diskSegments.close();
  }

  /** Returns the segments of a disk, even if the disk is offline. */
  segmentsOn(number: DiskNumber): DiskSegments {
    let diskSegments = this.#diskSegments.get(number);
    if (!diskSegments) {
      const nextSegment = (): number => {
        const serial = this.#segments++;
        return makeSegmentId(this.options.epoch, serial);
      };
      const segments = { tally: this.tally, bytesMax: this.options.segmentBytesMax ?? SEGMENT_BYTES_MAX };
      diskSegments = new DiskSegments({
        pool: this.options.poolId,
        number,
        nextSegment,
        segments,
        cachedFilesMax: this.#descriptors.cachedPerDisk,
      });
      this.#diskSegments.set(number, diskSegments);
    }
    diskSegments.setDisk(this.options.diskSet.disk(number));
    return diskSegments;
  }

  /** Returns the segments of every disk that has been used so far. */
  allDiskSegments(): DiskSegments[] {
    return [...this.#diskSegments.keys()].map((number) => this.segmentsOn(number));
  }

  /** Returns whether reads and writes should avoid the disk. */
  isSlow(number: DiskNumber): boolean {
    return this.slowDisks.isSlow(number) || this.options.diskSet.state(number) === 'suspect';
  }

  /**
   * Returns how long the pool waits for a late disk. There is no limit if a class or the voters' majority depends on
   * the disk.
   */
  #lateBudgetMs(number: DiskNumber): number {
    const { diskSet } = this.options;
    const others = diskSet.members().filter((each) => takesWrites(each) && each.member.number !== number);
    const voters = diskSet.membership.members.filter((member) => member.voter).length;
    if (others.filter(({ member }) => member.voter).length <= voters / 2) return Infinity;
    const budgets = this.classes.all().map(({ k, m, disks }) => {
      if (disks?.has(number) === false) return LATE_SPARE_BUDGET_MS;
      const shards = others.filter(
        ({ member }) => member.role === 'data' && member.state === 'active' && disks?.has(member.number) !== false,
      );
      // A class with less parity than the pool may have none left to lose.
      const offline = this.space.dataMembers(disks).filter(({ disk }) => disk === undefined).length;
      if (shards.length <= k || (m < this.options.m && offline >= m)) return Infinity;
      return shards.length >= k + m ? LATE_SPARE_BUDGET_MS : LATE_BUDGET_MS;
    });
    return Math.max(...budgets);
  }

  #tooLate(number: DiskNumber, ms: number): void {
    const disk = this.options.diskSet.disk(number);
    if (!disk) return;
    const error = diskError(
      'ETIMEDOUT',
      disk.directory,
      `is too slow: the other disks waited ${Math.round(ms / 1000)} s for it`,
      {
        hint: 'Check the cable, the power and the kernel log (dmesg) for this disk.',
      },
    );
    this.ioFailed(number, disk, 'write', error);
  }

  async #tryWriting(number: DiskNumber): Promise<void> {
    const disk = this.options.diskSet.disk(number);
    if (disk) await tryWriting(disk);
  }

  /** Returns whether the disk accepts new shards. Draining and failed disks do not. */
  takesShards(number: DiskNumber): boolean {
    return this.#member(number)?.state === 'active';
  }

  isReadOnly(number: DiskNumber): boolean {
    return this.options.diskSet.members().some((each) => each.readOnly && each.member.number === number);
  }

  noteUnfreed(segment: SegmentId): void {
    if (this.unfreedSegments.size < UNFREED_SEGMENTS_MAX) this.unfreedSegments.add(segment);
  }

  /** Returns whether the disk has failed permanently or is no longer a member. */
  failed(number: DiskNumber): boolean {
    const member = this.#member(number);
    return member === undefined || member.state === 'failed';
  }

  isMember(number: DiskNumber): boolean {
    return this.#member(number) !== undefined;
  }

  #member(number: DiskNumber): PoolMember | undefined {
    return this.options.diskSet.membership.members.find((member) => member.number === number);
  }

  /** Returns the active data disks with their zones, whether they are online or not. */
  zoned(group?: ReadonlySet<DiskNumber>): Zoned[] {
    return this.space
      .dataMembers(group)
      .filter(({ member }) => member.state === 'active')
      .map(toZoned);
  }

  /** True if there is a writable disk for each shard of a new blob of this class. Free space is not considered. */
  storesInFull(layout: ClassLayout): boolean {
    return this.placeableShards(layout) === layout.k + layout.m;
  }

  /** Returns how many shards of a new blob of this class find a writable disk. */
  placeableShards({ k, m, disks }: ClassLayout): number {
    const online = this.space.dataMembers(disks).filter((each) => takesWrites(each) && each.member.state !== 'failed');
    return Math.min(k + m, shardsThatFit(online.map(toZoned), this.zoneLimit(k, m, disks)));
  }

  /** Returns the most shards of one blob that a zone may hold. */
  zoneLimit(k: number, m: number, group?: ReadonlySet<DiskNumber>): number {
    return zoneLimit(this.zoned(group), k, m);
  }

  /**
   * Resolves when the index has recorded the disk as offline. The index is asked once each time the disk goes offline.
   * @throws the error of `onDiskOut`; the caller must then not leave out a shard because of this disk
   */
  async declareOffline(number: DiskNumber): Promise<void> {
    const declared = this.#declared.get(number);
    if (declared) return declared;
    const declaring = this.options.onDiskOut(number);
    // Remember this only while the disk is offline or read-only. If it is back already, its next outage must be
    // recorded again.
    if (!this.options.diskSet.disk(number) || this.isReadOnly(number)) this.#declared.set(number, declaring);
    try {
      await declaring;
    } catch (error) {
      if (this.#declared.get(number) === declaring) this.#declared.delete(number);
      throw error;
    }
  }

  /** Records all offline and read-only data disks as offline in the index. The index already knows the failed ones. */
  async declareAbsent(): Promise<void> {
    const absent = this.space.dataMembers().filter((each) => !takesWrites(each) && each.member.state !== 'failed');
    await Promise.all(absent.map(({ member }) => this.declareOffline(member.number)));
  }

  /**
   * Counts a failed I/O call, and takes the disk offline if a healthy disk would not have failed in this way.
   * @param disk the object on which the call was made; the error is not counted if the disk has a new object by now
   * @param segment the one that was read
   */
  ioFailed(
    number: DiskNumber,
    disk: object | undefined,
    kind: 'read' | 'write' | 'sync',
    thrown: unknown,
    segment?: SegmentId,
  ): OperatingError {
    const error = asOperatingError(thrown, { disk: String(number) });
    const { diskSet, log } = this.options;
    if (disk === undefined || diskSet.disk(number) !== disk) return error;
    log('warn', `${kind} on disk ${number} failed: ${error.message}`, { disk: number, code: error.code });
    if (error.code === 'ENOENT') this.#fileGone(disk, segment);
    if (isFull(error)) {
      // After a sync failed with ENOSPC the disk may have room again. Rewriting the records finds out, possibly by
      // allocating on this disk.
      if (kind !== 'sync') this.space.setFull(number);
      diskSet.countError(number, kind);
    } else if (kind === 'read' && badRecord.has(error.code)) {
      diskSet.countError(number, 'checksum');
    } else if (kind === 'read' && error.code === 'EIO' && !this.#tooManySectors(number)) {
      return error;
    } else {
      diskSet.reportFailure(number, error);
    }
    return error;
  }

  /**
   * A report starts a heal, which reads the segment again. If that were reported too, heals would follow each other for
   * ever.
   */
  #fileGone(disk: object, segment: SegmentId | undefined): void {
    if (segment !== undefined) {
      const gone = this.#goneSegments.get(disk) ?? new Set();
      if (gone.has(segment)) return;
      this.#goneSegments.set(disk, gone.add(segment));
    }
    this.options.onFileGone();
  }

  /**
   * Counts a read that failed with EIO. One is a bad sector, whose data heal rebuilds; many in a short time mean a bad
   * disk.
   */
  #tooManySectors(number: DiskNumber): boolean {
    const nowMs = this.options.clock.monotonicMs();
    const recent = (this.#sectors.get(number) ?? []).filter((ms) => nowMs - ms < BAD_SECTORS_MS);
    recent.push(nowMs);
    this.#sectors.set(number, recent);
    if (recent.length < BAD_SECTORS_MAX) return false;
    this.#sectors.delete(number);
    return true;
  }

  /** Returns the zone of a disk, even if it is offline. */
  zoneOf(number: DiskNumber): Zoned {
    return { disk: number, zone: this.#member(number)?.zone };
  }
}

/** Returns a member's disk number and zone. */
export function toZoned({ member }: SetMember): Zoned {
  return { disk: member.number, zone: member.zone };
}

/** Returns the numbers of the shards that have a place in the location. */
export function presentShards(location: Location): number[] {
  return location.shards.flatMap(({ disk }, shard) => (disk === NO_DISK ? [] : [shard]));
}

/** The place of a shard. */
export function shardLocation(location: Location, shard: number): Location['shards'][number] {
  return must(location.shards[shard], () => `blob ${location.blob} has no shard ${shard}`);
}
