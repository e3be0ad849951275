/** Takes a lender back to an index from before its data, through the command line (I14). */
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import * as s3 from '@aws-sdk/client-s3';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { CLUSTER, FIRST, loopbackCluster } from '../../support/cluster/loopback-cluster.js';
import { Writer } from '../../support/cluster/writer.js';
import { until } from '../../support/pool.js';
import { freePort } from '../../support/ports.js';

const Bucket = 'logs';
const LENDER = `${CLUSTER}.1`;
const DATA = randomBytes(9_000_000);
const LIMIT_MS = 120_000;

t.test(
  'an imported and accepted index keeps what it has never heard of, until it is returned',
  { skip: lacksEtcd(), timeout: 900_000 },
  async (t) => {
    const { etcd, store, nodes } = await loopbackCluster(t, 1, ['--lease', '15', '--partitions', '2']);
    const node = must(nodes[0], 'it has joined');
    const ostraka = async (...words: string[]): Promise<string> => (await node.ostraka(words)).stdout;
    const lentBytes = async (): Promise<number> =>
      [...(await store.objects())].reduce(
        (sum, [name, bytes]) => sum + (name.includes('partition-1/segments') ? bytes : 0),
        0,
      );
    const exported = join(node.folder, 'export');
    await node.leads(1);
    await ostraka('index', 'export', LENDER, exported);
    const { client } = await Writer.create(t, node, [Bucket, 'other']);
    for (const bucket of [Bucket, 'other']) {
      await ostraka('bucket', 'move', CLUSTER, bucket, '--to', '1');
      await client.send(new s3.PutObjectCommand({ Bucket: bucket, Key: 'k', Body: DATA }));
    }
    await ostraka('bucket', 'move', CLUSTER, Bucket, '--to', '0');
    await ostraka('stop', CLUSTER);
    await ostraka('index', 'import', LENDER, exported, '--yes');
    await ostraka('recover', LENDER, '--discard-unknown', '--yes');
    await ostraka('check', FIRST, '--repair');
    await ostraka(
      'cluster',
      'join',
      CLUSTER,
      ...etcd.arguments,
      '--advertise',
      `https://127.0.0.1:${await freePort()}`,
    );
    for (const partition of [0, 1]) await node.leads(partition);
    await until('the object that nobody knows is freed', async () => (await lentBytes()) < 1.6 * DATA.length, LIMIT_MS);
    for (const pool of [FIRST, LENDER]) await ostraka('check', pool, '--data');
    const { Body } = await client.send(new s3.GetObjectCommand({ Bucket, Key: 'k' }));
    t.ok(DATA.equals(await must(Body, 'a body').transformToByteArray()));
    t.match(await ostraka('where', FIRST, `/${Bucket}/k`), /stored by partition 1/);
    await client.send(new s3.DeleteObjectCommand({ Bucket, Key: 'k' }));
    await until('the returned object is freed', async () => (await lentBytes()) < 100_000, LIMIT_MS);
    t.notMatch(await node.logs(), /internal error|avoid a store/);
  },
);
