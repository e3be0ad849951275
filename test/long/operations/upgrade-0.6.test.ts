/** Takes over a mount of release 0.6.0, which has the kernel's write-back cache. */
import { open, readFile } from 'node:fs/promises';
import t from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { expectClean } from '../../support/golden.js';
import { TestPool } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { installRelease, previousRelease } from './release.js';

const { skip, program } = await previousRelease(t);

t.test('the old mount keeps working, and is a problem until it is made again', { skip }, async (t) => {
  const pool = await TestPool.create(t, { raw: true });
  const { installed, upgrade } = await installRelease(pool, program);
  await installed('init', pool.name, '--disk', ...pool.disks);
  await installed('mount', pool.name, pool.mountpoint);
  const file = await open(pool.at('open'), 'w');
  t.teardown(() => file.close().catch(() => undefined));
  await file.write('before');

  await upgrade();
  await t.rejects(installed('snapshot', 'create', pool.name), /another release[^]*ostraka restart/);
  const { stderr } = await installed('restart', pool.name);
  t.match(stderr, 'Unmount the pool and mount it again');
  t.match(await pool.status(), { health: 'degraded', problems: [{ code: 'mount-outdated' }] });
  await file.truncate(4 * MiB);
  await file.write('after', MiB);
  const seek = `import os, sys; print(os.lseek(os.open(sys.argv[1], os.O_RDONLY), ${MiB}, os.SEEK_DATA))`;
  const { stdout } = await run('python3', ['-c', seek, pool.at('open')]);
  t.equal(Number(stdout), MiB, 'a write that the kernel holds back is no hole');
  await file.close();

  await pool.remount();
  t.match(await pool.status(), { health: 'good' });
  t.equal((await readFile(pool.at('open'), 'latin1')).replaceAll('\0', ''), 'beforeafter');
  await expectClean(t, pool);
});
