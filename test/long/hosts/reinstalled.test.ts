/** An encrypted cluster comes back from its data disks, after every host has lost its system disk. */
import { lacksOwnNetwork } from '../../support/cluster/rig/own-network.js';
import { randomBytes } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { HostCluster } from '../../support/cluster/rig/host-cluster.js';
import { Machines } from '../../support/cluster/rig/machines.js';

const HOSTS = ['h1', 'h2', 'h3'];

t.test('all are reinstalled', { skip: lacksOwnNetwork || lacksEtcd(), timeout: 3_000_000, bail: true }, async (t) => {
  const machines = await Machines.create(t, HOSTS.length);
  const keyFile = join(machines.root, 'key');
  await writeFile(keyFile, randomBytes(16).toString('hex'), { mode: 0o600 });
  const key = `--key-file ${keyFile}`;
  const cluster = new HostCluster(machines);
  await cluster.found('h1', `--encrypt ${key}`);
  for (const host of ['h2', 'h3']) await cluster.join(host, key);
  await cluster.createBuckets();

  const create = (options: string, mayFail = false) => {
    const { address } = machines.place('h2');
    return cluster.run('h2', `cluster create big --node h2 --advertise ${address} --listen :9000 ${options}`, mayFail);
  };
  const writeAndReinstall = async (name: string): Promise<void> => {
    await cluster.write(name, 3 * MiB);
    // A scrub takes a checkpoint.
    await cluster.run('h1', 'scrub big --watch');
    await Promise.all(HOSTS.map((host) => machines.reinstall(host)));
    cluster.hosts = ['h2'];
  };
  const recoverWithTwo = async (): Promise<void> => {
    await create('--recover --disk /mnt/a');
    await cluster.join('h1');
    await cluster.run('h1', `recover big --yes ${key}`);
    await Promise.all(cluster.hosts.map((host) => cluster.start(host, `${key} --remember-key-file`)));
  };
  const redundant = () =>
    cluster.untilStatus('redundancy is back', ({ partitions }) =>
      partitions.every((each) => each.disks_may_fail === 1),
    );

  await t.test('a host has a new address, and another comes late', async (t) => {
    await writeAndReinstall('first');
    await machines.renumber('h2', 22);
    t.match((await create('--disk /mnt/a', true)).stderr, /add\s+--recover/);
    t.match((await create('--recover --disk /mnt/b', true)).stderr, /hold no data/);
    await recoverWithTwo();
    t.same(await cluster.losses(), []);
    t.match((await cluster.join('h3', key)).stdout, /taken its disks back/);
    await redundant();
  });

  await t.test('a host has lost its data too', async (t) => {
    await writeAndReinstall('second');
    await machines.run('h3', 'find /mnt/a -mindepth 1 -delete');
    await create('--recover --disk /mnt/a');
    t.match((await cluster.run('h2', 'cluster status big', true)).stderr, /awaits its recovery/);
    t.match((await cluster.join('h3', '', true)).stderr, /hold no data/);
    await recoverWithTwo();
    await cluster.join('h3', key);
    await cluster.run('h1', 'disk remove big 3 --force');
    await redundant();
    await cluster.cutPower('h2');
    t.same(await cluster.losses(), []);
  });
});
