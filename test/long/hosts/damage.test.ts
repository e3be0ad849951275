/** Hosts whose stores lose data: during a replacement, unnoticed by the partitions, and entirely. */
import { READ_CACHE_REST_MS } from '../../../src/engine/namespace/read/read-cache.js';
import { lacksOwnNetwork } from '../../support/cluster/rig/own-network.js';
import { Buffer } from 'node:buffer';
import { randomBytes } from 'node:crypto';
import { open, readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import type { ClusterStatus } from '../../../src/admin/monitoring/api/whole-cluster.js';
import { BenchClient } from '../../bench/s3/client.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { Machines } from '../../support/cluster/rig/machines.js';
import { sleep, until } from '../../support/pool.js';

const own = (host: string): string => `--advertise ${host} --listen :9000 --disk /mnt/a`;
const joining = (host: string): string =>
  `ssh h1 ostraka cluster invite big | ostraka cluster join big --invite-file - ${own(host)}`;
const WAIT_MS = 300_000;

t.test('stores that lose data', { skip: lacksOwnNetwork || lacksEtcd(), timeout: 3_000_000, bail: true }, async (t) => {
  const machines = await Machines.create(t, 4);
  await machines.run('h1', `ostraka cluster create big ${own('h1')} --partitions 2 --lease 12s`);
  for (const host of ['h2', 'h3']) await machines.run(host, joining(host));
  t.match(await machines.json('h1', 'ostraka cluster status big'), { lease_seconds: 12 });
  const key = await machines.json<{ access_key: string; secret_key: string }>('h1', 'ostraka key create big alice');
  const client = new BenchClient(
    9000,
    { accessKeyId: key.access_key, secretAccessKey: key.secret_key },
    machines.place('h1').address,
  );
  t.teardown(() => client.close());
  const buckets = ['one', 'two'];
  const sample = { key: 'key', number: 1, bytes: 2 ** 21 };
  for (const bucket of buckets) await client.createBucket(bucket).then(() => client.put(bucket, sample));
  const readAll = (): Promise<void> =>
    until('all is read', () => Promise.all(buckets.map((each) => client.get(each, sample))).then(Boolean), WAIT_MS);
  const status = (): Promise<ClusterStatus> => machines.json('h1', 'ostraka status big');
  const healthy = (): Promise<void> =>
    until('the cluster is healthy', async () => (await status()).health === 'good', WAIT_MS);
  /** Damages the shards of the objects, and nothing else. Only they have a long stretch without zeros. */
  const damage = async (host: string, disk = 'mnt/a'): Promise<void> => {
    const folder = join(machines.folder(host), disk, 'segments');
    for (const name of await readdir(folder)) {
      const content = await readFile(join(folder, name));
      const file = await open(join(folder, name), 'r+');
      for (let at = 0; at + 2 ** 18 <= content.length; at += 2 ** 18) {
        if (!content.subarray(at, at + 2 ** 18).includes(Buffer.alloc(8))) {
          await file.write(randomBytes(64), 0, 64, at + 2 ** 17);
        }
      }
      await file.close();
    }
  };

  await t.test('a replacement that meets damage takes the old store back', async (t) => {
    await healthy();
    await damage('h3');
    await machines.run('h2', 'ostraka cluster stop big');
    const replacing = `${joining('h4')} --replace h2`;
    t.match(await machines.run('h4', replacing, true), { code: 5, stderr: /Start .*every host that is down/ });
    await machines.run('h2', 'ostraka cluster start big');
    t.match((await status()).host_problems, [{ host: 'h2', message: /being retired or replaced/ }]);
    t.match((await machines.run('h4', replacing)).stdout, /Redundancy is back/);
    await machines.destroy('h2');
    await t.resolves(readAll());
  });

  await t.test('what a store has lost is reported, and rebuilt without a command', async (t) => {
    // The host waits for these scrubs, which find nothing.
    await machines.run('h1', 'ostraka scrub big --rate 1KiB && ostraka scrub big --pause');
    await damage('h4');
    await machines.run('h4', 'ostraka scrub big-store --watch', true);
    await until('the host has reported', async () => (await status()).health !== 'good', WAIT_MS);
    const found = await status();
    t.match(found, { health: 'endangered', partitions: [{ disks_may_fail: 0 }, { disks_may_fail: 0 }] });
    t.match(JSON.stringify(found.host_problems), /"h4","message":"[^"]*too few intact shards/);
    const printed = async (command: string): Promise<string> =>
      (await machines.run('h1', `ostraka ${command} big --json`, true)).stdout;
    t.match(await machines.run('h1', 'ostraka heal big.1 --watch', true), { stdout: /"big.1" may lose data/ });
    await until('doctor knows it', async () => (await printed('doctor')).includes('Host \\"h4\\"'), WAIT_MS);
    await until('it is an event', async () => (await printed('events')).includes('host-problem'), WAIT_MS);
    await machines.run('h1', 'ostraka scrub big --cancel');
    await healthy();
  });

  await t.test('a host gets a new store', async (t) => {
    t.match((await machines.run('h3', `${joining('h3')} --replace h3`, true)).stderr, /destroy big-store/);
    await machines.run('h3', 'ostraka cluster stop big && ostraka destroy big-store --confirm big-store');
    await machines.run('h3', joining('h3').replace('/mnt/a', '/mnt/b'));
    await healthy();
    await machines.destroy('h4');
    await t.resolves(readAll());
  });

  await t.test('only --force replaces a store that had the last copy of some data', async (t) => {
    // The store has just served these shards. While they are in its cache, heal would rescue them from there.
    await sleep(3 * READ_CACHE_REST_MS);
    await damage('h3', 'mnt/b');
    const scrubbed = await machines.run('h1', 'ostraka scrub big --watch', true);
    t.match(scrubbed.stdout, /damaged and 0 missing; 0 are repaired/, 'the data is lost without "h4"');
    const replacing = `${joining('h2')} --replace h4`;
    t.match(await machines.run('h2', replacing, true), { stderr: /add --force/ });
    t.not((await machines.run('h2', `${replacing} --force`, true)).code, 0, 'it does not claim that all is back');
    for (const bucket of buckets) await client.put(bucket, sample);
    t.match((await machines.run('h2', `${replacing} --force`)).stdout, /Redundancy is back/);
    await t.resolves(readAll());
  });
});
