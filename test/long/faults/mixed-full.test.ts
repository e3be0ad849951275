/**
 * Fills an encrypted, compressed pool, first with files and then with a conversion to a class that needs more space.
 */
import { readdir, readFile, rm, statfs, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { KiB, MiB } from '../../../src/base/limits.js';
import { exitCodes } from '../../../src/cli/shared/exit-codes.js';
import { MixedPool, partlyCompressible } from './mixed-pool.js';

const slow = { limitMs: 600_000 };

await t.test('a full pool refuses writes and postpones a conversion, and loses nothing', async (t) => {
  const mixed = await MixedPool.create(t, { loopBytes: 96 * MiB });
  const { pool } = mixed;
  const written = new Map<string, Buffer>();
  const fill = async (prefix: string): Promise<void> => {
    for (const bytes of [4 * MiB, 256 * KiB]) {
      const write = async (): Promise<void> => {
        for (let i = 0; i < 1000; i++) {
          const path = join(mixed.work, `${prefix}-${bytes}-${i}`);
          const content = partlyCompressible(bytes);
          await writeFile(path, content, { flush: true });
          written.set(path, content);
        }
      };
      await t.rejects(write(), { code: 'ENOSPC' });
    }
  };
  const intact = async (when: string): Promise<void> => {
    const wrong = await mixed.verify();
    for (const [path, content] of written) {
      if (!content.equals(await readFile(path))) wrong.push(path);
    }
    t.same(wrong, [], when);
  };
  const { bavail, bsize } = await statfs(pool.mountpoint);
  await fill('first');
  const total = [...written.values()].reduce((sum, { length }) => sum + length, 0);
  t.ok(total > 1.1 * bavail * bsize, `${total} bytes fit into ${bavail * bsize} that were free`);
  await intact('when the pool is full');

  const free = async (share: number): Promise<void> => {
    for (const path of [...written.keys()].filter((_, i) => i % 4 < 4 * share)) {
      await rm(path);
      written.delete(path);
    }
    await pool.ostraka(['sync', pool.name]);
  };
  // RAW needs about twice the space, so its conversion begins, and then runs out of space together with the writer.
  await free(0.25);
  await pool.ostraka(['class', 'set', mixed.work, 'RAW']);
  await fill('second');
  const stopped = await pool.ostraka(['class', 'convert', pool.name, '--watch'], { ...slow, mayFail: true });
  t.match(stopped, { code: exitCodes.disks.code, stderr: /cannot be converted now.*full/ });
  await intact('when the conversion has no room');
  await pool.cutPower();
  await pool.mount();
  await intact('after a power cut');

  for (const name of await readdir(mixed.work)) {
    if (name !== 'own' && !written.has(join(mixed.work, name))) await rm(join(mixed.work, name));
  }
  await free(0.75);
  await pool.ostraka(['class', 'convert', pool.name, '--watch'], slow);
  await mixed.converted();
  await pool.remount();
  await intact('after the conversion has finished');
  t.equal((await pool.status()).endangered_blobs, 0);
  t.same(await mixed.check(), []);
  await pool.unmount();
});
