/** Tests that SQLite behaves on a pool that fills as it does on ext4, in each journal mode (I22). */
import { rm, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { packageRoot } from '../../../src/base/package-root.js';
import { lacking } from '../../support/place.js';
import { TestPool } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { randomFile } from '../../support/tree.js';

const PROGRAM = join(packageRoot, 'test/e2e/programs/filling_sqlite.py');
const JOURNAL_MODES = ['delete', 'truncate', 'persist', 'memory', 'wal', 'off'];
const ROOM_BYTES = 6 * MiB;
/** On small disks, the pool's log takes a good part of this in the course of the test. */
const WORK_BYTES = 72 * MiB;
/** What a deletion frees first refills the reserve, from which the log and the overwrites have taken. */
const SPARE_BYTES = 24 * MiB;
const skip = await lacking('python3');

async function leaveRoom(folder: string, name: string, roomBytes: number): Promise<void> {
  // Root can use the blocks that ext4 reserves.
  const { bfree, bsize } = await statfs(folder);
  await randomFile(join(folder, name), Math.max(0, Math.floor((bfree * bsize - roomBytes) / MiB) * MiB));
}

async function fill(folder: string, journalMode: string, synchronous: string): Promise<unknown> {
  await randomFile(join(folder, 'spare'), SPARE_BYTES);
  await leaveRoom(folder, 'ballast', ROOM_BYTES);
  const { stdout } = await run('python3', [PROGRAM, folder, journalMode, synchronous], { limitMs: 300_000 });
  await rm(join(folder, 'ballast'));
  await run('sync', ['-f', folder]);
  return JSON.parse(stdout);
}

t.test('SQLite on a filling pool', { skip }, async (t) => {
  const pool = await TestPool.create(t, { disks: 3, loopBytes: 128 * MiB });
  const [ext4 = ''] = (await TestPool.create(t, { disks: 1, loopBytes: 128 * MiB, raw: true })).disks;
  await pool.mount();
  for (const folder of [ext4, pool.mountpoint]) await leaveRoom(folder, 'lasting-ballast', WORK_BYTES);
  for (const journalMode of JOURNAL_MODES) {
    for (const synchronous of ['off', 'full']) {
      const found = await fill(pool.mountpoint, journalMode, synchronous);
      const name = `${journalMode}, synchronous=${synchronous}`;
      t.match(JSON.stringify(found), 'database or disk is full', `${name}: the cause is named`);
      // Without a journal, a commit that fails may damage the database on any file system.
      if (journalMode === 'off') continue;
      t.same(found, await fill(ext4, journalMode, synchronous), name);
      t.has(found, { integrity: 'ok', hasCommittedRows: true }, `${name}: nothing is lost`);
    }
  }
  await pool.unmount();
});
