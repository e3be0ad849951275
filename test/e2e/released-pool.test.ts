/**
 * Tests that a pool of format version 1 opens intact. `golden/pool-format-1.tar.gz` holds the disks and the definition
 * of a 4+2 pool that commit 0fb6daf wrote under /mnt. Never regenerate it with a later version.
 */
import { lstat, mkdir, readFile, readlink, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { packageRoot } from '../../src/base/package-root.js';
import { nativeOpener } from '../../src/data/disk/places.js';
import { inspectDisk } from '../../src/pool/members/inspect.js';
import { withDirectory } from '../../src/data/disk/identity/disk-opener.js';
import { systemClock } from '../../src/base/async/clock.js';
import { addFeatures } from '../../src/data/disk/identity/superblock-file.js';
import { fingerprint } from '../pool/copied-pool.js';
import { TestPool, until } from '../support/pool.js';
import { run } from '../support/run.js';

const skip = process.geteuid?.() !== 0 && 'needs root';

async function unpack(t: Test): Promise<TestPool> {
  const pool = await TestPool.create(t, { name: 'released', disks: 0, raw: true });
  await run('tar', ['-xzf', join(packageRoot, 'test/golden/pool-format-1.tar.gz'), '-C', pool.root]);
  const definition = join(pool.root, 'config/released.json');
  const text = await readFile(definition, 'utf8');
  await writeFile(definition, text.replace('/mnt/pool', '/mnt/mnt').replaceAll('"/mnt/', `"${pool.root}/`));
  pool.disks.push(...[1, 2, 3, 4, 5, 6].map((number) => join(pool.root, `disk${number}`)));
  return pool;
}

async function expectFiles(t: Test, pool: TestPool): Promise<void> {
  const large = Buffer.alloc(1_500_000, 'a large file\n');
  const expected = new Map([
    ['large', large],
    ['docs/link', large],
    ['docs/medium', Buffer.alloc(100_000, 'a medium file\n')],
    ['sparse', Buffer.concat([Buffer.alloc(5 * 2 ** 20), Buffer.from('end\n')])],
    ['Größe', Buffer.from('name\n')],
    ['second-mount', Buffer.from('later\n')],
  ]);
  for (let i = 1; i <= 40; i++) expected.set(`docs/deep/small${i}`, Buffer.alloc(i * 100, `small file ${i}\n`));
  const wrong: string[] = [];
  for (const [name, content] of expected) {
    if (!(await readFile(pool.at(name))).equals(content)) wrong.push(name);
  }
  t.same(wrong, []);
  t.match(await lstat(pool.at('docs/medium')), { mode: 0o100640, uid: 1234, gid: 5678, mtimeMs: 1_700_000_000_000 });
  t.equal((await lstat(pool.at('large'))).nlink, 2);
  t.equal(await readlink(pool.at('symlink')), 'docs/medium');
  t.equal((await run('getfattr', ['--only-values', '-n', 'user.note', pool.at('docs/medium')])).stdout, 'kept');
}

async function features(pool: TestPool): Promise<unknown[]> {
  return Promise.all(pool.disks.map(async (disk) => (await inspectDisk(disk)).superblock.features));
}

t.test('it opens with all its files, quotas and settings, and gains the required features', { skip }, async (t) => {
  const pool = await unpack(t);
  t.same(await features(pool), Array(6).fill(undefined));
  await pool.mount();
  await expectFiles(t, pool);
  t.match((await pool.ostraka(['quota', 'show', pool.at('limited')])).stdout, '10.0 MiB');
  t.equal((await pool.ostraka(['settings', pool.name, 'durability'])).stdout.trim(), 'close');
  t.equal((await pool.ostraka(['scrub', pool.name, '--watch'], { mayFail: true })).code, 0);
  t.equal((await pool.ostraka(['check', pool.name, '--data'], { mayFail: true })).code, 0);
  await pool.unmount();
  t.same(await features(pool), Array(6).fill(['lineage', 'shard-digests']));
});

t.test('it opens without two disks, which join when they return', { skip }, async (t) => {
  const pool = await unpack(t);
  const away = pool.disks.slice(1, 3);
  for (const disk of away) await rename(disk, `${disk}.away`);
  await pool.mount();
  await expectFiles(t, pool);
  await mkdir(pool.at('new'));
  for (const disk of away) await rename(`${disk}.away`, disk);
  await until(
    'all voters are online',
    async () => (await pool.status()).voters.every(({ state }) => state === 'online'),
    60_000,
    500,
  );
  await pool.unmount();
  t.same(await features(pool), Array(6).fill(['lineage', 'shard-digests']));
});

t.test('a feature of a later release on one disk refuses the whole pool, by name', { skip }, async (t) => {
  const pool = await unpack(t);
  await withDirectory(nativeOpener(systemClock), pool.disks[3] ?? '', (directory) =>
    addFeatures(directory, ['time-travel']),
  );
  const before = await Promise.all(pool.disks.map(fingerprint));
  for (const command of [
    ['mount', pool.name, pool.mountpoint],
    ['check', pool.name, '--repair'],
    ['recover', pool.name, '--yes'],
  ]) {
    const { code, stderr } = await pool.ostraka(command, { mayFail: true });
    t.not(code, 0, command.join(' '));
    t.match(stderr, '"time-travel"');
  }
  t.same(await Promise.all(pool.disks.map(fingerprint)), before);
});
