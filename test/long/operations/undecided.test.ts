/** Tests that a daemon applies no lifecycle rule of a restored index until the operator has accepted it (I14). */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { exists, sleep, TestPool, until } from '../../support/pool.js';

const skip = process.geteuid?.() !== 0 && 'needs root';
/** The daemon looks for due rules once a minute. */
const FIRST_PASS_MS = 70_000;

t.test('an object that is due stays until the import is accepted', { skip }, async (t) => {
  const pool = await TestPool.create(t, { disks: 3 });
  const clockFile = join(pool.root, 'clock');
  const exported = join(pool.root, 'export');
  await pool.mount();
  await pool.ostraka(['key', 'create', pool.name, 'admin', '--admin']);
  await pool.ostraka(['bucket', 'create', pool.name, 'logs', '--owner', 'admin']);
  await pool.ostraka(['lifecycle', 'set', pool.name, 'logs', 'old', '--prefix', 'old', '--expire', '3d']);
  await writeFile(pool.at('logs/old'), 'text');
  await pool.unmount();
  await pool.ostraka(['index', 'export', pool.name, exported]);
  await pool.ostraka(['index', 'import', pool.name, exported, '--yes']);
  await writeFile(clockFile, String(10 * 86_400));
  pool.env.SHIFTED_CLOCK_FILE = clockFile;
  pool.env.NODE_OPTIONS = `--import=${new URL('../s3/shifted-clock.js', import.meta.url).href}`;

  await pool.mount();
  t.match(await pool.status(), { recovery_undecided: true });
  await sleep(FIRST_PASS_MS);
  t.ok(await exists(pool.at('logs/old')));
  await pool.unmount();
  await pool.ostraka(['recover', pool.name, '--discard-unknown', '--yes']);
  await pool.mount();
  t.match(await pool.status(), { recovery_undecided: false });
  await until('the rule is applied', async () => !(await exists(pool.at('logs/old'))), 3 * FIRST_PASS_MS, 1000);
});
