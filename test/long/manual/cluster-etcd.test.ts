/** Runs the guide to a cluster on an existing etcd, as far as its first node. */
import t from 'tap';
import { certificate } from '../../base/net/rig.js';
import { TestStore } from '../../data/disk/s3/test-store.js';
import { lacksEtcd, TestEtcd } from '../../support/cluster/etcd.js';
import { Guide } from '../../support/manual/guide.js';
import { Machine } from '../../support/manual/machine.js';
import { freePort } from '../../support/ports.js';

async function startStore(machine: Machine, host: string): Promise<void> {
  const store = await TestStore.create(t);
  machine.replace({ [`https://${host}:9100`]: store.endpoint, [`profile=${host}`]: `profile=${store.profile}` });
}

async function startEtcd(machine: Machine): Promise<void> {
  const etcd = await TestEtcd.start(t, { members: 3, tls: true, auth: true });
  const { endpoints, caFile = '', certFile = '', keyFile = '', passwordFile = '' } = etcd.settings;
  machine.replace({
    'h1,h2,h3': endpoints.join(','),
    '/etc/ostraka/ca.crt': `${caFile} --etcd-cert ${certFile} --etcd-key ${keyFile}`,
    '/etc/ostraka/etcd-password': passwordFile,
  });
  for (const [at, endpoint] of endpoints.entries()) {
    machine.replace({ [`h${at + 1}:2379`]: new URL(endpoint).host });
  }
}

t.test('a cluster is created, and a node joins it', { skip: lacksEtcd() }, async (t) => {
  const machine = await Machine.withDisks(t, 'big', []);
  await Promise.all(['h1', 'h2', 'h3'].map((host) => startStore(machine, host)));
  await startEtcd(machine);
  machine.replace({ 'h1:9400': `127.0.0.1:${await freePort()}`, '0.0.0.0:9000': `127.0.0.1:${await freePort()}` });
  const { file, keyFile } = await certificate(machine.pool.root, 's3');
  machine.replace({ 's3.crt': file, 's3.key': keyFile });
  // Only exported variables last from one command to the next.
  await machine.shell('export etcd');

  const guide = await Guide.open(t, 'docs/guides/cluster-etcd.md', machine);
  await guide.run('cluster join', { append: '--node h1' });
  await machine.shell('ostraka serve big');
  await guide.run('cluster status', { eventually: true });
  await guide.finish();
});
