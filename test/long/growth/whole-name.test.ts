/**
 * Tests what the name of a cluster stands for in commands, before and after its operator has switched to all
 * partitions.
 */
import { Buffer } from 'node:buffer';
import { rename } from 'node:fs/promises';
import { join } from 'node:path';
import * as s3 from '@aws-sdk/client-s3';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { CLUSTER, FIRST, loopbackCluster } from '../../support/cluster/loopback-cluster.js';
import { Writer } from '../../support/cluster/writer.js';

interface Each<T> {
  partitions: (T & { pool: string })[];
  failed: unknown[];
}

void t.test('the name of a cluster', { skip: lacksEtcd(), timeout: 1_800_000 }, async (t) => {
  const { store, nodes } = await loopbackCluster(t, 1, ['--lease', '30', '--partitions', '2']);
  const node = must(nodes[0], 'it has joined');
  const ostraka = (...words: string[]) => node.ostraka(words);
  const classesOf = async (pool: string): Promise<string> => (await ostraka('class', 'list', pool)).stdout;
  await node.leads(1);
  const { client } = await Writer.create(t, node, ['box']);
  await ostraka('bucket', 'move', CLUSTER, 'box', '--to', '0');
  for (const Key of ['a', 'dir/a', 'dir/z', 'z']) {
    await client.send(new s3.PutObjectCommand({ Bucket: 'box', Key, Body: Key }));
  }

  await t.test('a definition covers all partitions, or the one that is named', async (t) => {
    await ostraka('class', 'define', FIRST, 'FIRST');
    await ostraka('class', 'define', CLUSTER, 'BOTH');
    t.match(await classesOf(`${CLUSTER}.1`), /BOTH/);
    t.notMatch(await classesOf(`${CLUSTER}.1`), /FIRST/);
    await ostraka('class', 'remove', CLUSTER, 'FIRST');
    t.match(await node.json('tasks', CLUSTER), { partitions: [{ pool: CLUSTER }, { pool: `${CLUSTER}.1` }] });
  });

  await t.test('a backup of one partition does not pass for one of the cluster', async (t) => {
    await ostraka('bucket', 'split', CLUSTER, 'box', '--at', 'dir/m', '--to', '1');
    await ostraka('backup', 'add', FIRST, 'part', '--to', store.address('part'), '--unencrypted');
    await ostraka('backup', 'run', FIRST, 'part');
    t.match(await node.json('status', CLUSTER), {
      health: 'degraded',
      partitions: [{}, { problems: [{ code: 'no-backup' }] }],
    });
    t.match(await node.ostraka(['status', '--check'], true), { code: 7, stderr: /has no backup/ });
    t.match(
      (await ostraka('backup', 'restore', CLUSTER, '--from', 'part', '--into', 'half')).stderr,
      /"box" was split.*lacks the keys from "dir\/m" on/,
    );
    await ostraka('backup', 'remove', FIRST, 'part');
  });

  await t.test('means all partitions, also later ones', async (t) => {
    await ostraka('settings', CLUSTER, 'scrub-interval=7d');
    await ostraka('snapshot', 'schedule', CLUSTER, '--daily', '3');
    await ostraka('backup', 'add', CLUSTER, 'far', '--to', join(node.folder, 'backup'), '--unencrypted');
    await t.rejects(
      ostraka('backup', 'add', CLUSTER, 'some', '--to', store.address('some'), '--unencrypted', '--path', 'box'),
      /all files/,
    );
    t.notMatch((await ostraka('cluster', 'partition', 'add', CLUSTER)).stderr, /no backup/);
    for (const pool of [`${CLUSTER}.1`, `${CLUSTER}.2`]) {
      t.match((await ostraka('settings', pool, 'scrub-interval')).stdout, /7 ?d/);
      t.match(await node.json('snapshot', 'schedule', pool), { daily: 3 });
    }
    const ran = await node.json<Each<{ is_full: boolean }>>('backup', 'run', CLUSTER, 'far');
    t.same([ran.partitions.map((each) => each.is_full), ran.failed], [[true, true, true], []]);
    t.match(
      (await ostraka('scrub', CLUSTER, '--watch')).stdout,
      /Partition near\.0:[^]*No record is damaged[^]*Partition near\.2:[^]*No record/,
    );
    t.match(await node.json('status', CLUSTER), { health: 'good', partitions: [{}, {}, {}] });
    await t.rejects(ostraka('index', 'export', CLUSTER, join(node.folder, 'export')), /takes one partition/);
  });

  await t.test('the space on stores without a size is unknown', async (t) => {
    t.match(await node.json('status', CLUSTER), { space: { free_bytes: null, usable_bytes: null } });
    for (const pool of [CLUSTER, `${CLUSTER}.1`]) {
      const { stdout } = await ostraka('status', pool);
      t.match(stdout, /free space is unknown/);
      t.notMatch(stdout, /TiB/);
    }
    const preview = await ostraka('init', 'other', '--disk', store.address('other'), '--dry-run');
    t.match(preview.stderr, /the real space is unknown/);
  });

  await t.test('a backup that lacks a partition does not pass for a whole one', async (t) => {
    const backup = join(node.folder, 'backup');
    await ostraka('backup', 'list', '--from', backup);
    await rename(join(backup, 'partition-1'), `${backup}-away`);
    const listed = await node.ostraka(['backup', 'list', '--from', backup], true);
    await rename(`${backup}-away`, join(backup, 'partition-1'));
    t.match(listed, { code: 10, stderr: /does not restore whole/ });
  });

  await t.test('NAME.0 is one partition', async (t) => {
    await ostraka('settings', `${CLUSTER}.0`, 'scrub-interval=9d');
    t.match((await ostraka('settings', CLUSTER)).stderr, /other settings than partition 0: 1, 2/);
    t.match(await node.json('status', `${CLUSTER}.0`), { pool: CLUSTER, disks: Array });
  });

  await t.test('a path is found in any partition, and in its backup', async (t) => {
    t.match(await node.json('where', CLUSTER, '/box/z'), { partitions: [{ pool: `${CLUSTER}.1` }] });
    await t.rejects(ostraka('where', CLUSTER, '/box/none'), /exist|no such/i);
    await ostraka('backup', 'restore', CLUSTER, '--from', 'far', '--path', 'box/dir', '--into', 'dir');
    await ostraka(
      'backup',
      'restore',
      CLUSTER,
      '--from',
      join(node.folder, 'backup'),
      '--path',
      'box/z',
      '--into',
      'file',
    );
    for (const path of ['/dir/a', '/dir/z', '/file/z']) await t.resolves(ostraka('where', `${CLUSTER}.0`, path));
    await t.rejects(
      ostraka('backup', 'restore', `${CLUSTER}.2`, '--from', 'far', '--path', 'box', '--into', 'box'),
      /S3 would not show/,
    );
  });

  await t.test('a snapshot that a partition lacks does not pass for a whole one', async (t) => {
    await ostraka('snapshot', 'create', `${CLUSTER}.0`, 'half');
    const { code, stderr } = await node.ostraka(['snapshot', 'restore', CLUSTER, 'half', '/box'], true);
    t.equal(code, 1);
    t.match(stderr, /partition near\.1:[^]*no snapshot "half", so its files are left out/);
    t.match((await ostraka('snapshot', 'list', CLUSTER)).stderr, /"near\.1" has no part of these snapshots: .*half/);
  });

  await t.test('scheduled snapshots go together, although their names differ', async (t) => {
    const scheduled = async (pool: string): Promise<string | undefined> =>
      (await node.json<{ name: string; scheduled: boolean }[]>('snapshot', 'list', pool)).find((each) => each.scheduled)
        ?.name;
    const first = await scheduled(`${CLUSTER}.0`);
    const last = await scheduled(`${CLUSTER}.2`);
    t.not(first, last);
    await client.send(
      new s3.DeleteObjectsCommand({ Bucket: 'box', Delete: { Objects: [{ Key: 'a' }, { Key: 'z' }] } }),
    );
    // Partition 2 is newer than that snapshot.
    await ostraka('snapshot', 'restore', CLUSTER, must(first, 'the schedule has run'), '/box');
    for (const Key of ['a', 'z']) await t.resolves(client.send(new s3.HeadObjectCommand({ Bucket: 'box', Key })));
  });

  await t.test('a split bucket comes back whole, or the command fails', async (t) => {
    const keys = ['dir/a', 'dir/z'];
    const put = (Key: string, bytes = 1): Promise<unknown> =>
      client.send(new s3.PutObjectCommand({ Bucket: 'gone', Key, Body: Buffer.alloc(bytes) }));
    const keysOf = async (Bucket: string): Promise<unknown> =>
      (await client.send(new s3.ListObjectsV2Command({ Bucket }))).Contents?.map(({ Key }) => Key);
    for (const Bucket of ['gone', 'rescue']) await client.send(new s3.CreateBucketCommand({ Bucket }));
    await ostraka('bucket', 'move', CLUSTER, 'gone', '--to', '0');
    for (const key of keys) await put(key);
    await ostraka('bucket', 'split', CLUSTER, 'gone', '--at', 'dir/m', '--to', '1');
    await ostraka('snapshot', 'create', CLUSTER, 'split');
    t.equal((await node.ostraka(['snapshot', 'restore', CLUSTER, 'split', '/gone', '--to', '/halves'], true)).code, 10);
    await ostraka('snapshot', 'restore', CLUSTER, 'split', '/gone', '--to', '/rescue');
    t.same(await keysOf('rescue'), keys);
    t.not((await node.ostraka(['snapshot', 'restore', CLUSTER, 'split', '/gone', '--to', '/rescue'], true)).code, 0);
    for (const key of keys) await put(key, 7);
    const { stdout } = await ostraka('snapshot', 'restore', CLUSTER, 'split', '/gone');
    const sizes = async (): Promise<unknown> =>
      (await client.send(new s3.ListObjectsV2Command({ Bucket: 'gone' }))).Contents?.map(({ Size }) => Size);
    t.same(await sizes(), [1, 1]);
    for (const [, words = ''] of stdout.matchAll(/^To undo this, run: ostraka (.*)$/gm)) {
      await ostraka(...words.split(' '));
    }
    t.same(await sizes(), [7, 7], 'the owner of each key has kept it');
    for (const key of keys) await put(key);
    await ostraka('quota', 'set', CLUSTER, '/gone/dir', '--bytes', '1K');
    for (const key of keys) await t.rejects(put(key, 5000), { name: 'QuotaExceeded' });
    await client.send(
      new s3.DeleteObjectsCommand({ Bucket: 'gone', Delete: { Objects: keys.map((Key) => ({ Key })) } }),
    );
    t.match(await node.ostraka(['snapshot', 'rollback', CLUSTER, 'split', '--yes'], true), {
      code: 1,
      stderr: /gone.*not rolled back/,
    });
    t.notMatch((await ostraka('snapshot', 'list', CLUSTER)).stderr, /before-rollback/, 'its parts belong together');
    await client.send(new s3.DeleteBucketCommand({ Bucket: 'gone' }));
    await ostraka('snapshot', 'restore', CLUSTER, 'split', '/gone');
    t.same(await keysOf('gone'), keys);
  });

  await t.test('keys that moved between the points of two partitions come from an earlier one', async (t) => {
    await ostraka('bucket', 'move', CLUSTER, 'box', '--to', '2');
    for (const pool of [`${CLUSTER}.0`, `${CLUSTER}.1`]) await ostraka('backup', 'run', pool, 'far');
    t.match(
      (await ostraka('backup', 'restore', CLUSTER, '--from', 'far', '--into', 'gap')).stderr,
      /"box" moved during the backup/,
    );
    for (const key of ['a', 'dir/a', 'dir/z', 'z']) {
      await t.resolves(ostraka('where', `${CLUSTER}.0`, `/gap/box/${key}`));
    }
  });

  await t.test('a restore gives its definitions to all partitions', async (t) => {
    await ostraka('class', 'define', CLUSTER, 'COLD');
    await ostraka('backup', 'run', CLUSTER, 'far');
    await ostraka('class', 'remove', CLUSTER, 'COLD');
    await ostraka('backup', 'restore', CLUSTER, '--from', 'far', '--path', 'dir', '--into', 'again', '--exact');
    t.match(await classesOf(`${CLUSTER}.2`), /COLD/);
  });

  await t.test('a partition that fails does not hide the others', async (t) => {
    await ostraka('backup', 'remove', `${CLUSTER}.1`, 'far');
    const { code, stdout } = await node.ostraka(['backup', 'run', CLUSTER, 'far', '--json'], true);
    t.not(code, 0);
    t.match(await node.ostraka(['cluster', 'status', CLUSTER, '--check'], true), {
      code: 7,
      stdout: /near\.1: This partition has no backup at/,
    });
    t.match(JSON.parse(stdout), {
      partitions: [{ partition: 0 }, { partition: 2 }],
      failed: [{ pool: `${CLUSTER}.1` }],
    });
    await ostraka('backup', 'remove', CLUSTER, 'far');
    t.notMatch((await ostraka('backup', 'list', CLUSTER)).stdout, /far/);
  });
  await t.test('the name of a partition limits doctor', async (t) => {
    await ostraka('doctor', `${CLUSTER}.1`, '--dismiss', 'backup');
    const { stdout } = await node.ostraka(['doctor', CLUSTER, '--json'], true);
    const { points } = JSON.parse(stdout) as { points: { id: string; state: string }[] };
    t.same(
      points.flatMap(({ id, state }) => (id === 'backup' ? state : [])),
      ['open', 'dismissed', 'open'],
    );
  });
  t.notMatch(await node.logs(), /internal error/);
});
