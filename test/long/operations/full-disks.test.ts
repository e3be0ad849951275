/**
 * Runs docs/guides/full-disks.md on loop devices, compares the status with its table, and then takes away each disk in
 * turn.
 */
import { join } from 'node:path';
import t from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { codeBlocks } from '../../support/code-blocks.js';
import { Guide } from '../../support/manual/guide.js';
import { Machine } from '../../support/manual/machine.js';
import { shell } from '../../support/place.js';
import { TestPool } from '../../support/pool.js';
import { digests, randomFile } from '../../support/tree.js';

const PAGE = 'docs/guides/full-disks.md';
const TERABYTE = 200 * MiB;
/** The size of each disk, and how much it holds. */
const DISKS = Object.entries({ a: [3, 2.5], b: [4, 3.3], c: [5, 4.2], new: [6, 0] } as const);
const FILE_BYTES = TERABYTE / 10;

t.test('three full disks and an empty one become a pool with parity', { timeout: 900_000 }, async (t) => {
  // A small file system spends a tenth on itself, and the pool keeps a reserve.
  const loopBytes = DISKS.map(([, [size]]) => size * TERABYTE + 128 * MiB);
  const pool = await TestPool.create(t, { name: 'media', disks: DISKS.length, loopBytes, raw: true });
  const original = new Map<string, string>();
  for (const [at, [name, [, used]]] of DISKS.entries()) {
    const disk = pool.disks[at] ?? '';
    await shell('ln -s "$1" "$2"', [disk, join(pool.root, name)]);
    for (let file = 0; file < (used * TERABYTE) / FILE_BYTES; file++) {
      await randomFile(join(disk, `film ${file}`), FILE_BYTES - file);
    }
    for (const [path, digest] of await digests(disk)) original.set(`${name}/${path}`, digest);
  }
  const machine = await Machine.of(t, pool);
  machine.replace({ '/mnt/': `${pool.root}/`, '/mnt/new': pool.disks[3] ?? '' });
  const guide = await Guide.open(t, PAGE, machine);
  await guide.runUntil('disk list');
  t.has(await pool.status(), { disks_may_fail: 0 });

  const [moveDisks = ''] = await codeBlocks(PAGE, '2. Move each disk', 'sh');
  await machine.shell(moveDisks);
  await guide.run('disk list', { eventually: true });
  t.has(await pool.status(), { disks_may_fail: 0 });

  await guide.finish();
  t.has(await pool.status(), { disks_may_fail: 1 });
  t.match(guide.printed, 'now survives the loss of any 1 disk.\n');
  await pool.unmount();
  for (const [at, [name]] of DISKS.entries()) {
    await pool.unmountDisk(at);
    await pool.mount();
    t.same(await digests(pool.mountpoint), original, `all files are intact without the disk ${name}`);
    await pool.unmount();
    await pool.mountDisk(at);
  }
});
