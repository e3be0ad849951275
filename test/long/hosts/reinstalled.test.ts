/** An encrypted cluster comes back from its data disks, after every host has lost its system disk. */
import { lacksOwnNetwork } from '../../support/cluster/rig/own-network.js';
import { randomBytes } from 'node:crypto';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { HostCluster, WAIT_MS } from '../../support/cluster/rig/host-cluster.js';
import { Machines } from '../../support/cluster/rig/machines.js';
import { until } from '../../support/pool.js';

const HOSTS = ['h1', 'h2', 'h3'];

t.test('all are reinstalled', { skip: lacksOwnNetwork || lacksEtcd(), timeout: 3_000_000, bail: true }, async (t) => {
  const machines = await Machines.create(t, HOSTS.length);
  const keyFile = join(machines.root, 'key');
  await writeFile(keyFile, randomBytes(16).toString('hex'), { mode: 0o600 });
  const key = `--key-file ${keyFile}`;
  const cluster = new HostCluster(machines);
  await cluster.found('h1', `--encrypt ${key} --zone rack-h1`);
  for (const host of ['h2', 'h3']) await cluster.join(host, `${key} --zone rack-${host}`);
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

  await t.test('a recovery beside the living cluster is refused, and the host can return', async (t) => {
    await cluster.write('early', MiB);
    await cluster.run('h1', 'scrub big --watch');
    await machines.reinstall('h2');
    await create('--recover --disk /mnt/a');
    t.match((await cluster.run('h2', `recover big --yes ${key}`, true)).stderr, /still has running stores/);
    t.match((await cluster.run('h2', `recover big --force ${key}`, true)).stderr, /only the plan/);
    await cluster.run('h2', 'cluster leave big --force');
    await cluster.join('h2', key);
    await cluster.healthy();
  });

  await t.test('a host has a new address, and another comes late', async (t) => {
    await writeAndReinstall('first');
    await machines.renumber('h2', 22);
    t.match((await create('--disk /mnt/a', true)).stderr, /add\s+--recover/);
    t.match((await create('--recover --disk /mnt/b', true)).stderr, /hold no data/);
    t.match((await create('--recover --disk /mnt/a --lease 5s', true)).stderr, /--recover.*--lease/s);
    await recoverWithTwo();
    t.same(await cluster.losses(), []);
    await t.rejects(cluster.join('h3', `${key} --zone other`), /former\s+zone/);
    t.match((await cluster.join('h3', key)).stdout, /taken its disks back/);
    const { partitions } = await redundant();
    const { hosts } = await cluster.json<{ hosts: { zone?: string }[] }>('cluster status big');
    t.same(
      hosts.map(({ zone }) => zone),
      ['rack-h2', 'rack-h1', 'rack-h3'],
      'each host has its former zone',
    );
    const allAskForAcceptance = async (): Promise<boolean> => {
      const { stdout } = await cluster.run('h1', 'events big --json');
      return new Set(stdout.match(/recover \S+ --discard-unknown/g)).size === partitions.length;
    };
    await t.resolves(until('every partition has reported its recovery', allAskForAcceptance, WAIT_MS, 3000));
  });

  await t.test('a host has lost its data too', async (t) => {
    await writeAndReinstall('second');
    await machines.run('h3', 'find /mnt/a -mindepth 1 -delete');
    await create('--recover --disk /mnt/a');
    t.match((await cluster.run('h2', 'cluster status big', true)).stderr, /awaits its recovery/);
    t.match((await cluster.run('h2', `recover big --yes ${key}`, true)).stderr, /2 of the 3 stores are missing/);
    t.match((await cluster.join('h3', '', true)).stderr, /hold no data/);
    await recoverWithTwo();
    await cluster.join('h3', key);
    await cluster.run('h1', 'disk remove big 3 --force');
    await redundant();
    await cluster.cutPower('h2');
    t.same(await cluster.losses(), []);
  });

  await t.test('the last host reports that the cluster is down', async (t) => {
    const script = join(machines.root, 'receiver');
    await writeFile(script, '#!/bin/sh\necho "$OSTRAKA_EVENT_KIND" >> "$0.out"\n', { mode: 0o755 });
    await cluster.run('h1', `alert add big --command ${script}`);
    await cluster.cutPower('h3');
    const hasAlerted = async (): Promise<boolean> => (await readFile(`${script}.out`, 'utf8')).includes('cluster-down');
    await t.resolves(until('the alert has arrived', hasAlerted, WAIT_MS));
  });
});
