/** Which settings of a bucket endanger a backup. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { LifecycleRule } from '@aws-sdk/client-s3';
import t from 'tap';
import { type BucketSettings, risksOf } from '../../../../src/data/disk/s3/backup-risks.js';
import { connectS3 } from '../../../../src/data/disk/s3/connect.js';

process.env.AWS_EC2_METADATA_DISABLED = 'true';

t.test('dangers are certain, and hidden settings are unknown', async (t) => {
  const none = { isVersioned: false, rules: undefined, lock: undefined, tiering: undefined, sample: undefined };
  const rule = (fields: Partial<LifecycleRule>) => ({ rules: [{ Status: 'Enabled' as const, ...fields }] });
  const Expiration = { Days: 30 };
  const noncurrent = rule({ NoncurrentVersionExpiration: { NoncurrentDays: 1 } });
  const lock = { ObjectLockEnabled: 'Enabled', Rule: { DefaultRetention: { Days: 1 } } } as const;
  const cases: [Partial<BucketSettings>, ...certain: boolean[]][] = [
    [{}],
    [rule({ Expiration }), true],
    [rule({ Expiration, Filter: { Prefix: 'nas/packs/0' } }), true],
    [rule({ Expiration, Filter: { Prefix: 'nas/tmp/' } })],
    [rule({ Expiration, Filter: { Tag: { Key: 'a', Value: 'b' } } })],
    [rule({ Expiration, Status: 'Disabled' })],
    [rule({ Expiration: { ExpiredObjectDeleteMarker: true } })],
    [rule({ Transitions: [{ StorageClass: 'DEEP_ARCHIVE' }] }), true],
    [rule({ Transitions: [{ StorageClass: 'GLACIER_IR' }] })],
    [noncurrent],
    [{ ...noncurrent, isVersioned: true }, false],
    [{ ...noncurrent, isVersioned: true, lock }],
    [{ tiering: [{ Id: 'cold', Status: 'Enabled', Tierings: [] }] }, true],
    [{ rules: 'unknown', tiering: 'unknown', lock: 'unknown' }, false, false, false],
    [{ rules: 'unknown', sample: { Expiration: 'expiry-date="…", rule-id="month"' } }, true],
    [{ lock: 'unknown', sample: { ObjectLockMode: 'COMPLIANCE' } }, true],
    [{ lock, isVersioned: 'unknown' }, true],
    [{ lock: { ObjectLockEnabled: 'Enabled' } }, false],
  ];
  for (const [settings, ...certain] of cases) {
    t.same(
      risksOf({ ...none, ...settings }, 'nas/').map(({ isCertain }) => isCertain),
      certain,
      JSON.stringify(settings),
    );
  }
});

t.test("a store's refusals and listings", async (t) => {
  let status = 403;
  let code = 'AccessDenied';
  const entry = (key: string, more: string): string =>
    `<Contents><Key>${key}</Key><LastModified>1970-01-01T00:00:05Z</LastModified><StorageClass>GLACIER</StorageClass>${more}</Contents>`;
  const server = createServer(({ url = '', headers }, response) => {
    const restored = '<RestoreStatus><RestoreExpiryDate>2100-01-01T00:00:00Z</RestoreExpiryDate></RestoreStatus>';
    const entries = entry('a', '') + entry('b', 'x-amz-optional-object-attributes' in headers ? restored : '');
    if (url.includes('list-type')) {
      response.end(`<ListBucketResult><IsTruncated>false</IsTruncated>${entries}</ListBucketResult>`);
    } else {
      response.writeHead(status).end(`<Error><Code>${code}</Code></Error>`);
    }
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const address = `s3://bucket?endpoint=http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const client = await connectS3(address, undefined, { accessKeyId: 'dummy', secretAccessKey: 'dummy' });
  t.teardown(() => [client, server].forEach((each) => void each.close()));
  t.match(
    await client.risks?.(),
    [/lifecycle/, /Object Lock/].map((message) => ({ isCertain: false, message })),
  );
  status = 501;
  code = 'NotImplemented';
  t.same(await client.risks?.(), []);
  t.match((await client.list({ prefix: '' })).objects, [{ modifiedMs: 5000, isArchived: true }, { isArchived: false }]);
});
