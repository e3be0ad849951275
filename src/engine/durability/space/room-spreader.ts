/**
 * Moves shards from the disks with the least room to those with the most, for a write that waits (I18). A blob needs
 * room on k+m disks. Unlike the rebalance, this evens out free bytes, stops as soon as the write fits, and does not
 * wait for other jobs.
 */
import type { BlobId, DiskNumber } from '../../../base/data/ids.js';
import type { Location } from '../../../base/data/location.js';
import { asOperatingError } from '../../../base/errors.js';
import type { Log } from '../../../base/log.js';
import { bytesPerRecord } from '../../../data/storage/format/record.js';
import { BlobRebuilder, type RebuilderOptions } from '../repair/rebuild.js';
import { surveyBlobs } from '../survey/survey.js';

export interface RoomSpreaderOptions extends RebuilderOptions {
  readonly log: Log;
}

/** The free bytes of the disks that take part. */
type Rooms = Map<DiskNumber, number>;

export class RoomSpreader {
  readonly #rebuilder: BlobRebuilder;
  /** The next search begins after this blob. */
  #cursor: BlobId | undefined;

  constructor(private readonly options: RoomSpreaderOptions) {
    this.#rebuilder = new BlobRebuilder(options);
  }

  /**
   * Moves about `bytes` among some writable disks, and returns the bytes that it has moved. The old places are free
   * once the collector has run.
   */
  async spread(disks: readonly DiskNumber[], bytes: number, isStopped: () => boolean): Promise<number> {
    const rooms = this.#roomsOf(disks);
    let movedBytes = 0;
    for await (const location of this.#candidates()) {
      if (movedBytes >= bytes || isStopped()) break;
      this.#cursor = location.blob;
      movedBytes += await this.#moveShardOf(location, rooms);
    }
    return movedBytes;
  }

  /** Dead space counts, because a move off a disk that cannot punch holes yields only that. */
  #roomsOf(disks: readonly DiskNumber[]): Rooms {
    const { storage } = this.options;
    const roomBytes = storage.roomBytes();
    const rooms: Rooms = new Map();
    for (const disk of disks) {
      const deadBytes = storage.segments(disk).reduce((sum, segment) => sum + segment.deadBytes, 0);
      rooms.set(disk, (roomBytes.get(disk) ?? 0) + deadBytes);
    }
    return rooms;
  }

  /** Yields each intact blob once, beginning after the cursor. */
  async *#candidates(): AsyncGenerator<Location, void, undefined> {
    const start = this.#cursor;
    yield* this.#intactBlobs(start);
    if (start === undefined) return;
    for await (const location of this.#intactBlobs(undefined)) {
      if (location.blob > start) return;
      yield location;
    }
  }

  async *#intactBlobs(after: BlobId | undefined): AsyncGenerator<Location, void, undefined> {
    const { namespace, clock } = this.options;
    for await (const { blobs } of surveyBlobs(namespace.metadataStore.index, clock, after)) {
      yield* blobs.filter(({ bad }) => bad.length === 0).map(({ location }) => location);
    }
  }

  /** Returns the size of the shard, or 0 if no move would make the rooms more even. */
  async #moveShardOf(location: Location, rooms: Rooms): Promise<number> {
    const { storage, log } = this.options;
    const roomOf = (disk: DiskNumber): number => rooms.get(disk) ?? 0;
    const holders = location.shards.map(({ disk }) => disk);
    const [source] = holders.filter((disk) => rooms.has(disk)).sort((a, b) => roomOf(a) - roomOf(b));
    if (source === undefined) return 0;

    const bytes = bytesPerRecord(location.bytes, location.k);
    const group = storage.disksFor(location);
    const others = [...rooms.keys()].filter((disk) => !holders.includes(disk) && group?.has(disk) !== false);
    const targets = others.filter((disk) => roomOf(disk) >= roomOf(source) + 2 * bytes);
    if (targets.length === 0) return 0;

    const shard = holders.indexOf(source);
    // If the zones or damage prevent this move, another blob moves instead.
    const rebuilt = await this.#rebuilder.rebuild(location, [shard], { targets }).catch((thrown: unknown) => {
      log(
        'info',
        `shard ${shard} of blob ${location.blob} stays on disk ${source}: ${asOperatingError(thrown).message}`,
      );
      return undefined;
    });
    const target = rebuilt?.location.shards[shard]?.disk;
    if (target === undefined) return 0;
    rooms.set(source, roomOf(source) + bytes);
    rooms.set(target, roomOf(target) - bytes);
    return bytes;
  }
}
