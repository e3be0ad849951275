/** Runs migration, replication and backup against SeaweedFS. */
import * as s3 from '@aws-sdk/client-s3';
import t from 'tap';
import { systemClock } from '../../../src/base/async/clock.js';
import { sourceKeys, withCurrentLast } from '../../../src/copies/migration/listings.js';
import { MigrationSource } from '../../../src/copies/migration/source.js';
import { migrate } from '../../copies/migration/support.js';
import { S3Pool } from '../../support/s3-pool.js';
import { lacksS3Program } from '../../support/s3-programs.js';
import { startSeaweedfs } from './servers.js';
import { runSuite } from './suite.js';

t.test('SeaweedFS', { skip: lacksS3Program('weed'), timeout: 900_000 }, async (t) => {
  const { endpoint, credentials } = await startSeaweedfs(t);
  await runSuite(t, { endpoint, credentials });
  await t.test('an object that is also a prefix is copied', async (t) => {
    const ours = await S3Pool.create(t, { disks: 3 });
    const theirs = ours.clientFor(
      { ...credentials },
      { endpoint, maxAttempts: 8, requestChecksumCalculation: 'WHEN_REQUIRED' },
    );
    const objects = Object.entries({
      logs: 'summary',
      'logs.txt': 'text',
      'logs/today': 'lines',
      typed: 'a',
      'typed/b': 'b',
    });
    for (const Bucket of ['flat', 'versioned']) {
      await theirs.send(new s3.CreateBucketCommand({ Bucket }));
      for (const [Key, Body] of objects) {
        // SeaweedFS lists such an object only if it has a type.
        const ContentType = Key === 'typed' ? 'text/plain' : undefined;
        await theirs.send(new s3.PutObjectCommand({ Bucket, Key, Body, ContentType }));
      }
      if (Bucket === 'versioned') {
        await theirs.send(
          new s3.PutBucketVersioningCommand({ Bucket, VersioningConfiguration: { Status: 'Enabled' } }),
        );
      }
      for (const more of [[], ['--delete']]) {
        const { code, problems } = await migrate(ours.pool, endpoint, credentials, '--bucket', Bucket, ...more);
        t.same([code, problems], [0, []]);
      }
      for (const [Key, text] of objects) {
        const { Body } = await ours.client.send(new s3.GetObjectCommand({ Bucket, Key }));
        t.equal(await Body?.transformToString(), text);
      }
    }
  });
  await t.test('each version is listed once, wherever a page ends', async (t) => {
    const client = new s3.S3Client({ endpoint, credentials, region: 'us-east-1', forcePathStyle: true });
    const Bucket = 'pages';
    const abort = new AbortController();
    t.teardown(() => {
      abort.abort();
      client.destroy();
    });
    await client.send(new s3.CreateBucketCommand({ Bucket }));
    const keys =
      'a m-1 a a a-1 a-2 a.txt m-1 m-1 m-2 m-x-y m-x/1 m-x/2 m.d/1 m/1 m/1 m/1-a m/2 m/s.t m/s/1 m/s/2 z'.split(' ');
    for (const [at, Key] of keys.entries()) {
      if (at === 2) {
        await client.send(
          new s3.PutBucketVersioningCommand({ Bucket, VersioningConfiguration: { Status: 'Enabled' } }),
        );
      }
      await client.send(new s3.PutObjectCommand({ Bucket, Key, Body: Buffer.alloc(at + 1) }));
    }
    const source = await MigrationSource.open({ from: endpoint, credentials }, systemClock, abort.signal);
    const from = { source, name: Bucket, isVersioned: true };
    const expected = [...new Set(keys)].map(
      (key) => `${key}: ${keys.flatMap((each, at) => (each === key ? at + 1 : [])).join()}`,
    );
    for (let length = 1; length <= keys.length; length++) {
      const found: string[] = [];
      for await (const batch of sourceKeys(from, { 'max-keys': String(length) })) {
        for (const { key, there } of batch) {
          found.push(`${key}: ${(await withCurrentLast(from, there)).map(({ size }) => size).join()}`);
        }
      }
      t.strictSame(found.sort(), expected.sort(), `pages of ${length}`);
    }
  });
});
