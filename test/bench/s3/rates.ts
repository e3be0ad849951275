/** Compares the rates and the processor times of several servers. */
import { run } from '../../support/run.js';
import { markdownTable } from '../reports/markdown.js';
import { median } from '../reports/report.js';
import { countsTable, type DiskCounts } from '../subjects/rotating.js';
import type { Running } from './servers.js';
import type { ProcessorTime } from './usage.js';
import { measureRound, type RoundOptions } from './workloads.js';

/** The values of all rounds, by row and server. */
type Table<T> = Record<string, Record<string, T[]>>;

export interface Comparison {
  readonly rates: Table<number>;
  /** Microseconds for each unit of the row's rate: a request, a MiB or a key. */
  readonly processorTimes: Table<ProcessorTime>;
  readonly diskCounts: Table<DiskCounts>;
}

export const rounded = (value: number | undefined): string => Math.round(value ?? 0).toLocaleString('en');

/** The servers alternate, so that other load affects them equally. */
export async function compare(
  servers: ReadonlyMap<string, Running>,
  options: RoundOptions & { rounds: number },
): Promise<Comparison> {
  const { rates, processorTimes, diskCounts }: Comparison = { rates: {}, processorTimes: {}, diskCounts: {} };
  for (let round = 1; round <= options.rounds; round++) {
    for (const [name, server] of servers) {
      process.stderr.write(`round ${round}: ${name}\n`);
      for (const [row, { rate, time, disks }] of await measureRound(server, round, options)) {
        ((rates[row] ??= {})[name] ??= []).push(rate);
        ((processorTimes[row] ??= {})[name] ??= []).push(time);
        if (disks.length > 0) ((diskCounts[row] ??= {})[name] ??= []).push(...disks);
      }
      // A server may close idle connections just when its next round begins.
      server.client.close();
      // What one server has not synced must not slow down the next.
      await run('sync', server.diskCounts === undefined ? ['-f', server.meter.root] : []);
    }
  }
  return { rates, processorTimes, diskCounts };
}

export function tablesOf(
  servers: ReadonlyMap<string, Running>,
  { rates, processorTimes, diskCounts }: Comparison,
): string[] {
  const names = [...servers.keys()];
  const [first = '', ...others] = names;
  const rateRows = Object.entries(rates).map(([row, by]) => {
    const ratio = (other: string): number | undefined =>
      median((by[first] ?? []).map((value, i) => value / (by[other]?.[i] ?? NaN)));
    return [
      row,
      ...names.map((name) => rounded(median(by[name] ?? []))),
      ...others.map((name) => ratio(name)?.toFixed(2) ?? ''),
    ];
  });
  const timeTable = (
    head: readonly string[],
    cells: (time: (name: string, part: keyof ProcessorTime) => number) => string[],
  ): string =>
    markdownTable(
      head,
      Object.entries(processorTimes).map(([row, by]) => [
        row.replace(/, (\w*)\/s$/, (_, unit: string) => (unit === '' ? '' : `, per ${unit.replace(/s$/, '')}`)),
        ...cells((name, part) => median((by[name] ?? []).map((time) => time[part])) ?? 0),
      ]),
    );
  const shown = (time: number): string => (time < 100 ? time.toFixed(1) : rounded(time));
  const ownerTable = (name: string): string =>
    timeTable(
      [`${name}, µs`, 'All processes', 'Owner', "Owner's share, %", 'Event loop', 'Calculated ceiling, /s'],
      (time) => {
        const all = time(name, 'all');
        const owner = time(name, 'owner');
        const eventLoop = time(name, 'eventLoop');
        return [shown(all), shown(owner), rounded((100 * owner) / all), shown(eventLoop), rounded(1e6 / eventLoop)];
      },
    );
  const diskRows = Object.entries(diskCounts).flatMap(([row, by]) =>
    Object.entries(by).map(([name, disks]) => [`${row.replace(/, \w*\/s$/, '')}: ${name}`, disks] as const),
  );
  return [
    markdownTable(['', ...names, ...others.map((name) => `${first} / ${name}`)], rateRows),
    timeTable(['Processor time, µs', ...names, `client of ${first}`], (time) =>
      [...names.map((name) => time(name, 'all')), time(first, 'client')].map(shown),
    ),
    ...names.filter((name) => servers.get(name)?.meter.owner !== undefined).map(ownerTable),
    ...(diskRows.length > 0 ? [countsTable(diskRows)] : []),
  ];
}
