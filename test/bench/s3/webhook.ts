/**
 * Measures what a webhook on every write costs small PUTs. The time of a round ends when the webhook has all its
 * events.
 */
import { once } from 'node:events';
import { createServer, type AddressInfo } from 'node:net';
import type { Teardown } from '../../support/pool.js';
import { S3Pool } from '../../support/s3-pool.js';
import { median } from '../reports/report.js';
import { clientOf } from './servers.js';
import { rate, samples } from './workloads.js';

const BATCH = 100;

export interface WebhookResult {
  readonly webhook: string;
  readonly rate: number;
  /** The median of the rounds' ratios to the first case. */
  readonly ratio: number;
}

/**
 * The receiver shares the machine with the daemon, so it parses as little as it can. It calls `received` with each
 * number of events.
 */
async function listen(t: Teardown, received: (events: number) => void): Promise<string> {
  const server = createServer({ noDelay: true }, (socket) => {
    let text = '';
    socket.on('error', () => undefined);
    socket.setEncoding('latin1').on('data', (piece: string) => {
      const requests = (text + piece).split('}]}');
      text = requests.pop() ?? '';
      for (const request of requests) received(request.split('"sequencer"').length - 1);
      socket.write('HTTP/1.1 204 No Content\r\n\r\n'.repeat(requests.length));
    });
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.teardown(() => void server.close());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
}

export async function measureWebhook(t: Teardown, rounds: number, requests: number): Promise<WebhookResult[]> {
  const awaited = { events: 0, done: (): void => undefined };
  const url = await listen(t, (events) => (awaited.events -= events) === 0 && awaited.done());
  const s3 = await S3Pool.create(t, { mounted: false });
  const client = clientOf(s3);
  const { pool } = s3;
  const cases = [
    { webhook: 'none', bucket: 'plain', options: undefined },
    { webhook: 'one event in a request', bucket: 'single', options: [] },
    { webhook: `--batch ${BATCH}`, bucket: 'batched', options: ['--batch', String(BATCH)] },
  ].map((each) => ({ ...each, rates: [] as number[] }));
  for (const { bucket, options } of cases) {
    await client.createBucket(bucket);
    if (options === undefined) continue;
    await pool.ostraka(['target', 'add', pool.name, bucket, '--webhook', url, ...options]);
    await pool.ostraka(['notification', 'add', pool.name, bucket, bucket]);
  }
  // The first round only warms the daemon up.
  for (let round = 0; round <= rounds; round++) {
    for (const { bucket, options, rates } of cases) {
      const objects = samples(`r${round}`, requests, 4096);
      const startMs = performance.now();
      const delivered = options && new Promise<void>((done) => Object.assign(awaited, { events: requests, done }));
      await rate(objects, 16, (each) => client.put(bucket, each));
      await delivered;
      if (round > 0) rates.push((1000 * requests) / (performance.now() - startMs));
    }
  }
  client.close();
  return cases.map(({ webhook, rates }) => ({
    webhook,
    rate: median(rates) ?? 0,
    ratio: median(rates.map((value, round) => value / (cases[0]?.rates[round] ?? NaN))) ?? 0,
  }));
}
