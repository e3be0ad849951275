/**
 * Takes and deletes snapshots amid random changes, packing and crashes, and compares each with the tree of its moment
 * (I12).
 */
import assert from 'node:assert/strict';
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { seededRandom } from '../../../../src/base/async/clock.js';
import type { PoolNamespace } from '../../../../src/engine/filesystem/pool-namespace.js';
import { lateIndex } from '../../../metadata/index/late-index.js';
import { bySoak, byTier } from '../../../support/tier.js';
import { checkRows } from '../../namespace/check.js';
import { collect, indexAfter, openPool, ROOT, rowsByTable, type Test } from '../../namespace/fixture.js';
import { checkDiff } from './applied-diff.js';
import { RandomChanges } from './random-changes.js';
import { asCopied, readLive, readSnapshot, readTree, type Tree } from './trees.js';

async function history(test: Test, seed: number): Promise<number> {
  const random = seededRandom(seed);
  const settings = seed % 2 === 0 ? { wrap: lateIndex } : {};
  const pool = await openPool(test, settings);
  const { namespace } = pool;
  const { snapshots } = namespace;
  const changes = new RandomChanges(namespace, random);
  const expected = new Map<string, Tree>();
  let compared = 0;
  const compareAll = async (of: PoolNamespace): Promise<void> => {
    for (const { name } of of.snapshots.all()) {
      assert.deepEqual(await readSnapshot(of, name), expected.get(name), `snapshot ${name}`);
    }
    compared += of.snapshots.all().length;
  };
  const anyName = () => snapshots.all()[random.below(snapshots.all().length || 1)]?.name;

  for (let step = 1; step <= 400; step++) {
    await changes.step();
    const event = random.below(60);
    const name = anyName();
    if (event < 4) {
      await changes.flush();
      const { id } = await snapshots.create(`s${step}`);
      const seen = await readTree(snapshots.tree(must(snapshots.all().at(-1), String(id))));
      // A file that is open for writing reports no holes.
      const tree = await readLive(namespace);
      for (const [path, file] of tree) {
        if (namespace.openForWriting(file.attributes.ino)) {
          tree.set(path, { ...file, layout: seen.get(path)?.layout ?? [] });
        }
      }
      expected.set(`s${step}`, tree);
    } else if (event < 7 && name !== undefined) {
      await snapshots.delete(name);
    } else if (event === 7) {
      await namespace.packer.packAll();
    } else if (event === 8 && step % 4 === 0) {
      await namespace.packer.repackAll();
    } else if (event === 9) {
      await collect(pool);
    }
    if (step % 50 !== 0) continue;
    await compareAll(namespace);
    // The log so far is what a crash would leave, perhaps in the middle of a deletion or a truncation.
    const crashed = await openPool(test, {
      ...settings,
      storage: pool.storage.copy(),
      entries: [...pool.log.entries],
      epoch: 2,
    });
    await checkRows(indexAfter(pool.log.entries).index);
    await crashed.namespace.snapshots.released();
    await collect(crashed);
    await compareAll(crashed.namespace);
  }

  await changes.close();
  const names = snapshots.all().map(({ name }) => name);
  const live = await readLive(namespace);
  for (const [at, from] of names.entries()) {
    for (const to of [...names.slice(at, at + 3), undefined]) {
      await checkDiff(
        snapshots.diff(must(snapshots.get(from), from), snapshots.get(to ?? '')),
        must(expected.get(from), from),
        expected.get(to ?? '') ?? live,
      );
    }
  }
  for (const name of names.slice(0, 2)) {
    await snapshots.restore(must(snapshots.get(name), name), [], [name], { oldPermissions: true });
    const copy = await readLive(namespace, must(await namespace.lookup(ROOT, name), name).ino);
    assert.deepEqual(asCopied(copy), asCopied(must(expected.get(name), name)));
  }
  for (let name = anyName(); name !== undefined; name = anyName()) {
    await snapshots.delete(name);
    await snapshots.released();
    await compareAll(namespace);
  }
  await namespace.idle();
  await collect(pool);
  const { blobs } = await checkRows(pool.index);
  assert.deepEqual([...pool.storage.blobs.keys()].sort(), [...blobs].sort());
  assert.deepEqual(
    [...(await rowsByTable(pool.index)).keys()].filter((table) => 'CKNST'.includes(table)),
    [],
  );
  assert.equal(snapshots.savedBytes, 0);
  return compared;
}

for (let seed = 1; seed <= byTier(2, bySoak(6, 20)); seed++) {
  void t.test(`history ${seed}`, async (test) => {
    test.ok((await history(test, seed)) > 0, 'snapshots were compared');
  });
}
