/**
 * Changes a pool's disks with `ostraka disk` and kills the daemon during the change. Repeating the command must finish
 * it without loss. What the command reports about a departing disk must be true whether or not the pool is mounted.
 */
import { mkdir, readdir, readFile, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { exists, sleep, TestPool, until } from '../../support/pool.js';

const content = Buffer.alloc(3 << 20, 'never lost ');

interface Listed {
  readonly number: number;
  readonly path: string;
  readonly state: string;
  readonly voter: boolean;
}

async function disks(pool: TestPool): Promise<Listed[]> {
  return JSON.parse((await pool.ostraka(['disk', 'list', pool.name, '--json'])).stdout) as Listed[];
}

async function mounted(t: Test): Promise<TestPool> {
  const pool = await TestPool.create(t);
  await pool.mount();
  await writeFile(pool.at('file'), content);
  await pool.ostraka(['sync', pool.name]);
  return pool;
}

/** Runs a command, and kills the daemon as soon as `sign` is there. */
async function killAt(pool: TestPool, sign: string, args: readonly string[]): Promise<void> {
  const asked = pool.ostraka(args, { mayFail: true });
  let ended = false;
  void asked.finally(() => (ended = true));
  while (!ended && !(await exists(sign))) await sleep(1);
  await pool.kill9();
  await asked;
  await pool.mount();
}

t.test('a disk is added; killed when its superblock appears', async (t) => {
  const pool = await mounted(t);
  const added = join(pool.root, 'disk6');
  await mkdir(added);
  await killAt(pool, join(added, 'ostraka.superblock'), ['disk', 'add', pool.name, added]);
  // It is there already, or is added now.
  const { code, stderr } = await pool.ostraka(['disk', 'add', pool.name, added], { mayFail: true });
  if (code !== 0) t.match(stderr, /is already disk \d+ of pool/);
  const listed = await disks(pool);
  t.equal(listed.length, 7);
  t.match(
    listed.find(({ path }) => path === added),
    { state: 'online', voter: false },
  );
  t.ok((await readFile(pool.at('file'))).equals(content));
  await pool.remount();
  t.equal((await disks(pool)).length, 7);
});

t.test('a directory in a mounted pool becomes no disk, of this pool or of another', async (t) => {
  const pool = await mounted(t);
  const inner = pool.at('inner');
  await mkdir(inner);
  const [first = ''] = pool.disks;
  const outer = join(pool.root, 'outer');
  await mkdir(outer);
  for (const args of [
    ['disk', 'add', pool.name, inner],
    ['disk', 'replace', pool.name, first, inner],
    ['init', 'nested', '--disk', inner],
    ['init', 'nested', '--disk', outer, '--witness', inner],
  ]) {
    const { code, stderr } = await pool.ostraka(args, { mayFail: true });
    t.equal(code, 2, args.join(' '));
    t.match(stderr, /inner is in the mounted pool/);
  }
  t.same(await readdir(inner), [], 'nothing was written there');
  t.equal((await disks(pool)).filter(({ state }) => state === 'online').length, 6);
});

const moments = [
  ['the new superblock appears', 'disk6/ostraka.superblock'],
  ['the new voter gets its files', 'disk5/quorum'],
] as const;

for (const [what, sign] of moments) {
  t.test(`a dead disk is replaced; killed when ${what}`, async (t) => {
    const pool = await mounted(t);
    const [dead = ''] = pool.disks;
    const added = join(pool.root, 'disk6');
    await rename(dead, join(pool.root, 'gone'));
    await mkdir(added);
    await until('it is noticed', async () => (await disks(pool))[0]?.state === 'offline');
    await killAt(pool, join(pool.root, sign), ['disk', 'replace', pool.name, dead, added]);
    const { code, stderr } = await pool.ostraka(['disk', 'replace', pool.name, dead, added], { mayFail: true });
    // It is done already, and what was dead may have left meanwhile; or it is done now.
    if (code !== 0) t.match(stderr, /is already disk \d+ of pool|has no disk/);
    await until(
      'what the dead disk held is rebuilt, and it has left',
      async () => (await disks(pool)).every(({ path }) => path !== dead),
      60_000,
    );
    const listed = await disks(pool);
    t.equal(listed.length, 6);
    t.equal(listed.filter(({ voter }) => voter).length, 5);
    t.equal((await pool.status()).endangered_blobs, 0);
    t.ok((await readFile(pool.at('file'))).equals(content));
    // Its return changes nothing, and two others may be lost.
    await rename(join(pool.root, 'gone'), dead);
    await pool.unmount();
    for (const disk of pool.disks.slice(1, 3)) await rename(disk, `${disk}.away`);
    await pool.mount();
    t.ok((await readFile(pool.at('file'))).equals(content));
    t.equal((await disks(pool)).length, 6);
    for (const disk of pool.disks.slice(1, 3)) await rename(`${disk}.away`, disk);
  });
}

for (const use of ['mounted', 'not mounted']) {
  t.test(
    `a disk that still works is replaced, ${use}: once that has been watched to its end, the old one can go`,
    async (t) => {
      const pool = await TestPool.create(t, { disks: 1 });
      await pool.mount();
      await writeFile(pool.at('file'), content);
      await pool.unmount();
      if (use === 'mounted') await pool.mount();
      const [old = ''] = pool.disks;
      const added = join(pool.root, 'disk1');
      await mkdir(added);
      // Without a mount it is watched in any case.
      const watch = use === 'mounted' ? ['--watch'] : [];
      const { stdout } = await pool.ostraka(['disk', 'replace', pool.name, old, added, ...watch], { limitMs: 120_000 });
      t.match(stdout, `Disk 1 (${old}) is empty. Remove it with: ostraka disk remove ${pool.name} 1`);
      await pool.ostraka(['disk', 'remove', pool.name, '1']);
      await rename(old, `${old}.gone`);
      if (use === 'mounted') await pool.unmount();
      await pool.mount();
      t.ok((await readFile(pool.at('file'))).equals(content));
    },
  );
}

t.test('a disk that still works is replaced, and nobody watches: it must stay', async (t) => {
  const pool = await mounted(t);
  const added = join(pool.root, 'disk6');
  await mkdir(added);
  const { stdout } = await pool.ostraka(['disk', 'replace', pool.name, '1', added]);
  t.match(stdout, /Leave disk 1 .* connected until it is empty/);
});

t.test(
  'a dead disk of a pool that is not mounted is removed: what it held is rebuilt when the command returns',
  async (t) => {
    const pool = await TestPool.create(t, { disks: 7 });
    await pool.mount();
    await writeFile(pool.at('file'), content);
    await pool.unmount();
    const [dead = ''] = pool.disks;
    await rename(dead, `${dead}.gone`);
    const { stdout } = await pool.ostraka(['disk', 'remove', pool.name, dead, '--force'], { limitMs: 120_000 });
    t.match(stdout, `Disk 1 (${dead}) is no longer a disk of pool`);
    t.equal((await disks(pool)).length, 6);
    // Any two others may be lost.
    for (const disk of pool.disks.slice(1, 3)) await rename(disk, `${disk}.away`);
    await pool.mount();
    t.ok((await readFile(pool.at('file'))).equals(content));
  },
);

t.test('a witness is drained: it holds no data, and the drain of a disk is not waited for', async (t) => {
  const pool = await TestPool.create(t, { disks: 2 });
  const { stdout } = await pool.ostraka(['disk', 'drain', pool.name, '3', '--watch']);
  t.match(stdout, /Disk 3 .* is a witness: it holds no data/);
});

t.test('a pool of eight disks coded 4+2: five voters in different zones', async (t) => {
  const pool = await TestPool.create(t, { disks: 8, raw: true });
  const zones = pool.disks.map((disk, index) => `${disk}=shelf${Math.floor(index / 2)}`);
  await pool.init(['--code', '4+2', ...zones.flatMap((zone) => ['--zone', zone])]);
  await pool.mount();
  await writeFile(pool.at('file'), content);
  const listed = await disks(pool);
  t.equal(listed.length, 8);
  const voters = listed.filter(({ voter }) => voter).map(({ number }) => Math.floor((number - 1) / 2));
  t.equal(voters.length, 5);
  t.equal(new Set(voters).size, 4, 'each shelf has a voter');
  await pool.remount();
  t.ok((await readFile(pool.at('file'))).equals(content));
});
