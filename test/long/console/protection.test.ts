/**
 * Protects a new pool in Chromium, at the widths of a desktop and a phone, and gets a deleted folder back from its
 * backup.
 */
import { randomBytes } from 'node:crypto';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Locator, Page } from 'playwright-core';
import t, { type Test } from 'tap';
import { button, choose, dialog, download, entry } from '../../e2e/console/files-page.js';
import { checkAccessibility, ConsoleRig, needsChromium, screenshots } from '../../e2e/console/rig.js';
import { lacksMailServer, startMailServer } from '../../admin/monitoring/alerts/mail-server.js';
import { exists, TestPool, until } from '../../support/pool.js';

const VIEWPORTS = { desktop: { width: 1360, height: 900 }, phone: { width: 390, height: 800 } };
/** A test machine has one device, and only a person can take a disk or a key elsewhere. */
const UNCOVERABLE = ['rebuild', 'redundancy', 'intruder', 'off-site', 'backup-key:usb'];
const PASSWORD = 'the password of the mailbox';

const link = (parent: Page | Locator, name: string): Locator => parent.getByRole('link', { name, exact: true });
const go = (page: Page, name: string): Promise<void> =>
  link(page.getByRole('navigation', { name: 'Pages' }), name).click();
const openPoints = (page: Page): Locator => page.getByRole('list', { name: 'The open points' });
const point = (parent: Page | Locator, id: string): Locator => parent.locator(`[data-point="${id}"]`);

async function look(t: Test, page: Page, name: string): Promise<void> {
  t.ok(await page.evaluate('document.documentElement.scrollWidth <= innerWidth'), `${name} fits the screen`);
  if (page.viewportSize()?.width !== VIEWPORTS.desktop.width) return;
  await checkAccessibility(t, page, name);
  await screenshots(page, name);
}

async function follow(page: Page, id: string, action: string): Promise<void> {
  await go(page, 'Overview');
  await link(point(openPoints(page), id), action).click();
}

async function schedule(t: Test, page: Page): Promise<void> {
  await follow(page, 'scrub', 'Schedule scrubs');
  await button(dialog(page), 'Save').click();
  await page.getByText('It starts every 30 days.').waitFor();
  await look(t, page, 'scrub-schedule');
  await follow(page, 'snapshots', 'Schedule snapshots');
  await dialog(page).waitFor();
  await dialog(page).getByLabel('Space to keep free').fill('1%');
  await look(t, page, 'snapshot-schedule');
  await button(dialog(page), 'Save').click();
  await page.getByText('The pool keeps 24 hourly, 30 daily and 12 monthly snapshots.').waitFor();
  await page
    .getByText('Those older than 14 days give way when history takes more than is free or less than 1% is free')
    .waitFor();
  await page.getByRole('table', { name: 'Snapshots' }).getByText('Scheduled').waitFor();
  await look(t, page, 'snapshots');
}

async function addReceiver(t: Test, page: Page): Promise<void> {
  const server = await startMailServer(t, { account: ['nas', PASSWORD] });
  await follow(page, 'alerts', 'Add a receiver');
  for (const address of ['nobody@example.org', 'ops@example.org']) {
    const fields = {
      'Mail address': address,
      Server: '127.0.0.1',
      Port: String(server.port),
      User: 'nas',
      Password: PASSWORD,
    };
    for (const [label, value] of Object.entries(fields)) {
      await dialog(page).getByLabel(label, { exact: true }).fill(value);
    }
    await dialog(page).getByLabel('Encryption').selectOption('None');
    if (address.startsWith('ops')) await look(t, page, 'alert-add');
    await button(page, 'Add and send a test').click();
    if (address.startsWith('ops')) break;
    await page.getByText(/The test did not reach nobody@.*no such user/).waitFor();
    await link(page, 'Add a receiver').click();
  }
  await page.getByText('The test was accepted for ops@example.org').waitFor();
  await page.getByRole('table').getByText('Working').waitFor();
  t.match(server.mails, [{ to: ['ops@example.org'] }]);
  await look(t, page, 'alerts');
  await choose(page, `nobody@example.org via 127.0.0.1:${server.port}`, 'Remove');
  await button(dialog(page), 'Remove').click();
  await page.getByText('The receiver was removed.').waitFor();
}

/** Returns the content of the key file. */
async function addBackup(t: Test, page: Page, directory: string): Promise<Buffer> {
  await follow(page, 'backup', 'Add a backup');
  await dialog(page).getByLabel('Name').fill('usb');
  await dialog(page).getByLabel('Directory', { exact: true }).fill(directory);
  await look(t, page, 'backup-add');
  await button(page, 'Continue').click();
  const key = await download(page, button(page, 'Download the key'));
  t.ok(await button(page, 'Add the backup').isDisabled(), 'the key must be saved first');
  await page.getByLabel('I have saved the key').check();
  await look(t, page, 'backup-key');
  await button(page, 'Add the backup').click();
  t.match(
    (await download(page, button(page, 'Download the sheet'))).toString(),
    `ostraka backup test-key --from ${directory}`,
  );
  await look(t, page, 'backup-sheet');
  await button(page, 'Done').click();
  await choose(page, 'usb', 'Run now');
  await page.getByText('The backup has the state of').waitFor();
  await choose(page, 'usb', 'Check');
  await page.getByText('The backup restores.').waitFor();
  await look(t, page, 'backups');
  return key;
}

async function dismissTheRest(t: Test, page: Page): Promise<void> {
  await go(page, 'Overview');
  for (const id of UNCOVERABLE) {
    await button(point(openPoints(page), id), 'Dismiss').click();
    await point(openPoints(page), id).waitFor({ state: 'detached' });
  }
  await page.getByText('No point is open.').waitFor({ timeout: 180_000 });
  await page.getByText('5 dismissed points').click();
  await look(t, page, 'doctor-done');
  await button(point(page, 'off-site'), 'Open again').click();
  await button(point(openPoints(page), 'off-site'), 'Dismiss').click();
  await page.getByText('No point is open.').waitFor();
}

for (const [device, viewport] of Object.entries(VIEWPORTS)) {
  await t.test(
    `on a ${device}`,
    { skip: needsChromium.skip || (await lacksMailServer()), timeout: 600_000 },
    async (t) => {
      const pool = await TestPool.create(t, { disks: 3 });
      const photo = randomBytes(300_000);
      await pool.mount();
      await pool.ostraka(['settings', pool.name, 'scrub-interval=off']);
      await mkdir(pool.at('photos/summer'), { recursive: true });
      await writeFile(pool.at('photos/summer/beach.jpg'), photo);
      const page = await (await ConsoleRig.create(t, pool)).operator(t, { viewport });
      await openPoints(page).waitFor();
      t.equal(await page.getByText('nothing to do').count(), 0);
      await look(t, page, 'doctor-new');
      await schedule(t, page);
      await addReceiver(t, page);
      const usb = join(pool.root, 'usb');
      const key = await addBackup(t, page, usb);
      await dismissTheRest(t, page);

      await go(page, 'Files');
      await entry(page, 'photos').click();
      await choose(page, 'summer', 'Delete');
      await button(dialog(page), 'Delete').click();
      await until('the folder is gone', async () => !(await exists(pool.at('photos/summer'))));
      await go(page, 'Backups');
      await link(page, 'Restore from usb').click();
      await page
        .getByRole('button', { name: /^Restore point/ })
        .first()
        .click();
      await page.getByLabel('Folder or file to restore').fill('/photos/summer');
      await page.getByLabel('Restore into').fill('/photos/summer');
      await look(t, page, 'backup-restore');
      await button(dialog(page), 'Restore').click();
      await page.getByText('was restored into /photos/summer.').waitFor();
      await look(t, page, 'backup-points');
      await link(page, 'Open the folder').click();
      t.ok((await download(page, link(page, 'Download beach.jpg'))).equals(photo));

      const records =
        (await pool.ostraka(['audit', pool.name, '--admin', '--json'])).stdout + (await pool.daemonLog()).join();
      t.match(records, 'backup-add');
      for (const secret of [key.toString().trim(), PASSWORD]) t.notMatch(records, secret);

      const fresh = await TestPool.create(t, { disks: 3 });
      await writeFile(join(fresh.root, 'key'), key, { mode: 0o600 });
      await fresh.ostraka([
        'backup',
        'restore',
        fresh.name,
        '--from',
        usb,
        '--backup-key-file',
        join(fresh.root, 'key'),
        '--into',
        '/',
      ]);
      await fresh.mount();
      t.ok(
        (await readFile(fresh.at('photos/summer/beach.jpg'))).equals(photo),
        'the downloaded key restores on a new machine',
      );
    },
  );
}
