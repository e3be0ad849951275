/**
 * Data that only a snapshot or an older version has must survive a repair, an export and import, and the loss of all
 * voters.
 */
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { buildTree, everythingIn } from '../../e2e/snapshots/tree.js';
import { pattern } from '../../engine/namespace/fixture.js';
import { TestPool } from '../../support/pool.js';

const pool = await TestPool.create(t);
await pool.mount();
const first = pattern(9_000_000, 1);
const second = pattern(3_000_000, 2);
const file = pool.at('bucket', 'file');
const exported = join(pool.root, 'export');

await buildTree(pool.at('tree'));
await writeFile(pool.at('tree', 'blobs'), pattern(20_000_000, 3));
const tree = await everythingIn(pool.at('tree'));
await pool.ostraka(['snapshot', 'create', pool.name, 'one']);
await rm(pool.at('tree'), { recursive: true });
await pool.ostraka(['bucket', 'create', pool.name, 'bucket', '--versioning']);
for (const content of [first, second]) await writeFile(file, content);
await rm(file);
await mkdir(pool.at('locked'));
await writeFile(pool.at('locked', 'file'), 'locked');
await pool.ostraka(['lock', pool.at('locked', 'file'), '--until', '1d']);
await pool.ostraka(['index', 'export', pool.name, exported]);
await pool.ostraka(['index', 'backup', pool.name]);
await pool.unmount();

/** The mount searches the disks for unused records, and the check reads every record that is left. */
async function expectEverything(test: Test): Promise<void> {
  await pool.ostraka(['recover', pool.name, '--discard-unknown', '--yes']);
  await pool.mount();
  test.equal(await everythingIn(pool.at('.ostraka', 'snapshots', 'one', 'tree')), tree);
  const { versions } = JSON.parse((await pool.ostraka(['versions', file, '--json'])).stdout) as {
    versions: { id: string }[];
  };
  test.equal(versions.length, 3, 'a delete marker and two versions');
  for (const [at, content] of [second, first].entries()) {
    const copy = join(pool.root, 'copy');
    await pool.ostraka(['versions', file, '--restore', versions[at + 1]?.id ?? '', '--to', copy]);
    test.ok(content.equals(await readFile(copy)));
    await rm(copy);
  }
  await test.rejects(rm(pool.at('locked', 'file')), { code: 'EPERM' });
  await pool.ostraka(['scrub', pool.name, '--watch']);
  await pool.unmount();
  const checked = await pool.ostraka(['check', pool.name, '--data'], { mayFail: true });
  test.equal(checked.code, 0, checked.stdout);
}

await t.test('check --repair finds nothing to do', async (test) => {
  test.match(JSON.parse((await pool.ostraka(['check', pool.name, '--repair', '--json'])).stdout), {
    repaired: 0,
    total: 0,
  });
  await expectEverything(test);
});

await t.test('index import', async (test) => {
  await pool.ostraka(['index', 'import', pool.name, exported, '--yes', '--ignore-locks']);
  await expectEverything(test);
});

await t.test('recover after the loss of all voters', async (test) => {
  for (const disk of pool.disks) await rm(join(disk, 'quorum'), { recursive: true, force: true });
  await pool.ostraka(['recover', pool.name, '--from-index-backup', 'latest', '--yes']);
  await expectEverything(test);
});
