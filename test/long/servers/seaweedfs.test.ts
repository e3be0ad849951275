/** Runs migration, replication and backup against SeaweedFS. */
import * as s3 from '@aws-sdk/client-s3';
import t from 'tap';
import { systemClock } from '../../../src/base/async/clock.js';
import { sourceKeys, withCurrentLast } from '../../../src/copies/migration/listings.js';
import { Source } from '../../../src/copies/migration/source.js';
import { lacksS3Program } from '../../support/s3-programs.js';
import { startSeaweedfs } from './servers.js';
import { runSuite } from './suite.js';

t.test('SeaweedFS', { skip: lacksS3Program('weed'), timeout: 900_000 }, async (t) => {
  const { endpoint, credentials } = await startSeaweedfs(t);
  await runSuite(t, { endpoint, credentials });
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
    const source = await Source.open({ from: endpoint, credentials }, systemClock, abort.signal);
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
