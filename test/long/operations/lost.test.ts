/** Tests `ostraka lost` on a mounted pool that has lost more disks than its code allows. */
import { randomBytes } from 'node:crypto';
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { TestPool, until } from '../../support/pool.js';

const skip = process.geteuid?.() !== 0 && 'needs root';

t.test(
  'locked files are put back and given up, with audit records, and the pool becomes healthy',
  { skip },
  async (t) => {
    const pool = await TestPool.create(t, { disks: 4, initArguments: ['--code', '3+1'] });
    await pool.mount();
    const content = randomBytes(1_000_000);
    const copy = join(pool.root, 'copy');
    await writeFile(copy, content);
    for (const name of ['tax', 'deed']) await writeFile(pool.at(name), content, { flush: true });
    await pool.ostraka(['lock', pool.mountpoint, '--until', '10y', '--compliance']);
    await pool.ostraka(['index', 'backup', pool.name]);
    await pool.unmount();
    // One of these is the only disk without a vote, so the index keeps its majority.
    const dead = pool.disks.slice(2);
    for (const disk of dead) await rm(disk, { recursive: true });
    await pool.mount();
    t.match((await pool.ostraka(['lost', 'give-up', pool.name, '2', '--yes'], { mayFail: true })).stderr, 'is offline');
    for (const disk of dead) {
      await mkdir(`${disk}.new`);
      await pool.ostraka(['disk', 'replace', pool.name, disk, `${disk}.new`, '--force']);
    }
    await until(
      'the loss is known',
      async () => /tax[^]*deed/.test((await pool.ostraka(['lost', 'list', pool.name])).stdout),
      120_000,
    );

    t.not(
      (await pool.ostraka(['lost', 'give-up', pool.name, '/deed'], { mayFail: true })).code,
      0,
      'giving up needs --yes',
    );
    t.match(await pool.json(['lost', 'put-back', pool.name, '/tax', copy]), { verified_by: ['shard-digests'] });
    t.match(await pool.json(['lost', 'give-up', pool.name, '--all', '--yes']), { files: 1 });
    t.ok((await readFile(pool.at('tax'))).equals(content));
    await t.rejects(readFile(pool.at('deed')), { code: 'EIO' });
    for (const name of ['tax', 'deed']) await t.rejects(rm(pool.at(name)), { code: 'EPERM' });
    await until('the pool is healthy', async () => (await pool.status()).health === 'good', 120_000);
    await pool.ostraka(['check', pool.name, '--data']);
    t.match(
      (await pool.ostraka(['audit', pool.name])).stdout,
      /lost-put-back[^]*lost-give-up|lost-give-up[^]*lost-put-back/,
    );
    t.match((await pool.ostraka(['lost', 'list', pool.name, '--given-up'])).stdout, '/deed');

    await pool.unmount();
    await pool.ostraka(['index', 'export', pool.name, join(pool.root, 'export')]);
    const imported = await pool.ostraka([
      'index',
      'import',
      pool.name,
      join(pool.root, 'export'),
      '--yes',
      '--ignore-locks',
    ]);
    t.match(imported.stdout, 'No file has lost data.');
  },
);
