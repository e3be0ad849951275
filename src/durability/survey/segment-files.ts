/**
 * Which shards went with their file. A repair of a disk's file system puts files away, people tidy up: the directories tell without a record being read, and the
 * count of all blobs asks them. Damage inside of files is scrub's to find. How much is left in each file shows on the way, and compaction needs it.
 */
import type { Awaitable } from '../../base/async/awaitable.js';
import { crashOnBug } from '../../base/errors.js';
import type { DiskNumber, SegmentId } from '../../base/data/ids.js';
import type { Location } from '../../base/data/location.js';
import type { Log } from '../../base/log.js';
import type { IndexStore } from '../../index/api/index-store.js';
import { recordBytesOf } from '../../storage/format/record.js';
import { segmentPath } from '../../storage/format/segment-format.js';
import type { Storage } from '../../storage/api/storage.js';
import { stillNamed, type Disks } from './survey.js';

export interface SegmentFilesOptions {
  readonly index: IndexStore;
  readonly storage: Pick<Storage, 'segmentFiles' | 'inspect' | 'expectNamed'>;
  readonly disks: Disks;
  readonly log: Log;
}

const NONE: readonly number[] = [];

/** The segment files of all disks that are in, as they were listed. */
export class SegmentFiles {
  readonly #options: SegmentFilesOptions;
  /** With the bytes of the records that rows name there, as far as they were asked about. */
  readonly #listed: ReadonlyMap<DiskNumber, Map<SegmentId, number>>;
  readonly #reported = new Set<string>();

  private constructor(options: SegmentFilesOptions, listed: ReadonlyMap<DiskNumber, Map<SegmentId, number>>) {
    this.#options = options;
    this.#listed = listed;
  }

  /** @throws OperatingError a disk that is in cannot be listed */
  static async list(options: SegmentFilesOptions): Promise<SegmentFiles> {
    const listed = new Map<DiskNumber, Map<SegmentId, number>>();
    for (const { member, disk } of options.disks.members()) {
      if (member.role !== 'data' || disk === undefined) continue;
      try {
        const segments = await options.storage.segmentFiles(member.number);
        listed.set(member.number, new Map(segments.map((segment) => [segment, 0])));
      } catch (error) {
        crashOnBug(error);
        // Out by now: that is known of a disk as a whole.
        if (options.disks.members().some((now) => now.disk === disk)) throw error;
      }
    }
    return new SegmentFiles(options, listed);
  }

  /** Shards of this blob whose file is not there, while the blob's row says that they are. Asked once about each blob. */
  gone(location: Location): Awaitable<readonly number[]> {
    const recordBytes = recordBytesOf(location.bytes, location.k);
    let doubts: number[] | undefined;
    location.shards.forEach(({ disk, segment }, shard) => {
      const segments = this.#listed.get(disk);
      const bytes = segments?.get(segment);
      if (bytes !== undefined) segments?.set(segment, bytes + recordBytes);
      else if (segments !== undefined) (doubts ??= []).push(shard);
    });
    return doubts === undefined ? NONE : this.#confirmed(location, doubts);
  }

  /** Called when all blobs were asked about. */
  counted(): void {
    for (const [disk, segments] of this.#listed) this.#options.storage.expectNamed(disk, segments);
  }

  /** A file may be younger than the list, and a blob may have moved since its row was read. */
  async #confirmed(location: Location, doubts: readonly number[]): Promise<number[]> {
    const { index, storage } = this.#options;
    const gone: number[] = [];
    for (const { shard } of await storage.inspect(location, 'headers', doubts))
      if (await stillNamed(index, location, shard)) gone.push(shard);
    for (const shard of gone) this.#report(location, shard);
    return gone;
  }

  /** Once for each file. */
  #report({ shards }: Location, shard: number): void {
    const { disk, segment } = shards[shard] ?? { disk: 0, segment: 0 };
    const path = segmentPath(segment);
    if (this.#reported.has(`${disk}/${path}`)) return;
    this.#reported.add(`${disk}/${path}`);
    this.#options.log('warn', `${path} is gone from disk ${disk}: what was in it is made anew`, { disk, path });
  }
}
