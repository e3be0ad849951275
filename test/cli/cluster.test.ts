/**
 * The cluster commands accept the usual spellings of etcd's addresses, and refuse bad input before they contact
 * anything.
 */
import t from 'tap';
import { parseEtcdSettings, etcdWarnings } from '../../src/cli/commands/cluster/etcd-options.js';
import { TestPool } from '../support/pool.js';

t.test('the addresses of etcd', (t) => {
  t.same(parseEtcdSettings({ etcd: ['h1', 'h2:1', 'http://[::1]/', 'h1:2379', 'h3:80'] })?.endpoints, [
    'http://h1:2379',
    'http://h2:1',
    'http://[::1]:2379',
    'http://h3',
  ]);
  t.same(parseEtcdSettings({ etcd: ['h1'], etcdCa: '/ca' }), { endpoints: ['https://h1:2379'], caFile: '/ca' });
  t.throws(() => parseEtcdSettings({ etcd: ['https://root:hunter2@h1'] }), {
    message: /^a URL for --etcd must not contain a user or a password$/,
  });
  t.throws(() => parseEtcdSettings({ etcd: ['http://h1', 'https://h2'] }), /mix http and https/);
  t.throws(() => parseEtcdSettings({ etcd: ['http://h1'], etcdCa: '/ca' }), /need URLs that begin with https/);
  t.throws(() => parseEtcdSettings({ etcd: ['h1/v3'] }), /not a valid value/);
  t.throws(() => parseEtcdSettings({ etcd: ['h1'], etcdUser: 'u' }), /must be given together/);
  const counts = [
    { endpoints: ['http://127.0.0.1:1'] },
    { endpoints: ['https://h1'] },
    { endpoints: ['https://h1'], user: 'u' },
  ];
  t.same(
    counts.map((settings) => etcdWarnings(settings).length),
    [0, 1, 0],
  );
  t.end();
});

t.test('bad command lines', async (t) => {
  const pool = await TestPool.create(t, { disks: 1, raw: true });
  const init = ['init', 'big', '--etcd', '127.0.0.1:1', '--disk'];
  const store = 's3://bucket/a?endpoint=http://127.0.0.1:1';
  const cases: [string[], number, RegExp][] = [
    [[...init, '/mnt/a'], 2, /must be S3 stores/],
    [[...init, store, '--partitions', '0'], 2, /from 1 to 256/],
    [['join', 'big', '--etcd', '127.0.0.1:1', '--advertise', '0.0.0.0'], 2, /wildcard address/],
    [['status', 'big'], 3, /not a node of a cluster/],
  ];
  for (const [words, code, stderr] of cases) {
    t.match(await pool.ostraka(['cluster', ...words], { mayFail: true }), { code, stderr });
  }
});
