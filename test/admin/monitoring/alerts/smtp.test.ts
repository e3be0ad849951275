/**
 * Sends alerts to a real SMTP server: with and without TLS, with right and wrong accounts, and to a server that stays
 * silent.
 */
import dns from 'node:dns';
import { once } from 'node:events';
import { syncBuiltinESMExports } from 'node:module';
import { createServer, isIP, type AddressInfo, type LookupFunction } from 'node:net';
import os from 'node:os';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { parseSmtpServer } from '../../../../src/cli/commands/monitoring/mail-options.js';
import { checkTarget, type SmtpServer } from '../../../../src/admin/monitoring/alerts/receivers.js';
import { sendAlert } from '../../../../src/admin/monitoring/alerts/send.js';
import { greetingName } from '../../../../src/admin/monitoring/alerts/smtp.js';
import { breakIPv6Check, certificate, HOST, lacksIPv6 } from '../../../base/net/rig.js';
import { until } from '../../../support/pool.js';
import { lacksMailServer, startMailServer } from './mail-server.js';

breakIPv6Check();
os.hostname = () => 'nas';
syncBuiltinESMExports();

const skip = await lacksMailServer();
const folder = t.testdir({ elsewhere: {} });
const trusted = await certificate(folder, 'trusted');
const unknown = await certificate(join(folder, 'elsewhere'), 'unknown');
const otherName = await certificate(folder, '0123abcd.0', 'DNS:other.invalid');
Object.assign(process.env, { SSL_CERT_FILE: trusted.file, SSL_CERT_DIR: folder });
const account = ['me@example.org', 'pass wörd'] as const;
const login = { user: account[0], password: account[1] };
const message = 'Disk /mnt/Bücher is offline.\n.\nTo: <x>';

function sendTo(
  smtp: Omit<SmtpServer, 'host'> & { host?: string },
  target = 'ops@example.org',
  signal = new AbortController().signal,
) {
  const receiver = {
    id: 1,
    type: 'mail',
    target,
    level: 'warning',
    addedAt: 0,
    smtp: { host: '127.0.0.1', ...smtp },
  } as const;
  const event = {
    id: 1,
    time: 1e9,
    kind: 'disk-offline',
    severity: 'warning',
    message,
    health: 'degraded',
    disk: 2,
    resolves: null,
  } as const;
  return sendAlert(receiver, { name: 'photos', poolId: '0'.repeat(32) }, event, signal);
}

/** Lets the system's resolver give these addresses for every name, and fails the test if a name server is asked. */
function resolveTo(t: Test, ...addresses: string[]): void {
  const found = addresses.map((address) => ({ address, family: isIP(address) }));
  const lookup: LookupFunction = (_host, _options, done) => void setImmediate(() => done(null, found));
  t.intercept(dns, 'lookup', { value: lookup });
  for (const query of ['resolve4', 'resolve6'] as const) {
    t.intercept(dns.Resolver.prototype, query, { value: () => t.fail('a name server was asked') });
  }
}

for (const security of ['tls', 'starttls', 'none'] as const) {
  t.test(`a mail arrives with ${security}`, { skip }, async (t) => {
    const server = await startMailServer(t, {
      ...trusted,
      account,
      security: security === 'none' ? undefined : security,
    });
    const smtp = { port: server.port, security };
    t.match(await sendTo({ ...smtp, ...login, password: 'not this' }), /535/);
    t.match(await sendTo(smtp), /530/);
    t.match(await sendTo({ ...smtp, ...login }, 'nobody@example.org'), /550 5\.1\.1 no such user/);
    t.equal(await sendTo({ ...smtp, ...login }), null);
    await until('the mail is read', async () => server.mails.length > 0);
    const expected = {
      from: account[0],
      to: ['ops@example.org'],
      subject: /^\[warning\] Ostraka pool photos on .*: disk 2 offline$/,
    };
    t.match(server.mails, { length: 1, 0: { ...expected, text: /Bücher is\s+offline\.\s+\.\s+To: <x>/ } });
  });

  const options = { ...trusted, security: security === 'none' ? undefined : security };

  t.test(`the system resolves the name, and each address is tried, with ${security}`, { skip }, async (t) => {
    const { port, mails } = await startMailServer(t, options);
    resolveTo(t, '127.0.0.2', '127.0.0.1');
    t.equal(await sendTo({ host: HOST, port, security, helo: 'nas.example.org' }), null);
    await until('the mail is read', async () => mails.length > 0);
    t.equal(mails[0]?.helo, 'nas.example.org');
    if (security !== 'none') t.match(await sendTo({ host: 'other.invalid', port, security }), /does not match/);
  });

  t.test(`a mail arrives at an IPv6 address with ${security}`, { skip: skip || lacksIPv6 }, async (t) => {
    const { port, mails } = await startMailServer(t, { ...options, host: '::1' });
    t.equal(await sendTo({ host: '::1', port, security }), null);
    await until('the mail is read', async () => mails.length > 0);
    t.equal(mails[0]?.helo, '[IPv6:::1]');
  });
}

t.test('a server that hangs up, or refuses at each of its addresses, gives a reason', async (t) => {
  const server = createServer((socket) => socket.destroy());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => server.close());
  const { port } = server.address() as AddressInfo;
  for (const security of ['tls', 'none'] as const) {
    t.match(await sendTo({ port, security }), /closed|disconnected|ECONNRESET|EPIPE/);
  }
  resolveTo(t, '127.0.0.2', '127.0.0.3');
  t.match(await sendTo({ host: HOST, port, security: 'none' }), /ECONNREFUSED 127.0.0.2.*ECONNREFUSED 127.0.0.3/);
});

t.test('the greeting has a full name, or else the address', async (t) => {
  t.equal(greetingName('NAS.example.org', '192.0.2.7'), 'nas.example.org');
  for (const name of ['nas', '', 'localhost.localdomain', 'nas.localdomain', 'my nas.lan', '10.0.0.1']) {
    t.equal(greetingName(name, '192.0.2.7'), '[192.0.2.7]', name);
  }
  t.equal(greetingName('nas', 'fe80::1%eth0'), '[IPv6:fe80::1]');
  for (const helo of ['', 'my nas', 'nas.example.org\n']) {
    const smtp = { host: HOST, port: 25, security: 'none', helo } as const;
    t.throws(() => checkTarget({ type: 'mail', target: 'root', smtp }), { message: /not a host name/ });
  }
});

t.test('nothing goes to a server that lacks TLS or a trusted certificate', { skip }, async (t) => {
  for (const [options, reason] of [
    [{}, /STARTTLS/],
    [{ ...unknown, security: 'starttls' }, /self-signed/],
    [{ ...otherName, security: 'starttls' }, /127\.0\.0\.1 is not in the cert/],
  ] as const) {
    const server = await startMailServer(t, { ...options, account });
    t.match(await sendTo({ port: server.port, security: 'starttls', ...login }), reason);
    t.same(server.mails, []);
  }
});

t.test('a stopping daemon leaves a server that does not greet', async (t) => {
  const server = createServer();
  const stopping = new AbortController();
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const sent = sendTo({ port: (server.address() as AddressInfo).port, security: 'none' }, undefined, stopping.signal);
  await once(server, 'connection').then(([socket]) => void (socket as NodeJS.ReadableStream).resume());
  stopping.abort();
  t.match(await sent, /interrupted/);
  await once(server.close(), 'close');
});

t.test('the spellings of a server', async (t) => {
  t.same(parseSmtpServer('smtp.example.org'), {
    host: 'smtp.example.org',
    port: 587,
    security: 'starttls',
    user: undefined,
  });
  t.match(parseSmtpServer('me@example.org@Mail.example.org:465'), {
    host: 'mail.example.org',
    security: 'tls',
    user: 'me@example.org',
  });
  t.match(parseSmtpServer('smtps://me%40example.org@mail.example.org/'), {
    port: 465,
    security: 'tls',
    user: 'me@example.org',
  });
  t.match(parseSmtpServer('[::1]:25'), { host: '::1', port: 25, security: 'none' });
  t.throws(() => parseSmtpServer('me:secret@mail.example.org'), {
    message: /^other users could see a password in --smtp$/,
  });
  for (const text of ['', 'a b', 'host:0', 'host:99999', 'http://host']) {
    t.throws(() => parseSmtpServer(text), { code: 'EINVAL' }, text);
  }
  const smtp = { host: 'mail.example.org', port: 25, security: 'none', ...login } as const;
  t.throws(() => checkTarget({ type: 'mail', target: 'root', smtp }), { message: /without TLS/ });
});
