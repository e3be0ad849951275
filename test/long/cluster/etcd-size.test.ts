/**
 * Writes 200,000 objects through one partition, and watches the size of etcd. Its output has the costs for
 * docs/guides/cluster-etcd.md.
 */
import { randomBytes, randomUUID } from 'node:crypto';
import { readdir, readFile, stat } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { KiB, MiB } from '../../../src/base/limits.js';
import { poolPaths } from '../../../src/pool/config/folders.js';
import type { Pool } from '../../../src/pool/pool.js';
import { lacksEtcd, TestEtcd } from '../../support/cluster/etcd.js';
import { getObject, intercepted, putObject, TestPartition, until } from '../../support/cluster/partition.js';

const OBJECTS = 200_000;
const WRITERS = 64;
/** The share of one of 32 partitions. */
const LOG_BYTES_MAX = 16 * MiB;
/** etcd refuses writes beyond this size. */
const QUOTA_BYTES = 40 * MiB;

const cpuSeconds = (): number => (process.cpuUsage().user + process.cpuUsage().system) / 1e6;
const keyOf = (number: number): string => `folder-${number % 100}/${randomUUID()}.jpg`;

async function etcdCpuSeconds({ members }: TestEtcd): Promise<number> {
  const fields = (await readFile(`/proc/${String(members[0]?.pid)}/stat`, 'utf8')).split(' ');
  return (Number(fields[13]) + Number(fields[14])) / 100;
}

/** Each writer waits until its object is durable, as an S3 client does. */
async function write(pool: Pool, count: number, writers: number, bytes: number): Promise<void> {
  let next = 0;
  const writer = async (): Promise<void> => {
    while (next < count) {
      const key = keyOf(next);
      next++;
      await putObject(pool, key, randomBytes(bytes));
      await pool.index.durable();
    }
  };
  await Promise.all(Array.from({ length: writers }, writer));
}

async function replicaBytes(partition: TestPartition, node: string): Promise<number> {
  const folder = join(poolPaths(partition.folders(node), partition.name).working, partition.definition.poolId);
  const name = (await readdir(folder)).find((each) => each.endsWith('.sqlite')) ?? '';
  return (await stat(join(folder, name))).size;
}

void t.test("etcd's size stays bounded", { skip: lacksEtcd(), timeout: 1_100_000 }, async (t) => {
  const etcd = await TestEtcd.start(t, { flags: ['--quota-backend-bytes', String(QUOTA_BYTES)] });
  const partition = await TestPartition.create(t, etcd, { logBytesMax: () => LOG_BYTES_MAX });
  let transactions = 0;
  const pool = await partition.lead(
    'a',
    intercepted(partition.kv, (writes) => void (transactions += Number(writes))),
  );
  const known = Buffer.from('known');
  await putObject(pool, 'first', known);
  const cpuBefore = cpuSeconds();
  const etcdBefore = await etcdCpuSeconds(etcd);
  const sizes: number[] = [];
  for (let round = 0; round < 10; round++) {
    await write(pool, OBJECTS / 10, WRITERS, 16);
    sizes.push((await partition.kv.endpoints())[0]?.databaseBytes ?? Infinity);
  }
  const { logBytes } = (await partition.state()).head;
  t.comment(`etcd's database after each tenth, in MiB: ${sizes.map((bytes) => (bytes / MiB).toFixed(1)).join(', ')}`);
  t.comment(
    `for each object of 16 bytes: ${Math.round(logBytes / OBJECTS)} bytes of log, ${(transactions / OBJECTS).toFixed(3)} transactions`,
  );
  const own = cpuSeconds() - cpuBefore;
  const ofEtcd = (await etcdCpuSeconds(etcd)) - etcdBefore;
  t.comment(
    `CPU time with ${WRITERS} writers: ${own.toFixed(1)} s in the leader, ${ofEtcd.toFixed(1)} s in etcd, for ${transactions} transactions`,
  );
  t.ok(logBytes > 1.5 * QUOTA_BYTES, 'the whole log would not fit');
  t.ok(Math.max(...sizes) < QUOTA_BYTES);

  await putObject(pool, 'last', known);
  await must(pool.log.external, 'the log is on etcd').checkpoint();
  let startSeconds = cpuSeconds();
  await pool.log.external?.checkpoint();
  const { bytes, rows } = must((await partition.checkpoint()).runs[0], 'it was taken');
  t.comment(`checkpoint: ${rows} rows, ${bytes} bytes, ${(cpuSeconds() - startSeconds).toFixed(2)} s of CPU time`);
  const manifests = (): string[] =>
    partition
      .store(1)
      .keys('checkpoints/')
      .filter((key) => key.endsWith('manifest'));
  await until(
    'the replaced runs are deleted',
    async () => manifests().length === (await partition.checkpoint()).runs.length,
  );
  await pool.close();
  t.comment(`the leader's replica: ${await replicaBytes(partition, 'a')} bytes`);

  startSeconds = cpuSeconds();
  const follower = await partition.follow('b');
  for (let minutes = 0; minutes < 5 && !follower.caughtUp; minutes++) {
    await until('it has caught up', () => follower.caughtUp).catch(String);
  }
  await follower.stop();
  t.comment(`restore: ${(cpuSeconds() - startSeconds).toFixed(2)} s of CPU time`);
  const next = await partition.lead('b');
  t.same([await getObject(next, 'first'), await getObject(next, 'last')], [known, known]);
  t.ok(next.namespace.status().inodes > OBJECTS);
});

void t.test(
  'an object with shards of its own takes one transaction',
  { skip: lacksEtcd(), timeout: 600_000 },
  async (t) => {
    const count = 500;
    const etcd = await TestEtcd.start(t);
    const partition = await TestPartition.create(t, etcd);
    let transactions = 0;
    const pool = await partition.lead(
      'a',
      intercepted(partition.kv, (writes) => void (transactions += Number(writes))),
    );
    await putObject(pool, 'first', Buffer.alloc(1));
    await write(pool, count, 1, 300 * KiB);
    const { logBytes } = (await partition.state()).head;
    await pool.log.external?.checkpoint();
    const { bytes, rows } = must((await partition.checkpoint()).runs[0], 'it was taken');
    await pool.close();
    const each = (total: number): string => (total / count).toFixed(2);
    t.comment(
      `for each object of 300 KiB: ${each(logBytes)} bytes of log, ${each(transactions)} transactions, ${each(rows)} rows`,
    );
    t.comment(`${each(bytes)} bytes of checkpoint, ${each(await replicaBytes(partition, 'a'))} bytes of replica`);
    t.ok(transactions < 2 * count);
  },
);
