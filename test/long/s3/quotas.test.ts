/**
 * Tests the quotas of buckets, S3 users, uids and gids on a real pool: through the command, the mount, S3, the metrics
 * and the console.
 */
import { chmod, chown, mkdir, truncate, writeFile } from 'node:fs/promises';
import { CopyObjectCommand, DeleteObjectCommand, PutObjectCommand, type S3Client } from '@aws-sdk/client-s3';
import { createPresignedPost } from '@aws-sdk/s3-presigned-post';
import t from 'tap';
import type { QuotaUsage } from '../../../src/admin/monitoring/api/quota-report.js';
import { checkAccessibility, ConsoleRig, needsChromium, screenshots, visit } from '../../e2e/console/rig.js';
import { callSts } from '../../frontend/s3/sts/fixture.js';
import { run } from '../../support/run.js';
import { S3Pool } from '../../support/s3-pool.js';

const MiB = 1 << 20;
const s3 = await S3Pool.create(t);
const { pool } = s3;

/** Splits a command at its spaces, and puts the pool after the verbs. */
const words = (command: string): string[] => command.split(' ').toSpliced(2, 0, pool.name);
const text = async (command: string): Promise<string> => (await pool.ostraka(words(command))).stdout;
const shown = async (holder: string): Promise<QuotaUsage | undefined> =>
  (JSON.parse(await text(`quota show ${holder} --json`)) as QuotaUsage[])[0];
const outcome = (request: Promise<unknown>): Promise<string> => request.then(() => 'stored', String);
const put = (client: S3Client, Bucket: string, Key: string, bytes: number): Promise<string> =>
  outcome(client.send(new PutObjectCommand({ Bucket, Key, Body: Buffer.alloc(bytes, 1) })));

const ann = s3.clientFor(await s3.createKey('ann', '--policy', 'read-write'));
for (const bucket of ['photos', 'scans']) await text(`bucket create ${bucket} --owner admin`);

await t.test('a bucket and an S3 user', async (t) => {
  t.match(await pool.json(words('quota set --bucket photos --bytes 3M')), {
    kind: 'bucket',
    state: 'active',
    bytes_limit: 3 * MiB,
  });
  await text('quota set --user ann --bytes 2M');
  t.equal(await put(ann, 'photos', 'a', 2 * MiB - 1000), 'stored');
  t.match(await put(ann, 'scans', 'b', MiB), /QuotaExceeded.*user "ann" allows 2\.0 MiB/);
  t.match(
    await outcome(ann.send(new CopyObjectCommand({ Bucket: 'scans', Key: 'c', CopySource: 'photos/a' }))),
    /user "ann"/,
  );
  t.match(await put(s3.client, 'photos', 'b', 2 * MiB), /QuotaExceeded.*bucket "photos"/);
  const { url, fields } = await createPresignedPost(ann, { Bucket: 'scans', Key: 'form' });
  const form = new FormData();
  for (const [name, value] of Object.entries(fields)) form.set(name, value);
  form.set('file', new Blob([Buffer.alloc(2000)]), 'form');
  t.match(await (await fetch(url, { method: 'POST', body: form })).text(), /QuotaExceeded/);
  const { credentials: session } = await callSts({ url: s3.endpoint }, ann, 'GetSessionToken', {});
  t.match(await put(s3.clientFor(session), 'scans', 'b', 2000), /user "ann"/, 'temporary credentials share the quota');
  t.equal(await put(s3.client, 'scans', 'b', 4 * MiB), 'stored');
  t.match(await text('quota list'), /photos \(bucket photos\) .* active\nuser ann .* 99 % .* nearly full\n/);
  t.match((await pool.ostraka(['status', pool.name])).stdout, /quotas +1 of 2 full or nearly full/);
  await s3.client.send(new DeleteObjectCommand({ Bucket: 'photos', Key: 'a' }));
  t.equal(await put(ann, 'scans', 'c', 2 * MiB - 1000), 'stored');
});

await t.test('a uid and a gid, also after a kill', async (t) => {
  await mkdir(pool.at('shared'));
  await chmod(pool.at('shared'), 0o777);
  await writeFile(pool.at('shared', 'old'), Buffer.alloc(MiB, 1));
  await chown(pool.at('shared', 'old'), 1, 1);
  t.match(await pool.json(words('quota set --uid daemon --bytes 2M')), {
    kind: 'uid',
    name: '1',
    state: 'active',
    bytes_used: MiB,
  });
  await text('quota set --gid daemon --inodes 10');
  const append = ['if=/dev/zero', `of=${pool.at('shared', 'old')}`, 'bs=1M', 'count=2', 'oflag=append', 'conv=notrunc'];
  t.match((await run('dd', append, { mayFail: true })).stderr, /Disk quota exceeded/);
  t.match((await run('chown', ['1:1', pool.at('scans', 'b')], { mayFail: true })).stderr, /Disk quota exceeded/);
  await truncate(pool.at('shared', 'old'), MiB);
  await text('sync');
  await pool.kill9();
  await pool.mount();
  t.match([await shown('--uid 1'), await shown('--gid 1')], [{ bytes_used: MiB }, { inodes_used: 1 }]);
  t.match(await shown('--user ann'), { bytes_used: 2 * MiB - 1000 });
  await pool.ostraka(['check', pool.name]);
});

await t.test('mistakes', async (t) => {
  const mistakes: [string, RegExp][] = [
    ['set --user nobody-here --bytes 1G', /no user "nobody-here"/],
    ['set --uid nobody-here --bytes 1G', /this machine has no user/],
    ['set --uid 4294967295 --bytes 1G', /not a valid value for --uid/],
    ['set --bucket missing --bytes 1G', /no bucket "missing"/],
    ['set /photos --uid 1 --bytes 1G', /give only the pool/],
    ['set --uid 1 --gid 1 --bytes 1G', /cannot be used with/],
    ['clear --uid 77', /uid 77 has no quota/],
    ['clear --bucket scans', /"scans" has no quota/],
  ];
  for (const [command, error] of mistakes) {
    t.match((await pool.ostraka(words(`quota ${command}`), { mayFail: true })).stderr, error);
  }
});

await t.test('the console and the metrics', needsChromium, async (t) => {
  const rig = await ConsoleRig.create(t, pool);
  const page = await rig.operator(t);
  const metrics = await (await fetch(new URL('/metrics', page.url()))).text();
  t.match(metrics, /^ostraka_quota_used_bytes\{kind="uid",id="1",.*\} 1048576$/m);
  t.match(metrics, /^ostraka_quotas_nearly_full\{.*\} 1$/m);
  t.notMatch(metrics, /"ann"|"photos"/);
  const submit = async (name: string): Promise<void> => {
    await page.getByRole('dialog').getByRole('button', { name, exact: true }).click();
    await page.getByRole('dialog').waitFor({ state: 'detached' });
  };
  await page.getByRole('link', { name: '1 quota is full or nearly full' }).click();
  await page.getByRole('button', { name: 'Set a quota' }).click();
  await page.getByRole('dialog').getByLabel('Name').fill('scans');
  await page.getByLabel('Size limit').fill('1.5');
  await screenshots(page, 'quota-dialog');
  await submit('Save');
  await page.getByText('of 1.5 GiB').waitFor();
  t.match(await shown('--bucket scans'), { bytes_limit: 1536 * MiB });
  await checkAccessibility(t, page, 'quotas');
  await screenshots(page, 'quotas');
  await visit(page, '#/access');
  await page.getByRole('progressbar', { name: 'Used bytes' }).waitFor();
  await screenshots(page, 'quota-users');
  await visit(page, '#/buckets/scans');
  await page.getByRole('button', { name: 'Remove the quota' }).waitFor();
  await screenshots(page, 'quota-bucket');
  await page.getByRole('button', { name: 'Remove the quota' }).click();
  await submit('Remove');
  await page.getByText('The bucket has no quota').waitFor();
  t.equal(await shown('--bucket scans'), undefined);
});
