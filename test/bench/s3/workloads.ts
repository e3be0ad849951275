/** The workloads of the S3 benchmark. Each throws if a request fails or returns anything wrong. */
import type { S3Pool } from '../../support/s3-pool.js';
import { median } from '../reports/report.js';
import type { BenchClient, Sample } from './client.js';
import { BUCKET, clientOf } from './servers.js';

const MiB = 1024 ** 2;
const PAGE_KEYS = 1000;
const PAGES_MEASURED = 31;
const LISTINGS = 3;

const sample = (prefix: string, number: number, bytes: number): Sample => ({
  key: `${prefix}-${String(number).padStart(7, '0')}`,
  number,
  bytes,
});
export const samples = (prefix: string, count: number, bytes: number): Sample[] =>
  Array.from({ length: count }, (_, i) => sample(prefix, i, bytes));

/** Calls `act` for each item, with that many calls in progress. Returns the items per second. */
export async function rate<T>(items: readonly T[], connections: number, act: (item: T) => Promise<void>): Promise<number> {
  const [queue, startMs] = [items.values(), performance.now()];
  const work = async (): Promise<void> => {
    for (const item of queue) await act(item);
  };
  await Promise.all(Array.from({ length: connections }, work));
  return (items.length * 1000) / (performance.now() - startMs);
}

/** Returns the rate of each row. It leaves the bucket empty. */
export async function measureRound(
  client: BenchClient,
  round: number,
  counts: { small: number; large: number },
): Promise<Map<string, number>> {
  const [small, large] = [samples(`s${round}`, counts.small, 4096), samples(`l${round}`, counts.large, 64 * MiB)];
  const all = [...large, ...small];
  const rows = new Map<string, number>();
  rows.set('PUT 4 KiB, 16 connections, /s', await rate(small, 16, (each) => client.put(BUCKET, each)));
  rows.set('GET 4 KiB, /s', await rate(small, 16, (each) => client.get(BUCKET, each)));
  rows.set('PUT 64 MiB, 4 connections, MiB/s', 64 * (await rate(large, 4, (each) => client.put(BUCKET, each))));
  rows.set('GET 64 MiB, MiB/s', 64 * (await rate(large, 4, (each) => client.get(BUCKET, each))));
  rows.set('List, keys/s', all.length * (await rate(Array.from({ length: LISTINGS }), 1, () => client.list(BUCKET, all))));
  rows.set('HEAD, /s', await rate(small, 16, (each) => client.head(BUCKET, each)));
  rows.set('DELETE, /s', await rate(small, 16, (each) => client.delete(BUCKET, each)));
  await rate(large, 4, (each) => client.delete(BUCKET, each));
  await client.list(BUCKET, []);
  return rows;
}

/** Grows a bucket by factors of ten up to `keysMax`. Returns the median time of a full page, from starts all over the bucket. */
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
      if (found.keys.length !== PAGE_KEYS || found.keys.some((key, i) => key !== sample('k', first + i, 0).key))
        throw new Error(`the page from key ${first} is wrong`);
    }
    results.push({ keys, pageMs: median(times) ?? 0 });
  }
  return results;
}

/** Returns the peak resident memory of a new daemon that stores these objects at once, and then returns them. */
export async function measureMemory(s3: S3Pool, count: number, bytes: number): Promise<number> {
  await s3.pool.unmount();
  await s3.start();
  const [client, bucket, objects] = [clientOf(s3), `memory-${count}`, samples('m', count, bytes)];
  await client.createBucket(bucket);
  for (const verb of ['put', 'get', 'delete'] as const) await rate(objects, count, (each) => client[verb](bucket, each));
  client.close();
  return (await s3.pool.memory()).peakBytes;
}
