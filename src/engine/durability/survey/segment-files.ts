/**
 * Finds shards whose segment file has disappeared, for example because fsck moved it or a person deleted it, and those
 * that an outdated copy of a disk lacks. It lists directories and reads only a few headers; other damage inside a file
 * is left to scrub. Heal uses it while it counts all blobs. As a by-product it learns how many bytes are live in each
 * segment, which compaction needs.
 */
import type { Awaitable } from '../../../base/async/awaitable.js';
import { crashOnBug } from '../../../base/errors.js';
import type { DiskNumber, SegmentId } from '../../../base/data/ids.js';
import type { Location } from '../../../base/data/location.js';
import type { Log } from '../../../base/log.js';
import { isStoreAddress } from '../../../data/disk/identity/disk-opener.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import { bytesPerRecord } from '../../../data/storage/format/record.js';
import { segmentPath } from '../../../data/storage/format/segment-format.js';
import type { Storage } from '../../../data/storage/api/storage.js';
import { stillNamed, type Disks } from './survey.js';

export interface SegmentFilesOptions {
  readonly index: IndexStore;
  readonly storage: Pick<Storage, 'segmentFiles' | 'inspect' | 'expectNamed'>;
  readonly disks: Disks;
  readonly log: Log;
}

/** The segments that were still growing when a disk was copied are among this many of the copy's newest. */
const NEWEST_SEGMENTS = 32;
const NONE: readonly number[] = [];

/** A listing of the segment files on all online disks. */
export class SegmentFiles {
  readonly #options: SegmentFilesOptions;
  /** For each segment, the bytes of the records in it that belong to the blobs passed to `gone` so far. */
  readonly #listed: ReadonlyMap<DiskNumber, Map<SegmentId, number>>;
  /** The last referenced record in each of the newest segments of the local disks. */
  readonly #ends = new Map<DiskNumber, Map<SegmentId, { location: Location; shard: number; offset: number } | null>>();
  readonly #reported = new Set<string>();

  private constructor(options: SegmentFilesOptions, listed: ReadonlyMap<DiskNumber, Map<SegmentId, number>>) {
    this.#options = options;
    this.#listed = listed;
    for (const { member } of options.disks.members().filter((each) => !isStoreAddress(each.member.directory))) {
      const newest = [...(listed.get(member.number)?.keys() ?? [])].sort((a, b) => b - a).slice(0, NEWEST_SEGMENTS);
      this.#ends.set(member.number, new Map(newest.map((segment) => [segment, null])));
    }
  }

  /**
   * Lists the segment files.
   * @throws OperatingError if an online disk cannot be listed
   */
  static async list(options: SegmentFilesOptions): Promise<SegmentFiles> {
    const listed = new Map<DiskNumber, Map<SegmentId, number>>();
    for (const { member, disk } of options.disks.members()) {
      if (member.role !== 'data' || disk === undefined) continue;
      try {
        const segments = await options.storage.segmentFiles(member.number);
        listed.set(member.number, new Map(segments.map((segment) => [segment, 0])));
      } catch (error) {
        crashOnBug(error);
        // A disk that has gone offline meanwhile is reported as offline instead.
        if (options.disks.members().some((now) => now.disk === disk)) throw error;
      }
    }
    return new SegmentFiles(options, listed);
  }

  /** Returns the shards of a blob whose segment file does not exist. The caller calls it once for each blob. */
  gone(location: Location): Awaitable<readonly number[]> {
    const recordBytes = bytesPerRecord(location.bytes, location.k);
    let doubts: number[] | undefined;
    location.shards.forEach(({ disk, segment, offset }, shard) => {
      const end = this.#ends.get(disk)?.get(segment);
      if (end !== undefined && offset > (end?.offset ?? -1)) {
        this.#ends.get(disk)?.set(segment, { location, shard, offset });
      }
      const segments = this.#listed.get(disk);
      const bytes = segments?.get(segment);
      if (bytes !== undefined) {
        segments?.set(segment, bytes + recordBytes);
      } else if (segments !== undefined) {
        doubts ??= [];
        doubts.push(shard);
      }
    });
    return doubts === undefined ? NONE : this.#confirmed(location, doubts);
  }

  /** Passes the live bytes of each segment to storage. The caller calls it after `gone` has seen all blobs. */
  counted(): void {
    for (const [disk, segments] of this.#listed) this.#options.storage.expectNamed(disk, segments);
  }

  /**
   * Call it after `counted`. Returns true if a segment ends too early. `gone` then examines all its records, in another
   * pass.
   */
  async findOutdated(): Promise<boolean> {
    let found = false;
    for (const [disk, ends] of this.#ends) {
      for (const [segment, end] of ends) {
        const [damage] = end === null ? [] : await this.#options.storage.inspect(end.location, 'presence', [end.shard]);
        if (damage?.code !== 'ENODATA') continue;
        this.#listed.get(disk)?.delete(segment);
        found = true;
      }
    }
    return found;
  }

  /**
   * Rechecks suspect shards, because a file may be newer than the listing and a blob may have moved since its row was
   * read.
   */
  async #confirmed(location: Location, doubts: readonly number[]): Promise<number[]> {
    const { index, storage } = this.#options;
    const gone: number[] = [];
    for (const { shard } of await storage.inspect(location, 'headers', doubts)) {
      if (await stillNamed(index, location, shard)) gone.push(shard);
    }
    for (const shard of gone) this.#report(location, shard);
    return gone;
  }

  /** Logs each missing file once. */
  #report({ shards }: Location, shard: number): void {
    const { disk, segment } = shards[shard] ?? { disk: 0, segment: 0 };
    const path = segmentPath(segment);
    if (this.#reported.has(`${disk}/${path}`)) return;
    this.#reported.add(`${disk}/${path}`);
    this.#options.log(
      'warn',
      `${path} is missing from disk ${disk}, wholly or in part; heal will try to rebuild the shards that it held`,
      {
        disk,
        path,
      },
    );
  }
}
