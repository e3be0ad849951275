/** Tests the path of an S3 request through a node that does not lead its partition. */
import { once } from 'node:events';
import { connect } from 'node:net';
import { PassThrough, type Readable } from 'node:stream';
import t, { type Test } from 'tap';
import { etcdFailure } from '../../../src/cluster/etcd/etcd-errors.js';
import { bytesOf, codeOf } from '../../frontend/s3/operations/fixture.js';
import { KEY, RawConnection, until } from '../../frontend/s3/server-rig.js';
import { byTier } from '../../support/tier.js';
import { lacksEtcd, TestEtcd } from '../../support/cluster/etcd.js';
import { RoutingRig, type RigNode, type RoutingRigOptions } from '../../support/cluster/routing-rig.js';

const skip = lacksEtcd();
const etcd = skip === false ? await TestEtcd.start(t) : undefined;
const Bucket = 'photos';

function test(
  name: string,
  body: (t: Test, rig: RoutingRig, follower: RigNode) => Promise<void>,
  options?: RoutingRigOptions,
): void {
  void t.test(name, { skip }, async (t) => {
    const rig = await RoutingRig.open(t, etcd as TestEtcd, options);
    await rig.node(1).s3.createBucket({ Bucket });
    await body(t, rig, rig.node(1));
  });
}

async function get({ s3 }: RigNode, Key: string): Promise<Buffer> {
  return Buffer.from((await (await s3.getObject({ Bucket, Key })).Body?.transformToByteArray()) ?? []);
}

/** Lets anyone read and write, under a condition. */
async function open({ s3 }: RigNode, Condition?: object): Promise<void> {
  const statement = {
    Effect: 'Allow',
    Principal: '*',
    Action: ['s3:GetObject', 's3:PutObject'],
    Resource: `arn:aws:s3:::${Bucket}/*`,
    Condition,
  };
  await s3.putBucketPolicy({ Bucket, Policy: JSON.stringify({ Version: '2012-10-17', Statement: [statement] }) });
}

async function raw({ router }: RigNode, text: string, localAddress = '127.0.0.1'): Promise<RawConnection> {
  const socket = connect({ host: '127.0.0.1', port: Number(new URL(router.url).port), localAddress });
  await once(socket, 'connect');
  socket.write(text, 'latin1');
  return new RawConnection(socket);
}

async function statusOf(node: RigNode, headers: string, localAddress?: string): Promise<string | undefined> {
  const connection = await raw(
    node,
    `GET /${Bucket}/a HTTP/1.1\r\n${headers}Host: x\r\nConnection: close\r\n\r\n`,
    localAddress,
  );
  await connection.closed;
  return connection.text.split(' ')[1];
}

test('objects of any size pass through both nodes unchanged', async (t, rig) => {
  for (const size of [0, 1, 8193, 70_000, 3_000_000]) {
    const Body = bytesOf(size);
    const Key = `ä ${size}`;
    await rig.node(size % 2).s3.putObject({ Bucket, Key, Body, ContentDisposition: 'inline', Metadata: { a: 'b' } });
    for (const node of rig.nodes) t.ok((await get(node, Key)).equals(Body), `${size} bytes`);
    t.match(await rig.node(1).s3.headObject({ Bucket, Key }), {
      ContentLength: size,
      Metadata: { a: 'b' },
      ContentDisposition: 'inline',
    });
  }
  const stranger = rig.client(rig.node(1).router, { id: 'NOBODY', secret: 'wrong' });
  t.equal(await codeOf(stranger.putObject({ Bucket, Key: 'a', Body: bytesOf(3_000_000) })), 'InvalidAccessKeyId');
  t.equal(await codeOf(stranger.headObject({ Bucket, Key: 'a' })), '403');
});

test('the leader decides about 100 Continue', async (t, _, follower) => {
  const head = `PUT /${Bucket}/a HTTP/1.1\r\nHost: x\r\nExpect: 100-continue\r\nTransfer-Encoding: chunked\r\n\r\n`;
  const refused = await raw(follower, head);
  t.match(await refused.receive(/<\/Error>/), /^HTTP\/1.1 403/);
  t.notMatch(refused.text, /x-ostraka/i);
  refused.socket.destroy();
  await open(follower);
  const accepted = await raw(follower, head);
  t.equal(await accepted.receive(/\r\n\r\n/), 'HTTP/1.1 100 Continue\r\n\r\n');
  accepted.socket.write('2\r\nab\r\n1\r\nc\r\n0\r\n\r\n');
  t.match(await accepted.receive(/ 200 /), / 200 OK/);
  t.equal(String(await get(follower, 'a')), 'abc');
});

test('a client cannot forge its address or its use of TLS', async (t, rig, follower) => {
  await follower.s3.putObject({ Bucket, Key: 'a', Body: 'a' });
  const envelope = JSON.stringify({ token: '', waits: false, client: { address: '127.0.0.9', secure: true } });
  const forgeries = [
    `x-ostraka-envelope: ${envelope}\r\n`,
    'X-Forwarded-For: 127.0.0.9\r\nX-Forwarded-Proto: https\r\n',
    'x-ostraka-signer: A\r\n',
  ];
  for (const Condition of [
    { Bool: { 'aws:SecureTransport': 'true' } },
    { IpAddress: { 'aws:SourceIp': '127.0.0.9/32' } },
  ]) {
    await open(follower, Condition);
    for (const node of rig.nodes) {
      for (const headers of forgeries) t.equal(await statusOf(node, headers), '403', headers);
    }
  }
  for (const node of rig.nodes) {
    t.equal(await statusOf(node, '', '127.0.0.9'), '200', 'the leader sees the real address');
  }
  const direct = new RawConnection((await follower.peers.connect(0, 's3')).resume());
  direct.socket.write(`GET /${Bucket}/a HTTP/1.1\r\nx-ostraka-envelope: ${envelope}\r\n\r\n`);
  await direct.closed;
  t.notMatch(direct.text, /HTTP/, 'an envelope needs the greeting of the server');
  const ambiguous = await raw(
    follower,
    `PUT /${Bucket}/a HTTP/1.1\r\nTransfer-Encoding:\r\nContent-Length: 1\r\n\r\na`,
  );
  t.match(await ambiguous.receive(/<\/Error>/), /^HTTP\/1.1 (400|501)/);
  ambiguous.socket.destroy();
});

test(
  'a trusted proxy names the client',
  async (t, _, follower) => {
    await follower.s3.putObject({ Bucket, Key: 'a', Body: 'a' });
    await open(follower, { IpAddress: { 'aws:SourceIp': '192.0.2.1/32' }, Bool: { 'aws:SecureTransport': 'true' } });
    const headers = 'X-Forwarded-For: 192.0.2.1\r\nX-Forwarded-Proto: https\r\n';
    t.same([await statusOf(follower, headers, '127.0.0.9'), await statusOf(follower, headers)], ['200', '403']);
  },
  { router: { trustedProxies: ['127.0.0.9'] } },
);

test('no response reveals what is not durable, or what a deposed leader holds', async (t, rig, follower) => {
  await follower.s3.putObject({ Bucket, Key: 'a', Body: 'a' });
  let answered = 0;
  let waiting = 0;
  let makeDurable = (): void => undefined;
  const durable = new Promise<void>((resolve) => (makeDurable = resolve));
  Object.defineProperty(rig.partition(0), 'durable', {
    get: () => {
      waiting++;
      return durable;
    },
  });
  const reads = ['a', 'absent'].map((Key) => codeOf(get(follower, Key)).finally(() => answered++));
  await until(() => waiting + answered >= 2);
  await rig.clock.sleep(30);
  t.equal(answered, 0);
  makeDurable();
  t.same(await Promise.all(reads), ['none', 'NoSuchKey']);
  await rig.depose(0);
  for (const Key of ['a', 'absent']) t.equal(await codeOf(get(follower, Key)), 'ServiceUnavailable');
  await t.rejects(follower.s3.putObject({ Bucket, Key: 'b', Body: 'b' }), { message: /its leadership has ended/ });
});

test('a handover fails no request and runs none twice', async (t, rig) => {
  const state = { moving: true, done: 0 };
  const workers = [0, 5, 5, 20_000, 200_000, 300_000].map(async (size, worker) => {
    const node = rig.node(worker % 2);
    const Body = bytesOf(size);
    for (let count = 0; state.moving && count < 10_000; count++, state.done++) {
      const Key = `${worker}/${count}`;
      await node.s3.putObject({ Bucket, Key, Body, IfNoneMatch: '*' });
      if (!(await get(node, Key)).equals(Body)) throw new Error(`${Key} differs`);
      await node.s3.deleteObject({ Bucket, Key });
    }
  });
  const moves = async (): Promise<void> => {
    for (let move = 1; move <= byTier(4, 40); move++) {
      const before = state.done;
      await until(() => state.done > before + 2 || !state.moving);
      await rig.resign(0);
      await rig.lead(0, move % 2);
    }
  };
  await t.resolves(Promise.all([...workers, moves()].map((each) => each.finally(() => (state.moving = false)))));
});

test('a draining leader finishes an upload while new requests wait', async (t, rig, follower) => {
  const Body = new PassThrough();
  const upload = follower.s3.putObject({ Bucket, Key: 'slow', Body, ContentLength: 200_000 });
  Body.write(bytesOf(100_000));
  await until(() => rig.partition(0).server?.load.requests === 1);
  const resigned = rig.resign(0);
  const held = follower.s3.putObject({ Bucket, Key: 'held', Body: bytesOf(500_000) });
  Body.end(bytesOf(100_000));
  await Promise.all([upload, resigned]);
  await rig.lead(0, 1);
  await held;
  t.same([(await get(follower, 'slow')).length, (await get(follower, 'held')).length], [200_000, 500_000]);
});

test('an upload in progress puts a handover off, and other requests are served meanwhile', async (t, rig, follower) => {
  const Body = new PassThrough();
  const upload = follower.s3.putObject({ Bucket, Key: 'slow', Body, ContentLength: 200_000 });
  Body.write(bytesOf(100_000));
  await until(() => rig.partition(0).server?.load.requests === 1);
  let mayHandOver = false;
  const outlasted = rig
    .partition(0)
    .front?.outlastSlowWrites()
    .then(() => (mayHandOver = true));
  await follower.s3.putObject({ Bucket, Key: 'quick', Body: 'quick' });
  t.equal(mayHandOver, false);
  Body.end(bytesOf(100_000));
  await upload;
  t.equal(await outlasted, true);
});

test('after the failure of a leader, a read continues and a write is not repeated', async (t, rig, follower) => {
  const content = bytesOf(1_000_000);
  const Body = Buffer.concat(Array.from({ length: 30 }, (_, index) => content.subarray(index)));
  await follower.s3.putObject({ Bucket, Key: 'a', Body });
  const download = (await follower.s3.getObject({ Bucket, Key: 'a' })).Body as Readable;
  let makeDurable = (): void => undefined;
  rig.partition(0).durable = new Promise((resolve) => (makeDurable = resolve));
  const write = follower.s3.putObject({ Bucket, Key: 'b', Body: 'b' });
  const read = get(follower, 'a');
  await until(() => rig.partition(0).server?.load.requests === 3);
  follower.peers.isCurrent = (socket) => !socket.destroy().destroyed;
  await t.rejects(write, { Code: 'ServiceUnavailable', message: /may have taken effect/ });
  Reflect.deleteProperty(follower.peers, 'isCurrent');
  makeDurable();
  t.ok((await read).equals(Body));
  t.ok(Buffer.concat((await download.toArray()) as Buffer[]).equals(Body));
});

test('a request is held for a bounded time, and the error names the cause', async (t, rig, follower) => {
  await rig.resign(0);
  const jumping = setInterval(() => (rig.clock.jumpedMs += 5000), 5);
  t.teardown(() => clearInterval(jumping));
  const put = (): Promise<unknown> => follower.s3.putObject({ Bucket, Key: 'a', Body: 'a' });
  await t.rejects(put(), { Code: 'ServiceUnavailable', message: /partition 0 has no leader/ });
  rig.view.whyLeaderless = () => etcdFailure('http://192.0.2.1', 'etcdserver: mvcc: database space exceeded');
  await t.rejects(put(), {
    Code: 'ServiceUnavailable',
    message: /: etcd has used up its quota \(NOSPACE\), and refuses changes\.$/,
  });
  for (const [reason, message] of [
    ['connect ECONNREFUSED', /: a node cannot reach a majority of the members of etcd\.$/],
    ['authentication failed, invalid user ID or password', /: etcd refuses a node's user or password\.$/],
    ['certificate has expired', /: a certificate for the connection to etcd is not valid\.$/],
  ] as const) {
    rig.view.failure = etcdFailure('http://192.0.2.1', reason);
    await t.rejects(put(), { Code: 'ServiceUnavailable', message });
  }
});

test(
  'a client that reads only after its large upload learns of an outage',
  async (t, rig, follower) => {
    await rig.resign(0);
    const body = Buffer.alloc(64 * 2 ** 20);
    const connection = await raw(follower, `PUT /${Bucket}/a HTTP/1.1\r\nContent-Length: ${body.length}\r\n\r\n`);
    const sent = new Promise((resolve) => connection.socket.write(body, resolve));
    const jumping = setInterval(() => (rig.clock.jumpedMs += 5000), 5);
    const answer = await connection.receive(/<\/Error>/).finally(() => clearInterval(jumping));
    t.match(answer, /^HTTP\/1.1 503[^]*has no leader/);
    await sent;
    t.equal(connection.socket.errored, null, 'the router takes the rest of the body');
    t.equal(follower.router.load.refusals.address_failures, 0, "and does not count it against the client's address");
  },
  { router: { limits: { address_failures: 2 } } },
);

test(
  'strangers neither take the places of known clients nor fail without delay',
  async (t, rig, follower) => {
    await rig.resign(0);
    const waiting = await Promise.all([1, 2, 3].map(() => raw(follower, `GET /${Bucket}/a HTTP/1.1\r\n\r\n`)));
    await until(() => waiting.some(({ text }) => text.includes('SlowDown')));
    const known = follower.s3.headBucket({ Bucket });
    await rig.lead(0, 0);
    await t.resolves(known);
    await until(() => waiting.every(({ text }) => text.endsWith('</Error>')));
    const form = `POST /${Bucket} HTTP/1.1\r\nExpect: 100-continue\r\nContent-Type: multipart/form-data; boundary=b\r\nContent-Length: 999\r\n\r\n`;
    const slow = await Promise.all([1, 2].map(() => raw(follower, form)));
    for (const connection of slow) await connection.receive(/Continue/);
    await t.resolves(rig.client(follower.router, KEY).headBucket({ Bucket }), 'a new client replaces a slow form');
    for (const { socket } of slow) socket.destroy();
    for (let count = 0; count < 1000 && follower.router.load.refusals.address_failures === 0; count++) {
      await statusOf(follower, '');
    }
    t.ok(follower.router.load.refusals.address_failures > 0);
  },
  { router: { limits: { requests: 2, address_failures: 2 } } },
);
