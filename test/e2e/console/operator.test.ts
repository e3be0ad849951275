/**
 * Signs in to the console of a real pool, and uses the overview and the page of the disks to notice and replace a lost
 * disk.
 */
import { randomBytes } from 'node:crypto';
import { mkdir, readFile, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Page } from 'playwright-core';
import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { S3Pool } from '../../support/s3-pool.js';
import { checkAccessibility, ConsoleRig, needsChromium, screenshots, signedIn, submitKey } from './rig.js';

async function review(t: Test, page: Page, name: string): Promise<void> {
  await checkAccessibility(t, page, name);
  await screenshots(page, name);
}

const health = (page: Page, label: string) => page.getByRole('link', { name: `Health: ${label}` }).waitFor();
const pageNames = (page: Page) => page.getByRole('navigation', { name: 'Pages' }).getByRole('link').allTextContents();

const LOADED_BYTES = `[...performance.getEntriesByType('navigation'), ...performance.getEntriesByType('resource')]
  .filter(({ name }) => !name.includes('/api/')).reduce((sum, { encodedBodySize }) => sum + encodedBodySize, 0)`;

async function signsIn(t: Test, rig: ConsoleRig, s3: S3Pool, operator: Page): Promise<void> {
  const link = await rig.link();
  await operator.goto(link);
  await operator.getByRole('heading', { name: 'The pool is healthy.' }).waitFor();
  t.notMatch(operator.url(), 'login', 'the link leaves the address bar');
  t.comment(`The first page took ${String(await operator.evaluate(LOADED_BYTES))} bytes.`);

  const page = await rig.newPage(t);
  await page.goto(link);
  t.match(await page.getByRole('alert').textContent(), /link/, 'a link works only once');
  await review(t, page, 'sign-in');
  await submitKey(page, { ...s3.credentials, secretAccessKey: 'wrong' });
  await page.getByRole('alert').filter({ hasText: 'key' }).waitFor();
  await submitKey(page, s3.credentials);
  await signedIn(page);
  t.notMatch((await pageNames(page)).join(), /Overview|Disks|Access/, "a user sees none of the operator's pages");
  await page.getByRole('button', { name: 'Sign out' }).click();
  await page.getByRole('heading', { name: 'Sign in to Ostraka' }).waitFor();
}

async function replacesDisk(t: Test, { pool }: ConsoleRig, page: Page): Promise<void> {
  const content = randomBytes(3 * 1024 * 1024);
  await writeFile(pool.at('file'), content);
  await pool.ostraka(['sync', pool.name]);
  await page.getByText('2 more disks').waitFor();
  await review(t, page, 'overview');

  const pulled = must((await pool.status()).disks[2], 'the pool has six disks');
  await rename(pulled.path, `${pulled.path}.pulled`);
  await page.getByRole('heading', { name: `Disk ${pulled.number} is offline` }).waitFor();
  await health(page, 'Degraded');
  await page.getByText('1 more disk', { exact: true }).waitFor();
  await review(t, page, 'overview-degraded');
  await page.getByRole('region', { name: 'Health' }).getByRole('link', { name: 'Go to the disks' }).click();
  const replace = page.getByRole('button', { name: `Replace disk ${pulled.number}` });
  await replace.waitFor();
  await review(t, page, 'disks-degraded');

  await replace.click();
  const directory = join(pool.root, 'new-disk');
  await page.keyboard.type(directory);
  await page.keyboard.press('Enter');
  t.match(
    await page.getByRole('dialog').getByRole('alert').textContent(),
    directory,
    'a missing directory is refused in the dialog',
  );
  await review(t, page, 'replace');
  await mkdir(directory);
  await page.getByRole('button', { name: 'Replace disk', exact: true }).click();
  await health(page, 'Healthy');
  await page.getByText('survives the loss of any 2 disks').waitFor();
  const status = await pool.status();
  t.equal(status.health, 'good');
  t.equal(status.disks.find(({ path }) => path === directory)?.state, 'online');
  t.ok(content.equals(await readFile(pool.at('file'))));
}

t.test('the console', needsChromium, async (t) => {
  const s3 = await S3Pool.create(t);
  const rig = await ConsoleRig.create(t, s3.pool);
  const page = await rig.newPage(t);

  await t.test('the operator signs in with a link, and a user with a key', (t) => signsIn(t, rig, s3, page));
  await t.test('a pulled disk is reported, and health returns when it is replaced', (t) => replacesDisk(t, rig, page));
  await t.test('the page says when the daemon is gone', async (t) => {
    await s3.pool.unmount();
    await page.getByRole('alert').getByText('The daemon cannot be reached.').waitFor();
    await health(page, 'Unknown');
    await screenshots(page, 'unreachable');
    t.pass('the health is no longer shown as good');
  });
});
