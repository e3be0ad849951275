/** Counts requests and failures for each operation, and measures the time from reading a request to answering it. */
import { Histogram } from '../../../base/async/histogram.js';
import type { OperationStats } from '../../api/mount.js';
import { opcodeName } from '../wire/protocol.js';

interface Meter {
  readonly histogram: Histogram;
  failures: number;
}

export class RequestMeters {
  /** By opcode: few and small. */
  readonly #meters = new Map<number, Meter>();

  done(opcode: number, milliseconds: number, failed: boolean): void {
    let meter = this.#meters.get(opcode);
    if (meter === undefined) this.#meters.set(opcode, (meter = { histogram: new Histogram(), failures: 0 }));
    meter.histogram.add(milliseconds);
    if (failed) meter.failures++;
  }

  /** The most frequent first. */
  stats(): OperationStats[] {
    const all = [...this.#meters].map(([opcode, { histogram, failures }]) => ({
      operation: opcodeName(opcode),
      failures,
      ...histogram.durations,
    }));
    return all.sort((a, b) => b.count - a.count);
  }
}
