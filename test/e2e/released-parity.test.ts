/**
 * Tests that what commit bf91a231 has written stays usable. `golden/pool-parity.tar.xz` holds a pool, and two points of
 * its backup in a directory repository with parity. `golden/server-directories.tar.xz` holds the directories of a
 * server. Never regenerate the archives with a later version.
 */
import { readdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { expectAttributes, expectClean, extract, filled, unpackPool } from '../support/golden.js';
import { TestPool } from '../support/pool.js';
import { TestServer } from './starting/rig.js';

const NUMBERS = Array.from({ length: 20_000 }, (_, index) => `${index + 1}\n`).join('');
const CONTENTS = {
  large: filled(1_500_000, 'large'),
  'docs/medium': filled(70_000, 'medium'),
  numbers: Buffer.from(NUMBERS),
  note: Buffer.from('second\n'),
};

async function expectTree(t: Test, tree: string): Promise<void> {
  for (const [name, expected] of Object.entries(CONTENTS)) {
    const content = await readFile(join(tree, name));
    t.ok(content.equals(expected), name);
  }
  await expectAttributes(t, tree);
}

/** Flips a bit in each pack, and returns their number. */
async function damagePacks(repository: string): Promise<number> {
  const entries = await readdir(join(repository, 'packs'), { recursive: true, withFileTypes: true });
  const packs = entries.filter((entry) => entry.isFile());
  for (const { parentPath, name } of packs) {
    const path = join(parentPath, name);
    const content = await readFile(path);
    const offset = Math.floor(content.length / 4);
    content.writeUInt8(content.readUInt8(offset) ^ 1, offset);
    await writeFile(path, content);
  }
  return packs.length;
}

t.test('the pool has its files and its snapshot, and takes writes', async (t) => {
  const pool = await unpackPool(t, 'pool-parity');
  await pool.mount();
  await expectTree(t, pool.at('tree'));
  await pool.ostraka(['snapshot', 'restore', pool.name, 'first', 'tree/note']);
  t.equal(await readFile(pool.at('tree/note'), 'utf8'), 'first\n');
  await expectClean(t, pool);
});

t.test('the backup is restored into a new pool, with the help of its parity', async (t) => {
  const folder = t.testdir();
  await extract('pool-parity', folder);
  const repository = join(folder, 'repository');
  const damaged = await damagePacks(repository);
  t.ok(damaged > 0);

  const pool = await TestPool.create(t, { disks: 2 });
  await pool.mount();
  const source = ['--from', repository, '--backup-key-file', join(folder, 'backup.key')];
  await pool.ostraka(['backup', 'restore', pool.name, ...source, '--into', '/']);
  await expectTree(t, pool.at('tree'));
});

t.test("a new machine serves the server's directories", async (t) => {
  const server = await TestServer.create(t, { disks: 0 });
  const { root } = server.place;
  await extract('server-directories', root);
  await server.start(['a', 'b', 'c'].map((name) => join(root, name)));
  t.ok((await server.get('kept')) === filled(300_000, 'object').toString());
  t.match(await server.json('settings', 'main'), { compression: /zstd/ });
  t.equal(await server.stop(), 0);
});
