/** Tests that the mount of a cluster shows the buckets of all partitions in one tree, also while they move. */
import { link, mkdir, readdir, readFile, rename, rmdir, stat, writeFile } from 'node:fs/promises';
import { constants } from 'node:os';
import { join, relative } from 'node:path';
import { GetObjectCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import t from 'tap';
import type { NewKeyReport } from '../../../src/admin/accounts/reports.js';
import { LISTED_ENTRIES_MAX } from '../../../src/cluster/files/leader/reading-calls.js';
import { LEADER_WAIT_MS } from '../../../src/cluster/files/mount/leader-link.js';
import { cannotRun } from '../../posix/targets.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { CLUSTER, loopbackCluster, type LoopbackNode } from '../../support/cluster/loopback-cluster.js';
import { s3ClientOf } from '../../support/cluster/rig/load.js';
import { until } from '../../support/pool.js';
import { run } from '../../support/run.js';

const skip = lacksEtcd() || (await cannotRun());
const SNAPSHOTS = '.ostraka/snapshots';
const BOUNDARY = 'middle/m';
const numbered = (prefix: string, count: number): string[] => Array.from({ length: count }, (_, n) => `${prefix}${n}`);
/** Each partition needs more than one answer to list its part of the top directory. */
const KEYS = [
  ...numbered('a-', LISTED_ENTRIES_MAX + 5),
  ...numbered('left/deep/', 3),
  ...numbered('middle/a/', 3),
  ...numbered('middle/b-', 3),
  BOUNDARY,
  ...numbered('middle/y-', 3),
  ...numbered('middle/z/', 3),
  ...numbered('right/deep/', 3),
  ...numbered('z-', LISTED_ENTRIES_MAX + 5),
].sort();

const list = async (folder: string): Promise<string[]> => (await readdir(folder)).sort();

/** Returns the paths of the files below a directory. */
async function listFiles(top: string, folder = top): Promise<string[]> {
  const paths: string[] = [];
  for (const entry of await readdir(folder, { withFileTypes: true })) {
    const path = join(folder, entry.name);
    paths.push(...(entry.isDirectory() ? await listFiles(top, path) : [relative(top, path)]));
  }
  return paths.sort();
}

void t.test('a cluster of two partitions', { skip, timeout: 1_800_000 }, async (t) => {
  const { nodes } = await loopbackCluster(t, 2, ['--partitions', '2', '--lease', '20']);
  const [a, b] = nodes as [LoopbackNode, LoopbackNode];
  await Promise.all([a.lead(0), b.lead(1)]);
  const at = (...names: string[]): string => join(a.mountpoint, ...names);
  const key = await a.json<NewKeyReport>('key', 'create', CLUSTER, 'admin', '--admin');
  const client = s3ClientOf(a.endpoint, { accessKeyId: key.access_key, secretAccessKey: key.secret_key });
  t.teardown(() => client.destroy());
  const put = (Bucket: string, Key: string, Body = Key): Promise<unknown> =>
    client.send(new PutObjectCommand({ Bucket, Key, Body }));
  const get = async (Bucket: string, Key: string): Promise<string | undefined> =>
    (await client.send(new GetObjectCommand({ Bucket, Key }))).Body?.transformToString();
  const createBucket = (partition: number, name: string): Promise<unknown> =>
    a.ostraka(['bucket', 'create', `${CLUSTER}.${partition}`, name, '--owner', 'admin']);
  const move = (bucket: string, partition: number): Promise<unknown> =>
    a.ostraka(['bucket', 'move', CLUSTER, bucket, '--to', String(partition)]);
  for (const node of nodes) await node.ostraka(['mount', CLUSTER, node.mountpoint]);

  await t.test('a bucket of partition 1 is in the root', async (t) => {
    await t.rejects(stat(at('second')), { code: 'ENOENT' });
    await createBucket(0, 'first');
    await createBucket(1, 'second');
    t.same(await list(at()), ['first', 'second']);
    await put('second', 'object');
    t.equal(await readFile(at('second/object'), 'utf8'), 'object');
    await writeFile(at('second/object'), 'written');
    t.equal(await get('second', 'object'), 'written');
    t.equal(await readFile(join(b.mountpoint, 'second/object'), 'utf8'), 'written');
    t.not((await stat(at('first'))).ino, (await stat(at('second'))).ino);
    await t.rejects(mkdir(at('second')), { code: 'EEXIST' });
    await t.rejects(rmdir(at('second')), { code: 'EBUSY' });
    await t.rejects(rename(at('second/object'), at('first/object')), { code: 'EXDEV' });
    await t.rejects(link(at('second/object'), at('object')), { code: 'EXDEV' });
  });

  await t.test('it gets a suffix while partition 0 has its name', async (t) => {
    await mkdir(at('taken'));
    await createBucket(1, 'taken');
    await put('taken', 'object');
    t.same(await list(at()), ['first', 'second', 'taken', 'taken@bucket']);
    t.same(await list(at('taken')), []);
    t.same(await list(at('taken@bucket')), ['object']);
    await t.rejects(stat(at('second@bucket')), { code: 'ENOENT' });
    await rmdir(join(b.mountpoint, 'taken'));
    t.same(await list(at()), ['first', 'second', 'taken']);
    t.same(await list(at('taken')), ['object']);
  });

  await t.test('a snapshot has the buckets of all partitions', async (t) => {
    await a.ostraka(['snapshot', 'create', CLUSTER, 'early']);
    await put('second', 'object', 'later');
    t.same(await listFiles(at(SNAPSHOTS, 'early')), ['second/object', 'taken/object']);
    t.equal(await readFile(at(SNAPSHOTS, 'early/second/object'), 'utf8'), 'written');
    await t.rejects(writeFile(at(SNAPSHOTS, 'early/second/object'), ''), { code: 'EROFS' });
    await t.rejects(stat(at(SNAPSHOTS, 'early/third')), { code: 'ENOENT' });
    await a.ostraka(['snapshot', 'restore', CLUSTER, 'early', at(SNAPSHOTS, 'early/second/object')]);
    t.equal(await get('second', 'object'), 'written', 'a command finds the partition of such a path');
    await a.ostraka(['snapshot', 'create', `${CLUSTER}.0`, 'alone']);
    t.same(await list(at(SNAPSHOTS, 'alone')), ['first']);
  });

  await t.test('two nodes remove one tree at once', async (t) => {
    for (const path of numbered('tree/deep/', 30)) await mkdir(at(path, 'inner'), { recursive: true });
    const removals = await Promise.all(nodes.map(({ mountpoint }) => run('rm', ['-rf', join(mountpoint, 'tree')])));
    t.match(removals, [{ stderr: /^$/ }, { stderr: /^$/ }]);
    await t.rejects(stat(at('tree')), { code: 'ENOENT' });
  });

  await t.test('a partition can be mounted alone', async (t) => {
    for (const [partition, names] of [['first'], ['second', 'taken']].entries()) {
      await b.ostraka(['unmount', b.mountpoint]);
      await b.ostraka(['mount', `${CLUSTER}.${partition}`, b.mountpoint]);
      t.same(await list(b.mountpoint), names);
    }
    await writeFile(join(b.mountpoint, 'second/object'), 'alone');
    t.equal(await readFile(at('second/object'), 'utf8'), 'alone');
  });

  await t.test('a bucket keeps its path when it moves', async (t) => {
    await writeFile(at('first/file'), 'before');
    for (const partition of [1, 0]) {
      await move('first', partition);
      t.same(await list(at()), ['first', 'second', 'taken']);
      t.same(await list(at('first')), ['file']);
      await writeFile(at('first/file'), `in ${partition}`);
      t.equal(await get('first', 'file'), `in ${partition}`);
    }
  });

  await t.test('a split bucket is whole, also while its keys move', async (t) => {
    await createBucket(0, 'split');
    const waiting = [...KEYS];
    const upload = async (): Promise<void> => {
      for (let key = waiting.pop(); key !== undefined; key = waiting.pop()) await put('split', key);
    };
    await Promise.all(Array.from({ length: 8 }, upload));
    const expectKeys = async (keys: readonly string[], when: string): Promise<void> => {
      const contents = await Promise.all(keys.map((key) => readFile(at('split', key), 'utf8').catch(String)));
      t.same(contents, keys, `${when}, the keys are read`);
    };
    const expectWhole = async (when: string): Promise<void> => {
      t.same(await list(at()), ['first', 'second', 'split', 'taken']);
      t.same(await listFiles(at('split')), KEYS, `${when}, each key is listed once`);
      await expectKeys(KEYS, when);
    };
    /** A listing may fail with ESTALE when its keys move, but it is never wrong. */
    const readDuring = async (when: string, command: Promise<unknown>): Promise<void> => {
      const ended = new AbortController();
      const read = async (): Promise<void> => {
        while (!ended.signal.aborted) {
          const listed = await listFiles(at('split')).catch((error: unknown) => {
            if ((error as { errno?: number }).errno !== -constants.errno.ESTALE) throw error;
          });
          if (listed !== undefined) t.same(listed, KEYS, `${when}, each key is listed once`);
          await expectKeys(['a-0', 'middle/a/0', BOUNDARY, 'middle/z/0', 'right/deep/0', 'z-0'], when);
        }
      };
      await Promise.all([read(), command.finally(() => ended.abort())]);
    };

    await expectWhole('before the split');
    await readDuring('in the split', a.ostraka(['bucket', 'split', CLUSTER, 'split', '--at', BOUNDARY, '--to', '1']));
    await expectWhole('after the split');
    await t.rejects(writeFile(at('split/new'), ''), { code: 'EROFS' });
    await a.ostraka(['snapshot', 'create', CLUSTER, 'parts']);
    const parts = await Promise.all(['split', 'split@1'].map((name) => listFiles(at(SNAPSHOTS, 'parts', name))));
    t.same([...new Set(parts.flat())].sort(), KEYS, 'a snapshot shows each part');
    for (const key of ['a-0', 'z-0']) {
      await put('split', key, 'new');
      t.equal(await readFile(at('split', key), 'utf8'), 'new');
      await put('split', key);
    }
    await readDuring('in the move', move('split', 1));
    await expectWhole('after the move');
    await writeFile(at('split/new'), 'joined');
    t.equal(await get('split', 'new'), 'joined');
  });

  await t.test('the mount of a removed node fails, and says why', async (t) => {
    await a.ostraka(['cluster', 'leave', CLUSTER, '--node', b.name]);
    const reason = /this machine is no longer a node/;
    const hasFailed = async (): Promise<boolean> => {
      const written = await writeFile(join(b.mountpoint, 'second/late'), '').catch(String);
      return written !== undefined && reason.test(await b.logs());
    };
    await until('a write fails', hasFailed, LEADER_WAIT_MS / 2);
    await t.rejects(list(b.mountpoint), { code: 'EIO' });
  });
  for (const node of nodes) t.notMatch(await node.logs(), /internal error/);
});
