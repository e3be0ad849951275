/**
 * Disks from a copy of the pool that was opened separately: they are recognised and left untouched, and the pool keeps
 * its own history.
 */
import { mkdir, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { importPool } from '../../src/admin/offline/import-pool.js';
import type { Pool } from '../../src/pool/pool.js';
import { until } from '../support/pool.js';
import { byTier, longOnly } from '../support/tier.js';
import { contentOf, CopiedPool, fingerprint } from './copied-pool.js';
import { readFile } from './pool-rig.js';

async function names(pool: Pool): Promise<string[]> {
  const found: string[] = [];
  await pool.namespace.readdir(1, 0, false, ({ name }) => found.push(name) > 0);
  return found.filter((name) => !name.startsWith('.')).sort();
}

/** The disks that are refused for their history. */
function refused(pool: Pool): number[] {
  return pool.diskSet
    .members()
    .flatMap(({ member, reason }) => (/history of this pool/.test(reason?.message ?? '') ? [member.number] : []));
}

/** Checks that the pool is writable, has exactly these files, and refuses exactly these disks without touching them. */
async function expectPool(t: Test, subject: CopiedPool, files: string[], foreign: number[]): Promise<void> {
  const fingerprints = (): Promise<string[][]> =>
    Promise.all(foreign.map((number) => fingerprint(subject.disk(number))));
  const before = await fingerprints();
  await subject.use(async (pool) => {
    t.same(
      { reason: pool.readOnlyReason, files: await names(pool), foreign: refused(pool) },
      { reason: undefined, files, foreign },
    );
    for (const name of files) t.ok((await readFile(pool, name)).equals(contentOf(name)), `${name} reads right`);
  });
  if (foreign.length > 0) t.same(await fingerprints(), before, 'the foreign disks are untouched');
}

/** A pool and its copy, each opened once for each of the files that it writes. */
async function diverge(t: Test, ours: string[], theirs: string[], legacy = false): Promise<[CopiedPool, CopiedPool]> {
  const original = await CopiedPool.create(t);
  original.legacy = legacy;
  const copy = await original.copy();
  await copy.write(...theirs);
  await original.write(...ours);
  original.legacy = false;
  return [original, copy];
}

t.test('a voter and a data disk of the copy are refused, at this start and at later ones', async (t) => {
  const [original, copy] = await diverge(t, ['ours'], ['theirs', 'more']);
  await original.swapIn(copy, 1, 6);
  for (let start = 0; start < 3; start++) await expectPool(t, original, ['ours'], [1, 6]);
  await original.bringBack(1, 6);
  await expectPool(t, original, ['ours'], []);
});

t.test('the copy is refused also where the original was never opened', { skip: longOnly }, async (t) => {
  const [original, copy] = await diverge(t, [], ['theirs']);
  await original.swapIn(copy, 2);
  await expectPool(t, original, [], [2]);
});

t.test('a disk of the copy that arrives while the pool is open is refused', { skip: longOnly }, async (t) => {
  const [original, copy] = await diverge(t, ['ours'], ['theirs']);
  await original.use(async (pool) => {
    await original.swapIn(copy, 3);
    const before = await fingerprint(original.disk(3));
    await until('it is refused', () => pool.diskSet.probeNow().then(() => refused(pool).includes(3)));
    t.same(await fingerprint(original.disk(3)), before);
    await original.bringBack(3);
    await until('its twin is used again', () => pool.diskSet.probeNow().then(() => pool.diskSet.disk(3) !== undefined));
  });
});

t.test("the copy's newer membership is not adopted", async (t) => {
  const [original, copy] = await diverge(t, ['ours'], []);
  const directory = join(copy.root, 'added');
  await mkdir(directory);
  await copy.use(async (pool) => pool.members?.add({ directory, zone: undefined }));
  await original.swapIn(copy, 1);
  const again = { folders: original.folders, directories: original.disks, name: 'again' };
  await t.rejects(
    importPool(again),
    { code: 'ESTALE', message: /disk1 holds a disk from another history/ },
    'nor by import',
  );
  await expectPool(t, original, ['ours'], [1]);
  t.equal(await original.use(async (pool) => pool.diskSet.membership.members.length), 6);
});

t.test('a lone voter that is ahead is believed while no majority speaks against it', { skip: longOnly }, async (t) => {
  const pool = await CopiedPool.create(t);
  await pool.write('first');
  await pool.takeAway(4, 5);
  await pool.use(async (open) => open.namespace.mkdir(1, 'acknowledged', 0o755, { uid: 0, gid: 0, pid: 1 }));
  await pool.bringBack(4, 5);
  await pool.takeAway(2, 3);
  t.same(await pool.use(async (open) => [open.readOnlyReason, await names(open), refused(open)]), [
    undefined,
    ['acknowledged', 'first'],
    [],
  ]);
  await pool.bringBack(2, 3);
  t.same(await pool.use(async (open) => refused(open)), [], 'the voters that return are not foreign either');
});

t.test('a disk of a copy that was never opened is only an old disk', async (t) => {
  const original = await CopiedPool.create(t);
  await original.write('first');
  const copy = await original.copy();
  await original.write('second');
  await original.swapIn(copy, 1);
  await expectPool(t, original, ['first', 'second'], []);
});

t.test('disks that lost their lineage make no other disk foreign', { skip: longOnly }, async (t) => {
  const pool = await CopiedPool.create(t);
  await pool.write('first');
  for (const number of [1, 2, 3]) await rm(join(pool.disk(number), 'ostraka.lineage'));
  await pool.takeAway(4, 5);
  await expectPool(t, pool, ['first'], []);
  await pool.bringBack(4, 5);
  await expectPool(t, pool, ['first'], []);
});

t.test('without a majority for either history the pool is read-only, says why, and changes no disk', async (t) => {
  const [original, copy] = await diverge(t, ['ours'], ['theirs']);
  await original.swapIn(copy, 1, 2);
  await original.takeAway(5);
  const voters = (): Promise<string[][]> => Promise.all([1, 2].map((number) => fingerprint(original.disk(number))));
  const before = await voters();
  await original.use(async (pool) => {
    t.match(pool.readOnlyReason, /conflicting histories, and no majority .*disk1, .*disk2 against the others/);
    t.same([await names(pool), refused(pool)], [['ours'], [1, 2]], 'the side with more disks is shown');
  });
  t.same(await voters(), before);
  await original.bringBack(5);
  await expectPool(t, original, ['ours'], [1, 2]);
});

t.test('a recovery does not choose between histories, and a disk that was foreign stays so after one', async (t) => {
  const [original, copy] = await diverge(t, ['ours'], ['theirs']);
  await original.swapIn(copy, 1);
  await original.takeAway(4, 5);
  await t.rejects(original.recover(), { code: 'EINVAL', message: /conflicting histories/ });
  await original.bringBack(4, 5);
  await expectPool(t, original, ['ours'], [1]);
  await rename(original.disk(1), `${original.disk(1)}.foreign`);
  await original.takeAway(4, 5);
  await original.recover();
  await rename(`${original.disk(1)}.foreign`, original.disk(1));
  await original.bringBack(4, 5);
  await expectPool(t, original, ['ours'], [1]);
});

t.test('a disk of a copy that was recovered is refused', { skip: longOnly }, async (t) => {
  const [original, copy] = await diverge(t, ['ours'], ['theirs']);
  await copy.takeAway(3, 4, 5);
  await copy.recover();
  await original.swapIn(copy, 1);
  await expectPool(t, original, ['ours'], [1]);
});

t.test(
  'a recovered copy with a majority of its own does not replace the majority of the original',
  { skip: longOnly },
  async (t) => {
    const [original, copy] = await diverge(t, ['ours'], ['theirs']);
    await copy.takeAway(3, 4, 5);
    await copy.recover();
    await original.swapIn(copy, 1, 2);
    await original.use(async (pool) => {
      t.match(pool.readOnlyReason, /conflicting histories/);
      t.same([await names(pool), refused(pool)], [['ours'], [1, 2]]);
    });
  },
);

const divergences = [
  ['as often', ['ours'], ['theirs']],
  ['more often', ['ours'], ['theirs', 'more', 'most']],
  ['less often', ['ours', 'ours too'], ['theirs']],
] as const;

for (const [title, ours, theirs] of byTier(divergences.slice(0, 1), [...divergences])) {
  t.test(`a voter of a copy that format version 1 opened ${title} is recognised by its log`, async (t) => {
    const [original, copy] = await diverge(t, [...ours], [...theirs], true);
    await original.swapIn(copy, 1);
    for (let start = 0; start < 2; start++) await expectPool(t, original, [...ours], [1]);
    await original.bringBack(1);
    await expectPool(t, original, [...ours], []);
  });
}
