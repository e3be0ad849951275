/**
 * Gives a real MinIO users, groups, policies and service accounts, imports them, and sends the same requests to both
 * servers.
 */
import { writeFile } from 'node:fs/promises';
import { Agent } from 'node:http';
import { join } from 'node:path';
import * as s3 from '@aws-sdk/client-s3';
import t from 'tap';
import * as v from 'valibot';
import { importReportSchema } from '../../../src/admin/accounts/reports.js';
import { asMinioPolicy } from '../../../src/frontend/s3/policy/minio.js';
import { TestStore } from '../../data/disk/s3/test-store.js';
import { run } from '../../support/run.js';
import { S3Pool, type Credentials } from '../../support/s3-pool.js';
import { lacksS3Program, s3Program } from '../../support/s3-programs.js';

const SECRET = 'eight-88';
const arns = (paths: string): string[] => paths.split(' ').map((path) => `arn:aws:s3:::${path}`);
const actions = (names: string): string[] => names.split(' ').map((name) => (name.includes(':') ? name : `s3:${name}`));
const statement =
  (Effect: string) =>
  (names: string, paths: string, Condition?: object): object => ({
    Effect,
    Action: actions(names),
    Resource: arns(paths),
    Condition,
  });
const allow = statement('Allow');
const deny = statement('Deny');
const documentOf = (Statement: readonly object[]): string => JSON.stringify({ Version: '2012-10-17', Statement });

/** Each policy has a user with the same name. */
const POLICIES: Record<string, readonly object[]> = {
  'objects-only': [allow('*', 'one/*')],
  'bucket-only': [allow('*', 'one')],
  suffix: [allow('*', '*ne')],
  home: [
    allow('ListBucket', 'one', { StringLike: { 's3:prefix': ['${aws:username}/*'] } }),
    allow('*', 'one/${aws:username}/*'),
  ],
  'ldap-name': [allow('*', 'one/${ldap:username}/*')],
  claims: [
    allow('*', 'one/${jwt:preferred_username}/*'),
    allow('GetObject', '*'),
    deny('*', '*', { StringEquals: { 'jwt:sub': ['x'] } }),
  ],
  'no-read': [allow('*', '*'), deny('GetObject', 'one/*')],
  'no-delete': [allow('*', '*'), deny('DeleteObject PutObjectTagging', '*')],
  'no-versions': [allow('*', '*'), deny('DeleteObjectVersion GetObjectVersion', 'one/*')],
  'no-list': [allow('*', '*'), deny('ListAllMyBuckets', '*'), deny('ListBucket GetBucketLocation', 'two')],
  'no-policy': [allow('*', '*'), deny('PutBucketPolicy GetBucketPolicy', '*')],
  versions: [allow('GetObjectVersion DeleteObjectVersion ListBucketVersions GetObjectVersionTagging', '*')],
  plain: [allow('GetObject PutObject DeleteObject ListBucket GetObjectTagging', 'one one/*')],
  copier: [allow('GetObject PutObject', 'one/*')],
  maker: [allow('CreateBucket', 'new-*')],
  own: [
    allow(
      'ForceDeleteBucket ListenBucketNotification ResetBucketReplicationState PutObjectFanOut GetBucketLocation',
      'two',
    ),
  ],
  mixed: [
    { Effect: 'Deny', Action: ['admin:*'] },
    { Effect: 'Allow', Action: ['kms:Status'] },
    allow('GetObject', 'two/*'),
  ],
  network: [allow('*', '*'), deny('PutObject', '*', { NotIpAddress: { 'aws:SourceIp': ['10.0.0.0/8'] } })],
  numbers: [allow('ListBucket', '*', { NumericNotEquals: { 's3:max-keys': ['7'] } })],
  referer: [allow('*', '*'), deny('GetObject', '*', { StringLike: { 'aws:Referer': ['*'] } })],
  prefixes: [allow('ListBucket', '*', { 'ForAllValues:StringNotEquals': { 'jwt:groups': ['x'] } })],
  tagged: [allow('GetObject', '*', { StringEquals: { 's3:ExistingObjectTag/a': ['b'] } })],
};

const BUCKET_POLICY = documentOf([
  { ...allow('GetObject ListBucket DeleteObject', 'two two/*'), Principal: { AWS: ['*'] } },
  { ...deny('DeleteObject', 'two/*'), Principal: { AWS: ['*'] } },
  { ...allow('PutObject', 'two/*'), Principal: { AWS: ['nothing'] } },
]);

const CANNED = ['readonly', 'readwrite', 'writeonly', 'consoleAdmin', 'diagnostics'];
const OTHERS = ['ann@example.com', 'bob', 'nothing', 'off', 'member', 'stopped'];
/** The arguments of `mc admin user svcacct add`. */
const SERVICE_ACCOUNTS = {
  inherits: 'home',
  narrowed: 'plain --policy no-read.json',
  widened: 'readonly --policy objects-only.json',
  'at-home': 'readwrite --policy home.json',
  expiring: `readwrite --expiry ${new Date(Date.now() + 86_400_000).toISOString()}`,
  'switched-off': 'readwrite',
  'of-off': 'off',
  'of-member': 'member',
  'of-root': 'minio-user',
  'of-root-narrowed': 'minio-user --policy plain.json',
};

/**
 * The differences that the manual names. MinIO lets two requests pass a Deny, and hides an absence that a listing would
 * show.
 */
const KNOWN: Record<string, RegExp> = {
  'no-read': /^GetAttributes .*: allowed in MinIO, 403 here$/,
  referer: /^GetAttributes .*: allowed in MinIO, 403 here$/,
  'no-list': /^ListVersions .*: allowed in MinIO, 403 here$/,
  'bucket-only': /^GetMissing .*: 403 in MinIO, 404 here$/,
};

async function fillMinio(minio: TestStore): Promise<string> {
  const { accessKeyId, secretAccessKey } = minio.credentials;
  const alias = minio.endpoint.replace('//', `//${accessKeyId}:${secretAccessKey}@`);
  const env = { PATH: process.env.PATH, HOME: minio.folder, MC_UPDATE: 'off', MC_HOST_old: alias };
  const admin = (command: string): Promise<unknown> =>
    run(s3Program('mc'), ['admin', ...command.split(' ')], { env, cwd: minio.folder });
  for (const [name, statements] of Object.entries(POLICIES)) {
    await writeFile(join(minio.folder, `${name}.json`), documentOf(statements));
    await admin(`policy create old ${name} ${name}.json`);
  }
  for (const name of [...Object.keys(POLICIES), ...CANNED, ...OTHERS, 'a/b']) {
    await admin(`user add old ${name} ${SECRET}`);
  }
  for (const name of [...Object.keys(POLICIES), ...CANNED]) await admin(`policy attach old ${name} --user ${name}`);
  for (const command of [
    'policy attach old readonly writeonly home --user ann@example.com',
    'policy attach old readwrite --user off',
    'policy attach old readwrite --user stopped',
    'policy attach old readwrite --user bob',
    'group add old staff member bob',
    'policy attach old no-delete --group staff',
    'group add old former stopped',
    'policy attach old no-read --group former',
    ...Object.entries(SERVICE_ACCOUNTS).map(
      ([id, rest]) => `user svcacct add old ${rest} --access-key ${id} --secret-key ${SECRET}`,
    ),
    'user svcacct disable old switched-off',
    'group disable old former',
    'user disable old off',
    'cluster iam export old',
  ]) {
    await admin(command);
  }
  return join(minio.folder, 'old-iam-info.zip');
}

/** Sends every request with `client`, and returns the outcome of each. `root` prepares what they work on. */
async function outcomes(root: s3.S3Client, client: s3.S3Client, name: string): Promise<Record<string, string>> {
  const found: Record<string, string> = {};
  const ask = async (label: string, request: Promise<unknown>): Promise<void> => {
    found[label] = await request.then(
      (answer) => (typeof answer === 'string' ? answer : 'allowed'),
      (error: unknown) =>
        error instanceof s3.S3ServiceException ? String(error.$metadata.httpStatusCode) : String(error),
    );
  };
  const names = ({ Buckets = [] }: s3.ListBucketsOutput): string => Buckets.map(({ Name }) => Name).join() || '403';
  await ask('ListBuckets', client.send(new s3.ListBucketsCommand({})).then(names));
  for (const [Bucket, folder] of [
    ['one', 'other'],
    ['one', name],
    ['one', 'home'],
    ['two', 'other'],
  ] as const) {
    const Key = `${folder}/${name}`;
    const Body = 'x';
    const Tagging = { TagSet: [{ Key: 'a', Value: 'b' }] };
    const { VersionId } = await root.send(new s3.PutObjectCommand({ Bucket, Key, Body, Tagging: 'a=b' }));
    const { UploadId } = await root.send(new s3.CreateMultipartUploadCommand({ Bucket, Key }));
    const object = { Bucket, Key };
    const version = { Bucket, Key, VersionId };
    const read = (input: s3.GetObjectRequest): Promise<unknown> =>
      client.send(new s3.GetObjectCommand(input)).then(({ Body: body }) => body?.transformToByteArray());
    const requests: Record<string, () => Promise<unknown>> = {
      HeadBucket: () => client.send(new s3.HeadBucketCommand({ Bucket })),
      GetBucketLocation: () => client.send(new s3.GetBucketLocationCommand({ Bucket })),
      GetBucketVersioning: () => client.send(new s3.GetBucketVersioningCommand({ Bucket })),
      PutBucketTagging: () => client.send(new s3.PutBucketTaggingCommand({ Bucket, Tagging })),
      GetBucketPolicy: () => client.send(new s3.GetBucketPolicyCommand({ Bucket })),
      GetBucketAcl: () => client.send(new s3.GetBucketAclCommand({ Bucket })),
      PutBucketAcl: () => client.send(new s3.PutBucketAclCommand({ Bucket, ACL: 'private' })),
      DeleteBucket: () => client.send(new s3.DeleteBucketCommand({ Bucket })),
      ListObjects: () => client.send(new s3.ListObjectsV2Command({ Bucket, Prefix: `${folder}/` })),
      ListSome: () => client.send(new s3.ListObjectsV2Command({ Bucket, MaxKeys: 3 })),
      ListVersions: () => client.send(new s3.ListObjectVersionsCommand({ Bucket, Prefix: Key })),
      ListUploads: () => client.send(new s3.ListMultipartUploadsCommand({ Bucket, Prefix: Key })),
      GetObject: () => read(object),
      GetVersion: () => read(version),
      GetMissing: () => read({ Bucket, Key: `${Key}.none` }),
      HeadObject: () => client.send(new s3.HeadObjectCommand(object)),
      GetAttributes: () => client.send(new s3.GetObjectAttributesCommand({ ...version, ObjectAttributes: ['ETag'] })),
      GetTagging: () => client.send(new s3.GetObjectTaggingCommand(object)),
      GetVersionTagging: () => client.send(new s3.GetObjectTaggingCommand(version)),
      PutVersionTagging: () => client.send(new s3.PutObjectTaggingCommand({ ...version, Tagging })),
      GetObjectAcl: () => client.send(new s3.GetObjectAclCommand(object)),
      PutObjectAcl: () => client.send(new s3.PutObjectAclCommand({ ...object, ACL: 'private' })),
      CopyObject: () =>
        client.send(new s3.CopyObjectCommand({ Bucket, Key: `${Key}.copy`, CopySource: `${Bucket}/${Key}` })),
      PutObject: () => client.send(new s3.PutObjectCommand({ ...object, Body })),
      PutWithTags: () => client.send(new s3.PutObjectCommand({ ...object, Body, Tagging: 'c=d' })),
      UploadPart: () => client.send(new s3.UploadPartCommand({ ...object, UploadId, PartNumber: 1, Body })),
      ListParts: () => client.send(new s3.ListPartsCommand({ ...object, UploadId })),
      AbortUpload: () => client.send(new s3.AbortMultipartUploadCommand({ ...object, UploadId })),
      DeleteVersion: () => client.send(new s3.DeleteObjectCommand(version)),
      DeleteObject: () => client.send(new s3.DeleteObjectCommand(object)),
    };
    for (const [label, send] of Object.entries(requests)) await ask(`${label} ${Bucket}/${folder}`, send());
  }
  // Its creator gets no access to a bucket.
  const Bucket = 'new-bucket';
  await ask('CreateBucket', client.send(new s3.CreateBucketCommand({ Bucket })));
  if (found.CreateBucket !== 'allowed') return found;
  await ask('ListCreated', client.send(new s3.ListObjectsV2Command({ Bucket })));
  await ask('ListBuckets afterwards', client.send(new s3.ListBucketsCommand({})).then(names));
  await root.send(new s3.DeleteBucketCommand({ Bucket }));
  return found;
}

t.test('the keys of MinIO keep their access', { skip: lacksS3Program('minio') || lacksS3Program('mc') }, async (t) => {
  const [minio, ours] = await Promise.all([
    TestStore.create(t, { kind: 'minio' }),
    S3Pool.create(t, { mounted: false }),
  ]);
  const { pool } = ours;
  const archive = await fillMinio(minio);
  const imported = async (...more: string[]) => {
    const command = ['user', 'import', pool.name, archive, '--root-user', 'minio-user', '--json', ...more];
    const { stdout, code } = await pool.ostraka(command, { mayFail: true });
    t.equal(code, 1, 'one user is left out');
    return v.parse(importReportSchema, JSON.parse(stdout));
  };
  const tried = await imported('--dry-run');
  const report = await imported();
  const repeated = await imported();
  t.same({ ...tried, dry_run: false }, report);
  t.match(report.skipped, [/user "a\/b": an access key here has/]);
  t.equal(report.skipped.length, 1);
  for (const action of ['admin:*', 'kms:*', 's3:PutObjectFanOut']) {
    t.ok(
      report.warnings.some((text) => text.includes(`"${action}"`)),
      action,
    );
  }
  t.same(
    repeated.counts,
    report.counts.map((counts) => ({ ...counts, created: 0, unchanged: counts.created })),
  );

  const clientsFor = (credentials: Credentials | undefined, own = credentials): s3.S3Client[] =>
    [minio.endpoint, ours.endpoint].map((endpoint, i) => {
      // MinIO closes the connection without notice after it has refused a download.
      const requestHandler = { httpAgent: new Agent({ keepAlive: false }) };
      const unsigned: s3.S3ClientConfig = { signer: { sign: (request) => Promise.resolve(request) } };
      return ours.clientFor(
        { ...((i === 0 ? credentials : own) ?? ours.credentials) },
        { endpoint, requestHandler, ...(credentials === undefined && unsigned) },
      );
    });
  const roots = clientsFor(minio.credentials, ours.credentials);
  await ours.client.send(new s3.CreateBucketCommand({ Bucket: 'shards' }));
  for (const [i, root] of roots.entries()) {
    for (const Bucket of ['one', 'two']) {
      await root.send(new s3.CreateBucketCommand({ Bucket }));
      await root.send(new s3.PutBucketVersioningCommand({ Bucket, VersioningConfiguration: { Status: 'Enabled' } }));
    }
    await root.send(
      new s3.PutBucketPolicyCommand({ Bucket: 'two', Policy: i === 0 ? BUCKET_POLICY : asMinioPolicy(BUCKET_POLICY) }),
    );
  }
  const seen = new Set<string>();
  for (const name of [...Object.keys(POLICIES), ...CANNED, ...OTHERS, ...Object.keys(SERVICE_ACCOUNTS), 'anonymous']) {
    const clients = clientsFor(name === 'anonymous' ? undefined : { accessKeyId: name, secretAccessKey: SECRET });
    const [theirs = {}, mine] = await Promise.all(roots.map((root, i) => outcomes(root, clients[i] ?? root, name)));
    const differences = Object.entries(theirs).flatMap(([label, outcome]) => {
      seen.add(outcome);
      return mine?.[label] === outcome ? [] : [`${label}: ${outcome} in MinIO, ${mine?.[label]} here`];
    });
    t.same(
      differences.filter((text) => KNOWN[name]?.test(text) !== true),
      [],
      `${name}: ${Object.keys(theirs).length} requests`,
    );
  }
  t.ok(seen.has('allowed') && seen.has('403') && seen.has('404'));
});
