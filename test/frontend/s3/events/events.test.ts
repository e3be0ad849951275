/** Sets notification and replication configurations through the S3 API, and listens for events. */
import * as s3 from '@aws-sdk/client-s3';
import t, { type Test } from 'tap';
import type { TargetRow } from '../../../../src/engine/namespace/api/outbox.js';
import { KEY, ServerRig, USER } from '../server-rig.js';

const Bucket = 'photos';

async function open(t: Test): Promise<ServerRig> {
  const rig = await ServerRig.open(t);
  const unused = { address: '', access: '', generation: '', buckets: [], dropped: 0, failed: 0, backlogMax: 100 };
  const targets: TargetRow[] = [
    { ...unused, name: 'hook', kind: 'webhook' },
    { ...unused, name: 'far', kind: 's3', destination: 'copy' },
    { ...unused, name: 'private', kind: 'webhook', buckets: ['other'] },
  ];
  for (const target of targets) await rig.objects.pool.namespace.outbox.delivery.define(target.name, () => target);
  return rig;
}

t.test('a notification configuration reads back as it was set, and its events name the request', async (t) => {
  const { client, objects } = await open(t);
  const put = (NotificationConfiguration: s3.NotificationConfiguration) =>
    client.send(new s3.PutBucketNotificationConfigurationCommand({ Bucket, NotificationConfiguration }));
  const Filter = { Key: { FilterRules: [{ Name: 'suffix' as const, Value: '<.jpg' }] } };
  const wanted: s3.NotificationConfiguration = {
    QueueConfigurations: [
      { Id: 'q', QueueArn: 'arn:ostraka:sqs::hook', Events: ['s3:ObjectCreated:*', 's3:ObjectTagging:*'] },
    ],
    TopicConfigurations: [{ Id: 't', TopicArn: 'arn:minio:sqs::hook:webhook', Events: ['s3:ObjectRemoved:*'], Filter }],
    LambdaFunctionConfigurations: [
      { Id: 'l', LambdaFunctionArn: 'arn:aws:lambda:eu-west-1:123:function:hook', Events: ['s3:Replication:*'] },
    ],
  };
  await put(wanted);
  const found = await client.send(new s3.GetBucketNotificationConfigurationCommand({ Bucket }));
  t.same(found, { ...wanted, $metadata: found.$metadata });
  for (const QueueArn of [
    'http://127.0.0.1:1/',
    'arn:ostraka:sqs::none',
    'arn:ostraka:sqs::far',
    'arn:ostraka:sqs::private',
  ]) {
    await t.rejects(
      put({ QueueConfigurations: [{ QueueArn, Events: ['s3:ObjectCreated:*'] }] }),
      { name: 'InvalidArgument' },
      QueueArn,
    );
  }

  const { $metadata } = await client.send(new s3.PutObjectCommand({ Bucket, Key: 'a', Body: 'a' }));
  await client.send(new s3.CopyObjectCommand({ Bucket, Key: '<.jpg', CopySource: 'photos/a' }));
  await client.send(new s3.DeleteObjectTaggingCommand({ Bucket, Key: 'a' }));
  await client.send(
    new s3.DeleteObjectsCommand({ Bucket, Delete: { Objects: [{ Key: 'a' }, { Key: '<.jpg' }, { Key: 'no<.jpg' }] } }),
  );
  const events = (await objects.pool.namespace.outbox.delivery.read('hook', 0, 100)).map(({ event }) => event);
  t.same(
    events.map((event) => `${event?.rule} ${event?.name} ${event?.key}`),
    ['q ObjectCreated:Put a', 'q ObjectCreated:Copy <.jpg', 'q ObjectTagging:Delete a', 't ObjectRemoved:Delete <.jpg'],
  );
  t.match(events[0], { user: 'main', address: '127.0.0.1', requestId: $metadata.requestId });
  await put({});
  t.equal(objects.store.buckets.get(Bucket)?.settings.size, 0);
});

t.test('a replication configuration needs versioning and a target, and a replica needs its permission', async (t) => {
  const rig = await open(t);
  const { client, objects } = rig;
  const rule: s3.ReplicationRule = {
    ID: 'tagged',
    Priority: 2,
    Status: 'Enabled',
    Filter: { And: { Prefix: 'p', Tags: [{ Key: 'k', Value: 'v' }] } },
    ExistingObjectReplication: { Status: 'Disabled' },
    Destination: { Bucket: 'arn:aws:s3:::copy', StorageClass: 'GLACIER' },
    DeleteMarkerReplication: { Status: 'Disabled' },
  };
  const put = (...Rules: s3.ReplicationRule[]) =>
    client.send(new s3.PutBucketReplicationCommand({ Bucket, ReplicationConfiguration: { Role: 'role', Rules } }));
  const get = () => client.send(new s3.GetBucketReplicationCommand({ Bucket }));
  await t.rejects(put(rule), { name: 'InvalidRequest' });
  await objects.store.buckets.setVersioning(objects.bucket, { state: 'enabled' });
  for (const name of ['arn:aws:s3:::elsewhere', 'arn:ostraka:sqs::hook', 'https://example.com/copy']) {
    await t.rejects(put({ ...rule, Destination: { Bucket: name } }), { name: 'InvalidArgument' }, name);
  }
  await t.rejects(put({ ...rule, DeleteMarkerReplication: { Status: 'Enabled' } }), { name: 'InvalidArgument' });
  await put(rule);
  t.same((await get()).ReplicationConfiguration, { Role: 'role', Rules: [rule] });

  const status = async (key: string, headers: Record<string, string>): Promise<unknown> => {
    const { outcome } = await rig.signed('PUT', `/photos/${key}`, headers, 'x');
    return outcome === 200 ? (await rig.signed('HEAD', `/photos/${key}`)).headers['x-amz-replication-status'] : outcome;
  };
  const tagged = { 'x-amz-tagging': 'k=v' };
  const replica = { 'x-amz-tagging': 'k=v', 'x-amz-replication-status': 'REPLICA' };
  t.same(
    [await status('p1', tagged), await status('p2', {}), await status('q', tagged)],
    ['PENDING', undefined, undefined],
  );
  t.equal(await status('p3', replica), 'REPLICA');
  await objects.store.accounts.edit((accounts) => accounts.putUser({ ...USER, policies: ['read-write'] }));
  t.equal(await status('p4', replica), 'AccessDenied');
  await objects.store.accounts.edit((accounts) => accounts.putUser(USER));
  await client.send(new s3.DeleteBucketReplicationCommand({ Bucket }));
  await t.rejects(get(), { name: 'ReplicationConfigurationNotFoundError' });
});

t.test('a listener gets the events that it selects, until its key is revoked', async (t) => {
  const rig = await ServerRig.open(t);
  const { objects, clock } = rig;
  t.equal((await rig.signed('GET', '/photos?events=nonsense')).outcome, 'InvalidArgument');
  t.equal((await rig.send('GET', '/photos?events=s3%3A%2A')).outcome, 'AccessDenied');
  t.equal((await rig.signed('GET', '/?events=s3%3A%2A')).outcome, 'AccessDenied');
  const connection = await rig.connect();
  connection.socket.write(
    rig.head('GET', '/photos?events=s3%3AObjectCreated%3A%2A&events=s3%3AObjectRemoved%3A%2A&prefix=a'),
  );
  t.notMatch(await connection.receive(/"Records":null/), /content-length|transfer-encoding/i);
  for (const key of ['a b', 'other']) await objects.put(key);
  await objects.store.delete(objects.bucket, 'a b');
  await clock.advance(1000);
  await connection.receive(/ObjectRemoved.*\n/);
  await objects.store.accounts.edit((accounts) => accounts.deleteKey(KEY.id));
  await objects.put('a later one');
  await clock.advance(1000);
  await connection.closed;
  const events = [...connection.text.matchAll(/"eventName":"([^"]*)".*"key":"([^"]*)"/g)].map(
    ([, name, key]) => `${name} ${key}`,
  );
  t.same(events, ['s3:ObjectCreated:Put a b', 's3:ObjectRemoved:Delete a b']);
});
