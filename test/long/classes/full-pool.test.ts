/**
 * Tests that data which is kept for an index backup blocks neither a conversion nor a write on a pool without room for
 * it (I14).
 */
import { randomBytes } from 'node:crypto';
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { TestPool } from '../../support/pool.js';

const skip = process.geteuid?.() !== 0 && 'needs root';

t.test('most of a pool is converted, the pool is filled, and its index is lost', { skip }, async (t) => {
  const pool = await TestPool.create(t, { disks: 3, loopBytes: 256 * MiB });
  await pool.mount();
  await mkdir(pool.at('data'));
  const content = randomBytes(8 * MiB);
  const names = Array.from(
    { length: Math.floor(((await pool.status()).usable_bytes * 0.7) / content.length) },
    (_, at) => `data/${at}`,
  );
  for (const name of names) await writeFile(pool.at(name), content, { flush: true });
  await pool.ostraka(['class', 'define', pool.name, 'OTHER', '--code', '2+1']);
  await pool.ostraka(['index', 'backup', pool.name]);
  await pool.ostraka(['class', 'set', pool.at('data'), 'OTHER', '--watch'], { limitMs: 400_000 });

  let written = 0;
  const fill = async (): Promise<void> => {
    for (; written < names.length; written++) await writeFile(pool.at(`filler${written}`), content, { flush: true });
  };
  await t.rejects(fill(), { code: 'ENOSPC' });
  t.ok(written > names.length / 4, `${written} more files fit beside ${names.length}`);
  await pool.unmount();

  for (const disk of pool.disks) await rm(join(disk, 'quorum'), { recursive: true });
  t.match(
    (await pool.ostraka(['recover', pool.name, '--from-index-backup', 'latest', '--yes'])).stdout,
    'No file has lost data.',
  );
  await pool.ostraka(['recover', pool.name, '--discard-unknown', '--yes']);
  await pool.mount();
  const wrong: string[] = [];
  for (const name of names) {
    if (!(await readFile(pool.at(name))).equals(content)) wrong.push(name);
  }
  t.same(wrong, []);
});
