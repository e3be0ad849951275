/** Serves websites from a real daemon and a real cluster, and sets one up in the console. */
import { mkdir, writeFile } from 'node:fs/promises';
import t from 'tap';
import type { WebsiteServerReport } from '../../../src/admin/monitoring/api/server-report.js';
import type { StatusReport } from '../../../src/admin/monitoring/api/status-report.js';
import { checkAccessibility, ConsoleRig, needsChromium, screenshots, visit } from '../../e2e/console/rig.js';
import { visitSite } from '../../frontend/s3/website/visit.js';
import { EncryptedCluster, NAME, FIRST } from '../../support/cluster/encrypted-cluster.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { S3Pool } from '../../support/s3-pool.js';

const ANY_PORT = ['--listen', '127.0.0.1:0'];
const publicPolicy = (bucket: string): string =>
  JSON.stringify({
    Statement: { Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource: `arn:aws:s3:::${bucket}/*` },
  });

t.test('a daemon serves the files of its mount, and follows the settings of S3 and the console', async (t) => {
  const s3 = await S3Pool.create(t);
  const { pool } = s3;
  const ostraka = (noun: string, verb: string, ...more: string[]) => pool.ostraka([noun, verb, pool.name, ...more]);
  const address = async (): Promise<string> => (await s3.status()).s3?.website?.url ?? '';
  const get = async (path: string, host = 'blog.test') => visitSite(await address(), host, path);
  await mkdir(pool.scratch(''), { recursive: true });
  await writeFile(pool.scratch('policy.json'), publicPolicy('blog.test'));
  await ostraka('bucket', 'create', 'blog.test');
  t.match(await ostraka('website', 'set', 'blog.test', '--error', '404.html'), {
    stdout: /index.html[^]*404.html[^]*is private/,
  });
  await ostraka('bucket', 'set', 'blog.test', '--policy', pool.scratch('policy.json'));
  await mkdir(pool.at('blog.test/posts'));
  await writeFile(pool.at('blog.test/posts/index.html'), 'posts');
  await writeFile(pool.at('blog.test/404.html'), 'lost');
  t.match(await ostraka('website', 'enable', ...ANY_PORT, '--domain', 'sites.test'), {
    stdout: 'http://BUCKET.sites.test:',
  });
  t.match(await get('/posts/'), { status: 200, body: 'posts', headers: { 'content-type': 'text/html' } });
  t.match(await get('/posts'), { status: 302 });
  t.match(await get('/absent'), { status: 403, body: 'lost' });
  t.match((await ostraka('website', 'list')).stdout, 'Bucket "blog.test" is a website');

  await ostraka('console', 'enable', ...ANY_PORT, '--domain', 'blog.test');
  t.match(await get('/posts/'), { status: 403, body: 'belongs to the console' });
  await pool.unmount();
  await s3.start();
  t.match(await get('/posts/', 'blog.test.sites.test'), { status: 200 });
  t.match(await pool.ostraka(['audit', pool.name]), { stdout: 'GetWebsitePage' });
  await ostraka('s3', 'enable', ...ANY_PORT, '--block-public-access');
  t.match(await get('/posts/', 'blog.test.sites.test'), { status: 403, body: 'AccessDenied' });
  const last = await address();
  await ostraka('s3', 'disable');
  await t.rejects(visitSite(last, 'blog.test', '/'), { code: 'ECONNREFUSED' });
  await ostraka('s3', 'enable', ...ANY_PORT);
  await ostraka('website', 'remove', 'blog.test');
  t.match(await get('/', 'blog.test.sites.test'), { status: 404, body: 'NoSuchWebsiteConfiguration' });
  await ostraka('website', 'disable');
  t.equal(await address(), '');
});

t.test(
  "a cluster's node serves the websites of all partitions, and MinIO's health checks",
  { skip: lacksEtcd() },
  async (t) => {
    const cluster = await EncryptedCluster.start(t);
    const s3 = cluster.client('two', await cluster.createKey('ann', '--admin'));
    const url = (await cluster.json<WebsiteServerReport>('two', 'website', 'enable', NAME, ...ANY_PORT)).url ?? '';
    const buckets = ['blog', 'shop', 'minio'];
    for (const Bucket of buckets) {
      await s3.createBucket({ Bucket });
      await cluster.json('one', 'bucket', 'set', NAME, Bucket, '--acls');
      await s3.putObject({ Bucket, Key: 'a/index.html', Body: Bucket, ACL: 'public-read' });
      await cluster.json('one', 'website', 'set', NAME, Bucket);
    }
    for (const node of ['one', 'two'] as const) {
      await cluster.move(node);
      for (const bucket of buckets) {
        t.match(await visitSite(url, `${bucket}.localhost`, '/a/'), { status: 200, body: bucket });
      }
    }
    const page = { 'content-type': 'text/html' };
    t.match(await visitSite(url, 'shop.localhost', '/a?b'), { status: 302, headers: { location: '/a/?b' } });
    t.match(await visitSite(url, 'shop.localhost', '/b'), { status: 403, headers: page, body: 'Code: AccessDenied' });
    t.match(await visitSite(url, 'none.localhost', '/'), { status: 404, headers: page, body: 'Code: NoSuchBucket' });
    t.match(await visitSite(url, 'localhost', '/shop/a/index.html'), { status: 400, headers: page });
    t.match(await visitSite(url, 'shop.localhost', '/a/', {}, 'DELETE'), { status: 405, headers: page });
    const endpoint = (await cluster.json<StatusReport>('two', 'status', FIRST)).s3?.endpoint ?? '';
    for (const method of ['GET', 'HEAD']) {
      for (const check of ['live', 'ready', 'cluster']) {
        t.equal((await fetch(`${endpoint}/minio/health/${check}`, { method })).status, 200);
      }
    }
  },
);

t.test('the console sets up a website', { ...needsChromium, timeout: 400_000 }, async (t) => {
  const { pool } = await S3Pool.create(t);
  await pool.ostraka(['bucket', 'create', pool.name, 'blog']);
  await pool.ostraka(['website', 'enable', pool.name, ...ANY_PORT]);
  const page = await (await ConsoleRig.create(t, pool)).operator(t);
  await visit(page, '#/buckets/blog');
  await page.getByRole('button', { name: 'Set up a website' }).click();
  await page.getByLabel('Error document').fill('404.html');
  await page.getByLabel('Routing rules').fill('[{"Redirect": {}}]');
  await page.getByRole('button', { name: 'Save the website' }).click();
  await page.getByText('a Redirect must not be empty').waitFor();
  await checkAccessibility(t, page, 'website-dialog');
  await screenshots(page, 'website-dialog');
  await page.getByLabel('Routing rules').fill('');
  await page.getByRole('button', { name: 'Save the website' }).click();
  await page.getByRole('link', { name: /^http:\/\/blog.localhost:\d+$/ }).waitFor();
  await screenshots(page, 'website');
  t.match(await pool.json(['website', 'show', pool.name]), {
    buckets: [{ website: { ErrorDocument: { Key: '404.html' } } }],
  });
});
