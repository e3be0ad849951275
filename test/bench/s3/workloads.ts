/** The workloads of the S3 benchmark. Each throws if a request fails or returns anything wrong. */
import type { S3Pool } from '../../support/s3-pool.js';
import { median } from '../reports/report.js';
import { countsSince, type DiskCounts } from '../subjects/rotating.js';
import type { BenchClient, Sample } from './client.js';
import { BUCKET, clientOf, type Running } from './servers.js';
import { peakMemory, type ProcessorTime } from './usage.js';

const MiB = 1024 ** 2;
const PAGE_KEYS = 1000;
const PAGES_MEASURED = 31;
const LISTINGS = 3;
/** The rows that repeat keys use this many. They fit in the cache of an Ostraka worker. */
const POPULAR_KEYS = 250;

const sample = (prefix: string, number: number, bytes: number): Sample => ({
  key: `${prefix}-${String(number).padStart(7, '0')}`,
  number,
  bytes,
});
export const samples = (prefix: string, count: number, bytes: number): Sample[] =>
  Array.from({ length: count }, (_, i) => sample(prefix, i, bytes));

/** Calls `act` for each item, with that many calls in progress. Returns the items per second. */
export async function rate<T>(
  items: readonly T[],
  connections: number,
  act: (item: T) => Promise<unknown>,
): Promise<number> {
  const queue = items.values();
  const startMs = performance.now();
  const work = async (): Promise<void> => {
    for (const item of queue) await act(item);
  };
  await Promise.all(Array.from({ length: connections }, work));
  return (items.length * 1000) / (performance.now() - startMs);
}

/** Returns the result of `act`, during which one more connection keeps replacing an object of its own. */
async function besideWriter<T>(client: BenchClient, act: () => Promise<T>): Promise<T> {
  const state = { running: true };
  const written = sample('w', 0, 4096);
  const write = async (): Promise<void> => {
    while (state.running) await client.put(BUCKET, written);
    await client.delete(BUCKET, written);
  };
  const [, result] = await Promise.all([write(), act().finally(() => (state.running = false))]);
  return result;
}

export const ROWS = [
  ...(['put', 'get', 'get-again', 'get-writer', 'put-large', 'get-large'] as const),
  ...(['list', 'head', 'head-again', 'head-writer', 'delete'] as const),
] as const;

export interface RoundOptions {
  readonly rows: readonly string[];
  readonly small: number;
  readonly large: number;
  readonly largeConnections: number;
}

interface Measurement {
  readonly rate: number;
  /** The time for each unit of the rate. */
  readonly time: ProcessorTime;
  /** What each rotating disk did. It is empty for other disks. */
  readonly disks: readonly DiskCounts[];
}

/** Measures the chosen rows. It leaves the bucket empty. */
export async function measureRound(
  { client, meter, diskCounts }: Running,
  round: number,
  options: RoundOptions,
): Promise<Map<string, Measurement>> {
  const { rows, largeConnections } = options;
  const small = samples(`s${round}`, rows.some((row) => !row.endsWith('-large')) ? options.small : 0, 4096);
  const large = samples(`l${round}`, rows.some((row) => row.endsWith('-large')) ? options.large : 0, 64 * MiB);
  const all = [...large, ...small];
  const results = new Map<string, Measurement>();
  const measure = async (
    row: (typeof ROWS)[number],
    title: string,
    units: number,
    act: () => Promise<unknown>,
  ): Promise<void> => {
    if (!rows.includes(row)) {
      if (row.startsWith('put') || row === 'delete') await meter.measure(act);
      return;
    }
    const before = (await diskCounts?.()) ?? [];
    const [seconds, { all, owner, eventLoop, client }] = await meter.measure(
      async () => 1 / (await rate([act], 1, (each) => each())),
    );
    const time = { all: all / units, owner: owner / units, eventLoop: eventLoop / units, client: client / units };
    results.set(title, { rate: units / seconds, time, disks: countsSince(before, (await diskCounts?.()) ?? []) });
  };
  const onSmall = (verb: 'put' | 'get' | 'head' | 'delete') => () =>
    rate(small, 16, (each) => client[verb](BUCKET, each));
  const onLarge = (verb: 'put' | 'get' | 'delete') => () =>
    rate(large, largeConnections, (each) => client[verb](BUCKET, each));
  const repeated = small.flatMap((_, i) => small[i % POPULAR_KEYS] ?? []);
  const measureReads = async (verb: 'get' | 'head', title: string): Promise<void> => {
    const again = (): Promise<number> => rate(repeated, 16, (each) => client[verb](BUCKET, each));
    // A write empties the caches of Ostraka's workers, so that no earlier row answers for this one.
    if (rows.includes(verb)) await meter.measure(() => rate(small.slice(0, 1), 1, (each) => client.put(BUCKET, each)));
    await measure(verb, `${title}, each key once, /s`, small.length, onSmall(verb));
    await measure(`${verb}-again`, `${title}, repeated keys, /s`, small.length, again);
    await measure(`${verb}-writer`, `${title}, repeated keys beside a writer, /s`, small.length, () =>
      besideWriter(client, again),
    );
  };
  await measure('put', 'PUT 4 KiB, 16 connections, /s', small.length, onSmall('put'));
  await measureReads('get', 'GET 4 KiB');
  await measure('put-large', `PUT 64 MiB, ${largeConnections} at a time, MiB/s`, 64 * large.length, onLarge('put'));
  await measure('get-large', 'GET 64 MiB, MiB/s', 64 * large.length, onLarge('get'));
  await measure('list', 'List, keys/s', LISTINGS * all.length, () =>
    rate(Array.from({ length: LISTINGS }), 1, () => client.list(BUCKET, all)),
  );
  await measureReads('head', 'HEAD');
  await measure('delete', 'DELETE, /s', small.length, onSmall('delete'));
  await meter.measure(onLarge('delete'));
  await client.list(BUCKET, []);
  return results;
}

/**
 * Grows a bucket by factors of ten up to `keysMax`. Returns the median time of a full page, from starts all over the
 * bucket.
 */
export async function measurePages(client: BenchClient, keysMax: number): Promise<{ keys: number; pageMs: number }[]> {
  const results: { keys: number; pageMs: number }[] = [];
  await client.createBucket('pages');
  for (let stored = 0, keys = PAGE_KEYS; stored < keysMax; stored = keys, keys = Math.min(keys * 10, keysMax)) {
    const added = Array.from({ length: keys - stored }, (_, i) => stored + i);
    await rate(added, 64, (number) => client.put('pages', sample('k', number, 0)));
    const times: number[] = [];
    for (let page = 0; page < PAGES_MEASURED; page++) {
      const first = Math.floor((page * (keys - PAGE_KEYS)) / (PAGES_MEASURED - 1));
      const startMs = performance.now();
      const found = await client.page('pages', { after: first === 0 ? '' : sample('k', first - 1, 0).key });
      times.push(performance.now() - startMs);
      if (found.keys.length !== PAGE_KEYS || found.keys.some((key, i) => key !== sample('k', first + i, 0).key)) {
        throw new Error(`the page from key ${first} is wrong`);
      }
    }
    results.push({ keys, pageMs: median(times) ?? 0 });
  }
  return results;
}

/**
 * Returns the peak memory of all processes of a new server that stores these objects at once, and then returns them.
 */
export async function measureMemory(s3: S3Pool, count: number, bytes: number): Promise<number> {
  await s3.pool.unmount();
  await s3.start();
  const client = clientOf(s3);
  const bucket = `memory-${count}`;
  const objects = samples('m', count, bytes);
  await client.createBucket(bucket);
  const [, peakBytes] = await peakMemory(s3.pool.root, async () => {
    for (const verb of ['put', 'get', 'delete'] as const) {
      await rate(objects, count, (each) => client[verb](bucket, each));
    }
  });
  client.close();
  return peakBytes;
}
