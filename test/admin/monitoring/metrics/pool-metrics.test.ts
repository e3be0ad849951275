/**
 * The cases of the metrics that a real pool cannot produce at will: a status that hangs or fails, SMART, and the
 * passing of time.
 */
import { readFile } from 'node:fs/promises';
import t from 'tap';
import { systemClock, type Clock } from '../../../../src/base/async/clock.js';
import { noTraffic } from '../../../../src/base/data/traffic.js';
import { OperatingError } from '../../../../src/base/errors.js';
import type { StatusReport } from '../../../../src/admin/monitoring/api/status-report.js';
import { STATUS_WAIT_MS } from '../../../../src/admin/monitoring/metrics/limits.js';
import { PoolMetrics } from '../../../../src/admin/monitoring/metrics/pool-metrics.js';
import { S3Meters } from '../../../../src/admin/monitoring/metrics/s3-meters.js';
import type { MetricsSources } from '../../../../src/admin/monitoring/metrics/sources.js';
import { SAMPLE_INTERVAL_MS, SAMPLES_KEPT } from '../../../../src/admin/monitoring/metrics/traffic-history.js';
import type { EndedRequest } from '../../../../src/frontend/s3/api/audit.js';
import { noRefusals } from '../../../../src/frontend/s3/api/load.js';
import { sampleCopies } from '../copies.js';
import { promtool, seriesOf, shipped } from './prometheus.js';

const readings = { pending_sectors: 480, media_errors: 0, wear_percent: 3, temperature_celsius: null };
const disk = {
  number: 1,
  path: '/a "b"\n\\c',
  role: 'data',
  state: 'online',
  errors: 0,
  hardware: { serial: 'X1', smart: 'failing', readings },
};
const GOOD = { health: 'good', problems: [], voters: [], disks: [disk], disks_may_fail: 2 } as unknown as StatusReport;

function rig(status: () => Promise<StatusReport> = () => Promise.resolve(GOOD)) {
  let nowMs = 0;
  const timers = new Set<{ dueMs: number; action: () => void }>();
  const clock: Clock = {
    ...systemClock,
    monotonicMs: () => nowMs,
    now: () => ({ seconds: 1000 + Math.floor(nowMs / 1000), nanoseconds: 0 }),
    after(delayMs, action) {
      const timer = { dueMs: nowMs + delayMs, action };
      timers.add(timer);
      return () => void timers.delete(timer);
    },
  };
  const advance = (ms: number): void => {
    nowMs += ms;
    for (const timer of [...timers]) {
      if (timer.dueMs > nowMs || !timers.has(timer)) continue;
      timers.delete(timer);
      timer.action();
    }
  };
  const meters = new S3Meters();
  const server = {
    load: { connections: 0, requests: 0, refusals: noRefusals() },
    bytesInFlight: { bytesIn: 0, bytesOut: 0 },
  };
  const pool = {
    namespace: { tasks: { all: () => [] } },
    jobs: { all: () => [] },
    diskSet: { members: () => [] },
    traffic: { elapsedMs: 0, of: noTraffic },
  };
  const metrics = new PoolMetrics({
    name: 'tank',
    pool: pool as unknown as MetricsSources['pool'],
    clock,
    status,
    mount: () => undefined,
    s3Counters: () => meters.counters(server),
  });
  const get = (durationMs: number, bytesOut = 0, status = 200): void =>
    meters.record({ notes: { operation: 'GetObject' }, status, durationMs, bytesIn: 0, bytesOut } as EndedRequest);
  const scrape = async (): Promise<Record<string, number>> =>
    Object.fromEntries(seriesOf((await metrics.render()).text));
  return { metrics, advance, get, scrape, server, timers };
}

await t.test(
  'a status that hangs delays a scrape only for a while, is not repeated, and is not reported as good',
  async (t) => {
    let calls = 0;
    const { scrape, advance } = rig(() => {
      calls++;
      return calls === 1 ? Promise.resolve(GOOD) : new Promise(() => undefined);
    });
    t.has(await scrape(), { 'health{health="good"}': 1, status_age_seconds: 0 });
    for (const round of [1, 2]) {
      const late = scrape();
      advance(STATUS_WAIT_MS);
      const age = (round * STATUS_WAIT_MS) / 1000;
      t.has(await late, {
        'health{health="good"}': 0,
        'health{health="unknown"}': 1,
        status_age_seconds: age,
        disks_may_fail: 2,
      });
    }
    t.equal(calls, 2);
  },
);

await t.test('a status that fails leaves the counters', async (t) => {
  const { scrape } = rig(() => Promise.reject(new OperatingError('EIO', 'the index cannot be read')));
  t.has(await scrape(), { 'health{health="unknown"}': 1, s3_up: 1 });
});

await t.test('SMART is reported, and any path is a valid label', async (t) => {
  const { text } = await rig().metrics.render();
  t.same(await promtool(['check', 'metrics'], text), { code: 0, output: '' });
  t.equal(seriesOf(text).get('disk_smart_failing{disk="1"}'), 1);
  const read = (name: string): unknown => seriesOf(text).get(`disk_smart_${name}{disk="1"}`);
  t.strictSame(['warning', ...Object.keys(readings)].map(read), [1, 480, 0, 3, undefined]);
});

await t.test('a histogram is cumulative, in seconds', async (t) => {
  const { get, scrape } = rig();
  for (const ms of [0.001, 1, 1.5]) get(ms);
  get(60_000, 0, 503);
  const series = await scrape();
  const bucket = (le: string): number | undefined =>
    series[`s3_request_duration_seconds_bucket{operation="GetObject",le="${le}"}`];
  t.same(['0.000016', '0.000512', '0.001024', '0.002048', '33.554432', '+Inf'].map(bucket), [1, 1, 2, 3, 3, 4]);
  t.equal(series['s3_request_duration_seconds_sum{operation="GetObject"}']?.toFixed(4), '60.0025');
  t.has(series, { 's3_errors_total{operation="GetObject"}': 1, 's3_responses_total{status="5xx"}': 1 });
});

await t.test('the history shows a long transfer as a steady rate, and is bounded', (t) => {
  const { metrics, get, advance, server, timers } = rig();
  server.bytesInFlight.bytesOut = 2000;
  advance(SAMPLE_INTERVAL_MS);
  server.bytesInFlight.bytesOut = 0;
  get(3500, 4000);
  advance(SAMPLE_INTERVAL_MS);
  const point = { read_bytes_per_second: 1000, write_bytes_per_second: 0, write_latency_ms: null };
  t.strictSame(metrics.history().samples, [
    { time: 1002, mount: null, s3: { ...point, operations_per_second: 0, read_latency_ms: null } },
    { time: 1004, mount: null, s3: { ...point, operations_per_second: 0.5, read_latency_ms: 3500 } },
  ]);
  t.equal(metrics.history(1002).samples.length, 1);
  for (let i = 0; i < SAMPLES_KEPT; i++) advance(SAMPLE_INTERVAL_MS);
  t.equal(metrics.history().samples.length, SAMPLES_KEPT);
  metrics.stop();
  t.equal(timers.size, 0);
  t.end();
});

await t.test('backups and replicas have valid, documented metrics that name no directory', async (t) => {
  const { good, late, running, damaged, whole, stuck } = sampleCopies(200_000);
  const { metrics } = rig(() =>
    Promise.resolve({ ...GOOD, backups: [good, late, running, damaged], replicas: [whole, stuck] }),
  );
  const { text } = await metrics.render();
  t.has(Object.fromEntries(seriesOf(text)), {
    'backup_last_good_timestamp_seconds{backup="nas"}': 199_400,
    'backup_last_good_timestamp_seconds{backup="usb"}': 0,
    'backup_overdue{backup="nas"}': 0,
    'backup_overdue{backup="cloud"}': 1,
    'backup_failed{backup="cloud"}': 1,
    'backup_progress_ratio{backup="usb"}': 0.25,
    'backup_damaged{backup="nas"}': 0,
    'backup_damaged{backup="old"}': 1,
    'backup_at_risk{backup="old"}': 1,
    'backup_verified_timestamp_seconds{backup="old"}': 199_000,
    replicas: 2,
    replicas_failed: 1,
    replica_oldest_timestamp_seconds: 192_800,
  });
  t.notMatch(text, /copies\/|secret(?!s-lost)/);
  t.same(await promtool(['check', 'metrics'], text), { code: 0, output: '' });
  const manual = await readFile(shipped('../reference/metrics.md'), 'utf8');
  t.same(
    [...text.matchAll(/^# TYPE ostraka_((?:backup|replica)\w+)/gm)].filter(
      ([, name = '']) => !manual.includes(`\`${name}\``),
    ),
    [],
  );
});

t.test('a skipped run keeps a backup young, and a forecast gives the time that is left', async (t) => {
  const filling = { days_left: 2, growth_bytes_per_day: 1000 };
  const backup = { ...sampleCopies(200_000).good, unchanged_at: 199_990, filling };
  t.has(await rig(async () => ({ ...GOOD, filling, backups: [backup] })).scrape(), {
    'backup_last_good_timestamp_seconds{backup="nas"}': 199_990,
    'backup_full_in_seconds{backup="nas"}': 172_800,
    full_in_seconds: 172_800,
  });
});

t.test('the lag and the backlog of replication are exported for each target', async (t) => {
  const far = { name: 'far', kind: 's3', backlog: 7, lag_seconds: 3600, failed: 2, failure: null };
  const series = await rig(async () => ({ ...GOOD, targets: [far] }) as unknown as StatusReport).scrape();
  const values = ['lag_seconds', 'backlog', 'failed_versions'].map(
    (name) => Object.entries(series).find(([key]) => key.includes(`target_${name}{`) && key.includes('"far"'))?.[1],
  );
  t.strictSame(values, [3600, 7, 2]);
});
