/** The identity of a mount, and the numbers that it must not use twice. */
import type { Random } from '../../../base/async/clock.js';

const MOUNT_IDS = 2 ** 47;

export class MountRecord {
  readonly id: number;
  /** Resolves when the kernel has nothing that an earlier process has given it. */
  readonly kernelDropped: Promise<unknown> = Promise.resolve();
  #lastNumber = 0;

  constructor(random: Random) {
    this.id = random.below(MOUNT_IDS);
  }

  /** Returns a number for a handle or a change. */
  nextNumber(): number {
    this.#lastNumber++;
    return this.#lastNumber;
  }

  /** Returns the place of the generation of the session in a partition. */
  generation(_partition: number): { value: number | undefined } {
    return { value: undefined };
  }
}
