/**
 * Reads how many stores a cluster says may fail, cuts off that many in every combination, and reads all objects on a
 * node without state.
 */
import { randomBytes } from 'node:crypto';
import { mkdir, readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { PutObjectCommand } from '@aws-sdk/client-s3';
import t from 'tap';
import type { StatusReport } from '../../../src/admin/monitoring/api/status-report.js';
import type { ClusterStatus } from '../../../src/admin/monitoring/api/whole-cluster.js';
import { FaultyProxy, s3Error } from '../../data/disk/s3/faulty-proxy.js';
import { TestStore } from '../../data/disk/s3/test-store.js';
import { combinations } from '../../simulation/destruction.js';
import { lacksEtcd, TestEtcd } from '../../support/cluster/etcd.js';
import { CLUSTER, FIRST, LoopbackNode } from '../../support/cluster/loopback-cluster.js';
import { Writer } from '../../support/cluster/writer.js';
import { until } from '../../support/pool.js';
import { contents, LIMIT_MS } from '../targets/rig.js';
import { freePort } from '../../support/ports.js';

const Bucket = 'box';
const SECOND = `${CLUSTER}.1`;

void t.test(
  'a cluster survives every loss of stores that its status allows',
  { skip: lacksEtcd(), timeout: 2_700_000 },
  async (t) => {
    const [etcd, store] = await Promise.all([TestEtcd.start(t), TestStore.create(t)]);
    const node = new LoopbackNode(store.folder, 'node');
    const ostraka = (...words: string[]) => node.ostraka(words);
    // Each store has a server of its own.
    const proxies = await Promise.all(Array.from({ length: 5 }, () => FaultyProxy.start(t, store.endpoint)));
    const [spare = '', ...first] = proxies.map(({ endpoint }, at) => store.address(`s${at}`, endpoint));
    await mkdir(node.folder);
    await ostraka(
      'cluster',
      'init',
      CLUSTER,
      ...etcd.arguments,
      ...first.flatMap((each) => ['--disk', each]),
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
    for (let at = 0; at < 12; at++) {
      await client.send(new PutObjectCommand({ Bucket, Key: `${at}`, Body: randomBytes(300_000) }));
    }
    const expected = await contents(client, Bucket);

    const claims = async (): Promise<string> => {
      const { stdout } = await node.ostraka(['status', CLUSTER, '--json'], true);
      return (JSON.parse(stdout) as ClusterStatus).partitions.map((each) => each.disks_may_fail).join();
    };
    const claimsBecome = (wanted: string) =>
      until(`the claims are ${wanted}`, async () => (await claims()) === wanted, LIMIT_MS, 1000);
    const destroy = async (servers: readonly FaultyProxy[], claim: string): Promise<void> => {
      for (const lost of combinations(servers, Math.min(...claim.split(',').map(Number)))) {
        await claimsBecome(claim);
        await ostraka('stop', CLUSTER);
        for (const proxy of lost) proxy.always = () => s3Error(404, 'NoSuchBucket');
        // The index must come from the stores too.
        const state = join(node.folder, 'state');
        const replicas = (await readdir(state, { recursive: true })).filter((path) => path.includes('.sqlite'));
        for (const path of replicas) await rm(join(state, path));
        await ostraka('serve', CLUSTER);
        for (const partition of [0, 1]) await node.leads(partition);
        t.same(
          [replicas.length > 0, await contents(client, Bucket)],
          [true, expected],
          `without ${lost.map((each) => proxies.indexOf(each)).join()}`,
        );
        for (const proxy of lost) proxy.always = ({ forward }) => forward();
      }
      await claimsBecome(claim);
    };

    await ostraka('class', 'define', SECOND, 'STANDARD', '--code', '2+2', '--watch');
    await claimsBecome('1,2');
    await until(
      'partition 0 follows',
      async () => (await node.json<StatusReport>('status', FIRST)).index?.survives_now === 2,
      LIMIT_MS,
      1000,
    );
    // The conversion that the move starts cannot write.
    for (const proxy of proxies) {
      proxy.always = ({ method, url, forward }) =>
        method === 'PUT' && /partition-1.*segments/.test(url) ? s3Error(507, 'XMinioStorageFull') : forward();
    }
    await ostraka('bucket', 'move', CLUSTER, Bucket, '--to', '1');
    t.match(await claims(), /^1,[01]$/, 'borrowed data counts with its own code');
    t.match((await node.ostraka(['status', SECOND], true)).stdout, 'Some data is not converted to code 2+2 yet');
    for (const proxy of proxies) proxy.always = ({ forward }) => forward();
    await until(
      'the conversion ends',
      async () => (await node.ostraka(['class', 'convert', SECOND, '--watch'], true)).code === 0,
      LIMIT_MS,
      3000,
    );
    await destroy(proxies.slice(1), '1,2');

    await ostraka('class', 'define', FIRST, 'STANDARD', '--code', '2+2', '--watch');
    const { stdout } = await ostraka('disk', 'replace', SECOND, '4', spare, '--watch');
    t.match(stdout, /Disk 4 .* is empty/);
    t.match(await node.json('disk', 'remove', CLUSTER, '4'), { gone: true }, 'no partition has a shard left on it');
    for (const proxy of proxies.slice(4)) proxy.always = () => s3Error(404, 'NoSuchBucket');
    await destroy(proxies.slice(0, 4), '2,2');
  },
);
