/** Tests how the S3 API stores and validates lifecycle rules, and announces their effect. */
import t from 'tap';
import type { LifecycleRule } from '@aws-sdk/client-s3';
import { AccessRig, sendRaw } from '../access/fixture.js';
import { Bucket, codeOf } from '../operations/fixture.js';

const rig = await AccessRig.open(t, { limits: { failures: 1_000_000 } });
const s3 = await rig.user('main', 'own-buckets');
const put = (...Rules: object[]): Promise<unknown> =>
  s3.putBucketLifecycleConfiguration({
    Bucket,
    LifecycleConfiguration: { Rules: Rules.map((rule) => ({ Status: 'Enabled', ...rule })) },
  });

t.test('rules come back as they were given', async (t) => {
  t.equal(await codeOf(s3.getBucketLifecycleConfiguration({ Bucket })), 'NoSuchLifecycleConfiguration');
  const Rules: LifecycleRule[] = [
    { ID: '<&> ü', Status: 'Disabled', Prefix: 'a&b/', Expiration: { Date: new Date('2031-05-17') } },
    {
      ID: 'b',
      Status: 'Enabled',
      Filter: {},
      Expiration: { ExpiredObjectDeleteMarker: true },
      AbortIncompleteMultipartUpload: { DaysAfterInitiation: 2 },
    },
    {
      ID: 'c',
      Status: 'Enabled',
      Filter: { And: { Prefix: '7', ObjectSizeGreaterThan: 5, Tags: ['a', 'b'].map((Key) => ({ Key, Value: '1' })) } },
      Transitions: [{ Days: 0, StorageClass: 'STANDARD' as 'GLACIER' }],
      NoncurrentVersionExpiration: { NoncurrentDays: 3, NewerNoncurrentVersions: 2 },
    },
  ];
  await put(...Rules);
  t.same((await s3.getBucketLifecycleConfiguration({ Bucket })).Rules, Rules);
  await put({ Expiration: { Days: 1 } }, { ID: 'rule-1', Expiration: { Days: 2 } });
  t.match((await s3.getBucketLifecycleConfiguration({ Bucket })).Rules, [{ ID: 'rule-2' }, { ID: 'rule-1' }]);
  await s3.deleteBucketLifecycle({ Bucket });
  t.equal(await codeOf(s3.getBucketLifecycleConfiguration({ Bucket })), 'NoSuchLifecycleConfiguration');
});

t.test('a rule that is not understood is refused', async (t) => {
  const Expiration = { Days: 1 };
  const Tag = { Key: 'a', Value: 'b' };
  for (const rule of [
    {},
    { Expiration: {} },
    { Expiration: { Days: 0 } },
    { Expiration: { Days: 1, Date: new Date(0) } },
    { Expiration: { Date: new Date('2031-05-17T01:00:00Z') } },
    { Expiration: { Days: 1, ExpiredObjectDeleteMarker: true } },
    { NoncurrentVersionExpiration: {} },
    { NoncurrentVersionExpiration: { NoncurrentDays: 1, NewerNoncurrentVersions: 101 } },
    { Expiration, ID: 'x'.repeat(256) },
    { Expiration, Prefix: 'a', Filter: { Prefix: 'b' } },
    { Expiration, Filter: { Prefix: 'a', Tag } },
    { Expiration, Filter: { And: { Tags: [Tag, Tag] } } },
    { Expiration, Filter: { And: { ObjectSizeGreaterThan: 9, ObjectSizeLessThan: 9 } } },
    { AbortIncompleteMultipartUpload: { DaysAfterInitiation: 1 }, Filter: { Tag } },
  ]) {
    t.equal(await codeOf(put(rule)), 'InvalidArgument', JSON.stringify(rule).slice(0, 99));
  }
  t.equal(await codeOf(put({ ID: 'a', Expiration }, { ID: 'a', Expiration })), 'InvalidArgument');
  t.equal(await codeOf(put({ Transitions: [{ Days: 1, StorageClass: 'GLACIER' }] })), 'InvalidStorageClass');
  // Each of these would select every object if it were skipped.
  for (const filter of [
    '<Filter>logs/</Filter>',
    '<Filter><Suffix>a</Suffix></Filter>',
    '<Fliter/>',
    '<Prefix><a/></Prefix>',
    '<Prefix/><Prefix>a</Prefix>',
    '<__proto__/>',
  ]) {
    const xml = `<LifecycleConfiguration><Rule><Status>Enabled</Status>${filter}<Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>`;
    t.equal(
      (await sendRaw(s3, { method: 'PUT', path: '/photos', query: { lifecycle: '' } }, xml)).outcome,
      'MalformedXML',
      filter,
    );
  }
  t.equal(await codeOf(s3.getBucketLifecycleConfiguration({ Bucket })), 'NoSuchLifecycleConfiguration');
});

t.test('responses announce an expiry and an abort', async (t) => {
  await put(
    {
      ID: 'late',
      Filter: { Prefix: 'logs/' },
      Expiration: { Date: new Date('2131-05-17') },
      AbortIncompleteMultipartUpload: { DaysAfterInitiation: 2 },
    },
    { ID: 'by tag', Filter: { Tag: { Key: 'a', Value: 'b' } }, Expiration: { Date: new Date('2130-01-01') } },
  );
  const name = { Bucket, Key: 'logs/a' };
  t.equal(
    (await s3.putObject({ ...name, Body: 'a' })).Expiration,
    'expiry-date="Thu, 17 May 2131 00:00:00 GMT", rule-id="late"',
  );
  await s3.putObjectTagging({ ...name, Tagging: { TagSet: [{ Key: 'a', Value: 'b' }] } });
  t.match((await s3.headObject(name)).Expiration, 'rule-id="by%20tag"');
  t.equal((await s3.putObject({ Bucket, Key: 'other', Body: 'a' })).Expiration, undefined);
  t.match(await s3.createMultipartUpload(name), { AbortRuleId: 'late', AbortDate: Date });
  await rig.configure('lifecycle', '{');
  t.equal((await s3.headObject(name)).Expiration, undefined, 'damaged rules do not hide an object');
});
