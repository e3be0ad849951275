/** Uses the Files page in Chromium, as the operator and as a user, on a mounted pool. */
import { randomBytes } from 'node:crypto';
import { mkdir, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import {
  CreateBucketCommand,
  DeleteObjectCommand,
  PutBucketVersioningCommand,
  PutObjectCommand,
} from '@aws-sdk/client-s3';
import type { Page } from 'playwright-core';
import t from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { exists } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { S3Pool } from '../../support/s3-pool.js';
import { button, choose, dialog, download, drop, entry } from '../../e2e/console/files-page.js';
import { checkAccessibility, ConsoleRig, needsChromium, screenshots, visit } from '../../e2e/console/rig.js';

const SCRIPT = 'localStorage.ran=1';
const HOSTILE_NAME = `<img src=x onerror=${SCRIPT}>.html`;
const HTML = `<h1>Hello</h1><script>${SCRIPT}</script>`;
const SVG = `<svg xmlns="http://www.w3.org/2000/svg" width="200" height="120" onload="${SCRIPT}">
<circle cx="100" cy="60" r="50" fill="teal"/><script>${SCRIPT}</script></svg>`;

async function replace(page: Page, name: string, buffer: Buffer, meanwhile: () => Promise<void>): Promise<void> {
  await page.locator('input[type=file]').setInputFiles({ name, mimeType: 'text/plain', buffer });
  await button(page, `Replace ${name}`).waitFor();
  await meanwhile();
  await button(page, `Replace ${name}`).click();
  await page.getByText('1 of 1 uploaded').waitFor();
}

async function restoreDeleted(page: Page, name: string): Promise<void> {
  await page.getByLabel('Show deleted files').click();
  await page.getByRole('row', { name: `${name} Deleted` }).waitFor();
  await entry(page, name).click();
  await button(dialog(page), 'Restore').first().waitFor();
  await screenshots(page, 'files-versions');
  await button(dialog(page), 'Restore').first().click();
  await button(page.getByRole('dialog', { name: 'Restore this version?' }), 'Restore').click();
  await page.getByText(`"${name}" was restored.`).waitFor();
}

await t.test('the Files page', needsChromium, async (t) => {
  const s3 = await S3Pool.create(t);
  const { pool, client } = s3;
  const rig = await ConsoleRig.create(t, pool);
  const page = await rig.operator(t);
  const big = randomBytes(9 * MiB);
  const Bucket = 'docs';
  const text = (path: string): Promise<string> => readFile(pool.at(path), 'utf8');
  await client.send(new CreateBucketCommand({ Bucket }));
  await client.send(new PutBucketVersioningCommand({ Bucket, VersioningConfiguration: { Status: 'Enabled' } }));
  await mkdir(pool.scratch('album/empty'), { recursive: true });
  await Promise.all([writeFile(pool.scratch('big.bin'), big), writeFile(pool.scratch('album/note.txt'), 'a note')]);

  await t.test(
    'a drop uploads files and folders in parts, a lost part is repeated, and the download is the same',
    async (t) => {
      await visit(page, '#/files');
      await button(page, 'New folder').click();
      await dialog(page).getByLabel('Name').fill('home');
      await page.keyboard.press('Enter');
      await entry(page, 'home').click();
      await page.getByText('This folder is empty').waitFor();
      await screenshots(page, 'files-empty');
      let lost = 0;
      await page.route(/offset=4194304/, (route) => route.abort().then(() => lost++), { times: 1 });
      await drop(page, [pool.scratch('big.bin'), pool.scratch('album')]);
      await page.getByText('3 of 3 uploaded').waitFor();
      t.same([lost, await text('home/album/note.txt'), await exists(pool.at('home/album/empty'))], [1, 'a note', true]);
      t.ok((await download(page, page.getByRole('link', { name: 'Download big.bin' }))).equals(big));
      await choose(page, 'big.bin', 'Details');
      await page
        .getByRole('list', { name: 'Disks that hold the file' })
        .getByText(pool.disks[5] ?? '')
        .waitFor();
      await checkAccessibility(t, page, 'the details');
      await screenshots(page, 'files-details');
      await page.keyboard.press('Escape');
    },
  );

  await t.test('a file is replaced or deleted only after a question, and a snapshot brings it back', async (t) => {
    await entry(page, 'album').click();
    await entry(page, 'note.txt').waitFor();
    await replace(page, 'note.txt', Buffer.from('newer'), async () => {
      t.equal(await text('home/album/note.txt'), 'a note');
      await checkAccessibility(t, page, 'the folder with an upload');
      await screenshots(page, 'files-upload');
    });
    await button(page, 'More actions').click();
    await button(page, 'Take a snapshot').click();
    await dialog(page).getByLabel('Name').fill('monday');
    await page.keyboard.press('Enter');
    await choose(page, 'note.txt', 'Delete');
    t.equal(await text('home/album/note.txt'), 'newer');
    await button(dialog(page), 'Delete').click();
    await page.getByText('"note.txt" was deleted.').waitFor();
    t.notOk(await exists(pool.at('home/album/note.txt')));
    await page.getByRole('combobox', { name: 'Snapshot' }).selectOption('monday');
    await button(page, 'Restore note.txt').waitFor();
    await screenshots(page, 'files-snapshot');
    await button(page, 'Restore note.txt').click();
    await button(dialog(page), 'Restore').click();
    await page.getByRole('region', { name: 'Restore of "note.txt"' }).getByText('It was restored.').waitFor();
    t.equal(await text('home/album/note.txt'), 'newer');
  });

  await t.test('a deleted file returns from its versions, and a shared link downloads it', async (t) => {
    await writeFile(pool.at('docs/plan.txt'), 'the plan');
    await rm(pool.at('docs/plan.txt'));
    await visit(page, '#/files/docs');
    await restoreDeleted(page, 'plan.txt');
    t.equal(await text('docs/plan.txt'), 'the plan');
    await page.getByRole('link', { name: 'Download plan.txt' }).waitFor();
    await choose(page, 'plan.txt', 'Share a link');
    await button(page, 'Create the link').click();
    t.equal(await (await fetch(await page.locator('.copyable code').innerText())).text(), 'the plan');
    await screenshots(page, 'files-share');
    await page.keyboard.press('Escape');
  });

  await t.test('deleting a key spares the folder of the same name', async (t) => {
    for (const Key of ['pair/inner', 'pair']) await client.send(new PutObjectCommand({ Bucket, Key, Body: 'x' }));
    await button(page, 'Refresh').click();
    const row = page.getByRole('row').filter({ has: page.getByRole('link', { name: 'Download pair' }) });
    await button(row, 'Actions for pair').click();
    await button(page, 'Delete').click();
    await button(dialog(page), 'Delete').click();
    await dialog(page).getByRole('alert').or(page.getByText('"pair" was deleted.')).waitFor();
    t.ok(await exists(pool.at('docs/pair/inner')));
    await page.keyboard.press('Escape');
  });

  await t.test('names, tags, HTML and SVG run no script, also when their URL is opened', async (t) => {
    const folder = Buffer.concat([Buffer.from(pool.at('odd%41 ü')), Buffer.of(0xff)]);
    const inFolder = (name: string): Buffer => Buffer.concat([folder, Buffer.from(`/${name}`)]);
    await mkdir(folder);
    await Promise.all([
      writeFile(inFolder(HOSTILE_NAME), HTML),
      writeFile(inFolder('a.svg'), SVG),
      symlink(HOSTILE_NAME, inFolder('link')),
    ]);
    await client.send(
      new PutObjectCommand({
        Bucket,
        Key: 'tagged',
        Body: 'x',
        Tagging: `link=javascript:${encodeURIComponent(SCRIPT)}`,
      }),
    );
    await run('setfattr', [
      '-n',
      'user.s3.tags',
      '-v',
      `ok=yes&bad=${encodeURIComponent(HOSTILE_NAME)}`,
      pool.at('docs/plan.txt'),
    ]);
    await button(page, 'Refresh').click();
    for (const [name, tags] of Object.entries({ tagged: `link = javascript:${SCRIPT}`, 'plan.txt': 'ok = yes' })) {
      await choose(page, name, 'Details');
      t.equal(await page.locator('.file-tags').innerText(), tags);
      await page.keyboard.press('Escape');
    }
    await visit(page, '#/files');
    await entry(page, 'odd%41 ü\\xff').click();
    await entry(page, HOSTILE_NAME).click();
    t.equal(await page.getByRole('region', { name: 'Content' }).innerText(), HTML);
    const htmlUrl = await dialog(page).getByRole('link', { name: 'Download' }).getAttribute('href');
    await screenshots(page, 'files-text');
    await page.keyboard.press('Escape');
    await entry(page, 'a.svg').click();
    const svgUrl = await dialog(page).getByRole('img').getAttribute('src');
    t.equal(
      await page.evaluate(
        `(async (image) => (await image.decode(), image.naturalWidth))(document.querySelector('dialog img'))`,
      ),
      200,
    );
    await screenshots(page, 'files-image');
    // The rig fails a page whose policy blocks something, so a context of its own opens the URLs with the same cookie.
    const other = await rig.browser.newContext({
      storageState: await page.context().storageState(),
      baseURL: new URL(page.url()).origin,
    });
    t.teardown(() => other.close());
    const tab = await other.newPage();
    await tab.goto(svgUrl ?? '');
    t.equal(await tab.locator('circle').count(), 1, 'the SVG is shown');
    await Promise.all([
      tab.waitForEvent('download'),
      t.rejects(tab.goto(`${htmlUrl ?? ''}&x-inline=`), 'the HTML is downloaded'),
    ]);
    await tab.goto('/healthz');
    t.notMatch(JSON.stringify([await other.storageState(), await page.context().storageState()]), /"ran"/);
  });

  await t.test('a user sees and changes only what the policy allows', async (t) => {
    const Statement = [
      {
        Effect: 'Allow',
        Action: 's3:ListBucket*',
        Resource: 'arn:aws:s3:::docs',
        Condition: { StringLike: { 's3:prefix': 'ann/*' } },
      },
      { Effect: 'Allow', Action: ['s3:GetObject*', 's3:PutObject'], Resource: 'arn:aws:s3:::docs/ann/*' },
    ];
    await writeFile(pool.scratch('policy.json'), JSON.stringify({ Version: '2012-10-17', Statement }));
    const [key] = await Promise.all([
      s3.createKey('ann'),
      pool.ostraka(['policy', 'create', pool.name, 'own', pool.scratch('policy.json')]),
    ]);
    await pool.ostraka(['policy', 'attach', pool.name, 'own', '--user', 'ann']);
    await client.send(new PutObjectCommand({ Bucket, Key: 'ann/a+b ü.txt', Body: 'hers' }));
    await client.send(new DeleteObjectCommand({ Bucket, Key: 'ann/a+b ü.txt' }));
    const ann = await rig.user(t, key);
    await visit(ann, '#/files/docs');
    await button(ann, 'Type a path').waitFor();
    t.notMatch(await ann.locator('main').innerText(), /plan\.txt|home/);
    await screenshots(ann, 'files-denied');
    await button(ann, 'Type a path').click();
    await dialog(ann).getByLabel('Path').fill('docs/ann');
    await ann.keyboard.press('Enter');
    await ann.getByText('This folder is empty').waitFor();
    await drop(ann, [pool.scratch('big.bin')]);
    t.ok((await download(ann, ann.getByRole('link', { name: 'Download big.bin' }))).equals(big));
    await restoreDeleted(ann, 'a+b ü.txt');
    await replace(
      ann,
      'a+b ü.txt',
      Buffer.from('changed'),
      async () => void t.equal(await text('docs/ann/a+b ü.txt'), 'hers'),
    );
    await entry(ann, 'a+b ü.txt').click();
    t.equal(await ann.getByRole('region', { name: 'Content' }).innerText(), 'changed');
    await ann.keyboard.press('Escape');
    await choose(ann, 'big.bin', 'Delete');
    await button(dialog(ann), 'Delete').click();
    t.match(await dialog(ann).getByRole('alert').innerText(), /denied|not allowed|allows/i);
    t.ok(await exists(pool.at('docs/ann/big.bin')));
  });
});
