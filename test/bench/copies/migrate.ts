/**
 * `npm run bench -- migrate` copies buckets from MinIO into a pool, with `ostraka migrate` and with `rclone sync`
 * through the pool's S3 API. It measures the first copy and a run without a difference, for small and for large
 * objects. The tools alternate, and each gets a new pool.
 */
import { mkdir, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { parseArgs } from 'node:util';
import { MiB } from '../../../src/base/limits.js';
import { packageRoot } from '../../../src/base/package-root.js';
import { migrate } from '../../copies/migration/support.js';
import type { Teardown } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { S3Pool, type Credentials } from '../../support/s3-pool.js';
import { lacksS3Program, s3Program } from '../../support/s3-programs.js';
import { markdownTable } from '../reports/markdown.js';
import { Peer } from '../s3/servers.js';
import { rate, samples } from '../s3/workloads.js';
import { withTeardown } from '../subjects/teardown.js';

const { values: options } = parseArgs({
  options: {
    small: { type: 'string', default: '5000' },
    /** The objects of 64 MiB. */
    large: { type: 'string', default: '12' },
    rounds: { type: 'string', default: '2' },
    json: { type: 'string', default: join(packageRoot, 'bench-results', 'migrate.json') },
  },
});

function countOf(option: 'small' | 'large' | 'rounds'): number {
  if (!/^[1-9]\d*$/.test(options[option])) throw new Error(`--${option} needs a positive whole number`);
  return Number(options[option]);
}

const BUCKETS = {
  small: samples('small/', countOf('small'), 4096),
  large: samples('large/', countOf('large'), 64 * MiB),
};

type Tool = (minio: Peer, target: S3Pool, bucket: string) => Promise<void>;

const endpointOf = ({ port }: Peer): string => `http://127.0.0.1:${port}`;

async function rclone(minio: Peer, target: S3Pool, args: readonly string[]): Promise<string> {
  const remote = (name: string, provider: string, endpoint: string, keys: Credentials): [string, string][] =>
    Object.entries({
      TYPE: 's3',
      PROVIDER: provider,
      ENDPOINT: endpoint,
      ACCESS_KEY_ID: keys.accessKeyId,
      SECRET_ACCESS_KEY: keys.secretAccessKey,
    }).map(([field, value]) => [`RCLONE_CONFIG_${name}_${field}`, value]);
  const remotes = [
    ...remote('OLD', 'Minio', endpointOf(minio), minio.credentials),
    ...remote('NEW', 'Other', target.endpoint, target.credentials),
  ];
  const env = { HOME: minio.place.root, AWS_EC2_METADATA_DISABLED: 'true', ...Object.fromEntries(remotes) };
  return (await run(s3Program('rclone'), args, { env, limitMs: 600_000 })).stdout;
}

const sync =
  (...flags: readonly string[]): Tool =>
  async (minio, target, bucket) =>
    void (await rclone(minio, target, ['sync', ...flags, `old:${bucket}`, `new:${bucket}`]));

const TOOLS: Readonly<Record<string, Tool>> = {
  async 'ostraka migrate'(minio, { pool }, bucket) {
    const { code, problems } = await migrate(pool, endpointOf(minio), minio.credentials, '--bucket', bucket);
    if (code !== 0) throw new Error(`the migration has failed: ${problems.join('\n')}`);
  },
  'rclone sync': sync(),
  // These options give rclone the same parallelism, and save it a request for each object.
  'rclone sync, tuned': sync('--transfers', '32', '--checkers', '32', '--checksum', '--fast-list', '--s3-no-head'),
};

/** Adds the seconds of each step to `results`. */
async function measure(t: Teardown, minio: Peer, tool: Tool, results: Map<string, number[]>): Promise<void> {
  const target = await S3Pool.create(t, { mounted: false });
  for (const [bucket, objects] of Object.entries(BUCKETS)) {
    for (const step of ['first run', 'no difference']) {
      const startMs = performance.now();
      await tool(minio, target, bucket);
      results.set(`${bucket}, ${step}`, [
        ...(results.get(`${bucket}, ${step}`) ?? []),
        (performance.now() - startMs) / 1000,
      ]);
    }
    const { count } = JSON.parse(await rclone(minio, target, ['size', '--json', `new:${bucket}`])) as { count: number };
    if (count !== objects.length) throw new Error(`the pool has ${count} of ${objects.length} objects`);
  }
}

await withTeardown(async (t) => {
  const lacking = lacksS3Program('minio') || lacksS3Program('rclone');
  if (lacking !== false) throw new Error(lacking);
  const minio = await Peer.create(t);
  await minio.spawnMinio(minio.place.disks[0] ?? '');
  const client = await minio.client();
  for (const [bucket, objects] of Object.entries(BUCKETS)) {
    await client.createBucket(bucket);
    await rate(objects, bucket === 'small' ? 16 : 2, (object) => client.put(bucket, object));
  }
  client.close();
  const results = new Map(Object.keys(TOOLS).map((name) => [name, new Map<string, number[]>()]));
  for (let round = 0; round < countOf('rounds'); round++) {
    for (const [name, tool] of Object.entries(TOOLS)) {
      await withTeardown((inner) => measure(inner, minio, tool, results.get(name) ?? new Map<string, number[]>()));
    }
  }
  const steps = [...([...results.values()][0]?.keys() ?? [])];
  const rows = steps.map((step) => [
    step,
    ...[...results.values()].map((seconds) => Math.min(...(seconds.get(step) ?? [])).toFixed(2)),
  ]);
  process.stdout.write(`${markdownTable(['seconds, best round', ...results.keys()], rows)}\n`);
  const seconds = Object.fromEntries([...results].map(([name, each]) => [name, Object.fromEntries(each)]));
  await mkdir(dirname(options.json), { recursive: true });
  await writeFile(
    options.json,
    `${JSON.stringify({ when: new Date().toISOString(), options, seconds }, undefined, 2)}\n`,
  );
});
