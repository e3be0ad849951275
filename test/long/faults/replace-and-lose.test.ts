/**
 * Copies a real tree and a large file into a pool, replaces a disk, scrubs, removes two other disks and compares every
 * byte. The last step reads the shards that the replacement rebuilt. A `MixedPool` gets a part of the data, and loses
 * its disk during a conversion.
 *
 * OSTRAKA_LARGE_FILE_MIB sets the size of the large file. OSTRAKA_ISAL_DIR names a folder with another build of
 * libisal.so.2 for the daemon.
 */
import { mkdir, readFile, realpath, rename } from 'node:fs/promises';
import { basename, join } from 'node:path';
import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { MiB } from '../../../src/base/limits.js';
import { TestPool, until } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { randomFile, realTrees } from '../../support/tree.js';
import { MixedPool } from './mixed-pool.js';

const LARGE_BYTES = Number(process.env.OSTRAKA_LARGE_FILE_MIB ?? 128) * MiB;
const LIBRARY = process.env.OSTRAKA_ISAL_DIR;
const slow = { limitMs: 900_000 };

async function replaceAndLose(t: Test, isMixed: boolean): Promise<void> {
  const pool = await TestPool.create(t, { encrypt: isMixed });
  if (LIBRARY !== undefined) pool.env.LD_LIBRARY_PATH = LIBRARY;
  const disk = (index: number): string => must(pool.disks[index], 'one of six disks');
  await pool.mount();
  const library = must(
    /\/\S*libisal\.so\S*/.exec(await readFile(`/proc/${await pool.pid()}/maps`, 'utf8')),
    'ISA-L is loaded',
  )[0];
  t.comment(`the daemon uses ${library}`);
  if (LIBRARY !== undefined) t.equal(library, await realpath(join(LIBRARY, 'libisal.so.2')));

  const large = pool.scratch('large');
  const largeBytes = isMixed ? LARGE_BYTES / 8 : LARGE_BYTES;
  await randomFile(large, largeBytes);
  const trees = isMixed ? realTrees.slice(1) : realTrees.slice(0, 1);
  const sources = [...(await Promise.all(trees.map((tree) => realpath(tree)))), large];
  const mixed = isMixed ? await MixedPool.around(pool) : undefined;
  const directory = mixed?.work ?? pool.mountpoint;
  await run('cp', ['-a', ...sources, directory], slow);
  await pool.ostraka(['sync', pool.name], slow);
  await mixed?.convert();

  await rename(disk(0), `${disk(0)}.dead`);
  await until(
    'the disk is offline',
    async () => (await pool.status()).disks.some(({ state }) => state === 'offline'),
    60_000,
  );
  const fresh = join(pool.root, 'fresh');
  await mkdir(fresh);
  await pool.ostraka(['disk', 'replace', pool.name, disk(0), fresh, '--watch'], slow);
  await pool.ostraka(['heal', pool.name, '--watch'], slow);
  await mixed?.converted();
  const { job } = (await pool.json(['scrub', pool.name, '--watch'])) as {
    job: { state: string; result: Record<string, number> };
  };
  t.match(job, { state: 'done', result: { disks: 6, bad_records: 0, missing_records: 0, compared_blobs: 0 } });
  t.ok((job.result.bytes ?? 0) > 1.5 * largeBytes, 'the scrub read data and parity');
  await until(
    'all voters follow',
    async () => (await pool.status()).voters.every(({ state }) => state === 'online'),
    120_000,
  );
  await pool.unmount();

  // Shard numbers rotate over the disks, so each pair makes the reads depend on other rebuilt shards.
  for (const lost of [
    [disk(1), disk(2)],
    [disk(3), disk(5)],
  ]) {
    for (const each of lost) await rename(each, `${each}.away`);
    await pool.mount('-o', 'ro');
    t.equal((await pool.status()).disks.filter(({ state }) => state === 'offline').length, 2);
    for (const source of sources) {
      const { code, stdout, stderr } = await run(
        'diff',
        ['-rq', '--no-dereference', source, join(directory, basename(source))],
        {
          ...slow,
          mayFail: true,
        },
      );
      t.same(
        { code, stdout, stderr },
        { code: 0, stdout: '', stderr: '' },
        `${basename(source)} without ${lost.map((each) => basename(each)).join(' and ')}`,
      );
    }
    if (mixed !== undefined) t.same(await mixed.verify(), [], 'the other files and the snapshot');
    await pool.unmount();
    for (const each of lost) await rename(`${each}.away`, each);
  }
}

t.test('a disk is replaced, the pool is scrubbed, and two other disks are lost', (t) => replaceAndLose(t, false));
t.test('the same on an encrypted, compressed pool with mixed classes and a snapshot', (t) => replaceAndLose(t, true));
