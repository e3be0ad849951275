/** Tests HTTPS, and the reloading of its certificate. */
import t from 'tap';
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { copyFile, readFile, rm } from 'node:fs/promises';
import { connect as connectTcp } from 'node:net';
import { join } from 'node:path';
import { connect } from 'node:tls';
import { promisify } from 'node:util';
import { CERTIFICATE_CHECK_MS } from '../../../../src/frontend/s3/http/certificates.js';
import { FAILURE_BURST_MS } from '../../../../src/frontend/s3/overload/failures.js';
import { HANDSHAKE_DELAY_MS_MAX } from '../../../../src/frontend/s3/overload/limits.js';
import { RawConnection, ServerRig, until } from '../server-rig.js';

t.test('certificates', async (t) => {
  const folder = t.testdir();
  const pathsOf = (name: string): { cert: string; key: string } => ({
    cert: join(folder, `${name}.crt`),
    key: join(folder, `${name}.key`),
  });
  const first = pathsOf('first');
  const second = pathsOf('second');
  const tls = pathsOf('used');
  for (const [name, type] of [
    ['first', 'ed25519'],
    ['second', 'ec -pkeyopt ec_paramgen_curve:P-256'],
  ] as const) {
    const args = `req -x509 -nodes -days 2 -newkey ${type} -subj /CN=${name} -addext subjectAltName=IP:127.0.0.1`.split(
      ' ',
    );
    await promisify(execFile)('openssl', [...args, '-out', pathsOf(name).cert, '-keyout', pathsOf(name).key]);
  }
  await t.rejects(ServerRig.open(t, { tls }), { code: 'ENOENT', message: /cannot read .*used.crt/ });
  await t.rejects(ServerRig.open(t, { tls: { cert: first.key, key: first.cert } }), {
    code: 'EINVAL',
    message: /cannot use the certificate/,
  });

  await Promise.all([copyFile(first.cert, tls.cert), copyFile(first.key, tls.key)]);
  const rig = await ServerRig.open(t, { tls });
  t.match(rig.server.url, /^https:/);
  const trusting = async ({ cert }: typeof tls): Promise<RawConnection> => {
    const socket = connect({ host: '127.0.0.1', port: rig.port, ca: await readFile(cert) });
    await once(socket, 'secureConnect');
    t.teardown(() => void socket.destroy());
    return new RawConnection(socket);
  };
  const logged = (pattern: RegExp): Promise<void> =>
    until(async () => {
      await rig.clock.advance(CERTIFICATE_CHECK_MS / 20);
      return rig.logs.some((line) => pattern.test(line));
    });

  await copyFile(second.cert, tls.cert);
  await logged(/keeps its old certificate.*does not belong/);
  await rm(tls.key);
  await logged(/keeps its old certificate.*cannot read/);
  const old = await trusting(first);
  old.socket.write(rig.head('PUT', '/photos/k', { 'content-length': '600003' }));

  await copyFile(second.key, tls.key);
  await logged(/loaded a new certificate/);
  await t.rejects(trusting(first), { code: 'DEPTH_ZERO_SELF_SIGNED_CERT' });
  old.socket.write(`${'x'.repeat(600_000)}end`);
  t.match(await old.receive(/\r\n\r\n/), /200 OK/, 'a request in progress continues');
  const renewed = await trusting(second);
  renewed.socket.write(rig.head('GET', '/photos/k'));
  t.ok((await renewed.receive(/xend$/)).endsWith(`\r\n${'x'.repeat(600_000)}end`));

  const useFiles = (files: typeof tls): Promise<void> =>
    rig.server.update({ region: 'us-east-1', signatureV2: false, tls: files });
  await t.rejects(useFiles({ cert: first.cert, key: second.key }), { code: 'EINVAL' });
  await trusting(second);
  await useFiles(first);
  await t.resolves(trusting(first), 'a running server takes other files');

  const plain = await rig.connect();
  plain.socket.write(rig.head('GET', '/photos/k'));
  await plain.closed;
  t.notMatch(plain.text, /HTTP/, 'plain HTTP is not served');
  const unfinished = await rig.connect();
  await rig.server.close();
  await unfinished.closed;

  const limited = await ServerRig.open(t, { tls, limits: { address_failures: 1 } });
  const ca = await readFile(second.cert);
  const secure = async (localAddress: string): Promise<void> => {
    const socket = connect({
      socket: connectTcp({ host: '127.0.0.1', port: limited.port, localAddress }),
      host: '127.0.0.1',
      ca,
    });
    await once(socket, 'secureConnect');
    socket.destroy();
  };
  for (let count = 0; count < FAILURE_BURST_MS / 1000; count++) await secure('127.0.0.1');
  await until(() => limited.server.load.connections === 0);
  const order: string[] = [];
  const late = secure('127.0.0.1').then(() => order.push('late'));
  await until(() => limited.server.load.connections === 1);
  await secure('127.0.0.2').then(() => order.push('other'));
  await until(async () => {
    await limited.clock.advance(HANDSHAKE_DELAY_MS_MAX);
    return order.length === 2;
  });
  await late;
  t.strictSame(order, ['other', 'late'], 'handshakes without a request delay the next one of their address');
});
