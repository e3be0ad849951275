/**
 * Remembers the records of this epoch that could not be freed, because their disk was offline or read-only. No scan
 * sees them in time.
 */
import type { DiskNumber, SegmentId } from '../../../base/data/ids.js';
import { MISSED_FREES_MAX } from '../limits.js';

export interface MissedFree {
  readonly segment: SegmentId;
  readonly offset: number;
  readonly bytes: number;
}

export class MissedFrees {
  /** Each record takes three numbers in a row, which is a fifth of the memory of an object. */
  readonly #byDisk = new Map<DiskNumber, number[]>();
  #count = 0;

  get disks(): DiskNumber[] {
    return [...this.#byDisk.keys()];
  }

  add(disk: DiskNumber, { segment, offset, bytes }: MissedFree): void {
    if (this.#count >= MISSED_FREES_MAX) return;
    const numbers = this.#byDisk.get(disk) ?? [];
    numbers.push(segment, offset, bytes);
    this.#byDisk.set(disk, numbers);
    this.#count++;
  }

  /** Removes one record of a disk, and returns it. */
  take(disk: DiskNumber): MissedFree | undefined {
    const [segment, offset, bytes] = this.#byDisk.get(disk)?.splice(-3) ?? [];
    if (segment === undefined || offset === undefined || bytes === undefined) return undefined;
    this.#count--;
    return { segment, offset, bytes };
  }

  forget(disk: DiskNumber): void {
    this.#count -= (this.#byDisk.get(disk)?.length ?? 0) / 3;
    this.#byDisk.delete(disk);
  }
}
