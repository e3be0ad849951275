/** Tests that the doctor counts the other pools on the file systems of a pool. */
import t from 'tap';
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import type { DoctorReport } from '../../../src/admin/doctor/report.js';
import { findNeighbours } from '../../../src/admin/doctor/neighbours.js';
import { TestPool } from '../../support/pool.js';

t.test('a pool on the same file system is named', async (t) => {
  const pool = await TestPool.create(t, { disks: 4, raw: true });
  await pool.ostraka(['init', pool.name, '--disk', ...pool.disks, '--code', '2+1']);
  await pool.mount();
  const message = async (): Promise<string | undefined> => {
    const { stdout } = await pool.ostraka(['doctor', pool.name, '--json'], { mayFail: true });
    return (JSON.parse(stdout) as DoctorReport).points.find(({ id }) => id === 'rebuild')?.message;
  };
  t.notMatch(await message(), 'other pool');

  const directory = join(pool.root, 'beside');
  await mkdir(directory);
  await pool.ostraka(['init', 'beside', '--disk', directory]);
  t.match(await message(), 'shared with the other pool "beside"');

  const folders = { config: join(pool.root, 'config'), state: pool.root, run: pool.root };
  const elsewhere = await findNeighbours(folders, '', [{ number: 1, role: 'data', directory: '/proc/disk' }]);
  t.same(elsewhere, { pools: [], sharedDisks: new Map() });
});
