/** The client and the leadership against real etcd. */
import t from 'tap';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { systemClock } from '../../../src/base/async/clock.js';
import type { WatchedChange, KeyValueStore } from '../../../src/cluster/api/key-value.js';
import { leaderKey } from '../../../src/cluster/api/keys.js';
import { connectEtcd } from '../../../src/cluster/etcd/connect.js';
import { ETCD_REREAD_MS } from '../../../src/cluster/etcd/credentials.js';
import { fencedLeadership } from '../../../src/cluster/etcd/fenced-leadership.js';
import { fencedStores } from '../../../src/cluster/log/guarded-stores.js';
import { breakIPv6Check, lacksIPv6 } from '../../base/net/rig.js';
import { MemoryStores } from '../../data/disk/object/memory-store.js';
import { longOnly } from '../../support/tier.js';
import { lacksEtcd, TestEtcd } from '../../support/cluster/etcd.js';

const skip = lacksEtcd();
const value = Buffer.from('value');

async function firstChanges(kv: KeyValueStore, from: number, count: number): Promise<WatchedChange[]> {
  const seen: WatchedChange[] = [];
  for await (const changes of kv.watch('a/', 'a0', from, new AbortController().signal)) {
    seen.push(...changes);
    if (seen.length >= count) break;
  }
  return seen;
}

t.test('bad settings are refused with their cause', async (t) => {
  const cases = [
    [{ endpoints: ['127.0.0.1:2379'] }, /not of the form/],
    [{ endpoints: ['http://u:secret@127.0.0.1:1'] }, /^an etcd endpoint must not contain a user/],
    [{ endpoints: ['http://127.0.0.1:1', 'https://127.0.0.1:2'] }, /must all use/],
    [{ endpoints: ['http://127.0.0.1:1'], caFile: 'ca' }, /https/],
    [{ endpoints: ['https://127.0.0.1:1'], certFile: 'cert' }, /together/],
    [{ endpoints: ['https://127.0.0.1:1'], caFile: '/nonexistent' }, /cannot read etcd's CA file/],
    [{ endpoints: ['http://127.0.0.1:1'], user: 'u' }, /together/],
  ] as const;
  for (const [settings, message] of cases) {
    await t.rejects(connectEtcd({ ...settings, endpoints: [...settings.endpoints] }, 'c'), message);
  }
});

t.test('transactions, watches, leases and leadership', { skip }, async (t) => {
  const etcd = await TestEtcd.start(t);
  const kv = await etcd.connect('c');
  const { revision } = await kv.transact([{ key: 'a/1', createRevision: 0 }], [{ put: 'a/1', value }]);
  t.match(await kv.transact([{ key: 'a/1', createRevision: 0 }], [{ put: 'a/1', value }]), { succeeded: false });
  const both = await kv.transact(
    [{ key: 'a/1', modRevision: revision }],
    [{ get: 'a/', end: 'a0' }, { delete: 'a/1' }],
  );
  t.same(both.values, [[{ key: 'a/1', value, createRevision: revision, modRevision: revision }], []]);
  t.match(await firstChanges(kv, revision, 2), [{ deleted: false }, { key: 'a/1', deleted: true }]);
  await kv.compact(both.revision);
  await kv.compact(both.revision);
  await t.rejects(firstChanges(kv, revision, 1), { code: 'ESTALE' });
  await t.rejects(kv.transact([], [{ put: 'big', value: Buffer.alloc(1_600_000) }]), { code: 'EMSGSIZE' });
  t.match(await kv.endpoints(), [{ error: null, leader: true, version: /^3\./ }]);

  const lease = await kv.grantLease(600);
  const elected = await kv.transact([], [{ put: leaderKey(0), value, lease }]);
  const leadership = fencedLeadership({ kv, partition: 0, revision: elected.revision, clock: systemClock });
  await Promise.all([leadership.confirm(), leadership.confirm(), leadership.transact([{ put: 'a/2', value }])]);
  t.match(await leadership.transact([], [{ key: 'a/2', createRevision: 0 }]), { succeeded: false });
  const stores = new MemoryStores();
  const store = await fencedStores(stores.connect, leadership, systemClock)('s3://store');
  await store.create('record', [value]);
  t.equal(await lease.renew(), true);
  await lease.revoke();
  await lease.revoke();
  t.equal(await lease.renew(), false);
  await kv.transact([], [{ put: leaderKey(0), value }]);
  await t.rejects(store.delete(['record']), { code: 'ESTALE' }, 'a deletion does not trust a recent confirmation');
  await t.rejects(store.create('another', [value]), { code: 'ESTALE' });
  t.same(stores.at('s3://store').keys(), ['record']);
  await t.rejects(leadership.transact([{ delete: 'a/2' }]), { code: 'ESTALE' });
  t.match(await leadership.lost, { code: 'ESTALE' });
  t.equal((await kv.transact([], [{ get: 'a/2' }])).values[0]?.length, 1);
});

t.test('TLS, client certificates and expiring tokens', { skip: skip || longOnly }, async (t) => {
  const etcd = await TestEtcd.start(t, { tls: true, auth: true, flags: ['--auth-token-ttl', '1'] });
  const kv = await etcd.connect('c');
  const lease = await kv.grantLease(600);
  await setTimeout(3000);
  const { revision } = await kv.transact([], [{ put: 'a/1', value, lease }]);
  await setTimeout(3000);
  t.equal(await lease.renew(), true);
  t.equal((await firstChanges(kv, revision, 1)).length, 1);
  await kv.compact(revision);
  t.match(await kv.endpoints(), [{ error: null }]);
  const passwordFile = join(etcd.folder, 'wrong');
  await writeFile(passwordFile, 'wrong');
  for (const wrong of [
    { passwordFile },
    { user: undefined, passwordFile: undefined },
    { caFile: undefined },
    { certFile: undefined, keyFile: undefined },
  ]) {
    await t.rejects(
      (await etcd.connect('c', wrong)).transact([], [{ put: 'a/1', value }]),
      { code: 'EACCES' },
      Object.keys(wrong).join(),
    );
  }
});

t.test('TLS to an IPv6 address', { skip: skip || lacksIPv6 }, async (t) => {
  breakIPv6Check();
  const etcd = await TestEtcd.start(t, { tls: true, members: [{ host: '[::1]' }] });
  const kv = await etcd.connect('c');
  t.match(await kv.transact([], [{ put: 'a/1', value }]), { succeeded: true });
});

t.test('reads work while etcd is over its quota', { skip }, async (t) => {
  const etcd = await TestEtcd.start(t, { flags: ['--quota-backend-bytes', '2000000'] });
  const kv = await etcd.connect('c');
  const { revision } = await kv.transact(
    [],
    [leaderKey(0), 'a/1', 'a/2'].map((put) => ({ put, value })),
  );
  const reads = (): Promise<unknown[]> =>
    Promise.all(
      [revision, 0].map(async (modRevision) => {
        const { succeeded, values } = await kv.transact(
          [{ key: 'a/1', modRevision }],
          [{ get: 'a/', end: 'a0', limit: 1 }, { get: 'b' }, { get: 'a/2' }],
        );
        return { succeeded, values };
      }),
    );
  const before = await reads();
  await etcd.fill();
  await t.rejects(kv.transact([], [{ put: 'a/3', value }]), { code: 'ENOSPC', message: /quota/, hint: /alarm disarm/ });
  t.same(await reads(), before);
  t.match(await kv.endpoints(), [{ error: null, alarms: ['NOSPACE'] }]);
  const leadership = fencedLeadership({ kv, partition: 0, revision, clock: systemClock });
  await leadership.confirm();
  t.equal(await kv.isCompacted(revision), false);
  await etcd.relieve();
  t.equal(await kv.isCompacted(revision), true);
  await kv.transact([], [{ delete: leaderKey(0) }]);
  await t.rejects(leadership.confirm(), { code: 'ESTALE' });
});

t.test('a renewed certificate and a new password are read without a restart', { skip }, async (t) => {
  const etcd = await TestEtcd.start(t, { tls: true, auth: true });
  const kv = await etcd.connect('c', await etcd.issueCertificate('node', -1));
  const write = (): Promise<unknown> => kv.transact([], [{ put: 'a/1', value }]);
  await t.rejects(write(), { code: 'EACCES', message: /certificate from .*node\.crt expired/ });
  await etcd.issueCertificate('node', 1);
  await setTimeout(ETCD_REREAD_MS);
  await t.resolves(write());
  await etcd.etcdctl(['user', 'delete', 'ostraka']);
  for (const command of ['add ostraka:another', 'grant-role ostraka ostraka']) {
    await etcd.etcdctl(['user', ...command.split(' ')]);
  }
  await t.rejects(write(), { code: 'EACCES', summary: /password/ });
  await writeFile(etcd.settings.passwordFile ?? '', 'another\n');
  await setTimeout(ETCD_REREAD_MS);
  await t.resolves(write());
});

t.test('the common name of a client certificate identifies the user', { skip }, async (t) => {
  const etcd = await TestEtcd.start(t, { tls: true, auth: true, flags: ['--enable-grpc-gateway=false'] });
  const writeAs = async (name: string): Promise<unknown> => {
    const kv = await etcd.connect('c', {
      ...(await etcd.issueCertificate(name, 1)),
      user: undefined,
      passwordFile: undefined,
    });
    return kv.transact([], [{ put: 'a/1', value }]);
  };
  t.match(await writeAs('ostraka'), { succeeded: true });
  await t.rejects(writeAs('stranger'), { code: 'EACCES', message: /permission denied/ });
});

t.test('a member that hangs is left, and a minority refuses', { skip: skip || longOnly }, async (t) => {
  const etcd = await TestEtcd.start(t, { members: 3 });
  const writer = await etcd.connect('c');
  const watcher = await etcd.connect('c');
  const renewer = await etcd.connect('c');
  const lease = await renewer.grantLease(600);
  const { revision } = await writer.transact([], [{ put: 'a/1', value }]);
  const watched = firstChanges(watcher, revision, 2);
  await setTimeout(300);
  etcd.members[0]?.signal('SIGSTOP');
  const startMs = performance.now();
  const timed = async (what: string, work: () => Promise<unknown>): Promise<void> => {
    for (let round = 0; round < 10; round++) {
      if (await work().then(Boolean, () => false)) break;
    }
    t.comment(`${what} after ${Math.round(performance.now() - startMs)} ms`);
  };
  await Promise.all([
    timed('renewed', () => lease.renew()),
    timed('written', () => writer.transact([], [{ put: 'a/2', value }])),
    timed('watched', () => watched),
    timed('connected', async () => (await etcd.connect('c')).transact([], [{ put: 'b', value }])),
  ]);
  t.match(await watched, [{ key: 'a/1' }, { key: 'a/2' }]);
  t.equal(await lease.renew(), true);
  await etcd.members[1]?.kill();
  await t.rejects(writer.transact([], []), { code: 'ENOTCONN', message: /no majority/ });
  etcd.members[0]?.signal('SIGCONT');
  await etcd.ready();
  t.match(await writer.transact([], [{ get: 'a/1' }]), { succeeded: true });
});
