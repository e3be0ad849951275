/**
 * Remembers the records that no row names and that are not freed yet: their disk was offline or read-only, or their
 * blob may still need them. No scan sees those of this epoch.
 */
import { segmentEpoch, type DiskNumber } from '../../../base/data/ids.js';
import type { FoundRecord } from '../api/storage.js';

/**
 * The records that are remembered until they can be freed: terabytes, in 80 MiB. The next start finds any others.
 */
const POSTPONED_FREES_MAX = 2 ** 21;
/** Each record takes this many numbers in a row, which is a fraction of the memory of an object. */
const FIELDS = 5;

export class PostponedFrees {
  readonly #byDisk = new Map<DiskNumber, number[]>();
  #count = 0;

  constructor(private readonly epoch: number) {}

  get disks(): DiskNumber[] {
    return [...this.#byDisk.keys()];
  }

  add({ disk, blob, shard, segment, offset, bytes }: FoundRecord): void {
    if (this.#count >= POSTPONED_FREES_MAX) return;
    const numbers = this.#byDisk.getOrInsert(disk, []);
    numbers.push(blob, shard, segment, offset, bytes);
    this.#count++;
  }

  /**
   * Yields and removes the records that a disk has now. A record at which the caller stops or throws stays, and so do
   * those that are added meanwhile.
   */
  *take(disk: DiskNumber): Generator<FoundRecord, void, undefined> {
    const numbers = this.#byDisk.get(disk) ?? [];
    this.#byDisk.delete(disk);
    // Each scan adds the records of earlier epochs again.
    const seen = new Set<string>();
    try {
      while (numbers.length > 0) {
        const [blob = 0, shard = 0, segment = 0, offset = 0, bytes = 0] = numbers.slice(-FIELDS);
        const place = `${segment} ${offset}`;
        if (!seen.has(place)) yield { disk, blob, shard, segment, offset, bytes };
        if (segmentEpoch(segment) < this.epoch) seen.add(place);
        numbers.length -= FIELDS;
        this.#count--;
      }
    } finally {
      const added = this.#byDisk.get(disk) ?? [];
      if (numbers.length > 0) this.#byDisk.set(disk, numbers.concat(added));
    }
  }

  forget(disk: DiskNumber): void {
    this.#count -= (this.#byDisk.get(disk)?.length ?? 0) / FIELDS;
    this.#byDisk.delete(disk);
  }
}
