/**
 * Tracks the free space of each disk for placement and statfs. The disks are queried at most once per CAPACITY_AGE_MS,
 * and the figures are adjusted in between as records are placed and freed. Directories on one file system share its
 * space. Part of each disk is reserved for the log, the replica, heal and the repacker.
 */
import type { Clock } from '../../../base/async/clock.js';
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import type { DiskNumber } from '../../../base/data/ids.js';
import { CAPACITY_AGE_MS } from '../../../base/limits.js';
import { plural } from '../../../base/plural.js';
import type { Capacity, Disk } from '../../disk/device/disk.js';
import type { DiskSet, SetMember } from '../../disk/disk-set.js';
import { type SizedDisk, usableBytes } from './capacity.js';
import { shardsThatFit, zoneLimit, type ShardTarget, type Zoned } from './placement.js';
import type { ClassLayout, PoolCapacity } from '../api/storage.js';
import { CAPACITY_TIMEOUT_MS, REPACK_RESERVE_LEFT, reserveBytes, SEGMENT_RESERVE_SHARE } from '../limits.js';
import type { DiskSegments } from '../segments/disk-segments.js';

/**
 * The fractions of the reserve that an overwrite leaves, and that a page of a mapping leaves. Both keep clear of the
 * half that the index needs for deletions.
 */
const OVERWRITE_RESERVE_LEFT = 0.8125;
const MAPPING_RESERVE_LEFT = 0.625;
/** The fraction that a write into preallocated space leaves, whose room the index may have taken since. */
const PROMISED_RESERVE_LEFT = 0.375;
/** How many times a disk is queried for its first figures. A query can fail for lack of memory. */
const FIRST_TRIES_MAX = 3;

/** Returns the error for a pool with too few writable disks: EROFS if some disks are read-only, otherwise EIO. */
export function tooFewDisks(members: readonly SetMember[], message: string, cause?: unknown): OperatingError {
  const readOnly = members.some((each) => each.readOnly);
  return new OperatingError(readOnly ? 'EROFS' : 'EIO', message, {
    hint: `Too many disks of the pool are missing, failing${readOnly ? ' or read-only' : ''}. Run "ostraka status" to list them, and bring them back online.`,
    cause,
  });
}

interface Known {
  readonly disk: Disk;
  readonly totalBytes: number;
  freeBytes: number;
}

/** A disk's latest figures. */
interface Answer {
  readonly disk: Disk;
  readonly capacity: Capacity;
}

type SegmentsOn = (disk: DiskNumber) => Pick<DiskSegments, 'unfilledBytes' | 'punchesHoles'> | undefined;

export class DiskSpace {
  /** See `Storage.reserveForIndexBackup`. */
  indexBackupBytes = (): number => 0;
  readonly #diskSet: DiskSet;
  readonly #clock: Clock;
  readonly #segmentsOn: SegmentsOn;
  readonly #known = new Map<DiskNumber, Known>();
  #askedMs = Number.NEGATIVE_INFINITY;
  #asking: Promise<void> | undefined;
  /** Calls under way. */
  readonly #asked = new Map<Disk, Promise<Answer | undefined>>();
  /** The size of the records for which a disk was chosen, and which still wait for their places on it. */
  readonly #claimedBytes = new Map<DiskNumber, number>();
  readonly #answers = new Map<DiskNumber, Answer>();

  constructor(diskSet: DiskSet, clock: Clock, segmentsOn: SegmentsOn) {
    this.#diskSet = diskSet;
    this.#clock = clock;
    this.#segmentsOn = segmentsOn;
  }

  /** Returns the members that hold shards, or those of them that are in `group`. */
  dataMembers(group?: ReadonlySet<DiskNumber>): SetMember[] {
    return this.#diskSet
      .members()
      .filter(({ member }) => member.role === 'data' && group?.has(member.number) !== false);
  }

  /**
   * Queries the disks again if the figures are old. It waits only for disks that have never answered, because a disk
   * may stall.
   */
  async refresh(): Promise<void> {
    if (this.#clock.monotonicMs() - this.#askedMs >= CAPACITY_AGE_MS) void this.#ask();
    for (let tries = 0; tries < FIRST_TRIES_MAX; tries++) {
      const unknown = this.dataMembers().flatMap(({ member, disk }) =>
        this.#known.get(member.number)?.disk === disk ? [] : (disk ?? []),
      );
      if (unknown.length === 0) return;
      await this.#ask();
      for (const disk of unknown) await this.#asked.get(disk);
    }
  }

  #ask(): Promise<void> {
    this.#asking ??= this.#askAll().finally(() => {
      this.#asking = undefined;
    });
    return this.#asking;
  }

  /** Queries all disks. A late answer counts in the next round. */
  async #askAll(): Promise<void> {
    this.#askedMs = this.#clock.monotonicMs();
    const answers = new Map<DiskNumber, Answer>();
    const asked = this.dataMembers().map(async ({ member: { number }, disk }) => {
      const answer = disk && (await this.#askOne(number, disk));
      if (answer) answers.set(number, answer);
    });
    await new Promise<void>((resolve) => {
      const cancel = this.#clock.after(CAPACITY_TIMEOUT_MS, resolve);
      void Promise.all(asked).then(() => {
        cancel();
        resolve();
      });
    });
    for (const [number, answer] of answers) this.#answers.set(number, answer);
    for (const [number, { disk, capacity }] of answers) {
      const { fileSystem } = capacity;
      const shares = ([other, answer]: [DiskNumber, Answer]): boolean =>
        other === number || (this.#diskSet.disk(other) === answer.disk && answer.capacity.fileSystem === fileSystem);
      const sharers = fileSystem === undefined ? 1 : [...this.#answers].filter(shares).length;
      const reservedBytes = this.#diskSet.members().find(({ member }) => member.number === number)?.reservedBytes ?? 0;
      // Space that is preallocated for future records counts as free.
      const unfilledBytes = this.#segmentsOn(number)?.unfilledBytes ?? 0;
      this.#known.set(number, {
        disk,
        totalBytes: Math.floor(capacity.totalBytes / sharers),
        freeBytes: Math.floor(capacity.freeBytes / sharers) + unfilledBytes + reservedBytes,
      });
    }
  }

  /** One call at a time for each disk. Never rejects. */
  #askOne(number: DiskNumber, disk: Disk): Promise<Answer | undefined> {
    const asked = this.#asked.get(disk);
    if (asked) return asked;
    const asking = disk
      .capacity()
      .then(
        (capacity) => ({ disk, capacity }),
        (error: unknown) => {
          // Without figures it would look full, and refuse all blobs instead of being left out.
          if (this.#diskSet.disk(number) === disk) this.#diskSet.reportFailure(number, asOperatingError(error));
          return undefined;
        },
      )
      .finally(() => this.#asked.delete(disk));
    this.#asked.set(disk, asking);
    return asking;
  }

  /** Returns the last known size of a disk. */
  totalBytes(disk: DiskNumber): number {
    return this.#known.get(disk)?.totalBytes ?? 0;
  }

  /** Returns the space that new blobs may still take on a disk. */
  roomBytes(disk: DiskNumber): number {
    const known = this.#known.get(disk);
    return known === undefined ? 0 : Math.max(0, known.freeBytes - this.#unusedBytes(known, 1));
  }

  /**
   * Accounts for a record that begins (positive `bytes`) or ceases (negative) to wait for its place. Concurrent
   * rebuilds would otherwise all count on the same room, and overrun the headroom or the room of the index backup.
   */
  claim(disk: DiskNumber, bytes: number): void {
    this.#claimedBytes.set(disk, (this.#claimedBytes.get(disk) ?? 0) + bytes);
  }

  /** Accounts for a record that was placed (positive `bytes`) or freed (negative). */
  take(disk: DiskNumber, bytes: number): void {
    const known = this.#known.get(disk);
    if (known) known.freeBytes -= bytes;
  }

  /** Treats a disk that returned ENOSPC as full until the next query, whatever statvfs reported. */
  setFull(disk: DiskNumber): void {
    const known = this.#known.get(disk);
    if (known) known.freeBytes = 0;
  }

  /**
   * Returns the space that must stay free on a disk. A large index backup adds to it what does not fit in the
   * repacker's margin.
   */
  #unusedBytes({ totalBytes }: Known, reserve: number): number {
    const fullBytes = reserveBytes(totalBytes);
    const backupBytes =
      reserve === 0 ? 0 : Math.max(0, this.indexBackupBytes() - (fullBytes * REPACK_RESERVE_LEFT) / 2);
    return reserve * fullBytes + backupBytes;
  }

  /**
   * Returns those of the members that are online and have room for `bytes` more.
   * @param reserve the fraction of the reserve to leave unused: 1 for new blobs, less for heal
   * @param headroomShare the share of each disk's size to leave unused besides
   */
  withRoom(members: readonly SetMember[], bytes: number, reserve: number, headroomShare?: number): ShardTarget[] {
    const candidates: ShardTarget[] = [];
    for (const { member, disk } of members) {
      const known = this.#known.get(member.number);
      if (!disk || !known) continue;
      const sparesSegment = reserve >= REPACK_RESERVE_LEFT && this.#segmentsOn(member.number)?.punchesHoles === false;
      const reserveLeft = sparesSegment ? Math.min(1, reserve + SEGMENT_RESERVE_SHARE) : reserve;
      let freeBytes = known.freeBytes - this.#unusedBytes(known, reserveLeft);
      if (headroomShare !== undefined) freeBytes -= Math.ceil(known.totalBytes * headroomShare);
      // The namespace admits the blobs of users before they get here, and counts those that are under way.
      const isAdmitted = reserve === 1 && headroomShare === undefined;
      if (!isAdmitted) freeBytes -= this.#claimedBytes.get(member.number) ?? 0;
      if (freeBytes >= bytes) candidates.push({ disk: member.number, zone: member.zone, freeBytes });
    }
    return candidates;
  }

  /**
   * Returns the capacity of the active data disks of a class. Offline disks count with their last known size.
   * @param fresh always queries the disks, so that the result includes everything that was freed before the call
   */
  async capacity({ k, m, disks: group }: ClassLayout, fresh = false): Promise<PoolCapacity> {
    // An answer that is on its way may be older.
    if (fresh) await this.#asking;
    if (fresh || this.#clock.monotonicMs() - this.#askedMs >= CAPACITY_AGE_MS) await this.#ask();
    // What will be there: a draining disk's data will need room on the others.
    const members = this.dataMembers(group).filter(({ member }) => member.state === 'active');
    const zoned = members.map(({ member }) => ({ disk: member.number, zone: member.zone }));
    const limit = zoneLimit(zoned, k, m);
    const usable = (disks: readonly SizedDisk[]): number => usableBytes(disks, { k, m }, limit);
    const all: SizedDisk[] = [];
    const writable: (Zoned & { readonly known: Known })[] = [];
    let rawTotalBytes = 0;
    let rawFreeBytes = 0;
    let rawOverdrawnBytes = 0;
    for (const { member, disk, readOnly } of members) {
      const known = this.#known.get(member.number);
      if (!known) continue;
      const place = { disk: member.number, zone: member.zone };
      all.push({ ...place, bytes: Math.max(0, known.totalBytes - reserveBytes(known.totalBytes)) });
      if (!disk || readOnly) continue;
      rawTotalBytes += known.totalBytes;
      rawFreeBytes += Math.max(0, known.freeBytes);
      writable.push({ ...place, known });
      rawOverdrawnBytes += Math.max(0, this.#unusedBytes(known, 1) - known.freeBytes);
    }
    const usableFree = (reserveLeft: number): number =>
      usable(
        writable.map(({ known, ...place }) => ({
          ...place,
          bytes: Math.max(0, known.freeBytes - this.#unusedBytes(known, reserveLeft)),
        })),
      );
    const there = shardsThatFit(writable, limit);
    const refusal =
      there < k
        ? tooFewDisks(
            members,
            `only ${plural(there, 'disk')} of the ${group ? 'class' : 'pool'} can accept new data, but ${plural(k, 'is', 'are')} needed`,
          )
        : undefined;
    return {
      ...(rawOverdrawnBytes > 0 && { rawOverdrawnBytes }),
      rawFreeBytes,
      rawTotalBytes,
      usableBytes: usable(all),
      usableFreeBytes: usableFree(1),
      overwriteFreeBytes: usableFree(OVERWRITE_RESERVE_LEFT),
      mappingFreeBytes: usableFree(MAPPING_RESERVE_LEFT),
      promisedFreeBytes: usableFree(PROMISED_RESERVE_LEFT),
      refusal,
    };
  }
}
