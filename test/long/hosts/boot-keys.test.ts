/** A host reports that its key for the boot no longer works, while there is time to replace it. */
import { lacksOwnNetwork } from '../../support/cluster/rig/own-network.js';
import { randomBytes } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { HostCluster } from '../../support/cluster/rig/host-cluster.js';
import { Machines } from '../../support/cluster/rig/machines.js';

const HOSTS = ['h1', 'h2', 'h3'];

t.test('a key is changed', { skip: lacksOwnNetwork || lacksEtcd(), timeout: 1_500_000 }, async (t) => {
  const machines = await Machines.create(t, HOSTS.length);
  const oldKey = join(machines.root, 'old');
  const newKey = join(machines.root, 'new');
  for (const path of [oldKey, newKey]) await writeFile(path, randomBytes(16).toString('hex'), { mode: 0o600 });
  const remembering = (host: string): string => (host === 'h2' ? '--remember-key-file' : '');
  const cluster = new HostCluster(machines, (host) => `--key-file ${oldKey} ${remembering(host)} --disk /mnt/a`);
  await cluster.setUp(HOSTS, '--encrypt');
  t.notMatch((await cluster.run('h1', 'encryption status big')).stderr, /absent/);

  const change = `encryption change-passphrase big --key-file ${oldKey} --new-key-file ${newKey}`;
  t.match((await cluster.run('h1', change)).stderr, /every other node/);
  const status = await cluster.untilStatus('it is reported', (each) => JSON.stringify(each).includes('next boot'));
  t.equal(status.health, 'degraded');
  t.same(
    status.host_problems?.flatMap(({ host, message }) => (message.includes('next boot') ? host : [])),
    ['h2'],
  );
  await cluster.start('h2', `--key-file ${newKey} --remember-key-file`);
  await cluster.healthy();

  const moving = `cluster address big h3=${await machines.renumber('h3', 13)}`;
  t.match(await cluster.run('h3', moving, true), { code: 1, stderr: /has moved, but is locked/ });
});
