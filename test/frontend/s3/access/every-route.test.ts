/**
 * Walks the routing table, and shows that each operation is refused without its permission and changes nothing then.
 */
import t from 'tap';
import type { S3 } from '@aws-sdk/client-s3';
import { AS_COPY, ROUTES, type S3Route } from '../../../../src/frontend/s3/operations/routes.js';
import { uploadIdText } from '../../../../src/frontend/s3/operations/uploads.js';
import { STS_OPERATIONS } from '../../../../src/frontend/s3/sts/operations.js';
import { assuming, callSts, EARLY, LATE, putRole, shiftedClock, type StsReply } from '../sts/fixture.js';
import { AccessRig, allow, deny, policyOf, sendRaw, toEveryone, type RawReply } from './fixture.js';

/** The actions of the Amazon S3 API reference, for the operations whose action has another name. */
const ACTIONS: Record<string, string> = {
  ListBuckets: 'ListAllMyBuckets',
  HeadBucket: 'ListBucket',
  ListObjects: 'ListBucket',
  ListObjectsV2: 'ListBucket',
  ListObjectVersions: 'ListBucketVersions',
  ListMultipartUploads: 'ListBucketMultipartUploads',
  DeleteBucketTagging: 'PutBucketTagging',
  DeleteBucketCors: 'PutBucketCORS',
  ListParts: 'ListMultipartUploadParts',
  GetObjectLockConfiguration: 'GetBucketObjectLockConfiguration',
  PutObjectLockConfiguration: 'PutBucketObjectLockConfiguration',
  GetPublicAccessBlock: 'GetBucketPublicAccessBlock',
  PutPublicAccessBlock: 'PutBucketPublicAccessBlock',
  DeletePublicAccessBlock: 'PutBucketPublicAccessBlock',
  DeleteBucketOwnershipControls: 'PutBucketOwnershipControls',
  HeadObject: 'GetObject',
  DeleteObjects: 'DeleteObject',
  CopyObject: 'PutObject',
  CreateMultipartUpload: 'PutObject',
  UploadPart: 'PutObject',
  UploadPartCopy: 'PutObject',
  CompleteMultipartUpload: 'PutObject',
  GetBucketAccelerateConfiguration: 'GetAccelerateConfiguration',
  GetBucketEncryption: 'GetEncryptionConfiguration',
  GetBucketLifecycleConfiguration: 'GetLifecycleConfiguration',
  GetBucketReplication: 'GetReplicationConfiguration',
  PutBucketEncryption: 'PutEncryptionConfiguration',
  DeleteBucketEncryption: 'PutEncryptionConfiguration',
  PutBucketLifecycleConfiguration: 'PutLifecycleConfiguration',
  DeleteBucketLifecycle: 'PutLifecycleConfiguration',
  GetBucketNotificationConfiguration: 'GetBucketNotification',
  PutBucketNotificationConfiguration: 'PutBucketNotification',
  PutBucketReplication: 'PutReplicationConfiguration',
  DeleteBucketReplication: 'PutReplicationConfiguration',
};
const actionOf = ({ name }: S3Route): string => `s3:${ACTIONS[name] ?? name}`;

/** The actions for a request that names a version. */
const versionActionOf = (route: S3Route): string =>
  actionOf(route).replace(/Object(?!Retention|LegalHold)/, 'ObjectVersion');

const clock = shiftedClock();
const rig = await AccessRig.open(t, { clock });
const { store, bucket, pool } = rig.objects;
await rig.objects.put('present');
await rig.objects.put('source');
const upload = { key: 'present', initiator: 'main', metadata: new Map(), checksumAlgorithm: '', checksumType: '' };
const uploadId = uploadIdText((await store.uploads.create(bucket, upload)).id);
// The authoriser now reads objects, and must still not reveal them.
await rig.configure('object-acls', '');

/** Sends the simplest request of a route. Most have no body, so they fail once they are authorised. */
function send(
  client: S3,
  target: string,
  { key = 'present', source = 'source', versionId = '' } = {},
): Promise<RawReply> {
  const [, method = '', place = '', resource] = /^(\w+) ([\w/]+)(?:\?([\w-]+))?/.exec(target) ?? [];
  const query: Record<string, string> = versionId === '' || resource === 'delete' ? {} : { versionId };
  if (resource !== undefined) query[resource] = { uploadId, 'list-type': '2' }[resource] ?? '';
  if (resource === 'uploadId' && method === 'PUT') query.partNumber = '1';
  const headers = {
    'x-amz-object-attributes': 'ETag',
    ...(target.endsWith(AS_COPY) && { 'x-amz-copy-source': `photos/${source}` }),
  };
  const path = place.replace('/bucket', target === 'PUT /bucket' ? '/fresh' : '/photos').replace('/key', `/${key}`);
  const version = versionId === '' ? '' : `<VersionId>${versionId}</VersionId>`;
  return sendRaw(
    client,
    { method, path, query, headers },
    resource === 'delete' ? `<Delete><Object><Key>${key}</Key>${version}</Object></Delete>` : '',
  );
}

const commits = (): number => pool.namespace.metadataStore.index.headPosition;

/** Requires the same refusal for a key that exists and one that does not. Returns what differs from that. */
async function faultsOf(client: S3, target: string, expected = 'AccessDenied', versionId = ''): Promise<string[]> {
  const before = commits();
  const present = await send(client, target, { versionId });
  const absent = await send(client, target, { key: 'missing', versionId });
  const isRefused = target.startsWith('HEAD')
    ? present.status === (expected === 'AccessDenied' ? 403 : 400)
    : present.outcome === expected;
  return [
    ...(isRefused ? [] : [`${target} is answered with ${present.outcome}`]),
    ...(present.content === absent.content ? [] : [`${target} reveals whether the key exists`]),
    ...(commits() === before ? [] : [`${target} changes the index`]),
  ];
}

async function walk(visit: (target: string, route: S3Route) => Promise<string[]>): Promise<string[]> {
  const faults: string[] = [];
  for (const [target, route] of ROUTES) faults.push(...(await visit(target, route)));
  return faults;
}

t.test('an anonymous caller', async (t) => {
  t.ok(ROUTES.size > 55);
  t.strictSame(await walk((target) => faultsOf(rig.anonymous, target)), []);
});

t.test('another user', async (t) => {
  const other = await rig.user('other', 'own-buckets');
  const nobody = await rig.user('nobody');
  t.strictSame(await walk(async (target, { scope }) => (scope === 'service' ? [] : faultsOf(other, target))), []);
  t.strictSame(await faultsOf(nobody, 'PUT /bucket'), []);
  t.strictSame((await other.listBuckets()).Buckets, [], 'ListBuckets shows no bucket of another user');
});

t.test('an explicit deny of just the right action', async (t) => {
  const byIdentity = await walk(async (target, route) => {
    const faults = await faultsOf(await rig.user('admin', 'admin', deny(actionOf(route))), target);
    if (route.scope !== 'keys' && route.parameters?.includes('versionId') !== true) return faults;
    return [
      ...faults,
      ...(await faultsOf(
        await rig.user('admin', 'admin', deny(versionActionOf(route))),
        target,
        'AccessDenied',
        'null',
      )),
    ];
  });
  t.strictSame(byIdentity, [], 'in an identity policy, for an admin');
  const owner = await rig.user('main', 'own-buckets');
  const byBucket = await walk(async (target, route) => {
    await rig.configure('policy', route.scope === 'service' ? undefined : policyOf(deny(actionOf(route), toEveryone)));
    return route.scope === 'service' ? [] : faultsOf(owner, target);
  });
  t.strictSame(byBucket, [], "in the bucket's policy, for its owner");
  await rig.configure('policy', undefined);
});

const sendSts = (client: S3, action: string, role = 'reader'): Promise<StsReply> =>
  callSts(rig, client, action, action === 'AssumeRole' ? assuming(role) : {});

/** Returns the outcomes of AssumeRole, GetSessionToken and GetCallerIdentity. */
const walkSts = (client: S3): Promise<string[]> =>
  Promise.all([...STS_OPERATIONS.keys()].map(async (action) => (await sendSts(client, action)).outcome));

t.test('an expired token', async (t) => {
  clock.offsetSeconds = EARLY;
  const { credentials } = await callSts(rig, await rig.user('admin', 'admin'), 'GetSessionToken', {
    DurationSeconds: '900',
  });
  const client = rig.client(credentials);
  const refusedReads = await walk(async (target) =>
    /^(GET|HEAD)/.test(target) && /AccessDenied|Token|403/.test((await send(client, target)).outcome) ? [target] : [],
  );
  t.strictSame(refusedReads, [], 'the token works until it expires');
  t.equal((await send(client, 'PUT /bucket/key')).outcome, '200');
  clock.offsetSeconds = LATE;
  t.strictSame(await walk((target) => faultsOf(client, target, 'ExpiredToken')), []);
  t.strictSame(await walkSts(client), ['ExpiredToken', 'ExpiredToken', 'ExpiredToken']);
  clock.offsetSeconds = 0;
});

t.test('the operations of STS', async (t) => {
  const admin = await rig.user('admin', 'admin', deny('sts:*'));
  const untrusted = await rig.user('nobody');
  await putRole(rig, 'reader', { policies: ['read-only'], trustedUsers: ['admin'] });
  t.strictSame(await walkSts(rig.anonymous), Array(3).fill('MissingAuthenticationToken'));
  t.strictSame(await walkSts(untrusted), ['AccessDenied', 'ok', 'ok']);
  t.strictSame(await walkSts(admin), ['AccessDenied', 'AccessDenied', 'ok'], 'an explicit deny');
  const [present, absent] = await Promise.all(
    ['reader', 'absent'].map(async (role) =>
      (await sendSts(untrusted, 'AssumeRole', role)).text.replace(/<RequestId>\w+/, ''),
    ),
  );
  t.equal(absent, present, 'a missing role looks the same');
  t.strictSame(await walkSts(await rig.user('admin')), ['ok', 'ok', 'ok']);
});

t.test('the source of a copy', async (t) => {
  const source = { Resource: 'arn:aws:s3:::photos/source*' };
  await rig.configure('policy', policyOf(allow('s3:PutObject', toEveryone)));
  const callers = [
    rig.anonymous,
    await rig.user('other', 'write-only'),
    await rig.user('admin', 'admin', deny('s3:GetObject', source)),
  ];
  for (const target of [...ROUTES.keys()].filter((each) => each.endsWith(AS_COPY))) {
    for (const client of callers) {
      const present = await send(client, target);
      const absent = await send(client, target, { source: 'source-missing' });
      t.equal(present.outcome, 'AccessDenied', target);
      t.equal(absent.content, present.content, 'a missing source looks the same');
    }
  }
  const reader = await rig.user('other', 'write-only', allow('s3:GetObject', source));
  t.equal((await send(reader, `PUT /bucket/key${AS_COPY}`, { key: 'copy' })).outcome, '200');
  t.equal((await send(reader, `PUT /bucket/key${AS_COPY}`, { source: 'source-missing' })).outcome, 'AccessDenied');
  t.equal(
    (await send(reader, `PUT /bucket/key${AS_COPY}`, { source: 'source?versionId=null' })).outcome,
    'AccessDenied',
  );
  await rig.configure('policy', undefined);
});

t.test('each key of a DeleteObjects', async (t) => {
  const keys = ['free/a', 'free/kept', 'free/kept-missing', 'other/a', 'other/missing'];
  for (const key of keys.filter((each) => !each.endsWith('missing'))) await rig.objects.put(key);
  const within = (prefix: string): object => ({ Resource: `arn:aws:s3:::photos/${prefix}*` });
  const client = await rig.user(
    'other',
    allow('s3:DeleteObject', within('free/')),
    deny('s3:DeleteObject', within('free/kept')),
  );
  const { Deleted, Errors = [] } = await client.deleteObjects({
    Bucket: 'photos',
    Delete: { Objects: keys.map((Key) => ({ Key })) },
  });
  t.strictSame(Deleted, [{ Key: 'free/a' }]);
  t.strictSame(
    Errors,
    keys.slice(1).map((Key) => ({ Key, Code: 'AccessDenied', Message: 'Access Denied' })),
  );
  t.strictSame(
    (await rig.objects.list()).filter((key) => key.includes('/')),
    ['free/kept', 'other/a'],
  );
});

// This comes last, because its requests take effect.
t.test('the right action is enough', async (t) => {
  const refused = await walk(async (target, route) => {
    const reads = target.endsWith(AS_COPY) || route.name === 'GetObjectAttributes';
    const client = await rig.user('other', allow([actionOf(route), ...(reads ? ['s3:GetObject'] : [])]));
    await rig.objects.put('present');
    return (await send(client, target)).status === 403 ? [target] : [];
  });
  t.strictSame(refused, []);
});
