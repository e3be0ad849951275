/** Counts requests and failures for each operation, and measures the time from reading a request to answering it. */
import { OperationMeter } from '../../../base/async/histogram.js';
import type { Traffic, TrafficCounters } from '../../../base/data/traffic.js';
import type { OperationStats } from '../../api/mount.js';
import { Opcode, opcodeName } from '../wire/protocol.js';

export class RequestMeters {
  /** By opcode: few and small. */
  readonly #meters = new Map<number, OperationMeter>();
  /** The operations add the bytes that they have transferred. */
  readBytes = 0;
  writtenBytes = 0;
  /** The small files whose content went to the kernel with their OPEN. Each counts as a read that took no time. */
  primedFiles = 0;

  done(opcode: number, milliseconds: number, failed: boolean): void {
    let meter = this.#meters.get(opcode);
    if (meter === undefined) {
      meter = new OperationMeter();
      this.#meters.set(opcode, meter);
    }
    meter.done(milliseconds, failed);
  }

  traffic(): Traffic {
    const transfers = (opcode: number, bytes: number, more = 0): TrafficCounters => {
      const meter = this.#meters.get(opcode);
      return { operations: (meter?.durations.count ?? 0) + more, bytes, ms: meter?.totalMs ?? 0 };
    };
    return {
      read: transfers(Opcode.READ, this.readBytes, this.primedFiles),
      write: transfers(Opcode.WRITE, this.writtenBytes),
      sync: transfers(Opcode.FSYNC, 0),
    };
  }

  /** The most frequent first. */
  stats(): OperationStats[] {
    const all = [...this.#meters].map(([opcode, { stats }]) => ({ operation: opcodeName(opcode), ...stats }));
    return all.sort((a, b) => b.count - a.count);
  }
}
