/**
 * Copies a moved and a split bucket of an encrypted cluster through the command line, and restores them after the
 * cluster has stopped.
 */
import { randomBytes } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import * as s3 from '@aws-sdk/client-s3';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { inParallel } from '../../../src/base/async/in-parallel.js';
import { environmentIn, TestStore } from '../../data/disk/s3/test-store.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { CLUSTER, FIRST, loopbackCluster } from '../../support/cluster/loopback-cluster.js';
import { Writer } from '../../support/cluster/writer.js';
import { mainProgram, TestPool } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { contents } from '../targets/rig.js';
import { freePort } from '../../support/ports.js';

const POOLS = [FIRST, `${CLUSTER}.1`] as const;
const BUCKETS = ['moved', 'split'];
const LARGE = randomBytes(9_000_000);

void t.test('a moved and a split bucket are restored', { skip: lacksEtcd(), timeout: 2_400_000 }, async (t) => {
  const { root } = await TestPool.create(t, { disks: 0, raw: true });
  const keyFile = join(root, 'key');
  const stream = join(root, 'stream');
  await writeFile(keyFile, randomBytes(256), { mode: 0o600 });
  const key = ['--key-file', keyFile];
  const backupKey = ['--backup-key-file', keyFile];
  const { etcd, store, nodes } = await loopbackCluster(t, 1, [
    '--lease',
    '15',
    '--partitions',
    '2',
    '--encrypt',
    ...key,
  ]);
  const node = must(nodes[0], 'it has joined');
  const at = ({ folder }: { folder: string }, ...words: string[]) =>
    run(process.execPath, [mainProgram, ...words], { env: environmentIn(folder) });
  const redirected = ({ folder }: { folder: string }, way: '<' | '>', ...words: string[]) =>
    run('sh', ['-c', `"$@" ${way} "$0"`, stream, process.execPath, mainProgram, ...words], {
      env: environmentIn(folder),
    });
  await node.leads(1);
  const { client } = await Writer.create(t, node, [...BUCKETS, 'forced']);
  const fill = async (round: number): Promise<void> => {
    const keys = ['a-large', 'z-large', ...Array.from({ length: 40 }, (_, each) => `many/${each}`)];
    for (const Bucket of BUCKETS) {
      await inParallel([...keys.entries()], 8, async ([each, Key]) => {
        await client.send(
          new s3.PutObjectCommand({
            Bucket,
            Key,
            Body: LARGE.subarray(50 * round + each, each < 2 ? undefined : 30_000),
          }),
        );
      });
      await client.send(new s3.DeleteObjectCommand({ Bucket, Key: `many/3${round}` }));
    }
  };
  for (const bucket of [...BUCKETS, 'forced']) {
    await at(node, 'bucket', 'move', CLUSTER, bucket, '--to', '0');
    await at(node, 'bucket', 'set', CLUSTER, bucket, '--versioning');
  }
  await fill(0);
  const beforeSplit = await contents(client, 'split');
  for (const pool of POOLS) {
    await at(node, 'index', 'export', pool, join(root, pool));
    await at(node, 'backup', 'add', pool, 'far', '--to', store.address(pool), ...backupKey);
    await at(node, 'backup', 'run', pool, 'far');
    if (pool !== FIRST) continue;
    await t.rejects(at(node, 'bucket', 'move', CLUSTER, 'moved', '--to', '1'), /no backup of partition 1/);
    await t.rejects(at(node, 'bucket', 'split', CLUSTER, 'split'), /no backup of partition 1/);
    await at(node, 'bucket', 'split', CLUSTER, 'forced', '--at', 'm', '--force');
    await at(node, 'bucket', 'move', CLUSTER, 'forced', '--to', '1', '--force');
  }
  await at(node, 'snapshot', 'create', CLUSTER, 'before');
  await at(node, 'bucket', 'move', CLUSTER, 'moved', '--to', '1');
  await at(node, 'bucket', 'split', CLUSTER, 'split', '--at', 'many/2', '--to', '1');
  t.match((await at(node, 'where', POOLS[1], '/moved/a-large')).stdout, /stored by partition 0/);
  await fill(1);
  const moved = await contents(client, 'moved');
  const split = await contents(client, 'split');
  for (const pool of POOLS) {
    t.match(await node.json('backup', 'run', pool, 'far'), { is_full: false });
    await at(node, 'backup', 'check', pool, 'far');
  }
  await at(node, 'snapshot', 'create', CLUSTER, 'after');
  await redirected(node, '>', 'send', POOLS[1], 'after', '--path', 'moved');
  await at(
    node,
    'backup',
    'restore',
    CLUSTER,
    '--from',
    store.address(POOLS[1]),
    ...backupKey,
    '--path',
    'moved',
    '--into',
    'again',
    '--exact',
  );
  t.same(await contents(client, 'moved-2'), moved, 'the lender restores a copy');
  await at(node, 'stop', CLUSTER);

  await t.test('other pools restore them, and a migration joins the ranges', async (t) => {
    const first = await TestStore.create(t);
    const second = await TestStore.create(t);
    const found = (place: TestStore, bucket: string) => place.withClient((other) => contents(other, bucket));
    for (const [place, pool] of [
      [first, POOLS[0]],
      [second, POOLS[1]],
    ] as const) {
      // The moves have taken most files from partition 0, so its newest point must be asked for.
      const { stderr } = await at(
        place,
        'backup',
        'restore',
        'store',
        '--from',
        store.address(pool),
        ...backupKey,
        '--into',
        'restored',
        '--exact',
        '--at',
        'latest',
      );
      if (place === first) t.match(stderr, /most files had vanished|far smaller/);
    }
    t.same(await found(second, 'moved'), moved);
    t.same({ ...(await found(first, 'split')), ...(await found(second, 'split')) }, split);
    await redirected(first, '<', 'receive', 'store', '--into', 'received');
    t.same(await found(first, 'moved'), moved);
    await at(
      first,
      'migrate',
      'store',
      '--from',
      second.endpoint,
      '--profile',
      second.profile,
      '--bucket',
      'split',
      '--watch',
    );
    t.same(await found(first, 'split'), split);
  });

  await t.test('both partitions go back to before the moves (I14)', async (t) => {
    for (const pool of POOLS) {
      await at(node, 'index', 'import', pool, join(root, pool), '--yes', ...key);
      await at(node, 'recover', pool, '--discard-unknown', '--yes', ...key);
    }
    await at(
      node,
      'cluster',
      'join',
      CLUSTER,
      ...etcd.arguments,
      ...key,
      '--advertise',
      `https://127.0.0.1:${await freePort()}`,
    );
    for (const partition of [0, 1]) await node.leads(partition);
    await at(node, 'bucket', 'move', CLUSTER, 'split', '--to', '0');
    const [kept = ''] = /moved-keys-[\d-]+/.exec((await at(node, 'snapshot', 'list', FIRST)).stdout) ?? [];
    await redirected(node, '>', 'send', FIRST, kept, '--path', 'split');
    await redirected(node, '<', 'receive', CLUSTER, '--into', 'kept');
    t.same(await contents(client, 'split-2'), beforeSplit);
    await at(node, 'restart', CLUSTER);
    for (const partition of [0, 1]) await node.leads(partition);
    t.same(Object.keys(await contents(client, 'moved')), Object.keys(moved));
    for (const pool of POOLS) await at(node, 'check', pool, '--data');
    t.notMatch(await node.logs(), /internal error/);
  });
});
