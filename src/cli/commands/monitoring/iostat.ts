/** `ostraka iostat`: reports the I/O of open pools and their disks, from the counters of their daemons. */
import { refuseOpenPool, refuseWaitingMount } from '../../../admin/client/pool-status.js';
import { systemClock } from '../../../base/async/clock.js';
import { asOperatingError, refuse } from '../../../base/errors.js';
import { ignoreCodes } from '../../../base/expected-errors.js';
import { exists } from '../../../base/owned-files.js';
import { formatDuration, formatMicroseconds, parseDuration } from '../../../base/values/duration.js';
import { parseCount } from '../../../base/values/number.js';
import { formatBytes } from '../../../base/values/size.js';
import { definedPools, definitionPath, isPoolName, readDefinition } from '../../../pool/config/pool-definition.js';
import {
  trafficReport,
  type TrafficRate,
  type Rates,
  type TrafficReport,
  type TrafficSample,
} from '../../../admin/monitoring/api/traffic-report.js';
import { remoteCommand } from '../../shared/command.js';
import type { CommandContext } from '../../shared/context.js';
import { chooseExitCode } from '../../shared/exit-codes.js';
import { allPools } from '../../shared/health.js';
import type { Output } from '../../shared/output.js';
import { present } from '../../shared/values.js';
import { askDaemon } from '../../shared/with-pool.js';

/** A shorter interval would mostly measure the requests for the reports. */
const INTERVAL_MS_MIN = 100;
/** A day is well below the longest delay of a timer. */
const INTERVAL_MS_MAX = 86_400_000;
/** With a longer path, a disk's row would not fit in 80 columns. */
const PATH_COLUMNS_MAX = 18;

interface Schedule {
  readonly pool: string | undefined;
  readonly intervalMs: number;
  readonly count: number;
}

export const iostat = remoteCommand('iostat', 'show the reads and writes of pools and their disks', {
  clusterName: 'refused',
  takes: {
    '[NAME]': 'the pool (default: all that are mounted)',
    '[INTERVAL]': 'the time between reports, such as 5 or 1min',
    '[COUNT]': 'the number of reports',
  },
  help: `
The first report covers the time since the pool's daemon started, and each later
one the time since the previous report. Without COUNT it runs until Ctrl-C.

Columns:
  R/S, W/S          reads and writes per second
  READ/S, WRITE/S   bytes per second
  R-LAT, W-LAT      the mean time that one took
  S/S               syncs per second

The row "mount" shows the requests from the kernel, without reads that its cache
answers. The rows of the disks show Ostraka's calls, including parity, the log
and background jobs, but not SQLite's I/O on the replicas of the index.

With --json and an interval, each report is one line.`,
  examples: ['', 'photos 5', 'photos 1s 10 --json'],
}).action(async ({ context }, { pool, interval, count }) =>
  report(context, await scheduleOf(context, present(pool, interval, count))),
);

/** The first word is the interval if it begins like a number and no pool has that name. */
async function namesPool({ folders, remote }: CommandContext, word: string): Promise<boolean> {
  if (!/^\d/.test(word)) return true;
  if (remote || !isPoolName(word)) return false;
  return exists(definitionPath(folders, word));
}

async function scheduleOf(context: CommandContext, words: readonly string[]): Promise<Schedule> {
  const { folders, remote } = context;
  const [first] = words;
  const isPool = first !== undefined && (await namesPool(context, first));
  const [interval, times, surplus] = isPool ? words.slice(1) : words;
  const pool = isPool ? first : undefined;
  if (interval === undefined) return { pool, intervalMs: 0, count: 1 };

  const intervalMs = parseDuration(interval);
  if (remote && surplus !== undefined) refuse('EINVAL', 'give at most a pool, an interval and a count');
  if (!remote && (surplus !== undefined || (intervalMs === undefined && !isPool))) {
    // The word was meant as a pool after all, and this reports that there is no such pool.
    await readDefinition(folders, interval);
  }
  if (intervalMs === undefined || intervalMs < INTERVAL_MS_MIN || intervalMs > INTERVAL_MS_MAX) {
    refuse('EINVAL', `"${interval}" is not a valid interval`, 'Give a time from 100ms to 1d, such as 5 or 1min.');
  }

  const count = times === undefined ? Infinity : parseCount(times);
  if (count === undefined || count < 1) {
    refuse('EINVAL', `"${times ?? ''}" is not a valid count`, 'Give a whole number, 1 or more.');
  }
  return { pool, intervalMs, count };
}

async function report(context: CommandContext, { pool, intervalMs, count }: Schedule): Promise<void> {
  const { output } = context;
  const previous = new Map<string, TrafficSample>();
  const warned = new Set<string>();
  // The pools of this machine are listed again for each report.
  let names: string[] | undefined;
  if (pool !== undefined) {
    names = [pool];
  } else if (context.remote) {
    const served = await allPools(context, true);
    names = served.map((each) => each.pool);
  }

  let dueMs = systemClock.monotonicMs();
  for (let done = 0; done < count && !output.readerGone; done++) {
    if (done > 0) await systemClock.sleep(Math.max(0, dueMs - systemClock.monotonicMs()));
    const reports: TrafficReport[] = [];
    let failed = false;
    for (const name of names ?? (await definedPools(context.folders))) {
      try {
        const latest = await sample(context, name, pool !== undefined);
        if (latest === undefined) continue;
        reports.push(trafficReport(name, latest, previous.get(name)));
        previous.set(name, latest);
      } catch (thrown) {
        const error = asOperatingError(thrown);
        const restarts = previous.has(name) && (error.code === 'EBUSY' || error.code === 'ECONNRESET');
        // One pool's trouble must not hide the others, and a restart of the daemon only costs a report.
        if (pool !== undefined && !restarts) throw error;
        failed = true;
        if (!restarts) process.exitCode = chooseExitCode(error);
        const why = restarts
          ? 'its daemon is starting or stopping.'
          : `${error.message}. ${error.hint ?? ''}`.trimEnd();
        if (!warned.has(name + error.code)) output.warning(`no report for pool "${name}": ${why}`);
        warned.add(name + error.code);
      }
    }
    // The reports keep to their schedule, but a late one is not followed at once by the next.
    dueMs = Math.max(dueMs + intervalMs, systemClock.monotonicMs() + intervalMs / 2);
    const document = { time: systemClock.now().seconds, pools: reports };
    if (reports.length === 0 && !failed) output.line('No pool is mounted.');
    if (!output.wantsJson) print(output, reports, done === 0);
    else if (intervalMs === 0) output.json(document);
    else output.jsonLine(document);
  }
}

/**
 * Connects for each sample, because an open connection would keep a daemon without a mount from exiting.
 * @param required throw, instead of returning undefined, if the pool is closed
 */
async function sample(context: CommandContext, name: string, required: boolean): Promise<TrafficSample | undefined> {
  const asked = askDaemon(context, name, { verb: 'traffic' });
  const found = required ? await asked : await asked.catch(ignoreCodes('ECONNRESET'));
  if (found !== undefined || !required) return found;
  const definition = await readDefinition(context.folders, name);
  await refuseWaitingMount(definition);
  await refuseOpenPool(definition);
  return refuse('ENOTCONN', `pool "${name}" is not mounted, so it has no I/O to report`);
}

function perSecond({ operations_per_second: rate }: Pick<TrafficRate, 'operations_per_second'>): string {
  return rate.toFixed(rate > 0 && rate < 10 ? 1 : 0);
}

function shortPath(path: string): string {
  const characters = Array.from(path);
  return characters.length <= PATH_COLUMNS_MAX ? path : `…${characters.slice(1 - PATH_COLUMNS_MAX).join('')}`;
}

function cells({ read, write, sync }: Rates): string[] {
  const latency = ({ mean_latency_us: us }: TrafficRate): string => (us === null ? '-' : formatMicroseconds(us));
  return [
    ...[read, write].flatMap((rate) => [perSecond(rate), formatBytes(rate.bytes_per_second), latency(rate)]),
    perSecond(sync),
  ];
}

function print(output: Output, reports: readonly TrafficReport[], first: boolean): void {
  for (const [index, { pool, seconds, since_start: sinceStart, front_end: frontEnd, disks }] of reports.entries()) {
    if (!first || index > 0) output.line();
    const period = seconds < 10 ? `${seconds.toFixed(1)} s` : formatDuration(seconds);
    output.line(sinceStart ? `${pool}: the ${period} since its daemon started` : `${pool}: the last ${period}`);
    const rows = disks.map((disk) => [
      `${disk.number} ${disk.present ? shortPath(disk.path) : '(offline)'}`,
      ...cells(disk),
    ]);
    const head = ['DISK', 'R/S', 'READ/S', 'R-LAT', 'W/S', 'WRITE/S', 'W-LAT', 'S/S'];
    output.table(head, frontEnd === null ? rows : [['mount', ...cells(frontEnd)], ...rows], [1, 2, 3, 4, 5, 6, 7]);
  }
}
