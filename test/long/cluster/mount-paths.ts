/** The part of `commands.test.ts` that gives commands a path in a mount of a cluster with two partitions. */
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { GetObjectCommand, PutObjectCommand, type S3Client } from '@aws-sdk/client-s3';
import type { Test } from 'tap';
import type { BucketReport } from '../../../src/admin/buckets/reports.js';
import { mountTable } from '../../../src/frontend/fuse/mount-table.js';
import { CLUSTER, FIRST, type LoopbackNode } from '../../support/cluster/loopback-cluster.js';

const SECOND = `${CLUSTER}.1`;

/** Matches the document of a command for the whole cluster that has reached only this partition. */
const only = (partition: number, fields: object = {}) => ({
  partitions: { length: 1, 0: { partition, ...fields } },
  failed: { length: 0 },
});

/** @param node leads partition 0, but not partition 1 */
export async function testMountPaths(t: Test, node: LoopbackNode, s3: S3Client): Promise<void> {
  const at = (path: string): string => join(node.mountpoint, path);
  const put = (Bucket: string, Body: string) => s3.send(new PutObjectCommand({ Bucket, Key: 'k', Body }));
  const get = async (Bucket: string, Key = 'k') =>
    (await s3.send(new GetObjectCommand({ Bucket, Key }))).Body?.transformToString();
  const refusal = async (...args: string[]): Promise<string> => {
    const { code, stderr } = await node.ostraka(args, true);
    return code === 0 ? 'accepted' : stderr.replace(/\s+/g, ' ');
  };
  const mount = async (name: string): Promise<string | undefined> => {
    await node.ostraka(['mount', name, node.mountpoint]);
    return (await mountTable()).find(({ mountpoint }) => mountpoint === node.mountpoint)?.source;
  };
  const outside = join(node.folder, 'outside');
  await mkdir(outside);

  await t.test('"bucket create" names the partition, and the path in the mount', async (t) => {
    t.equal(await mount(`${CLUSTER}.0`), `${CLUSTER}.0`);
    const create = (pool: string, name: string, ...more: string[]) =>
      node.json<BucketReport>('bucket', 'create', pool, name, '--versioning', ...more);
    for (const name of ['film', 'twin']) {
      const made = await create(CLUSTER, name);
      t.match(made, { mount_path: `/${name}` });
      if (made.partition === 0) await node.ostraka(['bucket', 'move', CLUSTER, name, '--to', '1']);
      await put(name, 'old');
    }
    for (const name of ['twin', 'shown']) await mkdir(at(name));
    await writeFile(at('twin/k'), 'old');
    await node.ostraka(['snapshot', 'create', CLUSTER, 'paths']);
    await node.ostraka(['snapshot', 'restore', SECOND, 'paths', '/film', '--to', 'deep/er']);
    const { stdout } = await node.ostraka(['bucket', 'create', SECOND, 'shown', '--path', '/deep/er']);
    t.match(
      stdout,
      /directory \/deep\/er of partition near\.1\.\nA mount of cluster "near" shows it as \/shown@bucket/,
    );
    t.match(await node.json('where', at('twin/k')), { pool: CLUSTER });
    t.match(await refusal('where', FIRST, at('film/k')), /no such file/, 'one partition shows no other buckets');
    await node.ostraka(['unmount', node.mountpoint]);
  });

  await t.test("a path in the cluster's mount reaches its partition", async (t) => {
    t.equal(await mount(CLUSTER), CLUSTER);
    t.match(await node.json('where', CLUSTER, at('film/k')), only(1));
    t.match(await node.json('where', CLUSTER, at('twin/k')), only(0));
    t.match(await node.json('lock', CLUSTER, at('twin@bucket/k')), only(1, { path: '/twin/k' }));
    t.match(await node.json('lock', SECOND, at('shown@bucket/k')), { path: '/deep/er/k' });
    t.match(await refusal('where', CLUSTER, at('film@bucket/k')), /no such file/);
    t.match(await refusal('where', CLUSTER, at('deep/er/k')), /no such file/);
    t.match(await refusal('where', `${CLUSTER}.0`, at('film/k')), /is in partition near\.1, not in near\.0/);
    t.match(await node.json('versions', CLUSTER, at('twin@bucket/k')), { bucket: 'twin', key: 'k' });
    t.match(await node.json('du', CLUSTER, node.mountpoint), { partitions: { length: 2 } });
    t.match(await node.json('bucket', 'create', CLUSTER, 'plain', '--path', at('shown')), { path: '/shown' });
    t.match(await refusal('bucket', 'create', CLUSTER, 'inner', '--path', at('film')), /film/);
  });

  await t.test('history changes only in the partition of the path', async (t) => {
    await put('twin', 'new');
    await writeFile(at('twin/k'), 'new');
    const contents = async () => [await readFile(at('twin/k'), 'utf8'), await get('twin')];
    await node.ostraka(['snapshot', 'rollback', CLUSTER, 'paths', '--path', at('twin'), '--yes']);
    t.same(await contents(), ['old', 'new']);
    await writeFile(at('twin/k'), 'new');
    const restore = ['snapshot', 'restore', CLUSTER, 'paths'];
    await node.ostraka([...restore, at('twin@bucket/k')]);
    t.same(await contents(), ['new', 'old']);
    t.match(await refusal(...restore, at('film/k'), '--to', at('copy')), /different partitions/);
    const { stderr } = await node.ostraka([...restore, '/film', '--to', '/film-copy']);
    t.match(stderr, /only a mount of near\.1 shows it/);

    await put('film', 'new');
    await node.ostraka(['bucket', 'move', CLUSTER, 'film', '--to', '0']);
    await node.ostraka([...restore, at('film/k')]);
    t.equal(await get('film'), 'old', 'the snapshot of a moved bucket is in its former partition');
  });

  await t.test('backups take such paths, and nothing that must outlast the cluster lies in it', async (t) => {
    const add = (pool: string): string[] => ['backup', 'add', pool, 'part', '--unencrypted', '--to'];
    t.match(await refusal(...add(FIRST), outside, '--exclude', at('twin@bucket/k')), /does not cover/);
    const paths = ['--path', at('twin@bucket'), '--exclude', at('twin@bucket/k')];
    t.match(await node.json(...add(SECOND), outside, ...paths), {
      pool: SECOND,
      matches: [{ pattern: '/twin/k', count: 1 }],
    });
    await node.ostraka(['backup', 'remove', SECOND, 'part']);
    const toMount = ['backup', 'add', SECOND, 'own', '--unencrypted', '--to', at('twin/backup')];
    t.match(await refusal(...toMount), /inside the pool's mount point/, 'although another node leads');
    await writeFile(at('alarm'), '#!/bin/sh\n', { mode: 0o755 });
    t.match(await refusal('alert', 'add', SECOND, '--command', at('alarm')), /the command is on the pool/);
    await rm(at('alarm'));
    await node.ostraka(['unmount', CLUSTER]);
    t.match(await refusal(...toMount), /inside the pool's mount point/, 'also while it is not mounted');
  });

  await t.test('the mount of another partition needs no pool before a path', async (t) => {
    t.equal(await mount(SECOND), SECOND);
    t.match(await node.json('where', at('deep/er/k')), { pool: SECOND });
    t.match(await node.json('versions', at('twin/k')), { pool: SECOND, bucket: 'twin', key: 'k' });
    t.match(await node.json('share', at('twin/k'), '--user', 'admin'), { url: /\/twin\/k\?/ });
    t.match(await node.json('quota', 'set', at('deep'), '--bytes', '1G'), { path: '/deep' });
    t.match(await refusal('lock', at('.ostraka/snapshots/paths/twin')), /is in a snapshot/);
    const header = ['backup', 'restore', CLUSTER, '--from', at('deep'), '--into', 'restored'];
    t.match(await refusal(...header), /inside the pool itself/, 'the leader knows the mount too');
    await node.ostraka(['unmount', node.mountpoint]);
  });

  await t.test('a service or a line of fstab mounts it after the node has started', async (t) => {
    const { stdout } = await node.ostraka(['systemd', 'install', `${CLUSTER}.0`, node.mountpoint, '--print']);
    t.match(stdout, /ostraka-mount@near\.service[^]*After=ostraka@near\.service[^]* mount near\.0 \S+ --foreground/);
    t.notMatch(stdout, /scrub/);
    t.match(await node.json('systemd', 'fstab', CLUSTER, node.mountpoint), {
      line: /^near \S+ ostraka defaults,_netdev,.*x-systemd\.after=ostraka@near\.service/,
    });
  });
}
