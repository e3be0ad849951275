/** Tests the connections between nodes: who may connect, and when a stream ends. */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { connect, createServer, type AddressInfo, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { connect as connectTls, createServer as createTlsServer, type TLSSocket } from 'node:tls';
import t, { type Test } from 'tap';
import { Heartbeats } from '../../../src/cluster/peers/heartbeats.js';
import { listenForPeers } from '../../../src/cluster/peers/peer-listener.js';
import { Peers } from '../../../src/cluster/peers/peers.js';
import { MessageStream } from '../../../src/base/async/message-stream.js';
import { ManualClock } from '../../data/disk/manual-clock.js';
import { JumpingClock, ManualView, SECRET, selfSigned } from '../../support/cluster/routing-rig.js';
import { sleep, until } from '../../support/pool.js';

const host = '127.0.0.1';

/** Starts a node whose service "echo" of partition 0 returns what it gets. */
async function echoNode(t: Test, secret = SECRET) {
  const folder = await mkdtemp(join(tmpdir(), 'ostraka-'));
  const path = join(folder, 'echo');
  const logs: string[] = [];
  let served = 0;
  const echo = createServer({ allowHalfOpen: true }, (socket) => {
    served++;
    socket.on('error', () => undefined).pipe(socket);
  }).listen(path);
  const socketOf = (partition: number, service: string): string | undefined =>
    partition === 0 && service === 'echo' ? path : undefined;
  const listener = await listenForPeers({
    host,
    port: 0,
    secret,
    socketOf,
    heartbeatMs: 10,
    clock: new JumpingClock(),
    log: (_, line) => logs.push(line),
  });
  t.teardown(async () => {
    await listener.close();
    echo.close();
    await rm(folder, { recursive: true });
  });
  return { port: listener.port, listener, served: () => served, logs };
}

function peersOf(t: Test, port: number, secret = SECRET): { peers: Peers; view: ManualView; clock: JumpingClock } {
  const view = new ManualView(1);
  const clock = new JumpingClock();
  const peers = new Peers({ view, self: 'b', secret, clock });
  view.set(0, { name: 'a', host, port });
  t.teardown(() => peers.close());
  return { peers, view, clock };
}

async function portOf(t: Test, server: Server): Promise<number> {
  await once(server.listen(0, host), 'listening');
  t.teardown(() => void server.close());
  return (server.address() as AddressInfo).port;
}

t.test('a node with the secret gets a stream with forward secrecy', async (t) => {
  const { peers } = peersOf(t, (await echoNode(t)).port);
  const stream = (await peers.connect(0, 'echo')) as TLSSocket;
  t.equal(stream.getProtocol(), 'TLSv1.3');
  t.match(stream.getEphemeralKeyInfo(), { name: /X25519/ });
  const data = Buffer.alloc(3 << 20, 'abcdefg');
  t.ok(
    Buffer.concat((await stream.end(data).toArray()) as Buffer[]).equals(data),
    'the answer arrives after the request has ended',
  );
  await t.rejects(peers.attempt(0, 'other'), { code: 'ENOTCONN', message: /does not serve partition 0/ });
});

t.test('a new secret ends the connections that were made with the old one', async (t) => {
  const secret = Buffer.from(SECRET);
  const { port, listener } = await echoNode(t, secret);
  const removed = await peersOf(t, port).peers.connect(0, 'echo');
  randomBytes(secret.length).copy(secret);
  const member = await peersOf(t, port, secret).peers.connect(0, 'echo');
  listener.endOutdated('other');
  removed.write('still');
  t.equal(String(await once(removed.resume(), 'data')), 'still');

  listener.endOutdated('echo');
  await once(removed, 'end');
  t.equal(String(await buffer(member.end('kept'))), 'kept');
});

t.test('a client without the secret reaches no service', async (t) => {
  const { port, served, logs } = await echoNode(t);
  await t.rejects(peersOf(t, port, Buffer.alloc(32, 8)).peers.attempt(0, 'echo'), { code: 'ENOTCONN' });
  for (const socket of [connect(port, host), connectTls({ port, host, rejectUnauthorized: false })]) {
    socket.on('error', () => undefined).write('0 echo\nhello\n');
    await new Promise((resolve) => socket.resume().on('close', resolve));
  }
  t.equal(served(), 0);
  t.same(logs, ["a connection without the cluster's secret was refused"]);
});

t.test('a server without the secret learns nothing', async (t) => {
  const pem = await selfSigned();
  let received = '';
  const serve = (socket: TLSSocket): void =>
    void socket
      .on('error', () => undefined)
      .on('data', (data) => (received += String(data)))
      .write('ok\n');
  for (const options of [{ key: pem, cert: pem }, { pskCallback: () => Buffer.alloc(32, 8) }]) {
    await t.rejects(peersOf(t, await portOf(t, createTlsServer(options, serve))).peers.attempt(0, 'echo'), {
      code: 'ENOTCONN',
    });
  }
  t.equal(received, '');
});

t.test('a stream to a former leader ends, but not before its data is read', async (t) => {
  const { peers, view } = peersOf(t, (await echoNode(t)).port);
  const idle = await peers.connect(0, 'echo');
  const unread = await peers.connect(0, 'echo');
  unread.write('late\n');
  await once(unread, 'readable');
  view.set(0, undefined);
  await new Promise((resolve) => idle.on('close', resolve));
  t.equal(await MessageStream.firstLine(unread, 10), 'late');
});

t.test('a connection waits for a leader, for a bounded time', async (t) => {
  const { port } = await echoNode(t);
  const { peers, view, clock } = peersOf(t, port);
  view.set(0, undefined);
  const waiting = peers.connect(0, 'echo');
  await clock.sleep(20);
  view.set(0, { name: 'a', host, port });
  (await waiting).destroy();
  view.set(0, undefined);
  const jumping = setInterval(() => (clock.jumpedMs += 5000), 5);
  t.teardown(() => clearInterval(jumping));
  await t.rejects(peers.connect(0, 'echo'), { code: 'ENOTCONN', message: 'partition 0 has no leader' });
  await t.rejects(peers.connect(0, 'echo', AbortSignal.abort()), { code: 'ECANCELED' });
});

t.test('a node answers a probe before its time limit for handshakes', async (t) => {
  const options = { host, port: 0, secret: SECRET, socketOf: () => undefined, log: () => undefined };
  const listener = await listenForPeers({ ...options, clock: new ManualClock() });
  t.teardown(() => listener.close());
  await t.resolves(once(connect(listener.port, host).resume().end(), 'end'));
});

t.test('each heartbeat ends the silence of a node', async (t) => {
  const { port } = await echoNode(t);
  const { peers } = peersOf(t, port);
  const clock = new ManualClock();
  const heartbeats = new Heartbeats({ toNode: peers.toNode.bind(peers), clock }, 6000);
  t.teardown(() => heartbeats.close());
  const silenceMs = () => heartbeats.silenceMs({ name: 'a', host, port });
  t.equal(silenceMs(), undefined, 'nothing is known yet');
  for (let round = 0; round < 2; round++) {
    await clock.advance(1000);
    await until('the node is heard', async () => silenceMs() === 0);
  }
});

t.test('a long stream is relayed whole to a reader that begins late', async (t) => {
  const { peers } = peersOf(t, (await echoNode(t)).port);
  const socket = await peers.connect(0, 'echo');
  const content = randomBytes(30_000_000);
  socket.end(content);
  await sleep(200);
  t.ok(content.equals(await buffer(socket)));
});
