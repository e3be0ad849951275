/** Checks in Chromium that the pages say only what the pool has observed (I15). */
import { randomBytes } from 'node:crypto';
import { chmod, mkdir, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { DeleteObjectCommand, ListBucketsCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import t from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { button, choose, dialog, row, submit } from '../../e2e/console/files-page.js';
import { checkAccessibility, ConsoleRig, needsChromium, screenshots, visit } from '../../e2e/console/rig.js';
import { TestPool, until } from '../../support/pool.js';
import { S3Pool } from '../../support/s3-pool.js';
import { Hook } from '../targets/rig.js';

const options = { ...needsChromium, timeout: 600_000 };

await t.test('files, targets and accounts', options, async (t) => {
  const s3 = await S3Pool.create(t, { disks: 2 });
  const { pool, client } = s3;
  const page = await (await ConsoleRig.create(t, pool)).operator(t);
  const ostraka = (noun: string, verb: string, ...rest: string[]) => pool.ostraka([noun, verb, pool.name, ...rest]);
  await ostraka('bucket', 'create', 'site', '--versioning');

  await t.test('a restored file is no history, and tighter permissions are no error', async (t) => {
    await writeFile(pool.at('film'), randomBytes(4 * MiB));
    await writeFile(pool.at('diary'), 'old');
    await ostraka('snapshot', 'create', 'past');
    await rm(pool.at('film'));
    await writeFile(pool.at('diary'), 'new');
    await chmod(pool.at('diary'), 0o600);
    await visit(page, '#/snapshots');
    await choose(page, 'past', 'Restore everything');
    await submit(page, { 'Restore to': 'place' }, 'Restore');
    await page.getByText('the mode is 600 instead of 644').waitFor();
    t.same([await page.getByRole('alert').count(), (await stat(pool.at('diary'))).mode & 0o777], [0, 0o600]);
    await screenshots(page, 'task-ended');
    await visit(page, '#/space');
    t.match(await row(page, /film/).innerText(), /4\.0 MiB\s+0 B/);
  });

  await t.test('the search opens a deleted object that no snapshot has', async (t) => {
    await client.send(new PutObjectCommand({ Bucket: 'site', Key: 'old/page', Body: 'text' }));
    await client.send(new DeleteObjectCommand({ Bucket: 'site', Key: 'old/page' }));
    await visit(page, '#/files?find=page');
    await button(page, '/site/old/page').click();
    await button(dialog(page), 'Restore').click();
    await submit(page, {}, 'Restore');
    await page.getByText('"page" was restored.').waitFor();
    t.equal(await readFile(pool.at('site/old/page'), 'utf8'), 'text');
  });

  await t.test('a target is green only once it has answered, and a dead rule says so', async (t) => {
    const hook = await Hook.start(t);
    hook.isDown = true;
    await ostraka('target', 'add', 'hook', '--webhook', hook.url);
    await visit(page, '#/targets');
    await row(page, /hook.*Not contacted yet/).waitFor();
    await choose(page, 'hook', 'Test');
    await row(page, /hook.*Failing.*503/).waitFor();
    await visit(page, '#/buckets/site');
    await button(page, 'Send changes').click();
    await submit(page, { Suffix: '*.jpg' }, 'Save the rule');
    t.match(await dialog(page).getByRole('alert').innerText(), 'has no wildcards');
    await submit(page, { Suffix: '.jpg' }, 'Save the rule');
    await row(page, /hook/).waitFor();
    await ostraka('target', 'remove', 'hook', '--force');
    await row(page, /hook.*No such target/).waitFor();
  });

  await t.test('a receiver of critical events is not called nobody', async (t) => {
    await ostraka('alert', 'add', '--webhook', (await Hook.start(t)).url, '--level', 'critical');
    await visit(page, '#/overview');
    await page.getByText('The receivers get only critical events').waitFor();
    await visit(page, '#/alerts');
    await page.getByRole('button', { name: /^Actions for/ }).click();
    await button(page, 'Send warnings and critical events').click();
    await row(page, /Receiver 1.*Warnings and critical events.*Nothing sent yet/).waitFor();
    t.match(JSON.parse((await ostraka('alert', 'list', '--json')).stdout), [{ level: 'warning' }]);
  });

  await t.test('a user gets only what is ticked, a rotated key expires, and a disabled one is traced', async (t) => {
    await visit(page, '#/access/users');
    await button(page, 'Create a user').click();
    await dialog(page).getByLabel('own-buckets').uncheck();
    await submit(page, { Name: 'ann' }, 'Create');
    await page.getByText('No policy is attached to the user directly.').waitFor();
    const key = await s3.createKey('ann', '--expires', '7d');
    await choose(page, key.accessKeyId, 'Rotate');
    await submit(page, {}, 'Rotate');
    await button(page, 'I have saved the secret').click();
    await row(page, /Active/)
      .nth(1)
      .waitFor();
    t.equal(await row(page, /Never/).count(), 0);
    await ostraka('key', 'disable', key.accessKeyId);
    await t.rejects(s3.clientFor(key).send(new ListBucketsCommand({})), { name: 'InvalidAccessKeyId' });
    // The line is written after the response, and the page searches only once.
    const isRecorded = async () =>
      (await pool.ostraka(['audit', pool.name, '--denied'])).stdout.includes(key.accessKeyId);
    await until('the refusal is recorded', isRecorded);
    await page.getByRole('link', { name: 'Activity' }).click();
    await row(page, /ann.*denied.*not authenticated/).waitFor();
  });
});

await t.test('disks', options, async (t) => {
  const loopBytes = [256 * MiB, 256 * MiB, 256 * MiB];
  const pool = await TestPool.create(t, { disks: 3, loopBytes, initArguments: ['--code', '2+1'] });
  await pool.mount();
  await writeFile(pool.at('film'), randomBytes(180 * MiB));
  const page = await (await ConsoleRig.create(t, pool)).operator(t);
  const attach = async (bytes: number): Promise<string> => {
    const directory = join(pool.root, `new-${bytes}`);
    await mkdir(directory);
    pool.disks.push(directory);
    await pool.attach(pool.disks.length - 1, bytes);
    return directory;
  };

  await t.test('a replacement that is too small changes nothing', async (t) => {
    const small = await attach(90 * MiB);
    const refused = await pool.ostraka(['disk', 'replace', pool.name, '1', small], { mayFail: true });
    t.match(refused.stderr, 'is too small to replace disk 1');
    await visit(page, '#/disks');
    await choose(page, 'disk 1', 'Replace…');
    await submit(page, { 'Directory of the new disk': small }, 'Replace disk');
    await dialog(page).getByText('is too small to replace disk 1').waitFor();
    t.same([(await pool.status()).disks.length, await readdir(small)], [3, ['lost+found']]);
  });

  await t.test('a drained disk offers its removal, and a rebalance says what it has moved', async (t) => {
    await submit(page, { 'Directory of the new disk': await attach(256 * MiB) }, 'Replace disk');
    await row(page, /Disk 1.*Drained/).waitFor({ timeout: 180_000 });
    await button(page, 'Remove the drained disk 1').click();
    await submit(page, {}, 'Remove disk');
    await row(page, /Disk 1/).waitFor({ state: 'detached' });
    await button(page, 'Start rebalance').click();
    t.match(await page.getByText('It moved').innerText(), 'It moved nothing');
  });
});

await t.test('lost files are named, and come back from a backup', options, async (t) => {
  const pool = await TestPool.create(t, { disks: 3, initArguments: ['--code', '2+1'] });
  const photo = randomBytes(2 * MiB);
  await pool.mount();
  await writeFile(pool.at('café.jpg'), photo);
  await pool.ostraka(['backup', 'add', pool.name, 'usb', '--to', join(pool.root, 'usb'), '--unencrypted']);
  await pool.ostraka(['backup', 'run', pool.name, 'usb']);
  await pool.unmount();
  for (const disk of pool.disks.slice(0, 2)) {
    for (const name of await readdir(join(disk, 'segments'))) await rm(join(disk, 'segments', name));
  }
  await pool.mount();
  await pool.ostraka(['scrub', pool.name, '--watch'], { mayFail: true });
  const page = await (await ConsoleRig.create(t, pool)).operator(t);
  await page.getByRole('link', { name: '/café.jpg' }).waitFor();
  await checkAccessibility(t, page, 'lost-files');
  await screenshots(page, 'lost-files');
  await button(page, 'Put back from "usb"').click();
  await page.getByText(/files? (is|are) whole again/).waitFor();
  t.ok(photo.equals(await readFile(pool.at('café.jpg'))));
});
