/** The loads under which the processor time of three hosts is measured. */
import { must } from '../../../src/base/assert.js';
import { KiB, MiB } from '../../../src/base/limits.js';
import { until } from '../../support/pool.js';
import type { BenchClient } from '../s3/client.js';

const BUCKET = 'bench';
const START_MS = 120_000;

export interface Load {
  readonly name: string;
  readonly verb: 'put' | 'get';
  readonly bytes: number;
  readonly count: number;
  readonly parallel: number;
  /** The time is divided by this. */
  readonly units: number;
}

const LARGE = { bytes: 64 * MiB, count: 12, parallel: 4, units: 12 * 64 };
const SMALL = { bytes: 256 * KiB, count: 1200, parallel: 16, units: 1200 };

/** Each GET reads what the PUT before it has written, once. */
export const LOADS: readonly Load[] = [
  { name: 'PUT 64 MiB, ms per MiB', verb: 'put', ...LARGE },
  { name: 'GET 64 MiB, ms per MiB', verb: 'get', ...LARGE },
  { name: 'PUT 256 KiB, ms', verb: 'put', ...SMALL },
  { name: 'GET 256 KiB, ms', verb: 'get', ...SMALL },
];

export async function awaitServing(clients: readonly BenchClient[]): Promise<void> {
  const first = must(clients[0], 'there are hosts');
  const sample = { key: 'first', number: 0, bytes: MiB };
  await until('the bucket exists', () => first.createBucket(BUCKET).then(() => true), START_MS);
  for (const client of clients) {
    await until('the host serves', () => client.put(BUCKET, sample).then(() => true), START_MS);
  }
}

/** The hosts get the requests in turn. */
export async function runLoad(clients: readonly BenchClient[], load: Load, round: number): Promise<void> {
  const { verb, bytes, count, parallel } = load;
  const waiting = Array.from({ length: count }, (_, number) => ({ key: `${round}-${bytes}-${number}`, number, bytes }));
  const work = async (): Promise<void> => {
    for (let sample = waiting.shift(); sample !== undefined; sample = waiting.shift()) {
      const client = must(clients[sample.number % clients.length], 'there are hosts');
      await client[verb](BUCKET, sample);
    }
  };
  await Promise.all(Array.from({ length: parallel }, work));
}
