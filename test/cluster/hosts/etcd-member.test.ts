/** A host's certificates and the upkeep of its member, against the real etcd. */
import { Buffer } from 'node:buffer';
import { X509Certificate } from 'node:crypto';
import { mkdir, mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect } from 'node:tls';
import { once } from 'node:events';
import t from 'tap';
import { systemRandom } from '../../../src/base/async/clock.js';
import { newUuid } from '../../../src/base/data/ids.js';
import { DAY_MS, MiB } from '../../../src/base/limits.js';
import { hostFiles } from '../../../src/base/user-folders.js';
import { describeProtection } from '../../../src/cli/commands/cluster/hosts.js';
import {
  invite,
  readHostKeyPair,
  parseInvitation,
  requestAdmission,
  serveAdmission,
} from '../../../src/cluster/hosts/machine/admission.js';
import { ensureAuthority, ensureCertificate, revokeHosts } from '../../../src/cluster/hosts/machine/certificates.js';
import { HostConnection } from '../../../src/cluster/hosts/machine/connection.js';
import { reclaimSpace } from '../../../src/cluster/hosts/etcd/member.js';
import { ensureEtcd, stopEtcd } from '../../../src/cluster/hosts/etcd/process.js';
import { servicePort, type Host } from '../../../src/cluster/hosts/machine/host.js';
import { EtcdAdmin, type EtcdMember } from '../../../src/cluster/etcd/etcd-admin.js';
import { lacksEtcd, TestEtcd } from '../../support/cluster/etcd.js';
import { leaveNothing } from '../../support/janitor.js';
import { until } from '../../support/pool.js';
import { run } from '../../support/run.js';

const log = (): void => undefined;

t.test('what may fail is limited by etcd too', async (t) => {
  t.match(describeProtection(4, { k: 2, m: 2 }, { k: 4, m: 2 }), { overhead: 3, hostsMayFail: 1 });
  t.match(describeProtection(9, { k: 6, m: 3 }, { k: 1, m: 0 }), { overhead: 1.5, hostsMayFail: 2 });
});

t.test('a member of etcd', { skip: lacksEtcd(), timeout: 300_000 }, async (t) => {
  const root = await mkdtemp(join(tmpdir(), 'ostraka-member-'));
  leaveNothing(root);
  // The janitor finds etcd by this variable.
  process.env.OSTRAKA_TEST_FOLDER = root;
  const folders = { config: join(root, 'config'), state: join(root, 'state'), run: join(root, 'run') };
  // The ports are below the range from which the kernel picks.
  const place = {
    host: '127.0.0.1',
    bind: '127.0.0.1',
    port: 26_000 + (process.pid % 1000) * 5,
    s3: { host: '127.0.0.1', port: 0 },
  };
  const host: Host = {
    ...place,
    cluster: 'big',
    name: 'h1',
    id: newUuid(systemRandom),
    secret: '',
    folders,
    files: hostFiles(folders, 'big'),
  };
  await mkdir(host.files.folder, { recursive: true });
  const longAgo = Date.now() - 200 * DAY_MS;
  await ensureAuthority(host, longAgo);
  await ensureCertificate(host, longAgo);
  await revokeHosts(host, [], longAgo);
  await ensureEtcd(host, log);
  const connection = await HostConnection.open(host);
  t.teardown(async () => {
    connection.close();
    await stopEtcd(host);
    await rm(root, { recursive: true, force: true });
  });
  const { kv, etcd } = connection;
  await until('etcd runs', () => etcd.members().then(Boolean), 100_000);

  await t.test('serves a renewed certificate without a restart', async (t) => {
    t.same(
      [await ensureCertificate(host, longAgo + 100 * DAY_MS), await ensureCertificate(host, Date.now())],
      [false, true],
    );
    const socket = connect({
      host: host.host,
      port: servicePort(host, 'etcd'),
      ca: await readFile(host.files.authority),
      ...(await readHostKeyPair(host)),
    });
    await once(socket, 'secureConnect');
    t.equal(
      socket.getPeerCertificate().fingerprint256,
      new X509Certificate(await readFile(host.files.cert)).fingerprint256,
    );
    t.ok(Date.parse(socket.getPeerCertificate().valid_to) > Date.now() + 300 * DAY_MS);
    socket.destroy();
  });

  await t.test('is defragmented once most of its file is unused', async (t) => {
    const [member] = await etcd.members();
    const space = () => etcd.space(member as NonNullable<typeof member>);
    for (let round = 0; round < 16; round++) await kv.transact([], [{ put: 'large', value: Buffer.alloc(MiB, round) }]);
    await kv.compact((await kv.transact([], [{ delete: 'large' }])).revision);
    // etcd counts pages as free only after later writes.
    const isUnused = async (): Promise<boolean> =>
      kv
        .transact([], [{ put: 'small', value: Buffer.from('x') }])
        .then(async () => (await space()).usedBytes < 4 * MiB);
    await until('the history is gone', isUnused, 100_000);
    await reclaimSpace(connection, log);
    t.ok((await space()).fileBytes > 15 * MiB, 'not for little');
    await connection.exclusively(() => reclaimSpace(connection, log, MiB));
    t.ok((await space()).fileBytes > 15 * MiB, 'not while another host has the lock');
    await reclaimSpace(connection, log, MiB);
    t.ok((await space()).fileBytes < 4 * MiB);
  });

  await t.test('a certificate from the future is put down to the clock', async (t) => {
    await ensureCertificate(host, Date.now() + 300 * DAY_MS);
    const server = await serveAdmission(host, log);
    t.teardown(() => void server.close());
    await t.rejects(
      requestAdmission(parseInvitation(await invite(host, 0), 'big'), host),
      /clock is more than a day away/,
    );
    t.equal(await ensureCertificate(host, Date.now()), true, 'and is replaced once the clock is right');
  });

  await t.test('refuses a revoked host', async (t) => {
    const { stdout } = await run('openssl', ['crl', '-inform', 'DER', '-in', host.files.revoked, '-noout', '-text']);
    t.match(stdout, /Version 2/, 'in the only version that etcd 3.6 reads');
    const connects = async (): Promise<boolean> => {
      const fresh = await HostConnection.open(host);
      return fresh.etcd
        .members()
        .then(Boolean, () => false)
        .finally(() => fresh.close());
    };
    await revokeHosts(host, [newUuid(systemRandom)], Date.now());
    t.equal(await connects(), true);
    await revokeHosts(host, [newUuid(systemRandom), host.id], Date.now());
    t.equal(await connects(), false);
  });
});

t.test('a full etcd takes writes again', { skip: lacksEtcd(), timeout: 300_000 }, async (t) => {
  const full = await TestEtcd.start(t, { flags: [`--quota-backend-bytes=${8 * MiB}`] });
  const kv = await full.connect('big');
  const admin = await EtcdAdmin.connect(full.settings, 'big');
  t.teardown(() => admin.close());
  const write = (): Promise<boolean> =>
    kv.transact([], [{ put: 'large', value: Buffer.alloc(MiB) }]).then(Boolean, () => false);
  await until('etcd is full', async () => !(await write()), 100_000, 10);
  const [member] = (await admin.members()) as [EtcdMember];
  t.equal((await admin.space(member)).isFull, true);
  await admin.defragment(member, true);
  t.same([(await admin.space(member)).isFull, await write()], [false, true]);
});
