/** Samples the counters of both front ends, and keeps their recent rates for the console's charts. */
import type { Cancel } from '../../../base/async/clock.js';
import { repeatEvery } from '../../../base/async/repeat-every.js';
import type { TrafficCounters } from '../../../base/data/traffic.js';
import type { OperationStats } from '../../../frontend/api/mount.js';
import type { TrafficHistory, TrafficRates } from '../api/traffic-report.js';
import type { FrontEndSources } from './sources.js';

/** The interval between two samples of the traffic history. */
export const SAMPLE_INTERVAL_MS = 2000;
/** The samples in the traffic history, which cover ten minutes. An answer with all of them takes about 100 KiB. */
export const SAMPLES_KEPT = 300;

const S3_READS = ['GetObject'];
const S3_WRITES = ['PutObject', 'PostObject', 'UploadPart'];

interface Totals {
  readonly requests: number;
  readonly read: TrafficCounters;
  readonly write: TrafficCounters;
}

interface Reading {
  readonly monotonicMs: number;
  readonly mount: Totals | undefined;
  readonly s3: Totals | undefined;
}

function transfersOf(all: readonly OperationStats[], bytes: number, names?: readonly string[]): TrafficCounters {
  const chosen = all.filter(({ operation }) => names?.includes(operation) ?? true);
  return {
    operations: chosen.reduce((sum, { count }) => sum + count, 0),
    ms: chosen.reduce((sum, each) => sum + each.totalMs, 0),
    bytes,
  };
}

function read({ clock, mount: mounted, s3Counters }: FrontEndSources): Reading {
  const mount = mounted();
  const s3 = s3Counters();
  return {
    monotonicMs: clock.monotonicMs(),
    mount: mount && { ...mount.traffic(), requests: transfersOf(mount.operations(), 0).operations },
    s3: s3 && {
      requests: transfersOf(s3.operations, 0).operations,
      read: transfersOf(s3.operations, s3.bytesOut, S3_READS),
      write: transfersOf(s3.operations, s3.bytesIn, S3_WRITES),
    },
  };
}

function meanMs(now: TrafficCounters, before: TrafficCounters): number | null {
  const operations = now.operations - before.operations;
  return operations > 0 ? Number(((now.ms - before.ms) / operations).toFixed(3)) : null;
}

function pointOf(now: Totals | undefined, before: Totals | undefined, seconds: number): TrafficRates | null {
  if (now === undefined || before === undefined) return null;
  return {
    read_bytes_per_second: Math.round((now.read.bytes - before.read.bytes) / seconds),
    write_bytes_per_second: Math.round((now.write.bytes - before.write.bytes) / seconds),
    operations_per_second: Number(((now.requests - before.requests) / seconds).toFixed(1)),
    read_latency_ms: meanMs(now.read, before.read),
    write_latency_ms: meanMs(now.write, before.write),
  };
}

/** Keeps the recent history of the front ends' traffic. It samples from its construction until `stop`. */
export class TrafficSampler {
  readonly stop: Cancel;
  readonly #samples: TrafficHistory['samples'][number][] = [];

  constructor(sources: FrontEndSources) {
    let before = read(sources);
    this.stop = repeatEvery(sources.clock, SAMPLE_INTERVAL_MS, () => {
      const latest = read(sources);
      const seconds = (latest.monotonicMs - before.monotonicMs) / 1000;
      const time = sources.clock.now().seconds;
      // A chart needs ascending times, also after the system's clock was set back.
      while ((this.#samples.at(-1)?.time ?? -Infinity) >= time) this.#samples.pop();
      this.#samples.push({
        time,
        mount: pointOf(latest.mount, before.mount, seconds),
        s3: pointOf(latest.s3, before.s3, seconds),
      });
      if (this.#samples.length > SAMPLES_KEPT) this.#samples.shift();
      before = latest;
    });
  }

  /** @param after only later samples are returned; in seconds since 1970 */
  history(after = 0): TrafficHistory {
    return { samples: this.#samples.filter(({ time }) => time > after) };
  }
}
