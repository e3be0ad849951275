/**
 * `npm run bench -- flood` measures a legitimate client, the mount and the daemon's memory, with and without a flood of
 * the S3 server.
 */
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { CreateBucketCommand, GetObjectCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import { getSignedUrl } from '@aws-sdk/s3-request-presigner';
import { Command, InvalidArgumentError } from 'commander';
import { MiB } from '../../src/base/limits.js';
import { packageRoot } from '../../src/base/package-root.js';
import { FLOOD_SIZE, Flood, type FloodSize } from '../support/flood/flood.js';
import { ACTORS, Legitimate, noTimings, type Timings } from '../support/flood/legitimate.js';
import { until, type Teardown } from '../support/pool.js';
import { run } from '../support/run.js';
import { S3Pool } from '../support/s3-pool.js';
import { markdownTable } from './reports/markdown.js';

const WARM_UP_SECONDS = 8;

const upTo = (max: number) => (text: string) => {
  if (/^\d+$/.test(text) && Number(text) <= max) return Number(text);
  throw new InvalidArgumentError(`Give a number up to ${max}.`);
};

const options = new Command('npm run bench -- flood')
  .option('--seconds <N>', 'the length of the flood; half as long is measured before it and after it', upTo(300), 40)
  .option('--slow <N>', 'idle or slow connections', upTo(15_000), FLOOD_SIZE.slow)
  .option('--senders <N>', 'connections that send bad signatures', upTo(10_000), FLOOD_SIZE.senders)
  .option('--busy', 'instead of the flood, another key keeps 1,012 requests in flight')
  .option('--tls', 'use HTTPS')
  .option('--json <FILE>', 'where to write the results', join(packageRoot, 'bench-results', 'flood.json'))
  .parse()
  .opts<{ seconds: number; slow: number; senders: number; busy?: boolean; tls?: boolean; json: string }>();

function percentile(values: readonly number[], share: number): number {
  return [...values].sort((a, b) => a - b)[Math.ceil(share * values.length) - 1] ?? NaN;
}

/** Returns the certificate. */
async function enableTls(s3: S3Pool): Promise<Buffer> {
  const cert = join(s3.pool.root, 's3.crt');
  const key = join(s3.pool.root, 's3.key');
  const request =
    'req -x509 -nodes -days 2 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN=flood -addext subjectAltName=IP:127.0.0.1';
  await run('openssl', [...request.split(' '), '-out', cert, '-keyout', key]);
  await s3.pool.ostraka(['s3', 'enable', s3.pool.name, '--listen', '127.0.0.1:0', '--cert', cert, '--key', key]);
  await s3.findEndpoint();
  return readFile(cert);
}

async function busyKey(s3: S3Pool, ca: Buffer | undefined): Promise<FloodSize> {
  const config = { requestHandler: { httpsAgent: { ca } }, requestChecksumCalculation: 'WHEN_REQUIRED' } as const;
  const client = s3.clientFor(await s3.createKey('busy'), config);
  const Bucket = 'busy';
  await client.send(new CreateBucketCommand({ Bucket }));
  const pathOf = (url: string): string => url.replace(/^\w+:\/\/[^/]+/, '');
  const stored = async (Key: string, bytes: number): Promise<string> => {
    await client.send(new PutObjectCommand({ Bucket, Key, Body: Buffer.alloc(bytes, Key) }));
    return pathOf(await getSignedUrl(client, new GetObjectCommand({ Bucket, Key })));
  };
  const upload = pathOf(await getSignedUrl(client, new PutObjectCommand({ Bucket, Key: 'upload' })));
  return {
    slow: 0,
    senders: 0,
    busy: { small: await stored('small', 4096), large: await stored('large', 64 * MiB), upload },
  };
}

async function measure(t: Teardown): Promise<unknown> {
  const s3 = await S3Pool.create(t);
  const ca = options.tls === true ? await enableTls(s3) : undefined;
  const legitimate = await Legitimate.create(s3, ca);
  const size = options.busy === true ? await busyKey(s3, ca) : { slow: options.slow, senders: options.senders };
  const work = async (seconds: number, timings: Timings): Promise<void> => {
    for (const endMs = performance.now() + 1000 * seconds; performance.now() < endMs;) await legitimate.round(timings);
  };
  const quiet = noTimings();
  const flooded = noTimings();
  await work(WARM_UP_SECONDS, noTimings());
  await work(options.seconds / 2, quiet);
  const quietBytes = (await s3.pool.memory()).peakBytes;
  const flood = await Flood.start(t, s3, size);
  await work(options.seconds, flooded);
  const counts = await flood.counts();
  const load = (await s3.status()).s3?.load;
  await flood.stop();
  await until(
    'the connections are closed',
    async () => ((await s3.status()).s3?.load?.connections ?? Infinity) < 10,
    120_000,
  );
  await work(options.seconds / 2, quiet);
  const { peakBytes } = await s3.pool.memory();

  const latencies = ACTORS.map((actor) => {
    const both = (share: number): number[] => [quiet, flooded].map((timings) => percentile(timings[actor], share));
    const [quietMs = NaN, floodedMs = NaN] = both(0.99);
    return {
      actor,
      operations: flooded[actor].length,
      mediansMs: both(0.5),
      quietMs,
      floodedMs,
      ratio: floodedMs / quietMs,
    };
  });
  const rows = latencies.map(({ actor, operations, mediansMs, quietMs, floodedMs, ratio }) => [
    actor,
    String(operations),
    ...[...mediansMs, quietMs, floodedMs, ratio].map((value) => value.toFixed(2)),
  ]);
  const lines = [
    markdownTable(
      ['ms', 'operations', 'median quiet', 'median flooded', 'p99 quiet', 'p99 flooded', 'p99 ratio'],
      rows,
    ),
    `The daemon's peak memory was ${Math.round(quietBytes / MiB)} MiB before the flood, and ${Math.round(peakBytes / MiB)} MiB with it.`,
    `The flood opened ${counts.opened} connections, and got these answers: ${JSON.stringify(counts.answers)}`,
    `At its end the server had ${load?.connections} connections and ${load?.requests} requests in flight.`,
  ];
  process.stdout.write(`${lines.join('\n')}\n`);
  return { options, latencies, quietBytes, peakBytes, flood: counts, load };
}

const actions: (() => Promise<void> | void)[] = [];
try {
  const report = await measure({ teardown: (action) => actions.unshift(action) });
  await mkdir(dirname(options.json), { recursive: true });
  await writeFile(options.json, `${JSON.stringify(report, undefined, 2)}\n`);
} finally {
  for (const action of actions) await action();
}
