/** Tests what the audit log records of the requests to an S3 server. */
import {
  CreateBucketCommand,
  DeleteObjectsCommand,
  GetObjectCommand,
  PutBucketVersioningCommand,
  PutObjectCommand,
} from '@aws-sdk/client-s3';
import { createPresignedPost } from '@aws-sdk/s3-presigned-post';
import { getSignedUrl } from '@aws-sdk/s3-request-presigner';
import t from 'tap';
import { MiB } from '../../../../src/base/limits.js';
import type { FoundLine } from '../../../../src/admin/monitoring/audit/filter.js';
import { KEY, ServerRig, until, USER } from '../../../frontend/s3/server-rig.js';
import { AuditRig } from './rig.js';

const audit = await AuditRig.open(t);
/** The requests that the test has examined, which begin with the two that set up the bucket. */
let seen = 2;
let recorded = 0;
const rig = await ServerRig.open(t, {
  audit: {
    record(request) {
      audit.log.record(request);
      recorded++;
    },
  },
});
const Bucket = 'audited';
audit.keys.add(KEY.id);

/** Returns the line of the next request. */
async function next(): Promise<FoundLine | undefined> {
  seen++;
  await until(() => recorded >= seen);
  t.equal(recorded, seen, 'one line for each request');
  return (await audit.find()).sort((a, b) => String(a.request_id).localeCompare(String(b.request_id))).at(-1);
}

await rig.client.send(new CreateBucketCommand({ Bucket }));
await rig.client.send(new PutBucketVersioningCommand({ Bucket, VersioningConfiguration: { Status: 'Enabled' } }));

t.test('requests that succeed', async (t) => {
  const put = await rig.signed('PUT', `/${Bucket}/a%20b`, { 'user-agent': 'agent/1' }, 'hello');
  t.match(await next(), {
    kind: 'authenticated',
    request_id: put.headers['x-amz-request-id'],
    address: '127.0.0.1',
    user: USER.name,
    access_key: KEY.id,
    method: 'PUT',
    operation: 'PutObject',
    bucket: Bucket,
    key: 'a b',
    version: String(put.headers['x-amz-version-id']),
    result: 'ok',
    status: 200,
    bytes_in: 5,
    bytes_out: 0,
    user_agent: 'agent/1',
  });
  await rig.signed('GET', `/${Bucket}/a%20b`, { range: 'bytes=1-3' });
  t.match(await next(), { result: 'ok', status: 206, bytes_out: 3 });
  await rig.signed('PUT', `/${Bucket}/copy`, { 'x-amz-copy-source': `${Bucket}/a%20b` });
  t.match(await next(), { operation: 'CopyObject', key: 'copy', source: `${Bucket}/a b` });
  await rig.client.send(new DeleteObjectsCommand({ Bucket, Delete: { Objects: [{ Key: 'copy' }, { Key: 'other' }] } }));
  t.match(await next(), { operation: 'DeleteObjects', deletions: [{ key: 'copy' }, { key: 'other' }] });
  const { url, fields } = await createPresignedPost(rig.client, { Bucket, Key: 'form' });
  const body = new FormData();
  for (const [name, value] of Object.entries(fields)) body.append(name, value);
  body.append('file', new Blob(['x']));
  await fetch(url, { method: 'POST', body });
  t.match(await next(), { operation: 'PostObject', key: 'form', user: USER.name, result: 'ok' });
  for (const secret of [fields['X-Amz-Signature'], fields.Policy]) t.notMatch(await audit.text(), String(secret));
});

t.test('requests that fail, are refused, or are broken off', async (t) => {
  await rig.signed('GET', `/${Bucket}/missing`);
  t.match(await next(), { kind: 'authenticated', result: 'failed', status: 404, error: 'NoSuchKey' });
  await rig.send('PUT', `/${Bucket}/anonymous`, {}, 'x');
  t.match(await next(), {
    kind: 'untrusted',
    result: 'denied',
    error: 'AccessDenied',
    user: undefined,
    key: 'anonymous',
  });
  await rig.send('GET', `/${Bucket}/a`, rig.sign('GET', `/${Bucket}/a`, {}, 'wrong'));
  t.match(await next(), {
    result: 'denied',
    error: 'SignatureDoesNotMatch',
    claimed_key: KEY.id,
    access_key: undefined,
    user: undefined,
  });
  await rig.send(
    'GET',
    await getSignedUrl(rig.client, new GetObjectCommand({ Bucket, Key: 'a' }), { signingDate: new Date(1e12) }),
  );
  t.match(await next(), { result: 'denied', claimed_key: KEY.id });
  await rig.send('OPTIONS', `/${Bucket}/a`, { origin: 'https://example.com', 'access-control-request-method': 'GET' });
  t.match(await next(), { kind: 'untrusted', operation: 'Preflight', status: 403 });
  await rig.send('GET', '/%ff');
  t.match(await next(), { result: 'failed', error: 'InvalidURI' });
  (await rig.connect()).socket.write('not HTTP\r\n\r\n');
  t.match(await next(), { kind: 'untrusted', address: '127.0.0.1', error: 'BadRequest', method: undefined });

  const upload = await rig.connect();
  upload.socket.write(rig.head('PUT', `/${Bucket}/cut`, { 'content-length': '100', expect: '100-continue' }));
  await upload.receive(/100 Continue/);
  upload.socket.resetAndDestroy();
  t.match(await next(), { kind: 'authenticated', key: 'cut', result: 'aborted', error: 'IncompleteBody' });

  await rig.client.send(new PutObjectCommand({ Bucket, Key: 'large', Body: Buffer.alloc(24 * MiB) }));
  await next();
  const download = await rig.connect();
  download.socket.once('data', () => download.socket.resetAndDestroy());
  download.socket.write(rig.head('GET', `/${Bucket}/large`));
  const line = await next();
  t.match(line, { result: 'aborted', status: 200 });
  t.ok(Number(line?.bytes_out) < 24 * MiB);
});

t.test('credentials are not recorded', async (t) => {
  const url = await getSignedUrl(rig.client, new GetObjectCommand({ Bucket, Key: 'a b' }));
  const [path = '', query = ''] = url.split('?');
  const headers = rig.sign('GET', `/${Bucket}/a`, {
    'x-amz-security-token': 'TOKEN',
    'x-amz-server-side-encryption-customer-key': 'SSEKEY',
  });
  const requests: [string, Record<string, string>, string][] = [
    [url, {}, 'ok'],
    [`${path}${encodeURIComponent(`?${query}`)}`, {}, 'denied'],
    [`/${Bucket}/a`, headers, 'denied'],
    [url.replace(KEY.id, 'PASTEDSECRET'), {}, 'denied'],
  ];
  for (const [target, given, result] of requests) {
    await rig.send('GET', target, given);
    t.match(await next(), { result });
  }
  const signatures = [url, headers.authorization ?? ''].map((text) => /Signature=(\w+)/.exec(text)?.[1] ?? '');
  for (const secret of [...signatures, KEY.secret, 'TOKEN', 'SSEKEY', 'PASTEDSECRET', 'X-Amz-']) {
    t.notMatch(await audit.text(), secret);
  }
});
