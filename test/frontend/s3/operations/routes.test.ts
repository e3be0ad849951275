/**
 * Sends random requests to the routing table. A programmer error would end the daemon, so each must succeed or be
 * refused.
 */
import t from 'tap';
import { seededRandom, systemClock, systemRandom } from '../../../../src/base/async/clock.js';
import { Authoriser } from '../../../../src/frontend/s3/access/authoriser.js';
import type { Digests, S3Request } from '../../../../src/frontend/s3/api/exchange.js';
import { route } from '../../../../src/frontend/s3/operations/router.js';
import { uploadIdText } from '../../../../src/frontend/s3/operations/uploads.js';
import { asS3Error } from '../../../../src/frontend/s3/protocol/errors.js';
import { BucketRig, md5, owner } from '../../../engine/objects/fixture.js';
import { byTier } from '../../../support/tier.js';

const CONTENT = Buffer.from('content');
const digests: Digests = { bytes: CONTENT.length, md5: md5(CONTENT), checksum: undefined };

/**
 * Each line has a method, a path with the parameters that the request needs, and the parameters and headers that it may
 * have.
 */
const SHAPES = [
  'GET / ?prefix ?max-buckets ?continuation-token',
  'GET /photos ?prefix ?delimiter ?marker ?max-keys ?encoding-type',
  'GET /photos?list-type=2 ?prefix ?delimiter ?start-after ?continuation-token ?max-keys ?encoding-type',
  'GET /photos?uploads ?prefix ?delimiter ?key-marker ?upload-id-marker ?max-uploads ?encoding-type',
  'GET /photos/KEY ?partNumber ?response-expires range if-range if-match if-modified-since x-amz-checksum-mode',
  'GET /photos/KEY?attributes x-amz-object-attributes x-amz-max-parts x-amz-part-number-marker',
  'GET /photos/KEY?uploadId=ID ?uploadId ?max-parts ?part-number-marker',
  'PUT /photos/KEY x-amz-tagging x-amz-meta-a content-encoding if-none-match if-unmodified-since x-amz-copy-source',
  'PUT /photos/KEY?uploadId=ID&partNumber=1 ?partNumber x-amz-copy-source x-amz-copy-source-range',
  'PUT /photos/KEY?tagging ?versionId',
  'PUT /photos/KEY x-amz-acl x-amz-grant-read x-amz-grant-write-acp',
  'PUT /guarded/KEY x-amz-tagging x-amz-acl x-amz-copy-source x-amz-object-lock-retain-until-date referer if-match',
  'GET /guarded ?prefix ?max-keys referer',
  'POST /photos/KEY?uploadId=ID ?uploadId x-amz-checksum-crc32 x-amz-checksum-type x-amz-mp-object-size',
  'POST /photos?delete x-amz-expected-bucket-owner',
  'DELETE /photos/KEY x-amz-if-match-size x-amz-if-match-last-modified-time',
  'GET /locked?versions ?prefix ?delimiter ?key-marker ?version-id-marker ?max-keys ?encoding-type',
  'GET /locked/KEY ?versionId',
  'PUT /locked/KEY x-amz-object-lock-mode x-amz-object-lock-retain-until-date x-amz-object-lock-legal-hold x-amz-copy-source',
  'PUT /locked/KEY?retention ?versionId x-amz-bypass-governance-retention',
  'DELETE /locked/KEY ?versionId x-amz-bypass-governance-retention',
];
const VALUES = [
  '',
  '0',
  '1',
  '-1',
  '1e9',
  '10000',
  '4294967296',
  '9007199254740991',
  '9'.repeat(400),
  '001fffffffffffff',
  'ffffffffffffffff',
  '%',
  '%ff',
  '%ED%A0%80',
  '\0',
  '/',
  '//',
  '..',
  '\xff',
  '\u{1f600}',
  'k'.repeat(3000),
  '__proto__',
  '*',
  'url',
  'null',
  'photos/a',
  'photos/%00',
  'photos/',
  'bytes=0-0',
  'bytes=7-99',
  'bytes=-9',
  'ObjectParts',
  'Sat, 01 Jan 275761 00:00:00 GMT',
  'GOVERNANCE',
  'ON',
  'true',
  '9999-12-31T23:59:59.9999Z',
  '2131-13-01T24:00:00Z',
  'locked/a?versionId=001fffffffffffff',
];

t.test('no request causes a programmer error', async (t) => {
  const { store, bucket } = await BucketRig.open(t);
  await store.buckets.create({
    name: 'locked',
    owner: 'main',
    creator: owner,
    versioning: { state: 'enabled', objectLock: true },
  });
  const user = await store.accounts.edit((edit) =>
    edit.putUser({ name: 'main', policies: ['own-buckets'], groups: [], disabled: false, ...owner }),
  );
  const environment = { region: 'us-east-1', clock: systemClock };
  const context = {
    store,
    ...environment,
    random: systemRandom,
    encrypted: true,
    authoriser: new Authoriser(store.accounts, environment),
    hashing: { digest: async () => digests },
  };
  const keys = [
    's3:RequestObjectTag/a',
    's3:x-amz-acl',
    's3:x-amz-copy-source',
    'aws:Referer',
    's3:prefix',
    's3:if-match',
  ];
  const conditions = [
    ...keys.map((key) => ({ StringLike: { [key]: '*x?${aws:Referer}' } })),
    { NumericEquals: { 's3:max-keys': 7 } },
    { NumericEquals: { 's3:object-lock-remaining-retention-days': 7 } },
    { DateEquals: { 's3:object-lock-retain-until-date': '2000-01-01' } },
  ];
  const denial = {
    Effect: 'Deny',
    Principal: '*',
    Action: 's3:*',
    Resource: ['arn:aws:s3:::guarded', 'arn:aws:s3:::guarded/*'],
  };
  const policy = JSON.stringify({
    Version: '2012-10-17',
    Statement: conditions.map((Condition) => ({ ...denial, Condition })),
  });
  await store.buckets.create({
    name: 'guarded',
    owner: 'main',
    creator: owner,
    settings: new Map([['policy', policy]]),
  });
  const random = seededRandom(38);
  const pick = (list: readonly string[]): string => list[random.below(list.length)] ?? '';
  const often = (usual: string): string => (random.below(3) > 0 ? usual : pick(VALUES));
  const newUpload = { key: 'a', initiator: 'main', metadata: new Map(), checksumAlgorithm: '', checksumType: '' };
  const succeeded = new Set<string>();
  const statuses = new Set<number>();
  let id = '';
  for (let count = 0; count < byTier(4000, 100_000); count++) {
    if (count % 50 === 0) id = uploadIdText((await store.uploads.create(bucket, newUpload)).id);
    const shape = pick(SHAPES);
    const [method = '', target = '', ...optional] = shape.split(' ');
    const url = new URL(target.replace('ID', id), 'http://127.0.0.1');
    const query = new Map(url.searchParams);
    const headers = new Map([['x-amz-object-attributes', 'ETag']]);
    for (const name of optional.filter(() => random.below(3) === 0)) {
      if (name.startsWith('?')) query.set(name.slice(1), pick(VALUES));
      else headers.set(name, Buffer.from(pick(VALUES)).toString('latin1'));
    }
    let document: string;
    if (query.has('delete')) {
      document = `<Delete><Object><Key>${often('b')}</Key><Size>${often('1')}</Size></Object></Delete>`;
    } else if (query.has('tagging')) {
      document = `<Tagging><TagSet><Tag><Key>${often('b')}</Key><Value>${often('b')}</Value></Tag></TagSet></Tagging>`;
    } else if (query.has('retention')) {
      document = `<Retention><Mode>${often('GOVERNANCE')}</Mode><RetainUntilDate>${often('9000-01-01T00:00:00Z')}</RetainUntilDate></Retention>`;
    } else {
      document = `<CompleteMultipartUpload><Part><PartNumber>${often('1')}</PartNumber><ETag>${often(digests.md5)}</ETag></Part></CompleteMultipartUpload>`;
    }
    const request: S3Request = {
      method,
      query,
      headers,
      bucketUrl: url.origin,
      identity: { user, keyId: 'KEY' },
      signature: undefined,
      client: { address: '127.0.0.1', secure: false },
      notes: {},
      bucket: url.pathname.split('/')[1] ?? '',
      key: target.includes('KEY') ? often('a') || 'a' : '',
      body: {
        bytes: CONTENT.length,
        algorithm: undefined,
        buffer: async () => Buffer.from(document),
        receive: (sink) => sink(CONTENT).then(() => digests),
      },
    };
    try {
      await (await route(context, request)).close?.();
      succeeded.add(shape);
    } catch (error) {
      statuses.add(asS3Error(error).status);
    }
  }
  t.same([...succeeded].sort(), SHAPES.toSorted(), 'the requests reach every operation');
  t.ok(Math.max(...statuses) < 500, 'each refusal blames the request');
});
