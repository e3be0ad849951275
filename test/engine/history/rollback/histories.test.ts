/** Rolls back to random snapshots of random histories, through the mount and through S3, with crashes on the way. */
import assert from 'node:assert/strict';
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { seededRandom, type Random } from '../../../../src/base/async/clock.js';
import { isDirectory } from '../../../../src/engine/namespace/api/modes.js';
import { lateIndex } from '../../../metadata/index/late-index.js';
import { bySoak, byTier } from '../../../support/tier.js';
import { checkRows } from '../../namespace/check.js';
import {
  codeOf,
  collect,
  indexAfter,
  openPool,
  pattern,
  ROOT,
  type Pool,
  type PoolSettings,
  type Test,
} from '../../namespace/fixture.js';
import { md5, owner } from '../../objects/fixture.js';
import { RandomHistory } from '../mirrors/random-history.js';
import { RandomChanges } from '../snapshots/random-changes.js';
import { asCopied, readLive, readSnapshot, type Tree } from '../snapshots/trees.js';
import { rollBack, stateOf } from './rig.js';

/** Changes buckets, keys, versions and quotas. The names are those of `RandomChanges`, so that both meet. */
async function changeObjects({ namespace }: Pool, random: Random): Promise<unknown> {
  const { objects } = namespace;
  const pick = <T>(list: readonly T[]): T => must(list[random.below(list.length)], 'the list has entries');
  const name = pick(['one', 'two']);
  const directory = (await namespace.metadataStore.dirent(ROOT, pick(['a', 'b', 'c'])))?.ino;
  const bucket = objects.buckets.get(name);
  if (bucket === undefined) {
    return objects.buckets.create({ name, owner: 'main', creator: owner, ...(directory && { directory }) });
  }
  const key = pick(['a', 'b', 'c', 'a/', 'a/b', 'a/c/d', 'b/a', 'd//e']);
  const put = async (): Promise<void> => {
    const data = pattern(key.endsWith('/') ? 0 : random.below(3000), random.below(1e9));
    const draft = await objects.draft(bucket, key, data.length);
    await draft.write(data);
    const metadata = new Map([['content-type', `text/${random.below(9)}`]]);
    const checksum = { algorithm: 'CRC32', type: 'FULL_OBJECT', value: `${random.below(9)}AAAAA==` };
    await objects.put(bucket, key, draft, { owner, etag: md5(data), metadata, checksum }).finally(() => draft.close());
  };
  const versions = await objects.versions.of(bucket, key, 100);
  const version = versions.length === 0 ? undefined : pick(versions).version;
  const others = [
    () => objects.buckets.setVersioning(bucket, { state: pick(['enabled', 'enabled', 'suspended'] as const) }),
    () => objects.buckets.configure(bucket, 'cors', pick([undefined, 'x', 'y'].map((value) => ({ value }))).value),
    () => objects.buckets.delete(bucket, random.below(2) === 0),
    () => objects.updateMetadata(bucket, key, new Map([['tags', `a=${random.below(9)}`]]), version),
    () => directory && namespace.quotas.set(directory, { inodesMax: 10_000 }).then(() => namespace.quotas.settled()),
  ];
  return pick<() => unknown>([
    put,
    put,
    put,
    () => objects.delete(bucket, key),
    () => objects.delete(bucket, key, { version }),
    pick(others),
  ])();
}

/** Leaves out the link counts, because a file may have names on both sides of the path. */
function part(tree: Tree, path: string, isInside: boolean): unknown[] {
  const files = [...tree].filter(([at]) => `${at}/`.startsWith(`/${path}/`) === isInside && (isInside || at !== ''));
  return files
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .flatMap(([at, file]) =>
      asCopied(new Map([[at, { ...file, attributes: { ...file.attributes, links: 0 } }]])).map((each) =>
        isInside ? each : [at, file.content],
      ),
    );
}

/**
 * Keys leave `.s3-keys` a second after their paths are free, which would make the states depend on the machine's speed.
 */
async function openStill(test: Test, settings: PoolSettings): Promise<Pool> {
  const pool = await openPool(test, settings);
  pool.namespace.metadataStore.onNameRemoved = () => undefined;
  await pool.namespace.idle();
  return pool;
}

async function history(test: Test, seed: number): Promise<number> {
  const random = seededRandom(seed);
  const settings = seed % 4 === 0 ? { wrap: lateIndex } : {};
  const pool = await openStill(test, settings);
  const { namespace } = pool;
  const changes = new RandomChanges(namespace, random);
  const usesObjects = seed % 3 !== 0;
  const expected = new Map<string, unknown[]>();
  const settle = async (): Promise<void> => {
    await changes.close();
    await namespace.idle();
  };
  const returnTo = async (on: Pool, name: string): Promise<string> => {
    const { failures, present } = await rollBack(on, name);
    assert.deepEqual(failures, []);
    assert.deepEqual(await stateOf(on), expected.get(name), `the rollback to ${name}`);
    return present;
  };
  let rollbacks = 0;
  for (let round = 0; round < 6; round++) {
    for (let left = 10 + random.below(70); left > 0; left--) {
      if (usesObjects && random.below(2) === 0) assert.notEqual(await codeOf(() => changeObjects(pool, random)), 'EIO');
      else await changes.step();
    }
    await settle();
    if (random.below(4) === 0) await namespace.packer.packAll();
    await collect(pool);
    const before = await stateOf(pool);
    const names = [...expected.keys()];
    const name = names[random.below(names.length || 1)];
    if (name === undefined || random.below(4) === 0) {
      expected.set((await namespace.snapshots.create(`s${round}`)).name, before);
      continue;
    }
    const start = pool.log.entries.length;
    const present = await returnTo(pool, name);
    expected.set(present, before);
    const entries = pool.log.entries.slice(0, start + random.below(pool.log.entries.length - start + 1));
    await checkRows(indexAfter(entries).index);
    await returnTo(await openStill(test, { ...settings, storage: pool.storage.copy(), entries, epoch: 2 }), name);
    if (random.below(2) === 0) await returnTo(pool, present);
    rollbacks++;
  }
  for (const name of usesObjects ? [] : expected.keys()) {
    const saved = await readSnapshot(namespace, name);
    const before = await readLive(namespace);
    const path = ['a', 'b', 'c', 'd', 'e'].find((each) =>
      [saved, before].every((tree) => isDirectory(tree.get(`/${each}`)?.attributes.mode ?? 0)),
    );
    if (path === undefined) continue;
    assert.deepEqual((await rollBack(pool, name, path)).failures, []);
    const after = await readLive(namespace);
    assert.deepEqual(
      [part(after, path, true), part(after, path, false)],
      [part(saved, path, true), part(before, path, false)],
    );
  }
  return rollbacks;
}

/**
 * These histories also have locks, uploads in parts and trees that change places. Only a lock may keep a path as it is.
 */
async function lockedHistory(test: Test, seed: number): Promise<void> {
  const pool = await openStill(test, {});
  const changes = await RandomHistory.open(pool, seededRandom(seed));
  await changes.run(100);
  await pool.namespace.snapshots.create('s');
  const expected = await stateOf(pool);
  await changes.run(60);
  const { failures, omissions } = await rollBack(pool, 's');
  for (const failure of failures) {
    assert.match(
      failure,
      /retained|legal hold|immutable|append-only|cannot be removed|locked|"\w+" (keeps|is not empty|has older|exists)/,
    );
  }
  if (failures.length + omissions.length === 0) assert.deepEqual(await stateOf(pool), expected);
  assert.deepEqual((await rollBack(pool, 's')).failures, failures, 'a second rollback finds the same paths');
}

t.setTimeout(900_000);
for (let seed = 1; seed <= byTier(3, bySoak(12, 40)); seed++) {
  void t.test(`history ${seed}`, async (test) => {
    await lockedHistory(test, seed);
    test.ok((await history(test, seed)) > 0, 'there were rollbacks');
  });
}
