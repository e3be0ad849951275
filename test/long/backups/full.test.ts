/**
 * Runs out of room at the target and at the source. The error names the cause, the old copy stays, and room is all that
 * the next run needs.
 */
import { mkdir, readdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { TestPool, until } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { describeTree, differences, randomFile } from '../../support/tree.js';
import { copiesOf, COPY, KINDS, Pair, skip, snapshotsOf, writeMany } from './rig.js';

const SMALL = { loopBytes: 160 * MiB };

/** Writes files until the pool refuses even a small one. */
async function fill(pool: TestPool): Promise<void> {
  await mkdir(pool.at('ballast'));
  for (const bytes of [8 * MiB, MiB / 4]) {
    for (let file = 0, hasRoom = true; hasRoom && file < 100; file++) {
      hasRoom = await randomFile(pool.at('ballast', `${bytes}-${file}`), bytes).then(
        () => true,
        () => false,
      );
    }
  }
}

/** The pool frees space in the background. */
async function runsAgain(t: Test, pair: Pair): Promise<void> {
  await until('a run succeeds', () => pair.run().then(() => true), 180_000);
  await pair.hasCopy(t);
}

/** Fails twice, because a failure must not add a snapshot each time. */
async function fails(t: Test, pair: Pair, code: string, cause: RegExp): Promise<void> {
  for (let round = 0; round < 2; round++) {
    const { code: exit, stderr } = await pair.attempt();
    t.comment(stderr);
    t.not(exit, 0);
    t.match(stderr, cause);
  }
  t.match((await copiesOf(pair.source)).backups, [{ last_failure: { code } }]);
  t.ok((await snapshotsOf(pair.source)).length <= 2);
}

void t.test('a receiver without room', { skip }, async (t) => {
  const pair = await Pair.create(t, 'ssh', { other: SMALL });
  const { source, other } = pair;
  await randomFile(source.at('first'), 3 * MiB);
  await pair.run();

  for (const [limit, value] of [
    ['--bytes', '12M'],
    ['--inodes', '50'],
  ] as const) {
    await t.test(`a quota: ${limit}`, async (t) => {
      const old = await describeTree(source.mountpoint);
      await other.ostraka(['quota', 'set', other.name, `/${COPY}`, limit, value]);
      await (limit === '--bytes'
        ? randomFile(source.at('second'), 20 * MiB)
        : writeMany(source.at('many'), 100, 'text'));
      await fails(t, pair, 'EDQUOT', /does not fit into \/copy: the quota/);
      await pair.hasCopy(t, old);
      await other.ostraka(['quota', 'set', other.name, `/${COPY}`, limit, 'none']);
      t.match(await pair.run(), { is_full: false });
      await pair.hasCopy(t);
    });
  }

  await t.test('a full pool', async (t) => {
    const old = await describeTree(source.mountpoint);
    await randomFile(other.at('room'), 16 * MiB);
    await fill(other);
    await rm(other.at('room'));
    await randomFile(source.at('third'), 64 * MiB);
    await fails(t, pair, 'ENOSPC', /vault: .*(full|space|room)/);
    await pair.hasCopy(t, old);
    await other.remount();
    await pair.hasCopy(t, old);
    await rm(other.at('ballast'), { recursive: true });
    await runsAgain(t, pair);
  });
  await pair.leavesNothing(t);
});

void t.test('a store without room', { skip }, async (t) => {
  const pair = await Pair.create(t, 'store', { other: SMALL });
  const { source, other, store } = pair;
  // MinIO moves to a small file system, which a pool's rig cleans up.
  const [small = ''] = (await TestPool.create(t, { disks: 1, loopBytes: 200 * MiB, raw: true })).disks;
  const data = join(store.folder, 'disk');
  await store.kill();
  await run('mv', [data, small]);
  await mkdir(data);
  await run('mount', ['--bind', join(small, 'disk'), data]);
  t.teardown(() =>
    store
      .kill()
      .then(() => run('umount', ['-l', data]))
      .then(() => undefined),
  );
  await store.start();
  await randomFile(source.at('first'), 3 * MiB);
  await pair.run();

  await t.test('a backup', async (t) => {
    const old = await describeTree(source.mountpoint);
    // MinIO names the cause only if much of an object is left to write, so several whole packs must not fit.
    await run('fallocate', ['-l', '145M', join(small, 'ballast')]);
    await randomFile(source.at('second'), 64 * MiB);
    await fails(t, pair, 'ENOSPC', /the store is full/);
    await pair.hasCopy(t, old);
    await rm(join(small, 'ballast'));
    await runsAgain(t, pair);
    const stored = await pair.storedBytes();
    t.ok(stored < 75 * MiB, `the store holds only ${stored} bytes`);
  });

  await t.test('a restore into a full pool', async (t) => {
    await randomFile(other.at('room'), 16 * MiB);
    await fill(other);
    await rm(other.at('room'));
    const { code, stderr } = await pair.restore('into');
    t.comment(stderr);
    t.match({ code, stderr }, { code: 5, stderr: /full|space|room/ });
    t.same(await readdir(other.at('into')).catch(() => []), []);
    await rm(other.at('ballast'), { recursive: true });
    await until('the restore succeeds', async () => (await pair.restore('into')).code === 0, 180_000);
    t.same(differences(await describeTree(source.mountpoint), await describeTree(other.at('into'))), []);
  });
  await pair.leavesNothing(t);
});

for (const kind of KINDS) {
  void t.test(`a full source still makes its copy: ${kind}`, { skip }, async (t) => {
    const pair = await Pair.create(t, kind, { source: { loopBytes: 96 * MiB } });
    const { source } = pair;
    await writeFile(source.at('first'), 'text');
    await pair.run();
    await fill(source);
    await t.rejects(randomFile(source.at('ballast', 'more'), 8 * MiB), /No space/);
    t.match(await pair.attempt(), { code: 0 });
    await pair.hasCopy(t);
    await rm(source.at('ballast'), { recursive: true });
    await runsAgain(t, pair);
    await until(
      'the next base has freed the space',
      () => randomFile(source.at('more'), 8 * MiB).then(() => true),
      120_000,
    );
    await pair.leavesNothing(t);
  });
}
