/** The answer to the `traffic` request, and the rates that `ostraka iostat` derives from two such answers. */
import * as v from 'valibot';
import { count, decimal, text, flag, type Infer, about } from '../../../base/data/schemas.js';
import { addTraffic, noTraffic, type Traffic, type TrafficCounters } from '../../../base/data/traffic.js';

const transfers = v.object({ operations: count, bytes: count, ms: decimal });
const trafficSchema = v.object({ read: transfers, write: transfers, sync: transfers });

const trafficDiskSchema = v.object({ number: count, path: text, role: v.picklist(['data', 'witness']), present: flag });
type TrafficDisk = Infer<typeof trafficDiskSchema>;

/** The counters since the daemon opened the pool. */
export const trafficSampleSchema = v.object({
  session: about('Differs between any two openings of a pool, whose counters cannot be compared.', text),
  elapsed_ms: decimal,
  front_end: about('Null if the pool is open without a mount.', v.nullable(trafficSchema)),
  disks: v.array(v.object({ ...trafficDiskSchema.entries, traffic: trafficSchema })),
});
export type TrafficSample = Infer<typeof trafficSampleSchema>;

/** The amount, the rate and the latency of one kind of I/O in a period. */
export interface TrafficRate {
  /** The totals in the report's period. */
  readonly operations: number;
  readonly bytes: number;
  readonly operations_per_second: number;
  readonly bytes_per_second: number;
  /** Null if there was no operation. */
  readonly mean_latency_us: number | null;
}

/** The traffic of reads, writes and syncs. */
export interface Rates {
  readonly read: TrafficRate;
  readonly write: TrafficRate;
  readonly sync: Omit<TrafficRate, 'bytes' | 'bytes_per_second'>;
}

/** One pool in a report of `ostraka iostat --json`. The field names are stable. */
export interface TrafficReport {
  readonly pool: string;
  /** The length of the period. */
  readonly seconds: number;
  /** The period began when the daemon opened the pool, and not at the previous report. */
  readonly since_start: boolean;
  readonly front_end: Rates | null;
  readonly disks: readonly (TrafficDisk & Rates)[];
}

function rate({ operations, bytes, ms }: TrafficCounters, seconds: number): TrafficRate {
  const perSecond = (amount: number): number => (seconds > 0 ? amount / seconds : 0);
  return {
    operations,
    bytes,
    operations_per_second: Number(perSecond(operations).toPrecision(6)),
    bytes_per_second: Math.round(perSecond(bytes)),
    mean_latency_us: operations === 0 ? null : Math.round((ms * 1000) / operations),
  };
}

function rates(now: Traffic, before: Traffic | null | undefined, seconds: number): Rates {
  const { read, write, sync } = addTraffic(now, before ?? noTraffic(), -1);
  const { operations, operations_per_second, mean_latency_us } = rate(sync, seconds);
  return {
    read: rate(read, seconds),
    write: rate(write, seconds),
    sync: { operations, operations_per_second, mean_latency_us },
  };
}

/**
 * Reports the time between two samples. Without an earlier sample of the same session, it reports the time since the
 * start.
 */
export function trafficReport(pool: string, now: TrafficSample, previous: TrafficSample | undefined): TrafficReport {
  const before = previous?.session === now.session ? previous : undefined;
  const seconds = (now.elapsed_ms - (before?.elapsed_ms ?? 0)) / 1000;
  return {
    pool,
    seconds: Number(seconds.toFixed(3)),
    since_start: before === undefined,
    front_end: now.front_end && rates(now.front_end, before?.front_end, seconds),
    disks: now.disks.map(({ traffic, ...disk }) => ({
      ...disk,
      ...rates(traffic, before?.disks.find(({ number }) => number === disk.number)?.traffic, seconds),
    })),
  };
}

/** The load on one front end between two samples. */
export const trafficRatesSchema = v.object({
  read_bytes_per_second: decimal,
  write_bytes_per_second: decimal,
  operations_per_second: about('Requests of every kind.', decimal),
  read_latency_ms: about('The mean, or null if there was no such request.', v.nullable(decimal)),
  write_latency_ms: v.nullable(decimal),
});
export type TrafficRates = Infer<typeof trafficRatesSchema>;

/** The answer to the `traffic-history` request: the last ten minutes in steps of two seconds, oldest first. */
export const trafficHistorySchema = v.object({
  samples: v.array(
    v.object({
      time: about('Seconds since 1970.', decimal),
      mount: about('Null while that front end is not running.', v.nullable(trafficRatesSchema)),
      s3: v.nullable(trafficRatesSchema),
    }),
  ),
});
export type TrafficHistory = Infer<typeof trafficHistorySchema>;
