/**
 * Takes an encrypted, compressed pool with mixed classes and a snapshot through every repair, and compares all contents
 * after each.
 */
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { MiB } from '../../../src/base/limits.js';
import { forgetJournals } from '../../support/janitor.js';
import { TestPool, until } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { describeTree, differences } from '../../support/tree.js';
import { MixedPool, partlyCompressible } from './mixed-pool.js';

const slow = { limitMs: 600_000 };

await t.test('heal, drain, scrub, recover and import', async (t) => {
  const pool = await TestPool.create(t, { disks: 7, loopBytes: 300 * MiB, raw: true, encrypt: true });
  const { name } = pool;
  const created = await pool.init([
    '--code',
    '4+2',
    '--encrypt',
    '--key-file',
    pool.keyFile,
    '--remember-key-file',
    '--json',
  ]);
  const { recovery_key: recoveryKey } = JSON.parse(created.stdout) as { recovery_key: string };
  await pool.mount();
  const mixed = await MixedPool.around(pool);
  const tree = join(mixed.work, 'tree');
  await run('cp', ['-aL', '/usr/include/asm-generic', tree], slow);
  const want = await describeTree(tree);
  const intact = async (t: Test): Promise<void> => {
    t.same(
      [await mixed.verify(), differences(want, await describeTree(tree))],
      [[], []],
      'the files and the snapshot are intact',
    );
  };
  const healthy = (): Promise<void> =>
    until('the pool is healthy', async () => (await mixed.status()).health === 'good', 300_000);
  const replace = async (old: string): Promise<void> => {
    const index = pool.disks.push(join(pool.root, `disk${pool.disks.length}`)) - 1;
    await mkdir(must(pool.disks[index], 'just added'));
    await pool.attach(index, 300 * MiB);
    await pool.ostraka(['disk', 'replace', name, old, must(pool.disks[index], 'just added')], slow);
  };
  const disks = async (): Promise<string[]> =>
    (await pool.status()).disks.filter(({ state }) => state === 'online').map(({ path }) => path);
  const step = (what: string, action: (t: Test) => Promise<void>): Promise<unknown> =>
    t.test(what, { bail: true }, action);

  await step('the pool is encrypted and compressed, and has data in three classes', async (t) => {
    await pool.ostraka(['sync', name]);
    const where = (path: string): Promise<unknown> => pool.json(['where', pool.at(path, 'large')]);
    t.match(await where('standard'), { blobs: [{ code: '4+2', compressed: true }] });
    t.match(await where('archive'), { blobs: [{ code: '3+2', compressed: true }] });
    t.match(await where('raw'), { blobs: [{ code: '2+2', compressed: false }] });
    const stored = (await readFile(pool.at('raw/large'))).toString('latin1', 0, 32);
    t.equal(
      (await run('grep', ['-rlF', stored, ...pool.disks], { mayFail: true })).code,
      1,
      'no disk shows the content',
    );
  });

  await step('two disks are lost during a conversion', async (t) => {
    await mixed.convert();
    await Promise.all([pool.pullDisk(0), pool.pullDisk(3)]);
    await TestPool.dropCaches();
    await intact(t);
    await pool.remount();
    await intact(t);
  });

  await step('they are replaced, and the heal and the conversion finish', async (t) => {
    for (const number of ['1', '4']) await replace(number);
    await pool.ostraka(['heal', name, '--watch'], slow);
    await mixed.converted();
    await healthy();
    await pool.remount();
    await intact(t);
  });

  await step('a disk is drained during a conversion, and removed', async (t) => {
    await mixed.convert();
    await pool.ostraka(['disk', 'drain', name, '2', '--watch'], slow);
    await pool.ostraka(['disk', 'remove', name, '2'], slow);
    await pool.pullDisk(1);
    await mixed.converted();
    await healthy();
    await pool.remount();
    await intact(t);
  });

  await step('scrub and check find nothing', async (t) => {
    t.match(await pool.json(['scrub', name, '--watch']), {
      job: { state: 'done', result: { bad_records: 0, missing_records: 0 } },
    });
    t.same(await mixed.check(), []);
  });

  await step('most voters are lost during a conversion, and the pool is recovered', async (t) => {
    await mixed.convert();
    const { voters } = await mixed.status();
    await pool.unmount();
    t.equal(voters.length, 5);
    for (const { path } of voters.slice(0, 3)) await rm(join(path, 'quorum'), { recursive: true });
    await pool.ostraka(['recover', name, '--yes'], slow);
    await pool.mount();
    await intact(t);
    await mixed.converted();
    t.same(await mixed.check(), []);
  });

  await step('the index is exported and imported', async (t) => {
    const exported = join(pool.root, 'export');
    await pool.ostraka(['index', 'export', name, exported], slow);
    await writeFile(pool.at('later'), partlyCompressible(MiB));
    await pool.unmount();
    await pool.ostraka(['index', 'import', name, exported, '--yes'], slow);
    await pool.ostraka(['recover', name, '--discard-unknown', '--yes'], slow);
    await pool.mount();
    await t.rejects(readFile(pool.at('later')), { code: 'ENOENT' });
    await intact(t);
    t.same(await mixed.check(), []);
  });

  await step('another machine imports the pool with the recovery key, and finishes a conversion', async (t) => {
    const paths = await disks();
    await mixed.convert();
    await pool.unmount();
    await forgetJournals(join(pool.root, 'config'));
    for (const lost of ['config', 'state', 'run', 'key']) await rm(join(pool.root, lost), { recursive: true });
    const typed = join(pool.root, 'recovery-key');
    await writeFile(typed, `${recoveryKey}\n`, { mode: 0o600 });
    await pool.ostraka(['import', '--disk', ...paths, '--key-file', typed, '--remember-key-file'], slow);
    await pool.mount();
    await intact(t);
    await mixed.converted();
    t.same(await mixed.check(), []);
    t.match(await mixed.status(), {
      compression: { setting: 'zstd:1' },
      classes: [{ name: 'STANDARD' }, { name: 'ARCHIVE' }, { name: 'RAW' }],
    });
  });

  await step('everything is read without two of the disks that remain', async (t) => {
    await pool.unmount();
    for (const index of [2, 5]) await pool.pullDisk(index);
    await pool.mount();
    await intact(t);
    await pool.unmount();
  });
});
