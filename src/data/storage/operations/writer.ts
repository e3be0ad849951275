/**
 * Writes shards of one blob. It chooses places, writes the shards in one stripe call, and retries failed ones on other
 * disks until all are written or no disk is left. Stores, rebuilds and the moves after a failed sync all use it.
 *
 * A shard is left out only if no online disk can take it, and only after the offline disks have been recorded in the
 * index (I2). A full disk is no reason to leave a shard out of a new blob: unless another disk can take it, the store
 * fails with ENOSPC.
 */
import { assert, must } from '../../../base/assert.js';
import { crashOnBug, OperatingError } from '../../../base/errors.js';
import { NO_DISK, type DiskNumber } from '../../../base/data/ids.js';
import { POOL_DISKS_MAX } from '../../../base/limits.js';
import type { Location, ShardPlace } from '../../../base/data/location.js';
import { plural } from '../../../base/plural.js';
import type { Disk } from '../../disk/device/disk.js';
import { takesWrites, type SetMember } from '../../disk/disk-set.js';
import type { ShardFailure, ShardRecord, StripeStoreObserver } from '../../disk/device/stripe.js';
import { freeRecordSpace } from '../format/freed-record.js';
import type { Awaited } from '../disks/late-disks.js';
import { MISSING } from '../format/location-codec.js';
import { choosePlaces, rotate, shardsThatFit, type ShardTarget, type Zoned } from '../disks/placement.js';
import { isFull, toZoned, type StorageState } from '../disks/pool.js';
import { bytesPerRecord, shardRecord } from '../format/record.js';
import type { LiveBlob } from '../segments/segment.js';
import type { RecordSlot } from '../segments/disk-segments.js';
import { tooFewDisks } from '../disks/space.js';
import { REPACK_RESERVE_LEFT } from '../limits.js';

/**
 * The share of its size with which a record counts toward that bound if it was written past the page cache. Its device
 * has it already, so it adds little to the time of a sync, whereas each forced sync stops a stream for 100 ms.
 */
const UNSYNCED_DIRECT_WEIGHT = 1 / 8;
/** The fraction of the reserve that compaction leaves there. An index backup may have taken an eighth. */
const COMPACT_RESERVE_LEFT = 0.125;

/**
 * Why shards are written:
 * - `store` writes all shards or fails with ENOSPC. It leaves shards out only if disks are offline.
 * - `heal` writes as many as find room, and may use half of the reserve unless it has to leave a headroom.
 * - `move` may use all of the reserve, because the log's barrier waits for it. It fails if fewer than k shards would be
 *   left.
 */
export type WritePurpose = 'store' | 'heal' | 'move';

/** The fraction of the reserve that each purpose leaves unused. */
const RESERVE_LEFT: Readonly<Record<WritePurpose, number>> = { store: 1, heal: 0.5, move: 0 };

/** A repack leaves less than heal does, so that it can make room for a heal that has used up its share. */
function reserveLeft({ purpose, usesReserve, freesSpace, headroomShare }: WriteRequest): number {
  if (headroomShare !== undefined) return 1;
  if (freesSpace === true) return COMPACT_RESERVE_LEFT;
  return usesReserve === true ? REPACK_RESERVE_LEFT : RESERVE_LEFT[purpose];
}

/**
 * Writes the content of the placed records, like `StripeIo.store`, and resolves to those that failed. A rejection ends
 * the write. An implementation that can wait for slow disks may ignore `watch`.
 */
export type Fill = (
  records: readonly ShardRecord[],
  watch: StripeStoreObserver,
  location: Location,
) => Promise<readonly ShardFailure[]>;

export interface WriteRequest {
  readonly purpose: WritePurpose;
  /** See `BlobProfile.usesReserve`. */
  readonly usesReserve?: boolean | undefined;
  /** See `RebuildOptions.freesSpace`. */
  readonly freesSpace?: boolean | undefined;
  /** See `RebuildOptions.headroomShare`. */
  readonly headroomShare?: number | undefined;
  /** The blob's location, in which the shards to be written are missing. */
  readonly location: Location;
  readonly shards: readonly number[];
  readonly fill: Fill;
  /** For a new blob: its digests, once `fill` has computed them. */
  readonly digests?: () => readonly number[] | undefined;
  /** True if `fill` bypasses the page cache. */
  readonly streamed?: boolean;
  /** Disks that must not receive any of the shards. */
  readonly avoid?: ReadonlySet<DiskNumber> | undefined;
  /** The only disks that may receive the shards. */
  readonly targets?: readonly DiskNumber[] | undefined;
  /** Set if the blob already has unsynced shards. The write updates its location. */
  readonly blob?: LiveBlob;
}

export interface WriteResult {
  readonly blob: LiveBlob;
  /** The requested shards that were not written. */
  readonly unplaced: readonly number[];
  /** Why those shards were not written. */
  readonly reason: OperatingError | undefined;
}

interface Landed {
  readonly shard: number;
  readonly disk: DiskNumber;
  readonly place: RecordSlot;
}

/** One write in progress. */
class Write {
  readonly shards: ShardPlace[];
  readonly landed = new Map<number, Landed>();
  /** Disks that failed during this write. They are tried again only if they go offline and return. */
  readonly failed = new Map<DiskNumber, Disk>();
  /** Disks that were late. They are tried again only if there are no others, and are then waited for. */
  readonly late = new Map<DiskNumber, Disk>();
  waitsForLate = false;
  /** Disks that had no room after all. */
  readonly full = new Set<DiskNumber>();
  reason: OperatingError | undefined;

  /** @param group the disks of the blob's storage class, if it is confined to some */
  constructor(
    readonly request: WriteRequest,
    public group: ReadonlySet<DiskNumber> | undefined,
  ) {
    this.shards = [...request.location.shards];
  }

  get location(): Location {
    const digests = this.request.digests?.();
    return { ...this.request.location, shards: this.shards, ...(digests && { digests }) };
  }

  /** The number of shards that have a place. */
  get written(): number {
    return this.shards.filter(({ disk }) => disk !== NO_DISK).length;
  }

  get pending(): number[] {
    return this.request.shards.filter((shard) => !this.landed.has(shard));
  }
}

export class Writer {
  readonly #pool: StorageState;
  readonly #wrote: (bytes: number) => void;

  /** @param wrote called for each record that has been written and now awaits a sync */
  constructor(pool: StorageState, wrote: (bytes: number) => void) {
    this.#pool = pool;
    this.#wrote = wrote;
  }

  /**
   * Writes the shards, and registers the written ones for the next sync.
   * @throws OperatingError ENOSPC (store only); EIO (for heal only if a shard does not match its digest); any error of
   * `onDiskOut`
   */
  async write(request: WriteRequest): Promise<WriteResult> {
    const write = new Write(request, this.#pool.classes.disksFor(request.location));
    try {
      // A segment may become distrusted while offline disks are being recorded. So check again, and await nothing
      // between the last check and the end.
      for (let pass = 0; ; pass++) {
        assert(pass < 2 * POOL_DISKS_MAX, 'each pass loses a segment or ends');
        await this.#place(write);
        // I2: before a shard is left out.
        if (write.pending.length > 0) await this.#declareOffline(write);
        if (!this.#dropDistrusted(write)) break;
      }
      if (request.purpose !== 'heal') this.#checkEnough(write);
      return this.#finish(write);
    } catch (error) {
      for (const landed of [...write.landed.values()]) this.#giveUp(write, landed);
      throw error;
    }
  }

  /**
   * I2: a shard of a new blob is never left out because of an online disk, nor before the index has recorded the
   * offline disks.
   */
  async #declareOffline(write: Write): Promise<void> {
    const { diskSet } = this.#pool.options;
    const stillIn = (): boolean =>
      diskSet.members().some((each) => takesWrites(each) && write.failed.get(each.member.number) === each.disk);
    if (stillIn()) await diskSet.probeNow();
    if (write.request.purpose === 'store' && stillIn()) {
      throw new OperatingError('EIO', 'a disk failed to write a shard of a new blob, although it appears healthy', {
        cause: write.reason,
      });
    }
    await this.#pool.declareAbsent();
  }

  /** Gives up what landed on a file or disk that is not trusted any more. Returns whether there was any. */
  #dropDistrusted(write: Write): boolean {
    const { diskSet } = this.#pool.options;
    let any = false;
    for (const landed of [...write.landed.values()]) {
      const { segment } = landed.place;
      if (segment.trusted && diskSet.disk(landed.disk) === segment.disk) continue;
      any = true;
      this.#giveUp(write, landed);
    }
    return any;
  }

  async #place(write: Write): Promise<void> {
    // Each round either lands everything, or loses a disk (failed or full) or a segment: bounded by the disks, twice to
    // be generous.
    for (let round = 0; round < 2 * POOL_DISKS_MAX && write.pending.length > 0; round++) {
      await this.#pool.space.refresh();
      const disks = this.#choose(write);
      // The log's barrier waits for a move, so that leaves the group rather than fail. A conversion brings the blob
      // back.
      if (
        disks.length === 0 &&
        write.group !== undefined &&
        write.request.purpose === 'move' &&
        write.written < write.request.location.k
      ) {
        write.group = undefined;
        continue;
      }
      if (disks.length === 0) return;
      const places = await this.#takePlaces(write, disks);
      if (places.length > 0) await this.#writeRecords(write, places);
      this.#dropDistrusted(write);
    }
  }

  /** Disks for the pending shards, in their order; fewer where there are no more. Throws ENOSPC for a new blob. */
  #choose(write: Write): DiskNumber[] {
    if (write.late.size > 0 && !this.#othersTake(write, [])) {
      // Late is better than not at all.
      write.late.clear();
      write.waitsForLate = true;
    }
    return this.#choosePlaces(write);
  }

  /**
   * Can disks that are quick, and have none of this blob, take the pending shards, and those that these disks are late
   * with?
   */
  #othersTake(write: Write, late: readonly DiskNumber[]): boolean {
    const { location } = write.request;
    const { k, m } = location;
    const taken = write.shards
      .filter(({ disk }) => disk !== NO_DISK && !late.includes(disk))
      .map(({ disk }) => this.#pool.zoneOf(disk));
    const limit = this.#pool.zoneLimit(k, m, write.group);
    const others = this.#free(write).filter(
      ({ member }) => member.state === 'active' && !write.full.has(member.number),
    );
    const roomy = this.#withRoom(write, others);
    const quick = roomy.filter(({ disk }) => !late.includes(disk) && !this.#pool.isSlow(disk));
    return shardsThatFit(quick, limit, taken) >= Math.max(late.length, write.pending.length);
  }

  /** Returns those of the members that have room for a shard, beyond what the request must leave unused. */
  #withRoom({ request }: Write, members: readonly SetMember[]): ShardTarget[] {
    const recordBytes = bytesPerRecord(request.location.bytes, request.location.k);
    return this.#pool.space.withRoom(members, recordBytes, reserveLeft(request), request.headroomShare);
  }

  /** The writable members that may take a shard of the blob. */
  #free(write: Write): SetMember[] {
    const { request, failed, late } = write;
    const used = new Set(write.shards.map(({ disk }) => disk));
    return this.#pool.space
      .dataMembers(write.group)
      .filter(takesWrites)
      .filter(
        ({ member: { number }, disk }) => !used.has(number) && failed.get(number) !== disk && late.get(number) !== disk,
      )
      .filter(({ member }) => !request.avoid?.has(member.number))
      .filter(({ member }) => request.targets?.includes(member.number) ?? true);
  }

  #choosePlaces(write: Write): DiskNumber[] {
    const { request, pending } = write;
    const { k, m, blob } = request.location;
    const { options } = this.#pool;
    const used = new Set(write.shards.map(({ disk }) => disk));
    const taken = [...used].filter((disk) => disk !== NO_DISK).map((disk) => this.#pool.zoneOf(disk));
    const limit = this.#pool.zoneLimit(k, m, write.group);
    const all = this.#free(write);
    const online = this.#taking(all, pending.length, limit, taken);
    const roomy = online.filter(({ member }) => !write.full.has(member.number));
    let candidates = this.#withRoom(write, roomy);
    // Slow disks only where the others have no room.
    const quick = candidates.filter(({ disk }) => !this.#pool.isSlow(disk));
    if (shardsThatFit(quick, limit, taken) >= pending.length) candidates = quick;
    const zoned = online.map(toZoned);
    const possible = Math.min(pending.length, shardsThatFit(zoned, limit, taken));
    const fit = Math.min(pending.length, shardsThatFit(candidates, limit, taken));
    if (fit < possible) write.reason = this.#noSpace(write, fit + taken.length, possible + taken.length);
    if (request.purpose === 'store' && fit < possible) throw must(write.reason, 'set above');
    if (request.purpose === 'store' && possible + taken.length < k) return [];
    const disks = choosePlaces(candidates, pending.length, limit, taken, options.random);
    return rotate(disks, blob % 2 ** 32);
  }

  /**
   * Returns the members that take new shards: the active ones, and also draining ones where the others are too few,
   * since a shard on one is better than none.
   */
  #taking(members: readonly SetMember[], count: number, limit: number, taken: readonly Zoned[]): readonly SetMember[] {
    const active = members.filter(({ member }) => member.state === 'active');
    const zoned = active.map(toZoned);
    if (shardsThatFit(zoned, limit, taken) >= count) return active;
    const { leaving } = this.#pool.options.diskSet;
    return members.filter(({ member }) => member.state !== 'failed' && member.number !== leaving);
  }

  #noSpace({ group }: Write, fit: number, wanted: number): OperatingError {
    return new OperatingError(
      'ENOSPC',
      `a blob needs ${plural(wanted, 'disk')}, but only ${plural(fit, 'has', 'have')} room`,
      {
        hint: `Delete files, or add disks to the ${group ? 'group of their storage class' : 'pool'}.`,
      },
    );
  }

  /** Space on each disk for the next pending shard. Disks that fail here are noted. */
  async #takePlaces(write: Write, disks: readonly DiskNumber[]): Promise<Landed[]> {
    const { k, bytes } = write.request.location;
    const { space } = this.#pool;
    const size = bytesPerRecord(bytes, k);
    const pending = write.pending;
    const places: Landed[] = [];
    let givenUp = new Set<DiskNumber>();
    const takings = disks.map((disk, index) => {
      const diskSegments = this.#pool.segmentsOn(disk);
      const object = diskSegments.disk;
      const take = async (): Promise<void> => {
        space.claim(disk, size);
        try {
          const place = await diskSegments.take(size, space.totalBytes(disk), space.roomBytes(disk));
          // The write has stopped waiting for this disk.
          if (givenUp.has(disk)) return this.#abandon(place, size);
          space.take(disk, size);
          places.push({ shard: must(pending[index], 'no more disks than shards'), disk, place });
        } catch (thrown) {
          if (!givenUp.has(disk)) this.#noteFailure(write, disk, object, thrown);
        } finally {
          space.claim(disk, -size);
        }
      };
      return { disk, object, done: take() };
    });
    givenUp = await this.#pool.lateDisks.all(takings, this.#lateRules(write));
    for (const { disk, object } of takings) {
      if (givenUp.has(disk) && object) write.late.set(disk, object);
    }
    return [...places];
  }

  /** Heal is not urgent, so it waits for a slow disk. That is how such a disk gets its missing shards. */
  #lateRules(write: Write): Pick<Awaited, 'spare' | 'lateAfterMs'> {
    if (write.request.purpose === 'heal') return { lateAfterMs: () => undefined };
    return {
      spare: (late) => !write.waitsForLate && this.#othersTake(write, late),
      lateAfterMs: () => this.#pool.lateDisks.timeoutMs,
    };
  }

  #noteFailure(write: Write, disk: DiskNumber, object: Disk | undefined, thrown: unknown): void {
    const error = this.#pool.ioFailed(disk, object, 'write', thrown);
    write.reason = error;
    if (isFull(error)) write.full.add(disk);
    else if (object) write.failed.set(disk, object);
  }

  async #writeRecords(write: Write, places: readonly Landed[]): Promise<void> {
    const { poolId } = this.#pool.options;
    const { blob } = write.request.location;
    for (const { shard, disk, place } of places) {
      write.shards[shard] = { disk, segment: place.segment.id, offset: place.offset };
    }
    const location = write.location;
    const records = places.map(({ shard, place }) => shardRecord(poolId, location, shard, place.segment.file));
    for (const landed of places) write.landed.set(landed.shard, landed);
    for (const { shard, error } of await write.request.fill(records, this.#watch(write, places), location)) {
      // Another disk would not help: the bytes are wrong.
      if (error.code === 'EILSEQ') {
        throw new OperatingError(
          'EIO',
          `shard ${shard} of blob ${blob} was computed again and does not match its digest, so it was not written`,
          {
            hint: 'Test the memory of this machine.',
          },
        );
      }
      const landed = must(write.landed.get(shard), () => `no shard ${shard} was to be written`);
      const { segment } = landed.place;
      if (error.code === 'ETIME') write.late.set(landed.disk, segment.disk);
      // A segment whose sync failed meanwhile refuses writes: that was reported already, and the disk has another one.
      else if (segment.trusted) this.#noteFailure(write, landed.disk, segment.disk, error);
      this.#giveUp(write, landed);
    }
    this.#pool.slowDisks.wrote([...write.landed.values()].map(({ disk }) => disk));
  }

  /** A disk that is late with its record does not hold up the others for long: see late-disks.ts. */
  #watch(write: Write, places: readonly Landed[]): StripeStoreObserver {
    const { lateDisks } = this.#pool;
    const { purpose, streamed = false } = write.request;
    return (store) => {
      const late = (): Landed[] => {
        const shards = store.late();
        return shards.length === 0 ? [] : places.filter(({ shard }) => shards.includes(shard));
      };
      return lateDisks.watch({
        pending: () => late().map(({ disk, place }) => ({ disk, object: place.segment.disk })),
        giveUp: (disks) => {
          store.giveUp(places.filter(({ disk }) => disks.includes(disk)).map(({ shard }) => shard));
        },
        ...this.#lateRules(write),
        usual: purpose === 'store' && !streamed,
        streamed,
      });
    };
  }

  /** Removes a record from the blob, and frees its space if possible. */
  #giveUp(write: Write, { shard, place }: Landed): void {
    write.landed.delete(shard);
    write.shards[shard] = MISSING;
    const { k, bytes } = write.request.location;
    this.#abandon(place, bytesPerRecord(bytes, k));
  }

  /**
   * Frees the space of an abandoned record. The record may be on disk, complete or torn; if it cannot be freed, a later
   * scan finds it.
   */
  #abandon({ segment, offset }: RecordSlot, bytes: number): void {
    segment.gaveUp(offset, bytes);
    const leave = (thrown?: unknown): void => {
      crashOnBug(thrown);
      this.#pool.leavesRecords = true;
      this.#pool.noteUnfreed(segment.id);
    };
    const here = { pool: this.#pool.options.poolId, disk: segment.number, segment: segment.id };
    if (segment.trusted) freeRecordSpace(segment.file, here, offset, bytes).catch(leave);
    else leave();
  }

  #checkEnough(write: Write): void {
    const { k } = write.request.location;
    const there = write.written;
    if (there >= k) return;
    throw tooFewDisks(
      this.#pool.space.dataMembers(),
      `only ${plural(there, 'shard')} of a blob could be written, but ${plural(k, 'is', 'are')} needed`,
      write.reason,
    );
  }

  /** Everything that landed is tracked from here on. */
  #finish(write: Write): WriteResult {
    const blob: LiveBlob = write.request.blob ?? { location: write.location };
    blob.location = write.location;
    const bytes = bytesPerRecord(blob.location.bytes, blob.location.k);
    for (const { shard, place } of write.landed.values()) {
      const isDirect = write.request.streamed === true && place.segment.file.bypassesCache === true;
      place.segment.landed(place.offset, { blob, shard, bytes: isDirect ? bytes * UNSYNCED_DIRECT_WEIGHT : bytes });
      this.#wrote(bytes);
    }
    return { blob, unplaced: write.pending, reason: write.reason };
  }
}
