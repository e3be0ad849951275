/**
 * Decides whether a write is accepted, and claims its room if it is (I22). The commit checks no limit again.
 *
 * Bytes that fill a hole need free space and quota, unless fallocate(2) has promised them, or they replace the content
 * that the writer has just truncated. Other bytes need space only until the data that they replace is freed, and may
 * take it from the disks' reserve. So may all pages of a mapping, because the program has already written them.
 */
import type { OperatingError } from '../../../base/errors.js';
import { COMMIT_INLINE_BYTES_MAX, MiB } from '../../../base/limits.js';
import type { ByteRange } from '../../../data/storage/api/storage.js';
import { inodeStorageClass } from '../../../metadata/index/schema/class-rows.js';
import type { InodeRow } from '../../../metadata/index/schema/inode-row.js';
import type { RoomUse } from '../content/space.js';
import type { ActiveInode } from '../inodes/active-inode.js';
import type { CoreDependencies } from '../inodes/core-dependencies.js';
import type { WriteBuffer } from '../inodes/write-buffer.js';
import { PACK_EXTENT_BYTES_MIN, REPLACEMENT_BYTES_MAX } from '../limits.js';
import { NO_ROOM } from '../transactions/claims.js';
import { preallocatedOverlap } from '../transactions/preallocations.js';
import type { QuotaCount } from '../transactions/quotas.js';
import { estimateHoleBytes, findHoles, totalRangeBytes } from './holes.js';
import type { RoomAttempt, PoolRoom } from './room.js';

/** What one range of a write buffer adds to the log: its extent, the rest of one that it splits, and their usage. */
const RANGE_INDEX_BYTES = 256;
/**
 * Pages of mappings may exceed a quota by this much. It is four times what the kernel keeps dirty for root's mounts.
 */
export const MAPPING_QUOTA_RESERVE_BYTES = 64 * MiB;

/** What a write adds to a file. */
export interface WriteCost {
  /** The bytes that fill holes, or an upper bound for them. */
  readonly holeBytes: number;
  /** The part of them that a preallocation covers. */
  readonly preallocatedBytes: number;
  /** The content that the file shares with the older version which the write leaves, if that was examined. */
  readonly versionBytes?: number | undefined;
}

/** Room that is claimed for writes to come. */
interface Allowance {
  bytes: number;
}

export class Admission {
  /** For the files that a writer has emptied, the share of the old content that it may still replace. */
  readonly #replacements = new Map<ActiveInode, Allowance>();

  constructor(
    private readonly options: Pick<CoreDependencies, 'metadataStore' | 'space' | 'clock'>,
    private readonly room: PoolRoom,
  ) {}

  /** True once the pool has a bucket with versioning. */
  get countsVersions(): boolean {
    return this.options.metadataStore.keepsVersion !== undefined;
  }

  /** Returns the cost of a write that fits whatever it overwrites, and otherwise undefined. */
  admitAtOnce(active: ActiveInode, start: number, end: number): WriteCost | undefined {
    if (!this.room.has(end - start, inodeStorageClass(active.row)) || this.#mayAddVersion(active)) return undefined;
    const holeBytes = estimateHoleBytes(active, start, end);
    const fits = this.quotaRefusal(active.row, holeBytes - this.replacedBytes(active, holeBytes)) === undefined;
    return fits ? { holeBytes, preallocatedBytes: 0 } : undefined;
  }

  /**
   * Waits until writes fit, and then calls `accept` at once, which must pass the cost to `charge`.
   * @param listRanges returns the ranges of the writes
   * @throws as `PoolRoom.retry` does
   */
  admit<T>(
    active: ActiveInode,
    listRanges: () => readonly ByteRange[],
    isMapping: boolean,
    accept: (cost: WriteCost) => T,
  ): Promise<T> {
    const { metadataStore, clock } = this.options;
    return this.room.retry(async (): Promise<RoomAttempt<T>> => {
      const version = await this.#findNewVersion(active);
      const ranges = listRanges();
      const holes: ByteRange[] = [];
      for (const range of ranges) {
        holes.push(...(await findHoles({ index: metadataStore.index, clock }, active, range)));
      }
      const cost = {
        holeBytes: totalRangeBytes(holes),
        preallocatedBytes: this.#preallocatedBytes(active, holes),
        versionBytes: version?.bytes,
      };
      const shortage = this.#findShortage(active, totalRangeBytes(ranges), cost, isMapping, version?.inodes);
      return shortage ?? { value: accept(cost) };
    });
  }

  /** Returns true if a write may leave an older version that counts in a quota, and that has no claim yet. */
  #mayAddVersion({ row, writesVersion, top }: ActiveInode): boolean {
    const { ownerQuotas } = this.options.metadataStore;
    if (!this.countsVersions || writesVersion || top?.versionBytes !== undefined) return false;
    return row.quota !== 0 || ownerQuotas.limiting(row).length > 0;
  }

  /** Returns what such a version adds to the quotas. The content that it keeps cannot be replaced for free. */
  async #findNewVersion(active: ActiveInode): Promise<QuotaCount | undefined> {
    if (!this.#mayAddVersion(active)) return undefined;
    const isKept = await this.options.metadataStore.keepsVersion?.(active.row);
    if (isKept !== true) return { bytes: 0, inodes: 0 };
    this.useReplacement(active);
    return { bytes: Math.min(active.row.allocatedBytes, active.top?.cutOffset ?? Infinity), inodes: 1 };
  }

  /**
   * Refuses to open a file for writing if its change would add a version to a quota that is exceeded already. The
   * program may map it, and a refusal of its pages would lose them.
   * @throws OperatingError EDQUOT
   */
  async checkOpen(row: InodeRow): Promise<void> {
    await this.#checkVersion(row, this.quotaRefusal(row, 1, 1));
  }

  /**
   * Refuses a new size if the version that it leaves does not fit. Its commit checks no limit.
   * @throws OperatingError EDQUOT
   */
  async checkTruncation(row: InodeRow, size: number): Promise<void> {
    await this.#checkVersion(row, this.quotaRefusal(row, Math.min(row.allocatedBytes, size), 0, 1));
  }

  async #checkVersion(row: InodeRow, refusal: OperatingError | undefined): Promise<void> {
    if (refusal !== undefined && (await this.options.metadataStore.keepsVersion?.(row)) === true) throw refusal;
  }

  #preallocatedBytes({ ino, committing, current }: ActiveInode, holes: readonly ByteRange[]): number {
    const preallocation = this.options.metadataStore.preallocations.get(ino);
    if (preallocation === undefined) return 0;
    const usedBytes = (committing?.preallocatedBytes ?? 0) + (current?.preallocatedBytes ?? 0);
    const coveredBytes = holes.reduce((sum, { start, end }) => sum + preallocatedOverlap(preallocation, start, end), 0);
    return Math.max(0, Math.min(coveredBytes, preallocation.bytes - usedBytes));
  }

  /** Returns how many of these new bytes replace the content that the file's writer has truncated. */
  replacedBytes(active: ActiveInode, holeBytes: number): number {
    return Math.min(holeBytes, this.#replacements.get(active)?.bytes ?? 0);
  }

  #findShortage(
    active: ActiveInode,
    bytes: number,
    cost: WriteCost,
    isMapping: boolean,
    versionInodes = 0,
  ): RoomAttempt<never> | undefined {
    const unpromisedBytes = cost.holeBytes - cost.preallocatedBytes;
    const replacedBytes = this.replacedBytes(active, unpromisedBytes);
    const growthBytes = unpromisedBytes - replacedBytes;
    // A mapping may leave any version, because `checkOpen` has let it in.
    const refusal = isMapping
      ? this.quotaRefusal(active.row, growthBytes, MAPPING_QUOTA_RESERVE_BYTES)
      : this.quotaRefusal(active.row, growthBytes + (cost.versionBytes ?? 0), 0, versionInodes);
    if (refusal !== undefined) return refusal;
    // Such content stays in the index, where the old content has made room for it.
    if (replacedBytes === bytes && active.size + bytes <= PACK_EXTENT_BYTES_MIN) return undefined;
    const storageClass = inodeStorageClass(active.row);
    if (growthBytes > 0 && !isMapping && !this.room.has(growthBytes, storageClass)) {
      return { bytes: growthBytes, storageClass, use: 'growth' };
    }
    let use: RoomUse = isMapping ? 'mapping' : 'overwrite';
    // The kernel may send a preallocated page several times.
    const isPromised = isMapping
      ? this.options.metadataStore.preallocations.get(active.ino) !== undefined
      : cost.preallocatedBytes > 0 && this.options.space.indexHasRoom;
    // A promise does not prove that the room is there. The file may have got another class since, or a disk has left.
    if (isPromised && growthBytes === 0) use = 'promised';
    return this.room.has(bytes, storageClass, use) ? undefined : { bytes, storageClass, use };
  }

  /**
   * Returns the error of a quota that does not allow the file to gain `bytes`.
   * @param reserveBytes how far a limit may be exceeded
   */
  quotaRefusal(row: InodeRow, bytes: number, reserveBytes = 0, inodes = 0): OperatingError | undefined {
    const { quotas, ownerQuotas } = this.options.metadataStore;
    return (
      (row.quota === 0 ? undefined : quotas.refusal(row.quota, bytes, inodes, reserveBytes)) ??
      ownerQuotas.refusal(ownerQuotas.limiting(row), bytes, inodes, reserveBytes)
    );
  }

  /** Claims the room for writes that were put into a buffer. */
  charge(
    active: ActiveInode,
    writeBuffer: WriteBuffer,
    { holeBytes, preallocatedBytes, versionBytes }: WriteCost,
  ): void {
    writeBuffer.versionBytes ??= versionBytes;
    const unpromisedBytes = holeBytes - preallocatedBytes;
    writeBuffer.preallocatedBytes += preallocatedBytes;
    writeBuffer.quotaBytes += unpromisedBytes;
    this.useReplacement(active, unpromisedBytes);
    this.updateClaim(active, writeBuffer);
  }

  /** Fits the claim of a write buffer to what it holds now. */
  updateClaim(active: ActiveInode, writeBuffer: WriteBuffer): void {
    const { unstoredBytes, liveBytes, ranges } = writeBuffer;
    writeBuffer.quotaBytes = Math.min(writeBuffer.quotaBytes, liveBytes);
    this.options.metadataStore.claims.set(writeBuffer, active.row, {
      pendingBytes: unstoredBytes,
      preallocatedBytes: 0,
      indexBytes: Math.min(unstoredBytes, COMMIT_INLINE_BYTES_MAX) + ranges.size * RANGE_INDEX_BYTES,
      quotaBytes: writeBuffer.quotaBytes + (writeBuffer.versionBytes ?? 0),
    });
  }

  /** Keeps room for new content of a file that its writer is about to empty. */
  allowReplacement(active: ActiveInode): void {
    const { row, committing, current } = active;
    const dataBytes = row.allocatedBytes + (committing?.liveBytes ?? 0) + (current?.liveBytes ?? 0);
    const keptBytes = this.#replacements.get(active)?.bytes ?? 0;
    this.#setReplacement(active, Math.min(REPLACEMENT_BYTES_MAX, keptBytes + Math.min(active.size, dataBytes)));
  }

  /** Frees room that `allowReplacement` has kept, by default all. */
  useReplacement(active: ActiveInode, bytes = Infinity): void {
    const replacement = this.#replacements.get(active);
    if (replacement !== undefined) this.#setReplacement(active, replacement.bytes - bytes);
  }

  #setReplacement(active: ActiveInode, bytes: number): void {
    const { claims } = this.options.metadataStore;
    const allowance = this.#replacements.get(active) ?? { bytes };
    allowance.bytes = bytes;
    if (bytes > 0) {
      this.#replacements.set(active, allowance);
      claims.set(allowance, active.row, { ...NO_ROOM, quotaBytes: bytes });
    } else {
      this.#replacements.delete(active);
      claims.release(allowance);
    }
  }
}
