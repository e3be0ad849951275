/** Sends events to a real webhook and to a real NATS server. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFile } from 'node:fs/promises';
import { createServer, type IncomingHttpHeaders, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { jetstreamManager } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';
import t, { type Test } from 'tap';
import { describeAccess, type TargetAccess } from '../../../src/copies/targets/access.js';
import { SILENCE_MS } from '../../../src/copies/targets/limits.js';
import { WebhookSender } from '../../../src/copies/targets/webhook.js';
import { ManualClock } from '../../data/disk/manual-clock.js';
import { until } from '../../frontend/s3/server-rig.js';
import { BucketRig, md5 } from '../../engine/objects/fixture.js';
import { everything } from '../../engine/objects/outbox/rig.js';
import { addTarget, isDrained, natsServer, serviceOf } from './rig.js';

async function open(t: Test, access: TargetAccess) {
  const objects = await BucketRig.open(t);
  const service = serviceOf(t, objects);
  await addTarget(service, 'hook', access);
  await objects.store.outbox.setRules(objects.bucket, () => ({ notification: [everything] }));
  await service.start();
  const failure = async (): Promise<string | undefined> => (await service.reports())[0]?.failure?.message;
  return { objects, service, failure, fails: () => until(async () => (await failure()) !== undefined) };
}

t.test('a webhook gets the JSON of Amazon S3, and a redirection is a failure', async (t) => {
  const received: { url: string | undefined; headers: IncomingHttpHeaders; body: unknown }[] = [];
  const server = createServer((request, response) => {
    void request.toArray().then((pieces) => {
      received.push({
        url: request.url,
        headers: request.headers,
        body: JSON.parse(Buffer.concat(pieces as Buffer[]).toString()),
      });
      response.writeHead(received.length === 1 ? 307 : 204, { location: '/elsewhere' }).end();
    });
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.teardown(() => server.close());
  const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const { objects, service } = await open(t, { kind: 'webhook', url: `${origin}/secret?key=1`, token: 'word' });
  await objects.put('a b/é+.txt', 'hello', { cause: { user: 'ann', address: '192.0.2.1', requestId: 'R1' } });
  await until(() => isDrained(service));
  t.same(
    received.map(({ url, headers }) => [url, headers.authorization]),
    Array(2).fill(['/secret?key=1', 'Bearer word']),
  );
  const object = { key: 'a+b/%C3%A9%2B.txt', size: 5, eTag: md5(Buffer.from('hello')), sequencer: /^[\dA-F]{16}$/ };
  const s3 = {
    s3SchemaVersion: '1.0',
    configurationId: 'rule-1',
    bucket: { name: 'photos', arn: 'arn:aws:s3:::photos' },
    object,
  };
  const record = {
    eventVersion: '2.1',
    eventSource: 'aws:s3',
    eventName: /^ObjectCreated:Put$/,
    userIdentity: { principalId: 'ann' },
    s3,
  };
  t.match(received[1]?.body, { EventName: 's3:ObjectCreated:Put', Key: 'photos/a b/é+.txt', Records: [record] });
  t.notMatch(JSON.stringify(await service.reports()), /secret|word/);
});

t.test('a webhook may hang, trickle, or close a connection that is used again', async (t) => {
  const answers: ((response: ServerResponse) => unknown)[] = [
    (response) => response.end(),
    (response) => response.destroy(),
    (response) => response.end(),
    () => clock.advance(SILENCE_MS),
    (response) => response.write('the answer never ends', () => void clock.advance(SILENCE_MS)),
  ];
  const server = createServer((request, response) =>
    request.resume().on('end', () => answers.shift()?.(response)),
  ).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const clock = new ManualClock();
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const sender = new WebhookSender({ kind: 'webhook', url }, undefined, clock, () => '');
  t.teardown(() => server.close().closeAllConnections());
  await sender.test('{}');
  await t.resolves(sender.test('{}'), 'the request is repeated at once on a new connection');
  await t.rejects(sender.test('{}'), /did not answer within 30 seconds/);
  await t.resolves(sender.test('{}'), 'the status confirms the event');
  t.equal(answers.length, 0);
});

t.test('the definition of a target is checked, and no message repeats it', async (t) => {
  for (const access of [
    { kind: 'webhook', url: 'file:///secret' },
    { kind: 'webhook', url: 'http://secret:%ff@example.com' },
    { kind: 'webhook', url: 'http://example.com', token: 'secret\nline' },
    { kind: 'webhook', url: 'http://example.com', subject: 'secret' },
    { kind: 'nats', url: 'nats://example.com', subject: 'secret.*' },
    { kind: 's3', url: 's3://bucket?endpoint=http://a:secret@example.com' },
  ] as const) {
    t.throws(() => describeAccess(access), { code: 'EINVAL', message: /^(?!.*secret)/ }, access.url);
  }
  t.equal(describeAccess({ kind: 'nats', url: 'ann:secret@broker:4222' }).address, 'nats://broker:4222/ostraka.events');
});

t.test('NATS', async (t) => {
  const folder = t.testdir();
  const users = '[{user: ann, password: pw}, {user: bob, password: pw, permissions: {publish: {deny: ">"}}}]';
  await writeFile(
    join(folder, 'conf'),
    `listen: "127.0.0.1:-1"\njetstream {store_dir: "${folder}"}\nauthorization {users: ${users}}\n`,
  );
  const server = spawn(natsServer, ['-c', join(folder, 'conf')]);
  let output = '';
  server.stderr.on('data', (data: Buffer) => (output += data.toString()));
  const ended = once(server, 'exit');
  t.teardown(async () => {
    server.kill('SIGKILL');
    await ended;
  });
  await Promise.race([until(() => output.includes('Server is ready')), ended]);
  const host = /client connections on (\S+)/.exec(output)?.[1] ?? '';
  const reader = await connect({ servers: host, user: 'ann', pass: 'pw', reconnect: false });
  t.teardown(() => reader.close());

  await t.test('a forbidden subject keeps the event, and a subscriber gets it later', async (t) => {
    const keys: unknown[] = [];
    reader.subscribe('photos.changes', {
      callback: (_, message) => void keys.push(message.json<{ Key: string }>().Key),
    });
    await reader.flush();
    const { objects, service, failure, fails } = await open(t, {
      kind: 'nats',
      url: `nats://bob:pw@${host}/photos.changes`,
    });
    await objects.put('a');
    await fails();
    t.match(await failure(), /permissions violation/i);
    await addTarget(service, 'hook', { kind: 'nats', url: host, token: 'ann:pw', subject: 'photos.changes' });
    await until(() => isDrained(service));
    await reader.flush();
    t.same(keys, ['photos/a']);
  });

  await t.test('with JetStream, an event waits until a stream has it', async (t) => {
    const { objects, service, failure, fails } = await open(t, {
      kind: 'nats',
      url: host,
      token: 'ann:pw',
      jetstream: true,
    });
    for (const key of 'abc') await objects.put(key);
    await fails();
    t.match(await failure(), /no NATS stream/);
    const { streams } = await jetstreamManager(reader);
    await streams.add({ name: 'events', subjects: ['ostraka.events'] });
    await until(() => isDrained(service));
    t.equal((await streams.info('events')).state.messages, 3);
  });
});
