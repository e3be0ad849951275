/**
 * Decides which extents are fetched ahead of sequential readers, and in which order the disks get them.
 *
 * A rotating disk needs nearly as long for a seek as for a shard. While the disks are busy, a reader therefore asks for
 * more only when it has reached its last fetched extent, and then for a run of them. Runs wait in one queue, so the
 * disks read each without a break. The disks themselves hold only a few of these reads, which keeps the wait of other
 * reads short, and a slow disk recognisable.
 */
import { Semaphore } from '../../../base/async/semaphore.js';
import type { Extent } from '../../../metadata/index/schema/extent-row.js';

/**
 * The extents that are read ahead for a new sequential reader, and how many more each full extent that it reads allows.
 */
const READ_AHEAD_FIRST_EXTENTS = 2;
const READ_AHEAD_GROWTH = 3;
/**
 * The reads ahead that the disks of a class have at a time. With a 4+2 code, six consecutive blobs load six disks
 * evenly.
 */
export const READ_AHEAD_IN_FLIGHT_MAX = 6;
/**
 * The most extents that are read ahead in one sequence. A rotating disk then spends a tenth of its time on the seek
 * before it.
 */
const READ_RUN_EXTENTS_MAX = 8;
/** A sequence takes at most this share of the cache's remaining room, so each further reader gets a shorter one. */
const READ_AHEAD_ROOM_SHARE = 1 / 8;

export type ReadAheadExtent = Extent & { kind: 'blob' };

/** The cache into which extents are fetched. */
export interface Units {
  readonly unitBytes: number;
  /** Returns how many more units it could take. */
  room(): number;
  /** Marks the extent as used. Returns true if it is cached or being fetched. */
  touch(extent: ReadAheadExtent): boolean;
  /** Starts to fetch the extent. Returns false if there is no room. */
  start(extent: ReadAheadExtent): boolean;
}

export class ReadAhead {
  readonly #units: Units;
  /** By storage class, so that a class on fast disks does not wait for one on slow disks. */
  readonly #queues = new Map<number, Semaphore>();
  /** The reads that are queued or running. The cache bounds them. */
  #reads = 0;

  constructor(units: Units) {
    this.#units = units;
  }

  /** A smaller extent would waste most of a unit. */
  isWorthwhile(bytes: number): boolean {
    return bytes > this.#units.unitBytes / 8;
  }

  /**
   * Fetches more for a reader, if it needs that now.
   * @param next the extents that follow, in order; those that begin before `offset` are ignored
   * @param doneBytes what the reader has read in sequence. The more that is, the less likely it stops before it uses
   * the extents.
   */
  advance(next: Iterable<Extent>, offset: number, doneBytes: number): void {
    const units = this.#units;
    const trusted = READ_AHEAD_FIRST_EXTENTS + READ_AHEAD_GROWTH * Math.floor(doneBytes / units.unitBytes);
    const lookMax = Math.min(trusted, READ_AHEAD_IN_FLIGHT_MAX + READ_RUN_EXTENTS_MAX);
    let looked = 0;
    let ahead = 0;
    let started = 0;
    let run: number | undefined;
    let lastBlob = 0;
    for (const extent of next) {
      if (extent.offset < offset) continue;
      looked++;
      if (looked > lookMax) return;
      if (extent.kind === 'inline' || !this.isWorthwhile(extent.bytes)) continue;
      if (units.touch(extent)) {
        ahead++;
        continue;
      }
      run ??= this.#runLength(ahead);
      // Consecutive blobs are neighbours on the disks. A run that ends where they do saves the next one a seek.
      const ends = started >= run || (started >= run / 2 && extent.blob !== lastBlob + 1);
      if (ends || !units.start(extent)) return;
      started++;
      lastBlob = extent.blob;
    }
  }

  #runLength(ahead: number): number {
    const room = this.#units.room();
    // The last unit is left for a reader that has none.
    if (ahead > 0 && (room <= 1 || Math.max(ahead, this.#reads) >= READ_AHEAD_IN_FLIGHT_MAX)) return 0;
    const share = Math.max(READ_AHEAD_FIRST_EXTENTS, Math.ceil(room * READ_AHEAD_ROOM_SHARE));
    return Math.max(1, Math.min(READ_RUN_EXTENTS_MAX, share, room - 1));
  }

  /** Runs the read of an extent after those that were started before it. */
  async inOrder(storageClass: number, read: () => Promise<void>): Promise<void> {
    let queue = this.#queues.get(storageClass);
    if (queue === undefined) {
      queue = new Semaphore(READ_AHEAD_IN_FLIGHT_MAX);
      this.#queues.set(storageClass, queue);
    }
    this.#reads++;
    await queue.run(read).finally(() => this.#reads--);
  }
}
