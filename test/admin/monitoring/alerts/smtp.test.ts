/**
 * Sends alerts to a real SMTP server: with and without TLS, with right and wrong accounts, and to a server that stays
 * silent.
 */
import { once } from 'node:events';
import { createServer, type AddressInfo } from 'node:net';
import t from 'tap';
import { parseSmtpServer } from '../../../../src/cli/commands/monitoring/mail-options.js';
import { checkTarget, type SmtpServer } from '../../../../src/admin/monitoring/alerts/receivers.js';
import { send } from '../../../../src/admin/monitoring/alerts/send.js';
import { certificate } from '../../../base/net/rig.js';
import { until } from '../../../support/pool.js';
import { lacksMailServer, startMailServer } from './mail-server.js';

const skip = await lacksMailServer();
const folder = t.testdir();
const trusted = await certificate(folder, 'trusted');
const unknown = await certificate(folder, 'unknown');
const otherName = await certificate(folder, '0123abcd.0', 'DNS:other.invalid');
Object.assign(process.env, { SSL_CERT_FILE: trusted.file, SSL_CERT_DIR: folder });
const account = ['me@example.org', 'pass wörd'] as const;
const login = { user: account[0], password: account[1] };
const message = 'Disk /mnt/Bücher is offline.\n.\nTo: <x>';

function sendTo(smtp: Omit<SmtpServer, 'host'>, target = 'ops@example.org', signal = new AbortController().signal) {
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
  return send(receiver, { name: 'photos', poolId: '0'.repeat(32) }, event, signal);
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
}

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
