/** Delivers events and copies from both partitions of a cluster, across a change of leader and a killed leader. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import * as s3 from '@aws-sdk/client-s3';
import t from 'tap';
import type { TargetReport } from '../../../src/copies/targets/target-report.js';
import type { NewKeyReport } from '../../../src/admin/accounts/reports.js';
import { must } from '../../../src/base/assert.js';
import { killAllIn, TestStore } from '../../data/disk/s3/test-store.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { CLUSTER, FIRST, loopbackCluster } from '../../support/cluster/loopback-cluster.js';
import { until } from '../../support/pool.js';
import { lacksS3Program } from '../../support/s3-programs.js';
import { areDrained, contents, Hook, LIMIT_MS, listing, Load, mcEnvironment, watch } from './rig.js';

const BUCKETS = ['first', 'second'];
const skip = lacksEtcd() || lacksS3Program('minio') || lacksS3Program('mc');

await t.test('targets in a cluster', { skip, timeout: 1_200_000 }, async (t) => {
  const [{ nodes }, far, hook] = await Promise.all([
    loopbackCluster(t, 2, ['--partitions', '2', '--lease', '20']),
    TestStore.create(t, { kind: 'minio' }),
    Hook.start(t),
  ]);
  const one = must(nodes[0], 'it has joined');
  const two = must(nodes[1], 'it has joined');
  await Promise.all([one.lead(0), one.lead(1)]);
  const key = await two.json<NewKeyReport>('key', 'create', CLUSTER, 'admin', '--admin');
  const credentials = { accessKeyId: key.access_key, secretAccessKey: key.secret_key };
  const settings = { region: 'us-east-1', forcePathStyle: true, maxAttempts: 1, defaultsMode: 'legacy' } as const;
  const client = new s3.S3({ ...settings, endpoint: two.endpoint, credentials: { ...credentials } });
  t.teardown(() => client.destroy());
  await two.ostraka(['target', 'add', CLUSTER, 'hook', '--webhook', hook.url]);
  for (const Bucket of BUCKETS) {
    const versioned = { Bucket, ObjectLockEnabledForBucket: true };
    await client.createBucket(versioned);
    await far.withClient((theirs) => theirs.send(new s3.CreateBucketCommand(versioned)));
    const address = `s3://${Bucket}?endpoint=${far.endpoint}&profile=${far.profile}`;
    await two.ostraka(['target', 'add', CLUSTER, Bucket, '--s3', address, '--bucket', Bucket]);
    await two.ostraka(['replication', 'add', CLUSTER, Bucket, Bucket]);
    const QueueConfigurations = [
      { QueueArn: 'arn:ostraka:sqs::hook', Events: ['s3:ObjectCreated:*' as const, 's3:ObjectRemoved:*' as const] },
    ];
    await client.putBucketNotificationConfiguration({ Bucket, NotificationConfiguration: { QueueConfigurations } });
  }
  const hears = watch(t, mcEnvironment(far.folder, two.endpoint, credentials), 'pool/second');
  const isHeard = (Key: string): Promise<void> =>
    hears(Key, () => client.putObject({ Bucket: 'second', Key, Body: Key }));
  await isHeard('through-a-follower');

  const load = new Load();
  const under = async (fault: () => Promise<unknown>): Promise<void> => {
    const writing = Promise.all(BUCKETS.map((bucket) => load.run(client, bucket)));
    await load.advance();
    await fault();
    load.stop();
    await writing;
  };
  hook.isDown = true;
  await under(() => two.lead(1));
  await isHeard('after-a-move');
  t.match(
    (await two.ostraka(['cluster', 'status', CLUSTER])).stdout,
    /near, hook: \d+ changes wait[^]*near\.1, hook: \d+ changes wait/,
  );
  await one.lead(1);
  hook.isDown = false;
  await under(() => killAllIn(one.folder));
  await Promise.all([two.leads(0), two.leads(1)]);
  await isHeard('after-a-death');
  await until(
    'the backlogs are empty',
    async () => areDrained(await two.json<TargetReport[]>('target', 'list', CLUSTER)),
    LIMIT_MS,
  );
  load.check(t, hook);
  for (const bucket of BUCKETS) {
    t.same(hook.mirror(bucket), await listing(client, bucket));
    t.same(await far.withClient((theirs) => contents(theirs, bucket)), await contents(client, bucket));
  }
  t.match(await two.ostraka(['target', 'remove', CLUSTER, 'hook'], true), { stderr: /used by first.*second/ });
  await two.ostraka(['target', 'remove', CLUSTER, 'hook', '--force']);
  t.match(await two.json('target', 'list', CLUSTER), { length: 2 });
  await writeFile(join(far.folder, 'key'), 'the key of the backup under test', { mode: 0o600 });
  const backup = [
    'backup',
    'add',
    FIRST,
    'vault',
    '--to',
    far.address('vault'),
    '--backup-key-file',
    join(far.folder, 'key'),
  ];
  t.match(
    await two.ostraka(backup, true),
    { code: 0 },
    'the member in etcd is no obstacle to a backup in a store either',
  );
  t.notMatch(await two.logs(), /internal error/);
});
