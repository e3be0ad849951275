/** Adds a target and a rule in the console, and follows a backlog. */
import { writeFile } from 'node:fs/promises';
import t from 'tap';
import { checkAccessibility, ConsoleRig, needsChromium, screenshots, visit } from '../../e2e/console/rig.js';
import { TestPool } from '../../support/pool.js';
import { Hook } from './rig.js';

t.test('the console manages targets and rules', { ...needsChromium, timeout: 600_000 }, async (t) => {
  const [pool, hook] = await Promise.all([TestPool.create(t, { disks: 3 }), Hook.start(t)]);
  await pool.mount();
  await pool.ostraka(['bucket', 'create', pool.name, 'site']);
  const page = await (await ConsoleRig.create(t, pool)).operator(t);
  const dialog = page.getByRole('dialog');
  const look = (name: string): Promise<void> => checkAccessibility(t, page, name).then(() => screenshots(page, name));
  const row = (pattern: RegExp): Promise<void> =>
    page.getByRole('row').filter({ hasText: pattern }).waitFor({ timeout: 120_000 });
  const choose = async (name: string): Promise<void> => {
    await page.getByRole('button', { name: 'Actions for indexer' }).click();
    await page.getByRole('button', { name, exact: true }).click();
  };

  await visit(page, '#/targets');
  await page.getByRole('button', { name: 'Add a target' }).click();
  await dialog.getByLabel('Name').fill('indexer');
  await dialog.getByLabel('Address').fill('no address');
  await dialog.getByRole('button', { name: 'Add', exact: true }).click();
  await dialog.getByText('URL of the target is not valid').waitFor();
  await look('target-dialog');
  await dialog.getByLabel('Address').fill(hook.url);
  await dialog.getByRole('button', { name: 'Add', exact: true }).click();
  await row(/indexer.*Up to date/);
  await choose('Test');
  await page.getByText('The target has answered.').last().waitFor();

  await visit(page, '#/buckets/site');
  await page.getByRole('button', { name: 'Send changes' }).click();
  await dialog.getByLabel('Suffix').fill('.jpg');
  await look('rule-dialog');
  await dialog.getByRole('button', { name: 'Save the rule' }).click();
  await row(/indexer.*\*\.jpg/);
  await look('bucket-rules');

  hook.isDown = true;
  for (const name of ['a.jpg', 'b.png']) await writeFile(pool.at('site', name), name);
  await visit(page, '#/targets');
  await row(/indexer.*site.*Failing.*1 change waits.*503/);
  await look('targets');
  hook.isDown = false;
  await row(/indexer.*Up to date/);
  t.same(hook.mirror('site'), { 'a.jpg': 5 });
  await choose('Remove');
  await dialog.getByRole('button', { name: 'Remove', exact: true }).click();
  await page.getByText('No targets').waitFor();
});
