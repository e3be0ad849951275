/**
 * Excludes directories and purges paths amid random changes, packing and crashes. Each snapshot must show the tree of
 * its moment, less exactly those paths (I12), and everything that reads snapshots must agree with it.
 */
import assert from 'node:assert/strict';
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { seededRandom, systemClock, type Random } from '../../../../src/base/async/clock.js';
import type { PoolNamespace } from '../../../../src/engine/filesystem/pool-namespace.js';
import { SavedState } from '../../../../src/engine/history/snapshots/saved-state.js';
import { isDirectory, isRegular } from '../../../../src/engine/namespace/api/modes.js';
import { extentOfRow } from '../../../../src/engine/namespace/content/content.js';
import { coveredBytes as coverage } from '../../../../src/engine/namespace/transactions/blob-usage.js';
import { SAVED_GENERATION } from '../../../../src/metadata/index/schema/snapshot-rows.js';
import { parseExtentKey } from '../../../../src/metadata/index/schema/tables.js';
import { lateIndex } from '../../../metadata/index/late-index.js';
import { bySoak, byTier } from '../../../support/tier.js';
import { checkRows } from '../../namespace/check.js';
import { codeOf, collect, indexAfter, openPool, rowsByTable, type Pool, type Test } from '../../namespace/fixture.js';
import { inoAt, outgoing, receiveStream, streamOf } from '../mirrors/support.js';
import { rollBack } from '../rollback/rig.js';
import { RandomChanges } from '../snapshots/random-changes.js';
import { readLive, readSnapshot, type Tree } from '../snapshots/trees.js';

const namesOf = (path: string) => path.split('/').slice(1);
const isAt = (path: string, top: string) => path === top || path.startsWith(`${top}/`);
const without = (tree: Tree, isGone: (path: string) => boolean): Tree =>
  new Map([...tree].filter(([path]) => !isGone(path)));

/** Leaves out the counts of entries and links, and what a copy cannot keep. */
function shape(tree: Tree) {
  const files = [...tree].sort(([a], [b]) => (a < b ? -1 : 1));
  return files.map(([path, { attributes, xattrs, content }]) => {
    const { mode, uid, mtime } = attributes;
    return { path, mode, uid, mtime, xattrs, content: isDirectory(mode) ? '' : content };
  });
}

function checkCounts(tree: Tree): void {
  for (const [path, { attributes }] of tree) {
    const entries = [...tree].filter(([other]) => other !== '' && other.replace(/\/[^/]*$/, '') === path);
    const names = [...tree.values()].filter((file) => file.attributes.ino === attributes.ino);
    const subdirectories = entries.filter(([, file]) => isDirectory(file.attributes.mode));
    assert.equal(attributes.links, isDirectory(attributes.mode) ? 2 + subdirectories.length : names.length, path);
  }
}

/** Returns the bytes that some extent covers. Those that extents share count once. */
async function coveredBytes({ index }: Pool): Promise<number> {
  const extents = ((await rowsByTable(index)).get('e') ?? []).map(extentOfRow);
  const ends = new Map<number, number>();
  let bytes = 0;
  for (const extent of extents) bytes += extent.kind === 'inline' ? extent.bytes : 0;
  const stored = extents.filter((extent) => extent.kind === 'blob').sort((a, b) => a.blobOffset - b.blobOffset);
  for (const { blob, blobOffset, bytes: length } of stored) {
    const start = Math.max(blobOffset, ends.get(blob) ?? 0);
    bytes += Math.max(0, blobOffset + length - start);
    ends.set(blob, Math.max(start, blobOffset + length));
  }
  return bytes;
}

/** Counts the data that saved extents have and no live one has. What several of them share counts once. */
async function bytesOnlyInSnapshots({ index }: Pool): Promise<number> {
  const rows = (await rowsByTable(index)).get('e') ?? [];
  const uses = rows.map((row) => ({
    ...extentOfRow(row),
    isSaved: parseExtentKey(row.key).generation >= SAVED_GENERATION,
  }));
  const inline = uses.filter(({ kind, isSaved }) => kind === 'inline' && isSaved);
  let bytes = inline.reduce((sum, each) => sum + each.bytes, 0);
  const ranges = uses.flatMap((use) => (use.kind === 'blob' ? { ...use, weight: 1 as const } : []));
  for (const own of Map.groupBy(ranges, ({ blob }) => blob).values()) {
    bytes += coverage(own).once - coverage(own.filter(({ isSaved }) => !isSaved)).once;
  }
  return bytes;
}

class History {
  readonly expected = new Map<string, Tree>();
  readonly counts = { purges: 0, announcedBytes: 0, exclusions: 0, increments: 0, spared: 0 };
  readonly #marked = new Set<number>();
  readonly #random: Random;
  readonly #changes: RandomChanges;
  /** The tree that each id of a state has stood for. */
  readonly #states = new Map<string, unknown>();

  constructor(
    private readonly test: Test,
    private readonly pool: Pool,
    private readonly settings: object,
    seed: number,
  ) {
    this.#random = seededRandom(seed);
    this.#changes = new RandomChanges(pool.namespace, this.#random);
  }

  #pick<T>(list: readonly T[]): T | undefined {
    return list[this.#random.below(list.length || 1)];
  }

  async step(number: number): Promise<void> {
    const { namespace } = this.pool;
    await this.#changes.step();
    const event = this.#random.below(80);
    const name = this.#pick(namespace.snapshots.all())?.name;
    if (event < 7) await this.#create(`s${number}`, event === 0);
    else if (event < 10 && name !== undefined) await namespace.snapshots.delete(name);
    else if (event < 12) await this.#mark();
    else if (event < 14 && name !== undefined) await this.#purge(name, event === 12);
    else if (event === 14) await namespace.packer.packAll();
    else if (event === 15) await collect(this.pool);
    if (number % 100 === 0) await this.#checkAtRest();
  }

  async #create(name: string, needsFull: boolean): Promise<void> {
    const { namespace } = this.pool;
    await this.#changes.flush();
    await namespace.snapshots.create(name, { needsFull });
    const live = await readLive(namespace);
    const tops = [...live].filter(([, file]) => !needsFull && this.#marked.has(file.attributes.ino));
    const tree = without(live, (path) => tops.some(([top]) => path.startsWith(`${top}/`)));
    this.counts.exclusions += live.size - tree.size;
    this.expected.set(name, tree);
  }

  async #mark(): Promise<void> {
    const live = await readLive(this.pool.namespace);
    const found = this.#pick([...live].filter(([path, file]) => path !== '' && isDirectory(file.attributes.mode)));
    if (found === undefined) return;
    const { ino } = found[1].attributes;
    const wasMarked = this.#marked.delete(ino);
    if (!wasMarked) this.#marked.add(ino);
    assert.equal(await this.pool.namespace.snapshots.exclusions.set(namesOf(found[0]), !wasMarked), true);
  }

  /** @param isBusy files change, and snapshots go, while the purge runs */
  async #purge(name: string, isBusy: boolean): Promise<void> {
    const { pool } = this;
    const { snapshots, purges } = pool.namespace;
    const path = this.#pick([...must(this.expected.get(name), name).keys()].slice(1));
    if (path === undefined) return;
    const chosen = snapshots.all().filter((each) => each.name === name || this.#random.below(4) > 0);
    await this.#settle();
    await this.#noteStates();
    const before = { bytes: await coveredBytes(pool), entries: pool.log.entries.length, storage: pool.storage.copy() };
    const { freedBytes } = await purges.survey(namesOf(path), chosen);
    const purge = await purges.begin(namesOf(path), chosen);
    const recorded = pool.log.entries.length;
    for (const each of chosen) {
      const tree = without(must(this.expected.get(each.name), each.name), (other) => isAt(other, path));
      this.expected.set(each.name, tree);
    }
    const changing = async () => {
      for (let left = 8; left > 0; left--) await this.#changes.step();
      if (this.#random.below(2) === 0) await snapshots.delete(name);
    };
    await Promise.all([purges.ended(purge), isBusy && changing()]);
    this.counts.purges++;
    await this.#compare(pool.namespace);
    await this.#noteStates();
    if (isBusy) return;
    assert.ok(before.bytes - (await coveredBytes(pool)) >= freedBytes, `${path} frees ${freedBytes} bytes`);
    this.counts.announcedBytes += freedBytes;

    const entries = pool.log.entries.slice(0, recorded + this.#random.below(pool.log.entries.length - recorded + 1));
    await checkRows(indexAfter(entries).index);
    const crashed = await openPool(this.test, { ...this.settings, storage: before.storage, entries, epoch: 2 });
    await crashed.namespace.purges.ended(purge);
    await collect(crashed);
    await this.#compare(crashed.namespace);
    await this.#checkNothingStranded(crashed);
  }

  async #settle(): Promise<void> {
    const { namespace } = this.pool;
    await this.#changes.close();
    await namespace.snapshots.released();
    await namespace.idle();
    await collect(this.pool);
  }

  async #compare(namespace: PoolNamespace): Promise<void> {
    for (const { name, excluded } of namespace.snapshots.all()) {
      const found = await readSnapshot(namespace, name);
      assert.deepEqual(shape(found), shape(must(this.expected.get(name), name)), `snapshot ${name}`);
      if (excluded === undefined) checkCounts(found);
    }
  }

  /** A transfer continues from a state by its id, so one id must never stand for two trees. */
  async #noteStates(): Promise<void> {
    for (const { name } of this.pool.namespace.snapshots.all()) {
      const tree = must(this.expected.get(name), name);
      for (const [top, { attributes }] of tree) {
        if (!isDirectory(attributes.mode) || namesOf(top).length > 1) continue;
        const { transfer } = await outgoing(this.pool, name, undefined, namesOf(top));
        const paths = [...tree.keys()].filter((path) => isAt(path, top));
        assert.deepEqual(this.#states.get(transfer.target.id) ?? paths, paths);
        this.#states.set(transfer.target.id, paths);
      }
    }
  }

  async #checkNothingStranded({ namespace, index }: Pool): Promise<void> {
    await namespace.snapshots.released();
    for (const { key } of (await rowsByTable(index)).get('e') ?? []) {
      const { ino, generation } = parseExtentKey(key);
      if (generation < SAVED_GENERATION) continue;
      const snapshot = namespace.snapshots.all().find(({ id }) => id === generation - SAVED_GENERATION);
      const row = await new SavedState(index, must(snapshot, 'it exists'), systemClock).inode(ino);
      assert.ok(row, `data of inode ${ino} is saved for a snapshot that does not show it`);
    }
  }

  async #checkAtRest(): Promise<void> {
    const { namespace, index } = this.pool;
    await this.#settle();
    await checkRows(index);
    await this.#compare(namespace);
    await this.#checkNothingStranded(this.pool);
    const { total, unnamed } = await namespace.history.space([], 3);
    assert.deepEqual(
      [total.liveBytes, total.snapshotBytes, unnamed],
      [
        namespace.metadataStore.counters.usedBytes,
        await bytesOnlyInSnapshots(this.pool),
        { liveBytes: 0, snapshotBytes: 0 },
      ],
    );
    await this.#checkVersions();
  }

  async #checkVersions(): Promise<void> {
    const { namespace } = this.pool;
    const live = await readLive(namespace);
    const trees = new Map(namespace.snapshots.all().map(({ name }) => [name, must(this.expected.get(name), name)]));
    const paths = new Set([live, ...trees.values()].flatMap((tree) => [...tree.keys()]));
    const found = await namespace.history.find([], () => true, 10_000);
    assert.deepEqual(new Set(['', ...found.map(({ path }) => `/${path.join('/')}`)]), paths);
    for (const path of paths) {
      const hasFile = (tree: Tree) => !isDirectory(tree.get(path)?.attributes.mode ?? 0o40000);
      if (![live, ...trees.values()].some(hasFile)) continue;
      const versions = await namespace.history.versions(namesOf(path));
      const listed = versions.flatMap(({ snapshots }) => snapshots.map(({ name }) => name));
      assert.deepEqual(listed.sort(), [...trees].flatMap(([name, tree]) => (hasFile(tree) ? name : [])).sort(), path);
      assert.equal(versions.filter(({ isPresent }) => isPresent).length, Number(hasFile(live)));
      for (const { snapshots, isPresent } of versions) {
        const states = [...snapshots.map(({ name }) => trees.get(name)), ...(isPresent ? [live] : [])];
        assert.equal(new Set(states.map((tree) => tree?.get(path)?.content)).size, 1, `one content of ${path}`);
      }
    }
  }

  /** Sends each snapshot to a mirror, as changes where the sender allows that. */
  async sendAll(): Promise<void> {
    const mirror = await openPool(this.test);
    let since: string | undefined;
    for (const { name } of this.pool.namespace.snapshots.all()) {
      const code = await codeOf(() => outgoing(this.pool, name, since));
      assert.ok(['none', 'ESTALE'].includes(code), code);
      const sender = await outgoing(this.pool, name, code === 'none' ? since : undefined);
      if (sender.transfer.base !== undefined) this.counts.increments++;
      await receiveStream(mirror, await streamOf(sender), ['copy'], { force: sender.transfer.base === undefined });
      const copy = await readLive(mirror.namespace, await inoAt(mirror.namespace, ['copy']));
      assert.deepEqual(shape(copy), shape(must(this.expected.get(name), name)), `the mirror of ${name}`);
      since = name;
    }
  }

  /** Whatever else a rollback does, it keeps every file of an excluded directory, and of a purged path. */
  async rollBack(): Promise<void> {
    const { namespace } = this.pool;
    const snapshot = this.#pick(namespace.snapshots.all());
    if (snapshot === undefined) return;
    const before = await readLive(namespace);
    const isExcluded = (ino: number) => this.#marked.has(ino) || snapshot.excluded?.includes(ino) === true;
    const tops = [...before].filter(([, file]) => isExcluded(file.attributes.ino)).map(([path]) => path);
    const purged = namespace.purges.of(snapshot).map(({ path }) => `/${path.join('/')}`);
    const isOld = (path: string) =>
      purged.some((top) => isAt(path, top)) && must(before.get(path), path).attributes.ino < snapshot.id;
    const wanted = must(this.expected.get(snapshot.name), snapshot.name);
    const inSnapshot = new Set([...wanted.values()].map(({ attributes }) => attributes.ino));
    const { omissions, failures } = await rollBack(this.pool, snapshot.name);
    const after = await readLive(namespace);
    for (const [path, { attributes, content }] of before) {
      const isKept = tops.some((top) => isAt(path, top)) || (isOld(path) && !inSnapshot.has(attributes.ino));
      if (!isKept || !isRegular(attributes.mode)) continue;
      this.counts.spared++;
      const isThere = [...after.values()].some(
        (file) => file.attributes.ino === attributes.ino && file.content === content,
      );
      assert.ok(isThere, `${path} stays`);
    }
    const named = [...omissions, ...failures].map((line) => line.replace(/:.*/, ''));
    const isNamed = (path: string) => named.some((top) => isAt(path, top) || isAt(top, path));
    const contents = (tree: Tree) => shape(without(tree, isNamed)).map(({ path, content }) => [path, content]);
    assert.deepEqual(contents(after), contents(wanted), 'every other path is rolled back');
  }

  async deleteAll(): Promise<void> {
    const { namespace, index } = this.pool;
    for (const { name } of namespace.snapshots.all()) await namespace.snapshots.delete(name);
    await this.#settle();
    await Promise.all(namespace.tasks.all().map((task) => task.settled()));
    const left = [...(await rowsByTable(index)).keys()].filter((table) => 'CKNST-'.includes(table));
    assert.deepEqual([left, namespace.snapshots.savedBytes], [[], 0]);
  }
}

const totals = { purges: 0, announcedBytes: 0, exclusions: 0, increments: 0, spared: 0 };
const firstSeed = Number(process.env.OSTRAKA_SEED ?? 1);
for (let seed = firstSeed; seed < firstSeed + byTier(2, bySoak(12, 60)); seed++) {
  await t.test(`history ${seed}`, async (test) => {
    const settings = seed % 2 === 0 ? { wrap: lateIndex } : {};
    const history = new History(test, await openPool(test, settings), settings, seed);
    for (let step = 1; step <= 400; step++) await history.step(step);
    await history.sendAll();
    await history.rollBack();
    await history.deleteAll();
    for (const name of Object.keys(totals) as (keyof typeof totals)[]) totals[name] += history.counts[name];
    test.ok(history.counts.purges > 0, 'paths were purged');
  });
}

t.test('the histories have covered each case', async (t) => {
  for (const [name, count] of Object.entries(totals)) t.ok(count > 0, `${name}: ${count}`);
});
