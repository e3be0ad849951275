/** Moves and splits a bucket through the command line while stores fail or are full. */
import { randomBytes } from 'node:crypto';
import { mkdir } from 'node:fs/promises';
import { PutObjectCommand } from '@aws-sdk/client-s3';
import t from 'tap';
import type { RangesReport } from '../../../src/admin/buckets/ranges.js';
import { inParallel } from '../../../src/base/async/in-parallel.js';
import { FaultyProxy, s3Error } from '../../data/disk/s3/faulty-proxy.js';
import { TestStore } from '../../data/disk/s3/test-store.js';
import { lacksEtcd, TestEtcd } from '../../support/cluster/etcd.js';
import { CLUSTER, FIRST, LoopbackNode } from '../../support/cluster/loopback-cluster.js';
import { Writer } from '../../support/cluster/writer.js';
import { until } from '../../support/pool.js';
import { contents, LIMIT_MS } from '../targets/rig.js';
import { freePort } from '../../support/ports.js';

const Bucket = 'logs';
const FULL = s3Error(507, 'XMinioStorageFull');
const BROKEN = s3Error(500, 'InternalError');
const SPLIT = ['split', CLUSTER, Bucket, '--at', '2', '--to', '1'];
const moveTo = (partition: number): string[] => ['move', CLUSTER, Bucket, '--to', `${partition}`];
/** Partition 0 stores all data. A case with a cause holds the move up until the stores work again. */
const CASES = [
  { name: 'all are full', answer: FULL, fails: /^PUT/, words: SPLIT, cause: /held up.*full/ },
  { name: "the target's fail", answer: BROKEN, fails: /partition-1/, words: moveTo(1), cause: /held up/ },
  { name: 'one fails', answer: BROKEN, fails: /a\/partition-/, words: moveTo(0) },
  { name: 'one is full', answer: FULL, fails: /^PUT.*b\/partition-/, words: SPLIT },
  {
    name: "two of the source's fail",
    answer: BROKEN,
    fails: /[bc]\/partition-0/,
    words: moveTo(1),
    cause: /held up/,
    isReadable: false,
  },
];

void t.test('moves with stores that fail', { skip: lacksEtcd(), timeout: 900_000 }, async (t) => {
  const [etcd, store] = await Promise.all([TestEtcd.start(t), TestStore.create(t)]);
  const proxy = await FaultyProxy.start(t, store.endpoint);
  const node = new LoopbackNode(store.folder, 'node');
  const ostraka = (...words: string[]) => node.ostraka(words);
  const disks = ['a', 'b', 'c'].flatMap((zone) => ['--disk', store.address(zone, proxy.endpoint), '--zone', zone]);
  await mkdir(node.folder);
  await ostraka(
    'cluster',
    'init',
    CLUSTER,
    ...etcd.arguments,
    ...disks,
    '--code',
    '2+1',
    '--lease',
    '15',
    '--partitions',
    '2',
  );
  const listen = `127.0.0.1:${await freePort()}`;
  const peer = `https://127.0.0.1:${await freePort()}`;
  await ostraka(
    'cluster',
    'join',
    CLUSTER,
    ...etcd.arguments,
    '--advertise',
    peer,
    '--listen',
    listen,
    '--node',
    node.name,
  );
  node.endpoint = `http://${listen}`;
  await node.leads(1);
  const { client } = await Writer.create(t, node, [Bucket]);
  await ostraka('bucket', 'move', CLUSTER, Bucket, '--to', '0');
  await inParallel([...Array(30).keys()], 8, async (at) => {
    await client.send(new PutObjectCommand({ Bucket, Key: `${at}`, Body: randomBytes(at ** 4) }));
  });
  const expected = await contents(client, Bucket);
  const report = (): Promise<RangesReport> => node.json('bucket', 'show', CLUSTER, Bucket);
  for (const { name, answer, fails, words, cause, isReadable = true } of CASES) {
    await t.test(name, async (t) => {
      proxy.always = ({ method, url, forward }) =>
        fails.test(`${method} ${decodeURIComponent(url)}`) ? answer : forward();
      const result = await node.ostraka(['bucket', ...words], true);
      t.match(result, cause === undefined ? { code: 0 } : { code: 5, stderr: cause });
      if (cause !== undefined) {
        // For the whole cluster, only the worst few problems of partition 0 would be shown.
        t.match(await node.ostraka(['status', FIRST], true), { stdout: /the move of a bucket/ });
      }
      if (isReadable) t.same(await contents(client, Bucket), expected);
      proxy.always = ({ forward }) => forward();
      await until('the move ends', async () => (await report()).move === null, LIMIT_MS);
      await until(
        'the stores return',
        async () => !(await node.ostraka(['status', CLUSTER], true)).stdout.includes('offline'),
        LIMIT_MS,
      );
      t.equal(String((await report()).ranges.at(-1)?.partition), words.at(-1));
      t.same(await contents(client, Bucket), expected);
    });
  }
  for (const pool of [FIRST, `${CLUSTER}.1`]) await ostraka('check', pool, '--data');
  t.notMatch(await node.logs(), /internal error/);
});
