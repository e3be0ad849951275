/** The pool's own work does no harm (I21), and the simulation notices each defence that is taken out. */
import t from 'tap';
import { must } from '../../src/base/assert.js';
import type { Location } from '../../src/base/data/location.js';
import { KiB } from '../../src/base/limits.js';
import { READABLE_MS } from '../../src/data/storage/operations/readability.js';
import { bySoak, byTier } from '../support/tier.js';
import { harmMutations } from './mutations/harm-mutations.js';
import type { Mutation } from './mutations/mutation.js';
import { locationsIn } from './oracle.js';
import { MINUTE_MS, OutageScene, runOutages } from './outages.js';
import { expect, Violation } from './violation.js';

type Script = (mutation: Mutation) => Promise<unknown>;

const SEEDS_MAX = 12;

async function expectAllReadable(scene: OutageScene): Promise<void> {
  await scene.restart();
  await scene.pass(0.5);
  const names = (await scene.unreadable()).filter((name) => scene.files.get(name)?.isProtected);
  expect(names.length === 0, 'I21 do no harm', `${names.length} files cannot be read`);
}

async function withMails(shape: Parameters<typeof OutageScene.create>[0], mutation: Mutation): Promise<OutageScene> {
  const scene = await OutageScene.create(shape, 1, mutation);
  await scene.writeMails(150);
  await scene.pass(0.5);
  return scene;
}

/** Writes fill the pool while a disk is away. It returns, and another one dies. */
async function fillWithoutDisk(mutation: Mutation): Promise<void> {
  const scene = await withMails({ disks: 3, rebuildAfterMs: 0 }, mutation);
  scene.pull(1);
  await scene.writeMails(40);
  await scene.thin();
  await scene.fill();
  await scene.pass(0.5);
  scene.plug(1);
  await scene.pass(0.5);
  scene.pull(2);
  await expectAllReadable(scene);
}

interface Failures {
  readonly scene: OutageScene;
  readonly away: number;
  readonly before: readonly Location[];
  /** The first has taken a shard of the disk that is away. */
  readonly failing: readonly number[];
  readonly unreadable: readonly string[];
}

/** A disk is rebuilt while it is away, and two others fail. Its old shards are among those that their blobs lack. */
async function failAfterRebuild(mutation: Mutation): Promise<Failures> {
  const scene = await OutageScene.create({ disks: 8 }, 1, mutation);
  await scene.write(30, () => 128 * KiB);
  const before = locationsIn(scene.rows, 'b');
  const away = must(scene.dispensableDisks().at(-1), 'a disk is dispensable');
  scene.pull(away);
  await scene.pass(3);

  const rebuilt = before.filter(({ shards }) => shards.some(({ disk }) => disk === away));
  const { blob, shards } = must(rebuilt[0], 'the disk had shards');
  const now = must(
    locationsIn(scene.rows, 'b').find((location) => location.blob === blob),
    'the blob is there',
  );
  const shard = shards.findIndex(({ disk }) => disk === away);
  const failing = [shard, (shard + 1) % shards.length].map((each) => must(now.shards[each], 'the shard exists').disk);
  for (const disk of failing) scene.pull(disk);
  await scene.restart();
  return { scene, away, before, failing, unreadable: await scene.unreadable() };
}

async function returnAfterRebuild(mutation: Mutation): Promise<void> {
  const { scene, away, unreadable } = await failAfterRebuild(mutation);
  scene.plug(away);
  await scene.pass(1);
  const left = await scene.unreadable();
  expect(left.length < unreadable.length, 'I21 do no harm', 'the shards of the returned disk are not used');
  await scene.checkList();
}

/** The disks of a new blob vanish before the old blobs of its data are released. */
async function loseNewBlob(mutation: Mutation): Promise<void> {
  const scene = await withMails({ disks: 8 }, mutation);
  await scene.within(scene.pool.jobs.start('snapshot'));
  await scene.pass(0.2);
  for (let round = 0; round < 3; round++) await scene.thin();
  await scene.within(scene.pool.namespace.repacker.repackSparse(async () => undefined));
  await scene.within(scene.pool.namespace.syncAll());
  const { shards, k } = must(locationsIn(scene.rows, 'b').at(-1), 'there are blobs');
  scene.world.crash(false);
  for (const { disk } of shards.slice(0, k)) scene.pull(disk);
  await scene.world.start();
  await scene.pass(2);
  await scene.checkList();
}

async function randomHistories(mutation: Mutation): Promise<void> {
  for (let seed = 1; seed <= SEEDS_MAX; seed++) await runOutages(seed, mutation);
}

const scripts: readonly (readonly [keyof typeof harmMutations, Script, RegExp])[] = [
  ['move data only into a blob that is as safe', fillWithoutDisk, /survived 1 losses in blob \d+, and survives 0/],
  ['pack only into a complete blob', fillWithoutDisk, /has left the index for blob \d+, which lacks shards/],
  ['keep an old copy that its blob needs', returnAfterRebuild, /an old copy of shard \d of blob \d+ is freed/],
  ['use an old copy', returnAfterRebuild, /are not used/],
  ['keep old blobs while data cannot be read', loseNewBlob, /old blobs are released/],
];

/** Returns the message of the violation of I21, if the script ends with one. */
async function harmOf(script: Script, mutation: Mutation): Promise<string | undefined> {
  const restore = mutation.patch?.();
  try {
    await script(mutation);
    return undefined;
  } catch (thrown) {
    if (thrown instanceof Violation && thrown.rule === 'I21 do no harm') return thrown.message;
    throw thrown;
  } finally {
    restore?.();
  }
}

for (const script of new Set(scripts.map(([, each]) => each))) {
  await t.test(`${script.name} does no harm`, async (test) => {
    test.equal(await harmOf(script, {}), undefined);
  });
}

for (const [name, script, message] of scripts) {
  await t.test(`without "${name}"`, async (test) => {
    test.match(await harmOf(script, harmMutations[name]), message);
  });
}

for (const name of ['move data only into a blob that is as safe', 'keep an old copy that its blob needs'] as const) {
  await t.test(`random histories notice the lack of "${name}"`, async (test) => {
    test.type(await harmOf(randomHistories, harmMutations[name]), 'string');
  });
}

await t.test('a rebuilt disk is not given up while files may need it', async (test) => {
  const { scene, away, unreadable } = await failAfterRebuild({});
  const members = must(scene.pool.members, 'the pool is writable');
  const listed = await scene.listed();
  test.ok(
    [...listed.values()].every((disks) => disks.includes(away)),
    'the files wait for it',
  );
  const refusal = { code: 'EIO', message: 'may have old copies' };
  await test.rejects(scene.within(members.remove(away, false)), refusal);
  await test.rejects(scene.within(members.replace(away, { directory: '/new', zone: undefined }, false)), refusal);

  test.notOk(await scene.within(members.remove(away, true)), 'it stays a member');
  await scene.pass(2);
  scene.plug(away);
  await scene.within(members.setDraining(away, true));
  scene.pull(away);
  await scene.pass(0.5);
  await test.rejects(scene.within(members.remove(away, false)), refusal, 'it has left before the search');

  scene.plug(away);
  await scene.world.time.run(() => scene.pool.diskSet.disk(away) !== undefined, MINUTE_MS);
  const [earlier] = scene.pool.jobs.history('drain');
  await scene.within(scene.pool.jobs.start('drain'));
  await scene.world.time.run(() => scene.pool.jobs.history('drain')[0] !== earlier, 10 * MINUTE_MS);
  scene.pull(away);
  const left = await scene.unreadable();
  test.ok(left.length < unreadable.length, `the drain has saved ${unreadable.length - left.length} files`);
});

await t.test('an old copy stays while its blob has no spare shard', async (test) => {
  const { scene, away, before, failing } = await failAfterRebuild({});
  const [successor = 0] = failing;
  scene.plug(successor);
  scene.plug(away);
  await scene.pass(0.5);
  scene.pull(successor);
  await scene.pass(0.3);
  await scene.restart();
  await scene.pass(0.3);
  const findReadable = (locations: readonly Location[]): number[] =>
    locations
      .filter(({ shards, k }) => shards.filter(({ disk }) => !failing.includes(disk)).length >= k)
      .map(({ blob }) => blob);
  const readable = findReadable(locationsIn(scene.rows, 'b'));
  const harmed = findReadable(before).filter((blob) => !readable.includes(blob));
  test.same(harmed, [], 'what doing nothing would have kept can be read');
});

await t.test('a blob that was readable is examined again after a while', async (test) => {
  const scene = await withMails({}, {});
  const location = scene.pickBlob();
  test.ok(await scene.within(scene.pool.storage.isReadable(location)));
  scene.destroyFrame(location);
  await scene.pass(READABLE_MS / MINUTE_MS + 0.1);
  test.notOk(await scene.within(scene.pool.storage.isReadable(location)));
});

await t.test('random histories do no harm, and the list of lost files is exact', async (test) => {
  const seen = new Set<string>();
  for (let seed = 1; seed <= byTier(4, bySoak(24, 200)); seed++) {
    const tally = await runOutages(seed).catch((thrown: unknown) => {
      throw new Error(`seed ${seed} fails`, { cause: thrown });
    });
    for (const [what, count] of tally) if (count > 0) seen.add(what);
  }
  const moves = ['I21: extents that moved to another blob', 'I21: old copies that were freed'];
  for (const what of [...moves, 'files that were listed as unreadable', 'refused: ENOSPC']) {
    test.ok(seen.has(what), what);
  }
});
