/** Tests how a host of a cluster reaches and watches its own store. */
import t from 'tap';
import { mkdir, rename, stat, writeFile } from 'node:fs/promises';
import { resolveUserFolders, hostFiles } from '../../src/base/user-folders.js';
import type { Host } from '../../src/cluster/hosts/machine/host.js';
import { askPool } from '../../src/cluster/hosts/machine/pools.js';
import { parseStoreAddress } from '../../src/data/disk/s3/address.js';
import { S3ObjectClient } from '../../src/data/disk/s3/s3-client.js';
import { storePool } from '../../src/pool/config/partition-name.js';
import { clientOf } from '../bench/s3/servers.js';
import { FaultyProxy } from '../data/disk/s3/faulty-proxy.js';
import { exists, sleep, until } from '../support/pool.js';
import { S3Pool } from '../support/s3-pool.js';

const cluster = 'own';
const s3 = await S3Pool.create(t, {
  name: storePool(cluster),
  mounted: false,
  prepare: async ({ env }) => {
    const { folder, settings } = hostFiles(resolveUserFolders(env, 0), cluster);
    await mkdir(folder, { recursive: true });
    await writeFile(settings, '{}');
  },
});
const { pool, credentials } = s3;
Object.assign(process.env, pool.env);
const folders = resolveUserFolders(pool.env, 0);
const { storeSocket } = hostFiles(folders, cluster);
const network = await FaultyProxy.start(t, s3.endpoint);
const admin = clientOf(s3);
await admin.createBucket('shards');
admin.close();

function connect(keys = credentials): S3ObjectClient {
  const address = `s3://shards/${keys.accessKeyId}?endpoint=${network.endpoint}`;
  const client = new S3ObjectClient(
    address,
    { ...parseStoreAddress(address), cluster },
    undefined,
    () => 100_000,
    keys,
  );
  t.teardown(() => client.close());
  return client;
}

await t.test('without the Unix socket, the network serves', async (t) => {
  await rename(storeSocket, `${storeSocket}.away`);
  await connect().create('a', [Buffer.from('shard')]);
  t.same(network.seen, ['PUT']);
  await rename(`${storeSocket}.away`, storeSocket);
});

await t.test('the socket is private, and checks signatures', async (t) => {
  t.equal(String(await connect().read('a')), 'shard');
  await t.rejects(connect({ ...credentials, secretAccessKey: 'wrong' }).read('a'), { code: 'EACCES' });
  t.same(network.seen, ['PUT']);
  t.equal((await stat(storeSocket)).mode & 0o777, 0o600);
});

await t.test('the stamp of the status changes with a write, and with the loss of a disk', async (t) => {
  const stamp = async () => {
    const answer = await askPool({ folders } as Host, pool.name, (client) => client.request({ verb: 'status-stamp' }));
    return answer.stamp;
  };
  const disk = pool.disks[5] ?? '';
  for (const change of [() => connect().create('b', [Buffer.from('shard')]), () => rename(disk, `${disk}.pulled`)]) {
    let before: string | null = null;
    const isSettled = async () => {
      before = await stamp();
      await sleep(500);
      return before !== null && before === (await stamp());
    };
    await until('the stamp stays the same', isSettled, 60_000);
    await change();
    t.not(await stamp(), before);
  }
});

await t.test('the socket closes with the S3 server', async (t) => {
  await pool.ostraka(['s3', 'disable', pool.name]);
  t.notOk(await exists(storeSocket));
});
