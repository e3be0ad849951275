/** Edits a backup, a target and the owner of a bucket in Chromium, and makes a key for one bucket. */
import { chown, mkdir, readdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { DeleteObjectCommand, ListObjectVersionsCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import t from 'tap';
import { button, choose, dialog, entry, row, submit } from '../../e2e/console/files-page.js';
import { checkAccessibility, ConsoleRig, needsChromium, screenshots, visit } from '../../e2e/console/rig.js';
import { S3Pool } from '../../support/s3-pool.js';
import { Hook } from '../targets/rig.js';

await t.test('things that can be changed', { ...needsChromium, timeout: 600_000 }, async (t) => {
  const s3 = await S3Pool.create(t, { disks: 2 });
  const { pool } = s3;
  const rig = await ConsoleRig.create(t, pool);
  const page = await rig.operator(t);
  const ostraka = (noun: string, verb: string, ...rest: string[]) => pool.ostraka([noun, verb, pool.name, ...rest]);
  for (const bucket of ['photos', 'taxes']) await ostraka('bucket', 'create', bucket);

  await t.test('a backup keeps the settings that the form lacks, and asks before points expire', async (t) => {
    await ostraka(
      'backup',
      'add',
      'usb',
      '--to',
      join(pool.root, 'usb'),
      '--unencrypted',
      '--keep',
      'all',
      '--limit',
      '50M',
    );
    for (const version of ['one', 'two', 'three']) {
      await writeFile(pool.at('letter'), version);
      await ostraka('backup', 'run', 'usb');
    }
    await visit(page, '#/backups');
    await choose(page, 'usb', 'Edit');
    await submit(page, { Runs: 'Every week', 'Time of day': '3:30', Keeps: '24 hours and 30 days' }, 'Save');
    await dialog(page)
      .getByText(/the next run deletes \d points? in time for good/)
      .waitFor();
    await checkAccessibility(t, page, 'backup-edit');
    await screenshots(page, 'backup-edit');
    await submit(page, { Keeps: 'Every point' }, 'Save');
    await page.getByText('The backup is saved.').waitFor();
    const changed = { every_seconds: 604_800, time_of_day: '03:30', keep: null, limit_bytes_per_second: 50 << 20 };
    t.match(await pool.json(['backup', 'list', pool.name]), { backups: [changed] });

    await choose(page, 'usb', 'Edit');
    await ostraka('backup', 'set', 'usb', '--at', '02:15');
    await submit(page, { Runs: 'Every day' }, 'Save');
    await dialog(page).waitFor({ state: 'detached' });
    const merged = { every_seconds: 86_400, time_of_day: '02:15' };
    t.match(await pool.json(['backup', 'list', pool.name]), { backups: [merged] }, 'a change made meanwhile stays');
  });

  await t.test('a target gets another address, but not with the old token', async (t) => {
    const [old, moved] = await Promise.all([Hook.start(t), Hook.start(t)]);
    await visit(page, '#/targets');
    await button(page, 'Add a target').click();
    await submit(page, { Name: 'hook', Address: old.url, 'Bearer token': 'dummy' }, 'Add');
    await choose(page, 'hook', 'Edit');
    await submit(page, { Address: moved.url }, 'Save');
    t.match(await dialog(page).getByRole('alert').innerText(), 'Use "Bearer token", or "Send no token".');
    await dialog(page).getByLabel('Send no token').check();
    await submit(page, {}, 'Save');
    await row(page, new RegExp(`${new URL(moved.url).host}.*Up to date`)).waitFor();
  });

  await t.test('one form makes a key for one bucket, whose user sees it and can own another', async (t) => {
    await visit(page, '#/buckets/photos');
    await button(page, 'Key for this bucket').click();
    await checkAccessibility(t, page, 'bucket-key');
    await submit(page, { 'Who will use it': 'camera' }, 'Create');
    await button(page, 'I have saved the secret').waitFor();
    const [accessKeyId = '', secretAccessKey = ''] = await dialog(page).locator('.copyable code').allInnerTexts();
    await button(page, 'I have saved the secret').click();
    const credentials = { accessKeyId, secretAccessKey };
    const put = (Bucket: string) =>
      s3.clientFor(credentials).send(new PutObjectCommand({ Bucket, Key: 'a', Body: 'a' }));
    await put('photos');
    await t.rejects(put('taxes'), { name: 'AccessDenied' });
    const own = await rig.user(t, credentials);
    await entry(own, 'photos').waitFor();
    t.equal(await entry(own, 'taxes').count(), 0);

    await visit(page, '#/buckets/taxes');
    await button(page, 'Change the owner').click();
    await submit(page, { Owner: 'camera' }, 'Save');
    await page.getByText('do not let it write to this bucket').waitFor();
    await screenshots(page, 'bucket-owner');
    await button(page, 'Attach own-buckets').click();
    await page.getByText('do not let it write to this bucket').waitFor({ state: 'detached' });
    await t.resolves(put('taxes'));
  });

  await t.test("a key can be allowed to change a local user's files", async (t) => {
    await mkdir(pool.at('project'));
    await writeFile(pool.at('project/plan'), 'first');
    for (const path of ['project', 'project/plan']) await chown(pool.at(path), 1200, 1300);
    await ostraka('bucket', 'create', 'project', '--path', '/project');
    const replace = () => s3.client.send(new PutObjectCommand({ Bucket: 'project', Key: 'plan', Body: 'second' }));
    await t.rejects(replace(), { name: 'AccessDenied' });

    await visit(page, '#/buckets/project');
    await button(page, 'Key for this bucket').click();
    await dialog(page).getByText('The permissions of its files may allow less').waitFor();
    await button(page, 'Cancel').click();
    await button(page, 'Change the file permissions').click();
    await submit(page, { uid: '1200', gid: '1300' }, 'Save');
    await page.getByText('allow that to uid 1200 and gid 1300').waitFor();
    await t.resolves(replace());
  });

  await t.test('a bucket goes with its versions and its keys, and leaves its files', async (t) => {
    await ostraka('bucket', 'set', 'project', '--versioning');
    const put = (Key: string, Body: string) => s3.client.send(new PutObjectCommand({ Bucket: 'project', Key, Body }));
    for (const body of ['third', 'fourth']) await put('plan', body);
    // More versions than a page has.
    for (let count = 0; count < 110; count++) await put('draft', 'text');
    await s3.client.send(new DeleteObjectCommand({ Bucket: 'project', Key: 'draft' }));

    await visit(page, '#/files/project');
    await choose(page, 'plan', 'Versions');
    await button(page, 'Delete this version').first().click();
    await button(page, 'Delete').click();
    await page.getByText('The version is deleted.').waitFor();
    await button(page, 'Delete this version').nth(1).waitFor({ state: 'detached' });

    await visit(page, '#/buckets/project');
    await button(page, 'Key for this bucket').click();
    await submit(page, { 'Who will use it': 'contractor' }, 'Create');
    await button(page, 'I have saved the secret').click();
    await button(page, 'Delete the bucket').click();
    await submit(page, { 'Type project to confirm': 'project' }, 'Delete');
    t.match(await dialog(page).getByRole('alert').innerText(), 'The present files can stay.');
    await dialog(page).getByLabel('Delete the older versions for good').check();
    await submit(page, {}, 'Delete');
    await page.getByText('The bucket project is deleted.').waitFor();
    t.same(await readdir(pool.at('project')), ['plan']);
    t.equal(await readFile(pool.at('project/plan'), 'utf8'), 'fourth');
    const policiesOf = async (user: string) =>
      ((await pool.json(['user', 'show', pool.name, user])) as { policies: string[] }).policies;
    t.same(await policiesOf('contractor'), []);
    t.same(await policiesOf('camera'), ['camera', 'own-buckets'], "another bucket's key stays");
  });

  await t.test('a bucket is deleted only with its policies as they are now', async (t) => {
    const store = async (Resource: string[]) => {
      const file = join(pool.root, 'policy.json');
      const Statement = [{ Effect: 'Allow', Action: 's3:GetObject', Resource }];
      await writeFile(file, JSON.stringify({ Version: '2012-10-17', Statement }));
      await ostraka('policy', 'create', 'reader', file, '--replace');
    };
    await ostraka('bucket', 'create', 'drafts');
    await store(['arn:aws:s3:::drafts/*']);
    await visit(page, '#/buckets/drafts');
    await page.route('**/api/**', (route) =>
      `${route.request().url()} ${route.request().postData()}`.includes('policy-list')
        ? route.abort()
        : route.continue(),
    );
    await button(page, 'Delete the bucket').click();
    await dialog(page).getByLabel('Type drafts to confirm').fill('drafts');
    await dialog(page).getByText("The bucket's policies could not be checked").waitFor();
    t.ok(await button(dialog(page), 'Delete').isDisabled());

    await page.unrouteAll();
    await button(dialog(page), 'Try again').click();
    await dialog(page).getByText('the next bucket of this name: reader.').waitFor();
    await store(['arn:aws:s3:::drafts/*', 'arn:aws:s3:::taxes/*']);
    await submit(page, {}, 'Delete');
    await page.getByText('The bucket drafts is deleted.').waitFor();
    await t.resolves(ostraka('policy', 'show', 'reader'), 'a policy that was widened meanwhile stays');
  });

  await t.test('a lock keeps the bucket before any version is deleted', async (t) => {
    const Bucket = 'minutes';
    await ostraka('bucket', 'create', Bucket, '--object-lock');
    await s3.client.send(new PutObjectCommand({ Bucket, Key: 'free', Body: 'text' }));
    await s3.client.send(new PutObjectCommand({ Bucket, Key: 'held', Body: 'text', ObjectLockLegalHoldStatus: 'ON' }));
    for (const Key of ['free', 'held']) await s3.client.send(new DeleteObjectCommand({ Bucket, Key }));
    await visit(page, '#/buckets/minutes');
    await button(page, 'Delete the bucket').click();
    await dialog(page).getByLabel('Delete the older versions for good').check();
    await submit(page, { 'Type minutes to confirm': Bucket }, 'Delete');
    t.match(await dialog(page).getByRole('alert').innerText(), '"held" is under a legal hold');
    t.equal((await s3.client.send(new ListObjectVersionsCommand({ Bucket }))).Versions?.length, 2);
  });
});
