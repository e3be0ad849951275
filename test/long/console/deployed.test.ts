/**
 * Works in Chromium behind a reverse proxy: sends events to an HTTPS webhook, backs up to another S3 server, and brings
 * the files and the accounts back on a new pool.
 */
import { randomBytes } from 'node:crypto';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { createServer } from 'node:https';
import { text } from 'node:stream/consumers';
import t from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { certificate, listen } from '../../base/net/rig.js';
import { button, choose, dialog, download, drop, row, submit } from '../../e2e/console/files-page.js';
import { ConsoleRig, needsChromium, screenshots, signedIn, visit } from '../../e2e/console/rig.js';
import { TestPool, until } from '../../support/pool.js';
import { S3Pool } from '../../support/s3-pool.js';
import { startProxy } from './proxy.js';

await t.test('a deployed console', { ...needsChromium, timeout: 600_000 }, async (t) => {
  const [pool, store] = await Promise.all([TestPool.create(t, { disks: 2 }), S3Pool.create(t, { disks: 2 })]);
  await pool.mount();
  await mkdir(pool.scratch(), { recursive: true });
  await pool.ostraka(['user', 'create', pool.name, 'ann']);
  await pool.ostraka(['bucket', 'create', pool.name, 'photos', '--owner', 'ann']);
  await store.pool.ostraka(['bucket', 'create', store.pool.name, 'backups']);
  const rig = await ConsoleRig.create(t, pool);
  const link = new URL(await rig.link());
  const page = await rig.newPage(t, { ignoreHTTPSErrors: true });
  await page.goto(`${await startProxy(t, pool.scratch(), new URL(link.origin))}/${link.hash}`);
  await signedIn(page);
  const photo = randomBytes(5 * MiB);
  const destination = {
    Name: 'cloud',
    Destination: 's3',
    Endpoint: store.endpoint,
    'Bucket and prefix': 'backups/nas',
    'Access key': store.credentials.accessKeyId,
    'Secret key': store.credentials.secretAccessKey,
  };

  await t.test('an upload reaches an HTTPS webhook, once its authority is known', async (t) => {
    const { key, cert, file } = await certificate(pool.scratch(), 'hook');
    const bodies: string[] = [];
    const hook = createServer({ key, cert }, (request, response) => {
      void text(request).then((body) => response.writeHead(204).end(() => bodies.push(body)));
    });
    await visit(page, '#/targets');
    await button(page, 'Add a target').click();
    await submit(page, { Name: 'hook', Address: `https://127.0.0.1:${await listen(t, hook)}/events` }, 'Add');
    await row(page, /hook.*Failing.*self-signed certificate/).waitFor();
    await choose(page, 'hook', 'Edit');
    await submit(page, { 'Private CA (optional)': file }, 'Save');
    await row(page, /hook.*Up to date/).waitFor();
    await visit(page, '#/buckets/photos');
    await button(page, 'Send changes').click();
    await submit(page, {}, 'Save the rule');
    await row(page, /hook/).waitFor();
    await visit(page, '#/files/photos');
    await writeFile(pool.scratch('beach.jpg'), photo);
    await drop(page, [pool.scratch('beach.jpg')]);
    await until('the event arrives', async () => bodies.some((body) => body.includes('beach.jpg')));
    t.ok(photo.equals(await download(page, page.getByRole('link', { name: 'Download beach.jpg' }))));
  });

  await t.test('the proposed answers bring everything back on a new pool', async (t) => {
    await visit(page, '#/backups?add');
    await submit(page, { ...destination, Runs: 'Only on request' }, 'Continue');
    const key = String(await download(page, button(page, 'Download the key')));
    await page.getByLabel('I have saved the key').check();
    await submit(page, {}, 'Add the backup');
    await button(page, 'Done').click();
    await choose(page, 'cloud', 'Run now');
    await page.getByText('The backup has the state of').waitFor();

    const fresh = await TestPool.create(t, { disks: 2 });
    await fresh.mount();
    const later = await (await ConsoleRig.create(t, fresh)).operator(t);
    await visit(later, '#/backups?add');
    await submit(later, destination, 'Continue');
    await submit(later, { 'Key or passphrase': key }, 'Attach the backup');
    await button(later, 'Add, and choose a point').click();
    await later.getByText('From another pool').waitFor();
    await visit(later, '#/overview');
    await row(later, /cloud.*Waits for a restore/).waitFor({ timeout: 120_000 });
    await screenshots(later, 'awaits-restore');
    await visit(later, '#/backups/cloud');
    await later.getByRole('button', { name: /^Restore point/ }).click();
    await later.getByLabel('Folder or file to restore').fill('/photos');
    await dialog(later).getByText('restore everything first').waitFor();
    await later.getByLabel('Folder or file to restore').fill('/');
    await dialog(later).getByText('restore everything first').waitFor({ state: 'detached' });
    await button(dialog(later), 'Restore').click();
    await later.getByText('was restored into /.').waitFor();
    await screenshots(later, 'restored');
    t.match(await fresh.json(['backup', 'list', fresh.name]), { backups: [{ last_failure: null }] });
    t.ok(photo.equals(await readFile(fresh.at('photos/beach.jpg'))));
    await visit(later, '#/buckets');
    await row(later, /photos.*ann/).waitFor();
    t.match(await fresh.json(['user', 'show', fresh.name, 'ann']), { buckets: ['photos'] });
  });
});
