/**
 * Runs one seeded history of S3 requests and commands on a single pool, and on a cluster whose buckets move and split
 * meanwhile. Their contents, versions and restores must agree. OSTRAKA_SEED chooses another history.
 */
import { createHash, randomBytes } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import * as s3 from '@aws-sdk/client-s3';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { seededRandom } from '../../../src/base/async/clock.js';
import { environmentIn, TestStore } from '../../data/disk/s3/test-store.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { CLUSTER, loopbackCluster } from '../../support/cluster/loopback-cluster.js';
import { Writer } from '../../support/cluster/writer.js';
import { mainProgram } from '../../support/pool.js';
import { run } from '../../support/run.js';

const SEED = Number(process.env.OSTRAKA_SEED ?? 1);
const ROUNDS = 4;
const REQUESTS = 40;
const BUCKETS = ['plain', 'versioned'];
/** Some of these are a file and a directory at once, are a directory alone, or cannot be a path. */
const KEYS = [
  'a',
  'a.txt',
  'a/',
  'a/b',
  'a/b/c',
  'a/z',
  'd/',
  'd/e/f',
  'd/e/g',
  'd/h',
  'k1',
  'k2',
  'k3',
  'm//n',
  'ü/x',
  `z${'y'.repeat(300)}`,
];
const BOUNDARIES = ['a.', 'a/b', 'a/b/', 'd/e/g', 'k2', 'm/'];

interface Place {
  readonly pool: string;
  readonly folder: string;
}

const at = ({ folder }: Place, ...words: string[]) =>
  run(process.execPath, [mainProgram, ...words], { env: environmentIn(folder) });

/** Describes the versions and delete markers of each key, the newest first. */
async function histories(client: s3.S3Client, Bucket: string): Promise<Record<string, string[]>> {
  const { Versions = [], DeleteMarkers = [] } = await client.send(new s3.ListObjectVersionsCommand({ Bucket }));
  const found: Record<string, string[]> = {};
  for (const { Key = '', VersionId, IsLatest } of Versions) {
    const { Body, Metadata, ETag } = await client.send(new s3.GetObjectCommand({ Bucket, Key, VersionId }));
    const digest = createHash('md5').update((await Body?.transformToByteArray()) ?? '');
    (found[Key] ??= []).push(`${digest.digest('hex')} ${ETag} ${Metadata?.serial}${IsLatest ? ' current' : ''}`);
  }
  for (const { Key = '', IsLatest } of DeleteMarkers) (found[Key] ??= []).push(`marker${IsLatest ? ' current' : ''}`);
  return found;
}

const everything = async (client: s3.S3Client, suffix = '') =>
  Promise.all(BUCKETS.map((bucket) => histories(client, bucket + suffix)));

void t.test('a cluster behaves as one pool', { skip: lacksEtcd(), timeout: 2_400_000 }, async (t) => {
  const random = seededRandom(SEED);
  const pick = <T>(items: readonly T[]): T => items[random.below(items.length)] as T;
  const { store, nodes } = await loopbackCluster(t, 1, ['--lease', '30', '--partitions', '2']);
  const node = must(nodes[0], 'it has joined');
  const alone = await TestStore.create(t);
  const cluster = { pool: CLUSTER, folder: node.folder };
  const single = { pool: 'store', folder: alone.folder };
  const both = async (words: (pool: string) => string[]): Promise<void> =>
    void (await Promise.all([cluster, single].map((each) => at(each, ...words(each.pool)))));
  const key = ['--backup-key-file', join(node.folder, 'backup-key')];
  await writeFile(key[1] ?? '', randomBytes(64), { mode: 0o600 });
  await node.leads(1);
  const { client } = await Writer.create(t, node, []);
  const send = async (command: () => object): Promise<void> =>
    void (await Promise.all([
      client.send(command() as never),
      alone.withClient((other) => other.send(command() as never)),
    ]));
  const agree = async (what: string): Promise<unknown> =>
    t.same(await everything(client), await alone.withClient(everything), what);

  for (const Bucket of BUCKETS) await send(() => new s3.CreateBucketCommand({ Bucket }));
  await both((pool) => ['bucket', 'set', pool, 'versioned', '--versioning']);
  await both((pool) => ['class', 'define', pool, 'PACKED', '--compression', 'zstd']);
  await both((pool) => ['backup', 'add', pool, 'far', '--to', store.address(`backup-${pool}`), ...key]);
  await at(cluster, 'cluster', 'partition', 'add', CLUSTER);

  let serial = 0;
  const request = (): (() => object) => {
    const Bucket = pick(BUCKETS);
    const Key = pick(KEYS);
    const kind = random.below(10);
    if (kind < 2) return () => new s3.DeleteObjectCommand({ Bucket, Key });
    const Body = Buffer.from(random.bytes(Key.endsWith('/') ? 0 : pick([0, 100, 70_000, 1_500_000])));
    serial++;
    const more = {
      Metadata: { serial: String(serial) },
      ...(kind === 2 && Body.length > 0 && { StorageClass: 'PACKED' as never }),
    };
    return () => new s3.PutObjectCommand({ Bucket, Key, Body, ...more });
  };
  const requests = async (all: (() => object)[]): Promise<void> => {
    for (const each of all) await send(each);
  };
  /** A split at a boundary that exists already is refused, which changes nothing. */
  const rearrange = async (commands: string[][]): Promise<void> => {
    for (const words of commands) await node.ostraka(['bucket', ...words], words[0] === 'split');
  };
  const whileMoving = (work: Promise<void>): Promise<unknown> => {
    const commands = BUCKETS.flatMap((bucket) => [
      ...(random.below(2) === 0 ? [['move', CLUSTER, bucket, '--to', String(random.below(3))]] : []),
      ['split', CLUSTER, bucket, '--at', pick(BOUNDARIES), '--to', String(random.below(3))],
    ]);
    return Promise.all([work, rearrange(commands)]);
  };

  for (let round = 0; round < ROUNDS; round++) {
    await whileMoving(requests(Array.from({ length: REQUESTS }, request)));
    await agree(`round ${round}`);
    if (round === 0) await both((pool) => ['snapshot', 'create', pool, 'early']);
    if (round === 1) await whileMoving(both((pool) => ['backup', 'run', pool, 'far']));
    if (round === 1) await restoresAgree('a backup that ran during moves');
  }
  await both((pool) => ['snapshot', 'restore', pool, 'early', '/plain']);
  await both((pool) => ['snapshot', 'restore', pool, 'early', '/versioned/d']);
  await agree('a snapshot restore finds the keys that have moved');

  // These boundaries lie between a file and the directory of its name, and inside directories.
  await requests(
    BUCKETS.flatMap((Bucket) =>
      ['a', 'a/', 'a/b', 'a/b/c', 'd/e/f', 'd/e/g'].map(
        (Key) => () => new s3.PutObjectCommand({ Bucket, Key, Body: Key.endsWith('/') ? '' : Key }),
      ),
    ),
  );
  for (const [bucket, order] of [
    ['plain', '0120'],
    ['versioned', '2101'],
  ] as const) {
    await at(cluster, 'bucket', 'move', CLUSTER, bucket, '--to', order[0] ?? '');
    for (const [place, boundary] of ['a.', 'a/b/', 'd/e/g'].entries()) {
      await at(cluster, 'bucket', 'split', CLUSTER, bucket, '--at', boundary, '--to', order[place + 1] ?? '');
    }
  }
  await both((pool) => ['backup', 'run', pool, 'far']);
  await at(cluster, 'backup', 'check', CLUSTER, 'far');
  await restoresAgree('split buckets');
  await at(cluster, 'backup', 'restore', CLUSTER, '--from', 'far', '--into', 'again', '--exact');
  t.same(await everything(client, '-2'), await alone.withClient(everything), 'the cluster itself gets them back whole');
  await at(cluster, 'check', CLUSTER, '--data');
  t.notMatch(await node.logs(), /internal error/);

  async function restoresAgree(what: string): Promise<void> {
    const fresh = await TestStore.create(t);
    const place = { pool: 'store', folder: fresh.folder };
    const from = ['--from', store.address(`backup-${CLUSTER}`), ...key];
    await at(place, 'backup', 'restore', 'store', ...from, '--into', 'all', '--exact');
    t.same(await fresh.withClient(everything), await alone.withClient(everything), `a single pool restores ${what}`);
    await at(place, 'check', 'store', '--data');
    await fresh.destroy();
  }
});
