/** Shows backups and mirrors on the console's overview. The test adds their reports to the status of a real pool. */
import t from 'tap';
import { checkAccessibility, ConsoleRig, needsChromium, screenshots } from '../../e2e/console/rig.js';
import { sampleCopies } from '../../admin/monitoring/copies.js';
import { TestPool } from '../../support/pool.js';

t.test('the overview shows the state of each copy', { ...needsChromium, timeout: 300_000 }, async (t) => {
  const pool = await TestPool.create(t);
  await pool.mount();
  const page = await (await ConsoleRig.create(t, pool)).operator(t);
  await page.getByRole('heading', { name: 'The pool is healthy.' }).waitFor();
  t.equal(await page.getByRole('table', { name: /Backups|Mirrors/ }).count(), 0);

  const status = await pool.status();
  t.has(status, { backups: [], replicas: [] });
  const { good, late, running, whole, stuck } = sampleCopies(Math.floor(Date.now() / 1000));
  const json = { ...status, backups: [good, late, running], replicas: [whole, stuck] };
  await page.route('**/api/control', (route) =>
    route.request().postData()?.includes('"status"') ? route.fulfill({ json }) : route.continue(),
  );
  await page.getByRole('heading', { name: 'The pool is healthy, but backup "cloud" is overdue.' }).waitFor();
  t.match(await page.getByRole('table', { name: 'Backups' }).getByRole('row').allTextContents(), [
    /Last good copy/,
    /^nas.*Every 1 h1\d min agoNone yetSucceeded$/,
    /^cloud.*3 h agoNone yetOverdue.*cannot read/,
    /^usb.*On requestNone yetNone yetRunning.*25%, 1.* of 4.*3 min left/,
  ]);
  t.match(
    await page.getByRole('table', { name: 'Mirrors' }).textContent(),
    /office.*Complete.*lab.*FailedThe pool is full/,
  );
  await checkAccessibility(t, page, 'copies');
  await screenshots(page, 'copies');
});
