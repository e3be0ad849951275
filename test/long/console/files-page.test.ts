/**
 * Uses the rarer parts of the Files page in Chromium, as the operator and as a user: pages, media, cancelled uploads,
 * whole folders.
 */
import { randomBytes } from 'node:crypto';
import { mkdir, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { CreateBucketCommand, ListMultipartUploadsCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import t from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { button, choose, dialog, download, drop, entry } from '../../e2e/console/files-page.js';
import { checkAccessibility, ConsoleRig, needsChromium, screenshots, visit } from '../../e2e/console/rig.js';
import { exists, until } from '../../support/pool.js';
import { S3Pool } from '../../support/s3-pool.js';

/** The header of a WAV file with one second of 8-bit samples at 8 kHz. */
const WAV_HEADER = '52494646641f000057415645666d74201000000001000100401f0000401f00000100080064617461401f0000';

await t.test('the Files page', needsChromium, async (t) => {
  const s3 = await S3Pool.create(t);
  const { pool, client } = s3;
  const rig = await ConsoleRig.create(t, pool);
  const big = randomBytes(9 * MiB);
  const Bucket = 'docs';
  await client.send(new CreateBucketCommand({ Bucket }));
  await mkdir(pool.scratch(), { recursive: true });
  await writeFile(pool.scratch('big.bin'), big);
  await writeFile(
    pool.at('docs/silence.wav'),
    Buffer.concat([Buffer.from(WAV_HEADER, 'hex'), Buffer.alloc(8000, 128)]),
  );
  const pages = { operator: await rig.operator(t), user: await rig.user(t, s3.credentials) };

  for (const [role, page] of Object.entries(pages)) {
    await t.test(`the ${role} pages, filters, plays, cancels an upload and deletes a folder`, async (t) => {
      await visit(page, '#/files');
      await entry(page, 'docs').click();
      await entry(page, 'silence.wav').click();
      await until(
        'the sound is loaded',
        async () => (await page.evaluate('document.querySelector("audio")?.duration')) === 1,
      );
      await button(page, 'Share a link').click();
      await button(page, 'Create the link').click();
      t.equal((await (await fetch(await page.locator('.copyable code').innerText())).arrayBuffer()).byteLength, 8044);
      await page.keyboard.press('Escape');

      await button(page, 'New folder').click();
      await dialog(page).getByLabel('Name').fill('many');
      await page.keyboard.press('Enter');
      await entry(page, 'many').waitFor();
      for (let at = 100; at < 310; at++) await writeFile(pool.at(`docs/many/${at}`), '');
      await entry(page, 'many').click();
      await button(page, 'Show more').click();
      await entry(page, '309').waitFor();
      t.equal(await page.locator('tbody tr').count(), 210);
      await page.getByRole('searchbox').fill('30');
      await until('the filter applies', async () => (await page.locator('tbody tr').count()) === 10);

      await page.route(/offset=4194304|partNumber%3D2/, (route) => route.abort());
      await drop(page, [pool.scratch('big.bin')]);
      await page.getByText('Trying again').waitFor();
      await screenshots(page, `files-${role}-retrying`);
      const aborted = page.waitForResponse(
        (response) => response.request().method() === 'DELETE' && response.url().includes('upload'),
      );
      await button(page, 'Cancel big.bin').click();
      t.ok((await aborted).ok());
      await page.unrouteAll();
      t.notOk(await exists(pool.at('docs/many/big.bin')));
      t.equal((await client.send(new ListMultipartUploadsCommand({ Bucket }))).Uploads, undefined);

      await visit(page, '#/files/docs');
      await choose(page, 'many', 'Delete');
      await checkAccessibility(t, page, 'the question');
      await button(dialog(page), 'Delete').click();
      await page.getByText('"many" was deleted.').waitFor();
      t.same(await readdir(pool.at('docs')), ['silence.wav']);
    });
  }

  await t.test('a user reaches a key that is no path', async (t) => {
    await client.send(new PutObjectCommand({ Bucket, Key: '..//a?#%', Body: 'odd' }));
    await button(pages.user, 'Refresh').click();
    for (const name of ['..', '(no name)']) await entry(pages.user, name).click();
    t.equal((await download(pages.user, pages.user.getByRole('link', { name: 'Download a?#%' }))).toString(), 'odd');
  });

  await t.test(
    'with two disks missing, a folder whose name is not UTF-8 is restored, and the details show the disks',
    async (t) => {
      const raw = (rest: string): Buffer =>
        Buffer.concat([Buffer.from(pool.at('a')), Buffer.of(0xe9), Buffer.from(rest)]);
      await mkdir(raw(''));
      await writeFile(raw('/big.bin'), big);
      await pool.ostraka(['snapshot', 'create', pool.name, 'past']);
      await rm(raw(''), { recursive: true });
      await Promise.all(Object.values(pages).map((page) => page.close()));
      await pool.unmount();
      for (const disk of pool.disks.slice(1, 3)) await rename(disk, `${disk}.gone`);
      await pool.mount();
      const page = await rig.operator(t);
      await visit(page, '#/files?snapshot=past');
      await button(page, 'Restore a\\xe9').click();
      await screenshots(page, 'files-restore');
      await button(dialog(page), 'Restore').click();
      await page.getByText('was restored.').waitFor();
      t.ok((await readFile(raw('/big.bin'))).equals(big));
      await visit(page, '#/files/a%E9');
      await choose(page, 'big.bin', 'Details');
      await dialog(page).getByText('Offline').nth(1).waitFor();
      await screenshots(page, 'files-degraded');
    },
  );
});
