/**
 * Damages, truncates and deletes random objects of a store, between runs and during them. A point that is reported good
 * restores exactly, and the restore of any other names exactly the files that it lacks (I15, I16). Between the runs,
 * bases are lost, pools are replaced, the disk is swapped for an older copy of itself, and the exclusions change.
 */
import assert from 'node:assert/strict';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { type Random, seededRandom } from '../../../src/base/async/clock.js';
import { asOperatingError, OperatingError } from '../../../src/base/errors.js';
import { parseKeep } from '../../../src/copies/backup/common/retention.js';
import { contentOf, ROOT, root, type Test, writeFile } from '../../engine/namespace/fixture.js';
import { inoAt } from '../../engine/history/mirrors/support.js';
import { MemoryBucket } from './repository/memory-bucket.js';
import { bySoak, byTier } from '../../support/tier.js';
import { check, restored, unreadably, withStore, writeNoise } from './damage-support.js';
import { HOUR_MS, type Machine, STORE, type World } from './machines.js';
import { ignoreFailure } from '../../support/ignore-failure.js';

/** The digests of the files by their paths. */
type Model = Map<string, string>;

const FOLDERS = ['a', 'b', 'c'];
const seen = { exact: 0, incomplete: 0, repaired: 0 };

/** Harms one object, or all copies of one. @param isSilent also harms that no listing shows */
function harm(bucket: MemoryBucket, random: Random, isSilent: boolean): void {
  // Nothing opens a store without a header, so one copy is spared.
  const keys = bucket.keys().filter((key) => key !== 'ostraka-backup.2');
  const among = random.below(2) === 0 ? keys : keys.filter((key) => bucket.bytes(key) > 3000);
  const key = among[random.below(among.length || 1)];
  const kind = random.below(isSilent ? 5 : 2);
  const share = random.below(1000) / 1000;
  if (key === undefined) return;
  for (const copy of random.below(2) === 0 && key.includes('/') ? bucket.keys(key.replace(/[-.]\w+$/, '')) : [key]) {
    const bytes = bucket.get(copy)?.length ?? 0;
    const at = Math.floor(share * bytes);
    if (kind === 0 || bytes === 0) bucket.objects.delete(copy);
    else if (kind === 1) bucket.alter(copy, (all) => all.subarray(0, at));
    else if (kind === 2) bucket.rot(copy, at);
    else bucket.alter(copy, (all) => all.fill(0, at, Math.min(bytes, at + (bytes >> 3))));
  }
}

async function change(nas: Machine, model: Model, random: Random, round: number): Promise<void> {
  const { namespace } = nas.pool;
  // The first round writes enough rows for several frames of the tree.
  for (let step = 0; step < (round === 0 ? 150 : 8); step++) {
    const folder = FOLDERS[random.below(3)] ?? '';
    const name = `${round}-${step}-${'n'.repeat(150)}`;
    const parent = await inoAt(namespace, [folder]);
    const [old = '', digest = ''] = [...model][random.below(model.size || 1)] ?? [];
    const [, oldFolder = '', oldName = ''] = old.split('/');
    const kind = old === '' ? 9 : random.below(round === 0 ? 40 : 5);
    if (kind === 0) {
      await namespace.unlink(await inoAt(namespace, [oldFolder]), oldName);
      model.delete(old);
    } else if (kind === 1) {
      await namespace.link(await inoAt(namespace, [oldFolder, oldName]), parent, name);
      model.set(`/${folder}/${name}`, digest);
    } else {
      model.set(`/${folder}/${name}`, await writeNoise(nas, name, random.below(kind === 2 ? 200_000 : 2000), parent));
    }
  }
}

/** Gives a new pool the same files, under other inode numbers. */
async function copyOf({ pool: old }: Machine, machine: Machine, model: Model): Promise<Machine> {
  const { namespace } = machine.pool;
  for (const folder of FOLDERS) await namespace.mkdir(ROOT, folder, 0o755, root);
  for (const path of [...model.keys()].reverse()) {
    const [, folder = '', name = ''] = path.split('/');
    const content = await contentOf(old.namespace, await inoAt(old.namespace, [folder, name]));
    await writeFile(namespace, await inoAt(namespace, [folder]), name, content);
  }
  return machine;
}

/** Returns the paths that the restore names, or undefined if it refuses the point. */
async function restoreAndCompare(world: World, point: number, model: Model): Promise<readonly string[] | undefined> {
  const copy = await restored(world, { point: String(point) }).catch(
    (thrown: unknown) => void assert.equal(asOperatingError(thrown).code, 'EBADMSG'),
  );
  if (copy === undefined) return undefined;
  for (const [path, wanted] of model) {
    const found = await copy.digest(path);
    assert.ok(found === undefined || found === wanted, `${path} has wrong bytes`);
    // A name that the store has lost can be reported only by its directory.
    const isNameless =
      (await copy.find(path)) === 0 && ['/', path.slice(0, 2)].some((above) => copy.named.includes(above));
    if (!isNameless) {
      assert.equal(copy.named.includes(path), found === undefined, `${path} is named if it is not whole`);
    }
  }
  const hasFolderB = [...model.keys()].some((path) => path.startsWith('/b/'));
  assert.ok(hasFolderB || (await copy.find('/b')) === 0, 'an excluded folder is absent');
  await copy.machine.write('writable');
  seen[copy.named.length === 0 ? 'exact' : 'incomplete']++;
  return copy.named;
}

async function history(test: Test, seed: number): Promise<void> {
  const random = seededRandom(seed);
  // A run that reads nothing back must still notice all that a listing shows.
  const readsBack = seed % 3 !== 0;
  const settings = {
    verifySeconds: Number(readsBack),
    everySeconds: 3600,
    parityPercent: seed % 4 === 1 ? 0 : 5,
    keep: parseKeep('hourly=3'),
  };
  const {
    world,
    bucket,
    nas: firstPool,
  } = await withStore(test, settings, new MemoryBucket({ isVersioned: seed % 2 === 0, hasLock: false }));
  bucket.pageKeys = 30;
  let nas = firstPool;
  let exclude: string[] = [];
  let otherDisk = bucket.copy();
  const model = new Map() as Model;
  const models = new Map<number, Model>();
  for (const folder of FOLDERS) await nas.pool.namespace.mkdir(ROOT, folder, 0o755, root);
  const compare = async (isReported: boolean): Promise<void> => {
    const { damage, last_good: good } = await nas.report();
    const points = await (await must(world.store, 'it').open()).points();
    const isGood = (number: number): boolean => damage?.points.includes(String(number)) !== true;
    if (isReported && good !== null) {
      assert.ok(
        points.some(({ number, state }) => state.createdSeconds === good.at && isGood(number)),
        'the last good copy',
      );
    }
    for (const { number, state } of new Set([
      ...points.slice(-1),
      ...points.slice(random.below(points.length || 1)).slice(0, 1),
    ])) {
      const named = await restoreAndCompare(world, number, must(models.get(state.createdSeconds), 'a state'));
      if (isReported) {
        assert.equal(named?.length === 0, isGood(number), `point ${number} restores exactly if it is called good`);
      }
    }
  };
  const run = async () => {
    await world.pass(HOUR_MS);
    models.set(
      world.clock.now().seconds + 1,
      new Map([...model].filter(([path]) => !exclude.includes(path.slice(0, 2)))),
    );
    return nas.copy();
  };
  const accidents = [
    async function loseBase() {
      for (const name of nas.snapshots) await nas.pool.namespace.snapshots.delete(name);
    },
    async function replacePool(round: number) {
      nas = await copyOf(nas, await world.start(`nas ${round}`), model);
      await nas.define({ ...settings, exclude }, STORE);
    },
    async function swapDisks() {
      const removed = bucket.copy();
      bucket.objects.clear();
      for (const [key, versions] of otherDisk.objects) bucket.objects.set(key, versions);
      otherDisk = removed;
    },
    async function changeExclusions() {
      exclude = exclude.length > 0 ? [] : ['/b'];
      await nas.define({ ...settings, exclude }, STORE);
    },
  ];
  for (let round = 0; round < byTier(3, 6); round++) {
    await change(nas, model, random, round);
    const losesFile = random.below(4) === 0;
    const putBack = await unreadably(
      nas,
      async () =>
        losesFile &&
        model.set(`/a/x${round}`, await writeNoise(nas, `x${round}`, 300_000, await inoAt(nas.pool.namespace, ['a']))),
    );
    let left = random.below(120);
    let mayBeStale = false;
    bucket.onRequest = async () => {
      const isDue = left === 0;
      left--;
      if (!isDue) return;
      harm(bucket, random, readsBack);
      // No report can cover harm that comes after its evidence.
      mayBeStale = !['connecting', 'sending', 'publishing'].includes((await nas.report()).running?.step ?? '');
    };
    const result = await run().catch(asOperatingError);
    bucket.onRequest = () => undefined;
    if (result instanceof OperatingError) assert.ok(left < 0, `only harm during a run may fail it: ${result.message}`);
    else seen.repaired += result.repaired_objects ?? 0;
    if (!(result instanceof OperatingError) && !mayBeStale) {
      assert.deepEqual(result.incomplete?.paths, losesFile ? [`/a/x${round}`] : undefined);
    }
    await compare(!(result instanceof OperatingError) && !mayBeStale);
    putBack();
    if (round === 0) otherDisk = bucket.copy();
    for (let count = 1 + random.below(3); count > 0; count--) harm(bucket, random, readsBack);
    await compare(random.below(2) === 0 && (await check(nas).catch(ignoreFailure)) !== undefined);
    // Some rounds have none.
    await accidents[(seed + 2 * round) % (accidents.length + 1)]?.(round);
    await accidents[random.below(3 * accidents.length)]?.(round + 100);
  }
  assert.equal((await run()).incomplete, undefined, 'one run makes a good copy again');
  await nas.perform(undefined, (work) => nas.forget('b', 'damaged', work, true));
  assert.deepEqual([(await check(nas)).problems, (await nas.report()).damage], [[], null]);
  await compare(true);
}

const [first = 1, last = byTier(5, bySoak(12, 100))] = process.env.OSTRAKA_HISTORY_SEEDS?.split('-').map(Number) ?? [];
for (let seed = first; seed <= last; seed++) {
  void t.test(`history ${seed}`, (test) => test.resolves(history(test, seed)));
}

t.test('the histories have had each outcome', async (t) => {
  t.ok(
    Object.values(seen).every((count) => count > 0),
    JSON.stringify(seen),
  );
});
