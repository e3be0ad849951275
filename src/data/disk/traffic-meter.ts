/**
 * Sums the I/O of each member of a disk set. A disk's own counters start again whenever it is reopened, but these sums
 * do not.
 */
import type { Clock } from '../../base/async/clock.js';
import type { DiskNumber } from '../../base/data/ids.js';
import { addTraffic, noTraffic, type Traffic } from '../../base/data/traffic.js';
import type { Disk } from './device/disk.js';
import type { DiskSet } from './disk-set.js';

export class TrafficMeter {
  /** The disk that each member last had open, and the I/O of those before it. */
  readonly #members = new Map<DiskNumber, { readonly disk: Disk; readonly earlier: Traffic }>();
  readonly #clock: Clock;
  readonly #startMs: number;

  constructor(diskSet: Pick<DiskSet, 'members' | 'onChange'>, clock: Clock) {
    this.#clock = clock;
    this.#startMs = clock.monotonicMs();
    for (const { member, disk } of diskSet.members()) this.#follow(member.number, disk);
    diskSet.onChange((number, disk) => {
      this.#follow(number, disk);
    });
  }

  /** For how long the meter has been counting. */
  get elapsedMs(): number {
    return this.#clock.monotonicMs() - this.#startMs;
  }

  of(number: DiskNumber): Traffic {
    const found = this.#members.get(number);
    return addTraffic(found?.earlier ?? noTraffic(), found?.disk.traffic?.() ?? noTraffic());
  }

  #follow(number: DiskNumber, disk: Disk | undefined): void {
    if (disk !== undefined && disk !== this.#members.get(number)?.disk) {
      this.#members.set(number, { disk, earlier: this.of(number) });
    }
  }
}
