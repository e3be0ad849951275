/** Tests the configuration of websites, and what their visitors get. */
import type { WebsiteConfiguration } from '@aws-sdk/client-s3';
import t from 'tap';
import { systemClock, systemRandom } from '../../../../src/base/async/clock.js';
import { startS3Server } from '../../../../src/frontend/s3/server.js';
import { askHost } from '../../../admin/ask.js';
import { root } from '../../../engine/namespace/fixture.js';
import { Bucket, codeOf, ServedRig } from '../operations/fixture.js';
import { type Page, visitSite } from './visit.js';

const rig = await ServedRig.open(t);
const { s3, objects } = rig;
const server = await startS3Server({
  store: objects.store,
  host: '127.0.0.1',
  port: 0,
  region: 'us-east-1',
  signatureV2: false,
  publicAcls: true,
  limits: { failures: 1_000_000 },
  clock: systemClock,
  random: systemRandom,
  log: () => undefined,
  websites: { domain: 'sites.test', reserved: () => ['console.test'] },
});

const HOST = 'photos.sites.test:8080';
const IndexDocument = { Suffix: 'index.html' };
const visit = (path: string, headers?: object, method?: string): Promise<Page> =>
  visitSite(server.url, HOST, path, headers, method);
const configure = (WebsiteConfiguration: WebsiteConfiguration, name = Bucket): Promise<string> =>
  codeOf(s3.putBucketWebsite({ Bucket: name, WebsiteConfiguration }));
const publish = (Key: string, more: object = {}): Promise<unknown> =>
  s3.putObject({ Bucket, Key, Body: Key, ACL: 'public-read', ...more });
const redirect = async (path: string): Promise<string> =>
  visit(path).then(({ status, headers }) => `${status} ${headers.location}`);

t.test('a configuration is validated, returned and removed', async (t) => {
  t.match(await visit('/'), { status: 404, body: '<li>Code: NoSuchWebsiteConfiguration</li>' });
  const RoutingRules = [
    { Condition: { KeyPrefixEquals: ' <a>' }, Redirect: { ReplaceKeyPrefixWith: '', HttpRedirectCode: '307' } },
  ];
  const whole = { IndexDocument, ErrorDocument: { Key: '404' }, RoutingRules };
  t.equal(await configure(whole), 'none');
  for (const [wrong, code] of [
    [{}, 'InvalidArgument'],
    [{ IndexDocument: { Suffix: 'a/b' } }, 'InvalidArgument'],
    [{ IndexDocument, RedirectAllRequestsTo: { HostName: 'a.test' } }, 'InvalidArgument'],
    [{ RedirectAllRequestsTo: { HostName: 'a.test\r\nSet-Cookie: a=b' } }, 'InvalidArgument'],
    [{ IndexDocument, RoutingRules: [{ Redirect: {} }] }, 'InvalidRequest'],
    [{ IndexDocument, RoutingRules: [{ Redirect: { HttpRedirectCode: '200' } }] }, 'InvalidRequest'],
    [
      { IndexDocument, RoutingRules: [{ Redirect: { ReplaceKeyWith: 'a', ReplaceKeyPrefixWith: 'b' } }] },
      'InvalidRequest',
    ],
    [
      { IndexDocument, RoutingRules: Array.from({ length: 51 }, () => ({ Redirect: { HostName: 'a' } })) },
      'InvalidArgument',
    ],
  ] satisfies [WebsiteConfiguration, string][]) {
    t.equal(await configure(wrong), code, JSON.stringify(wrong).slice(0, 120));
  }
  t.has(await s3.getBucketWebsite({ Bucket }), whole);
  t.equal(await codeOf(rig.other.deleteBucketWebsite({ Bucket })), 'AccessDenied');
  await s3.deleteBucketWebsite({ Bucket });
  t.equal(await codeOf(s3.getBucketWebsite({ Bucket })), 'NoSuchWebsiteConfiguration');
});

t.test('pages, folders, ranges and conditions', async (t) => {
  await configure({ IndexDocument });
  for (const key of ['index.html', 'ä b/index.html', '/evil.test/index.html', '\\evil.test/index.html']) {
    await publish(key);
  }
  const home = await visit('/?acl&versionId=%&response-content-type=a', { authorization: 'Basic eDp5' });
  t.match(home, { status: 200, body: /^index.html$/ });
  t.match(await visit('/%C3%A4%20b/'), { status: 200, body: 'ä b/index.html' });
  t.equal(await redirect('/%C3%A4%20b?x=1'), '302 /%C3%A4%20b/?x=1');
  t.equal(await redirect('//evil.test'), '302 /%2Fevil.test/');
  t.equal(await redirect('/\\evil.test'), '302 /%5Cevil.test/');
  t.match(await visit('/', { range: 'bytes=1-2' }), { status: 206, body: /^nd$/ });
  t.match(await visit('/', { 'if-none-match': home.headers.etag }), { status: 304 });
  t.match(await visit('/', { 'if-match': '"other"' }), { status: 412 });
  t.match(await visit('/', {}, 'HEAD'), { status: 200, body: /^$/, headers: { 'content-length': '10' } });
  for (const method of ['PUT', 'POST', 'DELETE']) {
    t.match(await visit('/index.html', {}, method), { status: 405 }, method);
  }
});

t.test('a website refuses what others may not read in the mount, unless the operator has it served', async (t) => {
  const keys = ['.env', 'closed/page'];
  for (const key of keys) await publish(key);
  for (const path of ['.env', 'closed']) {
    await objects.pool.namespace.setattr(await objects.existing(path), { mode: 0o750 }, root);
  }
  const statuses = () => Promise.all(keys.map(async (key) => (await visit(`/${key}`)).status));
  t.same(await statuses(), [403, 403]);
  t.equal(await codeOf(s3.headObject({ Bucket, Key: '.env' })), 'none', "a user's own policy allows it");
  t.equal(
    await codeOf(rig.other.getObject({ Bucket, Key: '.env' })),
    'AccessDenied',
    'a signature alone gives no more than a visitor has',
  );
  await s3.copyObject({
    Bucket,
    Key: '.env',
    CopySource: `${Bucket}/.env`,
    MetadataDirective: 'REPLACE',
    ACL: 'public-read',
  });
  t.same(await statuses(), [403, 403]);
  await objects.store.buckets.configure(objects.bucket, 'private-files', 'serve');
  await configure({ IndexDocument });
  t.same(await statuses(), [200, 200]);
  t.same((await askHost({ store: objects.store }, { verb: 'website-show', bucket: Bucket })).private_files, {
    served: true,
    keys,
    complete: true,
  });
  await askHost({ store: objects.store }, { verb: 'website-set', bucket: Bucket, servePrivateFiles: false });
  t.same([await statuses(), (await visit('/')).status], [[403, 403], 200]);
});

t.test('a visitor reads only what is public, and errors are pages', async (t) => {
  await s3.putObject({ Bucket, Key: 'secret/index.html', Body: 'hidden' });
  for (const path of ['/secret/', '/secret', '/absent']) {
    t.match(await visit(path), { status: 403, body: 'Code: AccessDenied' }, path);
  }
  await s3.putBucketAcl({ Bucket, ACL: 'public-read' });
  const missing = await visit('/%3Cscript%3E%0D%0A');
  t.match(missing, {
    status: 404,
    headers: { 'content-type': 'text/html' },
    body: '<li>Key: &#60;script&#62;&#13;&#10;</li>',
  });
  await configure({ IndexDocument, ErrorDocument: { Key: 'secret/index.html' } });
  t.match(await visit('/absent'), { status: 404, body: 'Code: NoSuchKey' });
  await publish('404.html');
  await configure({ IndexDocument, ErrorDocument: { Key: '404.html' } });
  t.match(await visit('/absent', { range: 'bytes=1-2' }), {
    status: 404,
    body: /^404.html$/,
    headers: { 'x-amz-error-code': 'NoSuchKey' },
  });
  t.match(await visit('/secret/'), { status: 403, body: /^404.html$/ });
  await s3.putPublicAccessBlock({ Bucket, PublicAccessBlockConfiguration: { IgnorePublicAcls: true } });
  t.match(await visit('/'), { status: 403, body: 'Code: AccessDenied' });
  await s3.deletePublicAccessBlock({ Bucket });
});

t.test('routing rules and the redirect of all requests', async (t) => {
  const RoutingRules = [
    { Condition: { KeyPrefixEquals: 'old' }, Redirect: { ReplaceKeyPrefixWith: '' } },
    {
      Condition: { KeyPrefixEquals: 'safe/' },
      Redirect: { Protocol: 'https', ReplaceKeyWith: 'ü\r\n', HttpRedirectCode: '308' },
    },
    {
      Condition: { HttpErrorCodeReturnedEquals: '404' },
      Redirect: { HostName: 'app.test', ReplaceKeyPrefixWith: '#!/' },
    },
  ] as const;
  await configure({ IndexDocument, RoutingRules: [...RoutingRules] });
  t.equal(await redirect('/old//evil.test/%0D%0A%3F'), `301 http://${HOST}///evil.test/%0D%0A%3F`);
  t.equal(await redirect('/safe/a'), '308 https://photos.sites.test/%C3%BC%0D%0A');
  t.equal(await redirect('/absent?a=1'), '301 http://app.test/?a=1#!/absent');
  t.same([(await visit('/')).status, (await visit('/secret/')).status], [200, 403]);
  await configure({ RedirectAllRequestsTo: { HostName: 'new.test', Protocol: 'https' } });
  t.equal(await redirect('/@evil.test?q'), '301 https://new.test/%40evil.test?q');
});

t.test("an object's redirect", async (t) => {
  await configure({ IndexDocument });
  const stored = async (Key: string): Promise<string | undefined> =>
    (await s3.headObject({ Bucket, Key })).WebsiteRedirectLocation;
  await publish('moved', { WebsiteRedirectLocation: '/there' });
  t.same([await redirect('/moved'), await stored('moved'), await rig.text('moved')], ['301 /there', '/there', 'moved']);
  t.equal(await codeOf(publish('moved', { WebsiteRedirectLocation: 'javascript:1' })), 'InvalidRedirectLocation');
  await s3.copyObject({ Bucket, Key: 'copy', CopySource: 'photos/moved' });
  t.equal(await stored('copy'), undefined);
  await s3.copyObject({ Bucket, Key: 'copy', CopySource: 'photos/copy', WebsiteRedirectLocation: 'https://a.test/' });
  t.same([await stored('copy'), await redirect('/copy')], ['https://a.test/', '403 undefined']);
  const upload = { Bucket, Key: 'parts' };
  const { UploadId } = await s3.createMultipartUpload({ ...upload, WebsiteRedirectLocation: '/whole' });
  const { ETag } = await s3.uploadPart({ ...upload, UploadId, PartNumber: 1, Body: 'a' });
  await s3.completeMultipartUpload({ ...upload, UploadId, MultipartUpload: { Parts: [{ PartNumber: 1, ETag }] } });
  t.equal(await stored('parts'), '/whole');
  await s3.putBucketAcl({ Bucket, ACL: 'public-read-write' });
  const body = new FormData();
  for (const [name, value] of Object.entries({
    key: 'form',
    'x-amz-website-redirect-location': '/posted',
    file: new Blob(['a']),
  })) {
    body.append(name, value);
  }
  await fetch(`${rig.url}/photos`, { method: 'POST', body });
  t.equal(await stored('form'), '/posted');
});

t.test('CORS rules apply', async (t) => {
  await s3.putBucketCors({
    Bucket,
    CORSConfiguration: { CORSRules: [{ AllowedMethods: ['GET'], AllowedOrigins: ['http://a.test'] }] },
  });
  const asked = { origin: 'http://a.test' };
  const headers = { 'access-control-allow-origin': 'http://a.test' };
  t.match(await visit('/', asked), { status: 200, headers });
  t.match(await visit('/', { ...asked, 'access-control-request-method': 'GET' }, 'OPTIONS'), { status: 200, headers });
});

t.test('the host names the bucket, and is never one of the console', async (t) => {
  for (const name of ['www.blog.test', 'console.test', 'localhost', 'minio']) {
    await s3.createBucket({ Bucket: name });
    await configure({ RedirectAllRequestsTo: { HostName: 'a.test' } }, name);
  }
  for (const [host, status] of Object.entries({
    'PHOTOS.sites.test.': 200,
    'photos.localhost:1': 200,
    'www.blog.test': 301,
    'other.test': 404,
    'console.test:80': 403,
    'Console.Test.': 403,
    localhost: 400,
    '127.0.0.1': 400,
    '[::1]': 400,
    photos: 400,
    'sites.test': 400,
    'evil.test/.sites.test': 400,
  })) {
    t.match(await visitSite(server.url, host, '/'), { status }, host);
  }
  t.match(await visitSite(server.url, 'minio.localhost', '/health/live'), { status: 301 });
  await server.close();
});
