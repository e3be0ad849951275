/** Calls the operations of the table with valid requests, on a pool that has something of every kind. */
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { S3 } from '@aws-sdk/client-s3';
import { must } from '../../../src/base/assert.js';
import { systemClock, systemRandom } from '../../../src/base/async/clock.js';
import type { AdminClient } from '../../../src/admin/http/client.js';
import type { InputOf } from '../../../src/admin/operations.js';
import { newRepositoryKey } from '../../../src/copies/backup/repository/keys.js';
import { CLIENT, FakeProvider } from '../../frontend/s3/sso/fake-provider.js';
import { until } from '../../support/pool.js';
import { archiveOf } from '../accounts/minio-archive.js';
import { deriveSlotKey } from '../../../src/base/crypto/key-slots.js';
import { Secret } from '../../../src/base/crypto/secret.js';

export type Call = AdminClient['call'];

const POLICY = JSON.stringify({
  Version: '2012-10-17',
  Statement: [{ Sid: 'a', Effect: 'Allow', Action: 's3:*', Resource: '*' }],
});
const RULES = JSON.stringify({
  Rules: [{ ID: 'old', Status: 'Enabled', Filter: { Prefix: 'a' }, Expiration: { Days: 30 } }],
});
const S3_SETTINGS = { host: '127.0.0.1', port: 0, region: 'us-east-1', signatureV2: false };
const inAnHour = (): number => Math.floor(Date.now() / 1000) + 3600;

export async function runJob(call: Call, kind: string, options: InputOf<'job'>['options'] = {}): Promise<void> {
  await call('job', { kind, action: 'start', options });
  await until(
    `${kind} ends`,
    async () => (await call('job', { kind, action: 'status' })).job.finishedAt !== null,
    300_000,
    20,
  );
}

async function providers(call: Call): Promise<void> {
  const closing: (() => unknown)[] = [];
  const provider = await FakeProvider.start({ teardown: (close) => closing.push(close) });
  try {
    await call('sso-add', { name: 'kept', issuer: provider.issuer, clientId: CLIENT, clientSecret: 's' });
    await call('sso-edit', { name: 'kept', label: 'Kept', groupMap: [{ value: 'staff', group: 'kept' }] });
    await call('sso-set', { name: 'kept', adminGroups: ['admins'] });
    await call('sso-test', { name: 'kept', token: provider.token() });
    await call('sso-list', {});
    await call('sso-remove', { name: 'kept' });
  } finally {
    for (const close of closing) await close();
  }
}

async function accounts(call: Call): Promise<void> {
  for (const name of ['kept', 'gone']) {
    await call('policy-create', { name, document: POLICY });
    await call('user-create', { name, policies: ['read-only'], groups: [], uid: 1000, gid: 1000 });
    await call('group-create', { name, policies: ['read-only'], users: ['kept'] });
    await call('role-create', {
      name,
      policies: ['kept'],
      trustUsers: ['kept'],
      trustGroups: ['kept'],
      sessionSecondsMax: 3600,
    });
  }
  const holders = { policies: ['gone'], users: ['kept'], groups: ['kept'], roles: ['kept'] };
  await call('policy-attach', holders);
  await providers(call);
  await call('user-set', { name: 'kept', disabled: false, policies: ['kept'] });
  await call('role-set', { name: 'kept', sessionSecondsMax: 7200, untrustGroups: ['kept'] });
  await call('group-add', { name: 'kept', users: ['gone'] });
  const { access_key: id } = await call('key-create', { user: 'kept', expires: inAnHour() });
  await call('user-import', { archive: archiveOf(), rootUser: 'root', replace: false, dryRun: true, uid: 1, gid: 1 });
  await call('key-secret', { id, secretKey: 'dummy-secret', dryRun: false });
  const contents = gzipSync(JSON.stringify({ name: 'tour', entries: [], mistakes: [] })).toString('base64');
  await call('apply-config', { contents, prune: true, dryRun: false, atStart: false });
  await call('key-set', { id, disabled: false });
  const rotated = await call('key-rotate', { id, graceSeconds: 600, expires: inAnHour() });
  for (const noun of ['user', 'group', 'role', 'policy'] as const) await call(`${noun}-show`, { name: 'kept' });
  for (const noun of ['user', 'group', 'role', 'policy', 'key'] as const) await call(`${noun}-list`, { after: '' });
  await call('key-delete', { id: rotated.access_key });
  await call('policy-detach', holders);
  await call('group-remove', { name: 'gone', users: ['kept'] });
  for (const noun of ['role', 'group', 'user', 'policy'] as const) await call(`${noun}-delete`, { name: 'gone' });
  await call('token-create', { name: 'gone', expires: inAnHour() });
  await call('token-list', {});
  await call('token-delete', { name: 'gone' });
}

async function migration(
  call: Call,
  bucket: string,
  from: string,
  credentials: InputOf<'migrate-start'>['credentials'],
): Promise<void> {
  await call('migrate-buckets', { from, credentials });
  const { id } = await call('migrate-start', { from, credentials, bucket, dryRun: true });
  await call('migrate-cancel', { buckets: [bucket] });
  await call('migrate-list', {});
  await call('migrate-problems', { id });
}

async function targets(
  call: Call,
  bucket: string,
  url: string,
  credentials: InputOf<'target-add'>['credentials'],
): Promise<void> {
  await call('target-add', {
    name: 'hook',
    kind: 'webhook',
    url: 'http://127.0.0.1:1/hook',
    token: 't',
    batch: 2,
    buckets: [bucket],
  });
  await call('target-add', { name: 'far', kind: 's3', url, credentials });
  await call('target-set', { name: 'hook', batch: null });
  await call('target-test', { name: 'hook', connectOnly: true });
  await call('notification-set', {
    bucket,
    rule: { target: 'hook', events: ['s3:ObjectAcl:Put'], arn: 'arn:ostraka:sqs::hook' },
  });
  await call('replication-set', {
    bucket,
    rule: { target: 'far', prefix: 'none/', tags: [{ key: 'a', value: 'b' }], delete_markers: false },
  });
  await call('rules-list', {});
  await call('target-resync', { name: 'far' });
  await call('replication-set', { bucket });
  await call('target-clear', { name: 'far' });
  await call('target-remove', { name: 'far' });
  await call('target-list', {});
}

async function objects(call: Call): Promise<void> {
  const endpoint = (await call('s3', { settings: S3_SETTINGS }))?.endpoint;
  const { access_key: accessKeyId, secret_key: secretAccessKey } = await call('key-create', { user: 'owner' });
  const bucket = 'photos';
  const key = 'a/b';
  const defaultRetention = { mode: 'governance', count: 1, unit: 'days' } as const;
  await call('bucket-create', { name: bucket, owner: 'owner', uid: 1000, versioning: { state: 'enabled' } });
  await call('bucket-create', { name: 'locked', versioning: { state: 'enabled', objectLock: true, defaultRetention } });
  const settings = { region: 'us-east-1', forcePathStyle: true, defaultsMode: 'legacy' } as const;
  const s3 = new S3({
    ...settings,
    endpoint: must(endpoint ?? undefined, 'S3 runs'),
    credentials: { accessKeyId, secretAccessKey },
  });
  const { VersionId: id = '' } = await s3.putObject({ Bucket: bucket, Key: key, Body: Buffer.alloc(300_000, 1) });
  const { VersionId: second = '' } = await s3.putObject({ Bucket: bucket, Key: key, Body: 'second' });
  await s3.putObject({ Bucket: bucket, Key: 'inside/c', Body: 'third' });
  const { UploadId = '' } = await s3.createMultipartUpload({ Bucket: bucket, Key: key });
  await s3.createMultipartUpload({ Bucket: bucket, Key: 'unfinished' });
  s3.destroy();
  const Statement = [{ Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource: 'arn:aws:s3:::photos/*' }];
  await call('bucket-set', {
    name: bucket,
    owner: 'owner',
    private: false,
    policy: JSON.stringify({ Version: '2012-10-17', Statement }),
  });
  await call('bucket-show', { name: bucket });
  await call('bucket-list', { after: '' });
  await call('bucket-delete', { name: 'locked' });
  await call('upload-list', { bucket, prefix: '', from: { key: '', id: 0 } });
  await call('upload-abort', { bucket, key, id: UploadId, idleMs: 0 });
  await call('version-locate', { ino: 1, rest: 'photos/a/b' });
  await call('version-list', { bucket, key, below: false, after: { key: '', id: second } });
  await call('version-list', { bucket, key: '', below: true, after: { key: 'YQ==', id } });
  await call('version-read', { bucket, key, id, from: 0 });
  await call('version-restore', { bucket, key, id });
  await call('version-delete', { bucket, key, id: second });
  await call('share', {
    bucket,
    key,
    seconds: 60,
    user: 'owner',
    accessKey: accessKeyId,
    endpoint: 'http://127.0.0.1:9000',
  });
  const context = [['aws:Referer', 'a']] as const;
  await call('policy-test', {
    user: 'kept',
    action: 'GetObject',
    resource: 'photos/a/b',
    versionId: id,
    sourceIp: '::1',
    context,
  });
  await call('policy-test', {
    role: 'kept',
    sessionName: 'test',
    sessionPolicy: POLICY,
    action: 'ListBucket',
    resource: 'photos/a',
  });
  await targets(call, bucket, `s3://published?endpoint=${endpoint}`, { accessKeyId, secretAccessKey });
  await migration(call, bucket, endpoint ?? '', { accessKeyId, secretAccessKey });
  await call('website-set', { bucket, document: '{"IndexDocument": {"Suffix": "index.html"}}' });
  await call('website-show', { bucket });
  await call('website-list', {});
  await call('website', { settings: { host: '127.0.0.1', port: 0 } });
  await call('lifecycle-set', { bucket, document: RULES, merge: true });
  await call('lifecycle-confirm', { bucket });
  await call('lifecycle-show', { bucket });
  await call('lifecycle-list', { withUploads: true });
  await call('lifecycle-run', { bucket, dryRun: { document: RULES, atMs: Date.now() + 1e10 } });
  await call('lifecycle-step', { bucket, next: { prefix: 0, key: 'a', id: 1, noncurrent: 0 } });
}

async function files(call: Call): Promise<void> {
  const path = '/photos/a/b';
  const lock = { legalHold: false };
  await call('quota-set', { path: '/photos/a', bytes: 1e9, inodes: 1000 });
  const ino = (await call('quota-show', { path })).quotas[0]?.directory ?? 0;
  await call('quota-set', { ino, bytes: null });
  await call('quota-list', { from: 0 });
  await call('quota-clear', { ino });
  await call('quota-set', { bucket: 'photos', bytes: 1e9 });
  await call('quota-owner-set', { uid: 1000, bytes: 1e9, inodes: null });
  await call('quota-usage', {});
  await call('quota-owner-clear', { uid: 1000 });
  await call('quota-clear', { bucket: 'photos' });
  await call('where', { path, from: 0 });
  await call('snapshot-create', { name: 'first' });
  await call('snapshot-create', { name: 'gone' });
  await call('snapshot-restore', {
    name: 'first',
    path: ['photos', 'a'],
    to: ['copy'],
    escaped: false,
    omissions: true,
  });
  await call('snapshot-restore', { name: 'first', path: ['photos', 'a', 'b'], to: ['copy', 'c'], escaped: true });
  await call('bucket-create', { name: 'published', directory: '/copy' });
  await call('snapshot-rollback-summary', { name: 'first', path: ['photos'], escaped: false });
  await call('snapshot-rollback', { name: 'gone', path: ['photos', 'a'], escaped: true });
  await call('snapshot-diff', { from: 'first' });
  await call('snapshot-diff', { from: 'first', to: 'gone' });
  await call('snapshot-holds', { name: 'first', path: [] });
  await call('snapshot-vacant', { to: ['copy'] });
  await call('snapshot-at', { time: inAnHour() });
  await call('du', { path: ['photos'], limit: 1, escaped: false });
  await call('snapshot-versions', { path: ['photos', 'a', 'b'], escaped: true });
  await call('snapshot-find', { path: [], name: 'b', limit: 5, escaped: true });
  await call('snapshot-exclude', { path: ['copy'], excluded: true, escaped: true });
  await call('snapshot-exclusions', {});
  await call('snapshot-create', { name: 'partial', complete: false });
  await call('snapshot-diff', { from: 'partial' });
  await call('snapshot-exclude', { path: ['copy'], excluded: false });
  await call('snapshot-purge-summary', { path: ['copy'], skipHeld: true, skipBases: true, escaped: true });
  await call('snapshot-purge', { path: ['copy', 'c'], skipHeld: true, skipBases: false, escaped: false });
  await call('snapshot-hold', { name: 'first', until: inAnHour() });
  await call('snapshot-schedule', { counts: { daily: 2 } });
  await call('snapshot-list', { sizes: true });
  await call('snapshot-delete', { name: 'gone' });
  const retention = { mode: 'governance', untilMs: inAnHour() * 1000 } as const;
  await call('lock-set', { path: '/photos/inside', lock: { retention } });
  await call('lock-set', { ino, name: { parent: 1, name: 'a' }, lock });
  await call('lock-tree', { cursor: [[ino, 0]], lock });
  await call('lock-show', { path: '/photos/inside' });
  await call('lock-show', { ino });
  await call('lock-pool', {});
  for (const name of ['KEPT', 'GONE']) await call('class-define', { name, code: '2+1', compression: 3, disks: '' });
  await call('class-set', { ino, name: 'KEPT' });
  await call('class-show', { ino });
  await call('class-search', {});
  await call('class-remove', { name: 'GONE' });
  await call('lost-list', {});
}

/** The pool's own S3 API is the store. */
async function backups(call: Call): Promise<void> {
  const name = 'cloud';
  const endpoint = (await call('s3', { settings: S3_SETTINGS }))?.endpoint;
  const { access_key: accessKeyId, secret_key: secretAccessKey } = await call('key-create', { user: 'owner' });
  const store = {
    address: `s3://store/prefix?endpoint=${endpoint ?? ''}`,
    credentials: { accessKeyId, secretAccessKey },
  };
  await call('bucket-create', { name: 'store', owner: 'owner' });
  await call('backup-header', store);
  const keys = await newRepositoryKey(
    { clock: systemClock, random: systemRandom },
    new Secret(systemRandom.bytes(256)),
  );
  await call('backup-add', { name, ...store, ...keys, path: '/photos/inside', keep: { daily: 2 }, limit: 1e9 });
  await call('backup-set', { name, keep: { weekly: 1 }, limit: null });
  await call('backup-run', { name });
  await call('backup-change-key', {
    name,
    slotKey: await deriveSlotKey(systemRandom, new Secret(systemRandom.bytes(256))),
  });
  await call('backup-confirm', { name });
  await call('backup-sheet', { name });
  await call('backup-check', { name });
  await call('backup-points', { name });
  await call('backup-files', { name });
  await call('backup-restore', { name, into: '/from-store' });
  await call('backup-list', {});
  for (const verb of ['receive-token', 'receive-abort'] as const) await call(verb, { into: '/from-store' });
  await call('backup-remove', { name });
}

async function service(call: Call): Promise<void> {
  await call('settings', { settings: { snapshotKeep: 3 } });
  await runJob(call, 'scrub', { rate: 1e9 });
  await call('dedup-set', { enabled: false });
  await call('task-list', {});
  await call('clock-trust', {});
  await runJob(call, 'dedup', { path: '/', dryRun: true });
  await runJob(call, 'check', { depth: 'none' });
  await call('findings', { list: 'found', from: 0 });
  await call('events', { after: 0, limit: 10 });
  await call('traffic-history', { after: 0 });
  const filter = { sinceMs: 0, user: 'kept', bucket: 'photos', prefix: 'a', operation: 'PutObject' };
  await call('audit-search', { filter, from: { admin: { file: 1, offset: 100 } } });
  for (const verb of [
    'audit-search',
    'status',
    'status-stamp',
    'sync',
    'writers',
    'console-login',
    'stop-progress',
    'release',
  ] as const) {
    await call(verb, {});
  }
  for (const verb of ['traffic', 'metrics'] as const) await call(verb, {});
}

/** The token must allow everything. */
export async function tour(call: Call): Promise<void> {
  for (const part of [accounts, objects, files, backups, service]) await part(call);
}

/** @param ownRoot the path by which this process reaches the directory that the daemon calls `root` */
export async function changeDisks(call: Call, root: string, ownRoot = root): Promise<void> {
  const added = join(root, 'added');
  const replacement = join(root, 'replacement');
  for (const name of ['added', 'replacement']) await mkdir(join(ownRoot, name));
  await call('disk-preview', { directory: added });
  await call('disk-add', { directory: added });
  await call('class-group', { group: 'new', disks: [added] });
  await call('index-place', { group: '' });
  await call('disk-clear', { disk: added });
  await call('disk-smart-type', { disk: added, type: 'auto' });
  await call('offline', { disk: added });
  await call('status', {});
  await call('online', { disk: added });
  await call('disk-drain', { disk: added, on: false });
  await call('disk-replace', { disk: added, directory: replacement });
  await call('offline', { disk: replacement });
  await call('disk-remove', { disk: replacement, force: true });
}
