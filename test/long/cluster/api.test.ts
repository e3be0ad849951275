/** Tests the admin API through the nodes of an encrypted cluster with two partitions. */
import t from 'tap';
import * as v from 'valibot';
import { AdminClient } from '../../../src/admin/http/client.js';
import { operations } from '../../../src/admin/operations.js';
import { must } from '../../../src/base/assert.js';
import type { ConsoleReport } from '../../../src/admin/monitoring/api/server-report.js';
import { EncryptedCluster, NAME, NODES } from '../../support/cluster/encrypted-cluster.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { until } from '../../support/pool.js';
import { CONTROL_CONNECTIONS_MAX } from '../../../src/admin/limits.js';

t.test('the admin API of a cluster', { skip: lacksEtcd() }, async (t) => {
  const cluster = await EncryptedCluster.start(t);
  const consoles = NODES.map((node) =>
    cluster.json<ConsoleReport>(node, 'console', 'enable', NAME, '--listen', '127.0.0.1:0'),
  );
  const [one = '', two = ''] = (await Promise.all(consoles)).map(({ url }) => url ?? '');
  const { token } = await cluster.json<{ token: string }>(
    'two',
    'token',
    'create',
    NAME,
    'all',
    '--scope',
    '*,token-create,token-delete,stop',
  );
  const through = (endpoint: string, pool?: string, secret = token): AdminClient =>
    new AdminClient({ endpoint, token: secret, pool });
  const second = `${NAME}.1`;

  await t.test('each node serves the buckets of all partitions', async (t) => {
    await through(two, second).call('user-create', { name: 'alice' });
    for (const name of ['first', 'second']) await through(two).call('bucket-create', { name, owner: 'alice' });
    for (const endpoint of [one, two]) {
      const { items } = await through(endpoint).call('bucket-list', {});
      t.match(items, { length: 2, 0: { bucket: 'first', partition: 0 }, 1: { bucket: 'second', partition: 1 } });
      t.match(await through(endpoint).call('bucket-show', { name: 'second' }), { owner: 'alice' });
    }
    t.same((await through(two).call('user-show', { name: 'alice' })).buckets, ['first', 'second']);
    t.match(await through(two).call('cluster-report', {}), { nodes: { length: 2 } });
  });

  await t.test('more requests at once than a node has control connections', async (t) => {
    // Many more would exceed the console's limit for one client, if the answers are slow.
    const pages = await Promise.all(
      Array.from({ length: CONTROL_CONNECTIONS_MAX + 24 }, () => through(two).call('bucket-list', {})),
    );
    t.same(new Set(pages.map(({ items }) => items.length)), new Set([2]));
  });

  await t.test('the header chooses a partition', async (t) => {
    t.match(await through(two, second).call('status', {}), { pool: second, cluster: { partition: 1 } });
    await through(two, second).call('snapshot-create', { name: 'only' });
    t.match((await through(one, second).call('snapshot-list', {})).items, [{ name: 'only' }]);
    t.same((await through(one, NAME).call('snapshot-list', {})).items, []);
    const { items } = await through(one, second).call('audit-search', { filter: { operation: 'snapshot-create' } });
    t.match(items, [{ user: 'token:all', address: '127.0.0.1' }]);
    for (const verb of ['status-all', 'events-all', 'audit-search-all', 'alert-list-all'] as const) {
      const answer = await through(two).call(verb, {});
      t.strictSame(v.parse(must(operations.get(verb), 'it is in the table').answer, answer), answer, verb);
    }
    t.match(await through(two).call('snapshot-schedule-default', { counts: {} }), { daily: 0 });
    await t.rejects(through(two, `${NAME}.2`).call('status', {}), { code: 'ENOENT' });
    await t.rejects(through(two).call('stop', {}), { code: 'ENOTSUP' });
  });

  await t.test('tokens and their revocation survive a change of leader', async (t) => {
    const { token: revoked } = await through(two, second).call('token-create', { name: 'revoked' });
    await t.resolves(through(one, NAME, revoked).call('status', {}));
    await through(two).call('token-delete', { name: 'revoked' });
    await cluster.move('two');
    await until(
      'the new leader serves the API',
      async () => (await through(one).call('status', {})).cluster?.leader === 'two',
    );
    for (const endpoint of [one, two]) {
      t.match((await through(endpoint).call('token-list', {})).items, { length: 1, 0: { name: 'all' } });
      await t.rejects(through(endpoint, NAME, revoked).call('status', {}), { code: 'EACCES' });
    }
  });
});
