/**
 * Runs random operations of S3 and of the mount on a versioned bucket, and compares all versions with a plain model
 * after each.
 */
import { deepStrictEqual } from 'node:assert';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { seededRandom } from '../../../src/base/async/clock.js';
import { lateIndex } from '../../metadata/index/late-index.js';
import { byTier } from '../../support/tier.js';
import { checkRows } from '../namespace/check.js';
import { collect, O_WRONLY, pattern, root, rowsByTable, type PoolSettings } from '../namespace/fixture.js';
import { byBytes } from './fixture.js';
import { MARKER, VersionRig } from './version-fixture.js';

const PATHS = ['a', 'b', 'd/x', 'd/e/y', 'd.txt'];
/** The others are directories or have no path. */
const KEYS = [...PATHS, 'd/', 'q//r', 'f/'];

interface Version {
  readonly content: string;
  readonly isNull: boolean;
  /** The id that the pool showed first. */
  id?: number;
}

class Model {
  readonly keys = new Map<string, Version[]>(KEYS.map((key) => [key, []]));
  state: 'enabled' | 'suspended' | undefined;

  of(key: string): Version[] {
    return must(this.keys.get(key), key);
  }

  current(key: string): string | undefined {
    const content = this.of(key)[0]?.content;
    return content === MARKER ? undefined : content;
  }

  add(key: string, content: string): void {
    const isNull = this.state !== 'enabled';
    const older = this.of(key).filter((each) => !(isNull && each.isNull));
    this.keys.set(key, content === MARKER && this.state === undefined ? [] : [{ content, isNull }, ...older]);
  }
}

class Run {
  readonly model = new Model();
  #serial = 0;

  constructor(
    public rig: VersionRig,
    readonly below: (bound: number) => number,
  ) {}

  pick<T>(items: readonly T[]): T {
    return must(items[this.below(items.length)], 'there is a choice');
  }

  content(): string {
    this.#serial++;
    return pattern(this.pick([5, 40, 900, 5, 40, 70_000]), this.#serial).toString('latin1');
  }

  readonly operations: readonly (() => Promise<void>)[] = [
    async () => {
      const key = this.pick(KEYS);
      const content = key.endsWith('/') && this.below(4) > 0 ? '' : this.content();
      await this.rig.s3.put(key, Buffer.from(content, 'latin1'));
      this.model.add(key, content);
    },
    async () => {
      const key = this.pick(KEYS);
      await this.rig.store.delete(this.rig.bucket, key);
      this.model.add(key, MARKER);
    },
    () =>
      this.withVersion(async (key, version) => {
        await this.rig.store.delete(this.rig.bucket, key, { version: version.id });
        this.model.of(key).splice(this.model.of(key).indexOf(version), 1);
      }),
    () =>
      this.withVersion(async (key, { id = 0, content }) => {
        deepStrictEqual(
          (await this.rig.store.versions.restore(this.rig.bucket, key, id)) === undefined,
          content === MARKER,
        );
        if (content !== MARKER) this.model.add(key, content);
      }),
    async () => {
      const path = this.pick(PATHS);
      const content = this.content();
      await this.rig.write(path, content);
      this.model.add(path, content);
    },
    async () => {
      const path = this.pick(PATHS);
      const content = this.content();
      await this.rig.write('.temporary', content);
      await this.rig.rename('.temporary', path);
      this.model.add(path, content);
    },
    () =>
      this.withFile(async (path, old) => {
        const file = await this.rig.openFile(path, O_WRONLY);
        for (const text of ['XY', 'Z']) {
          await this.rig.namespace.write(file.ino, file.handle, 0, Buffer.from(text), root);
          await this.rig.namespace.fsync(file.ino, file.handle, false);
        }
        await this.rig.close(file);
        this.model.add(path, `ZY${old.slice(2)}`);
      }),
    () =>
      this.withFile(async (path, old) => {
        await this.rig.namespace.setattr(await this.rig.s3.existing(path), { size: old.length + 1 }, root);
        this.model.add(path, `${old}\0`);
      }),
    () =>
      this.withFile(async (path) => {
        const file = this.below(2) === 0 ? undefined : await this.rig.openFile(path, O_WRONLY);
        await this.rig.unlink(path);
        this.model.add(path, MARKER);
        if (file === undefined) return;
        await this.rig.namespace.write(file.ino, file.handle, 0, Buffer.from('late'), root);
        if (this.below(2) === 0) await this.rig.namespace.fsync(file.ino, file.handle, false);
        await this.rig.close(file);
      }),
    () =>
      this.withFile(async (from, content) => {
        const to = this.pick(PATHS.filter((path) => path !== from));
        const back = this.below(2) === 0 ? this.model.current(to) : undefined;
        await this.rig.rename(from, to, back !== undefined);
        this.model.add(from, back ?? MARKER);
        this.model.add(to, content);
      }),
  ];

  async withVersion(use: (key: string, version: Version) => Promise<void>): Promise<void> {
    const key = this.pick(KEYS);
    if (this.model.of(key).length > 0) await use(key, this.pick(this.model.of(key).slice(0, 3)));
  }

  async withFile(use: (path: string, content: string) => Promise<void>): Promise<void> {
    const path = this.pick(PATHS);
    const content = this.model.current(path);
    if (content !== undefined) await use(path, content);
  }

  async compare(readsAll: boolean): Promise<void> {
    const { versions } = await this.rig.list({ limit: this.pick([1, 3, 1000]) });
    const wanted = [...KEYS]
      .sort(byBytes)
      .flatMap((key) => this.model.of(key).map((version, at) => ({ key, version, at })));
    deepStrictEqual(
      versions.map(({ key, isLatest, isMarker, version }) => [key, isLatest, isMarker, version === 0]),
      wanted.map(({ key, version, at }) => [key, at === 0, version.content === MARKER, version.isNull]),
    );
    for (const [index, { key, version }] of wanted.entries()) {
      const isNew = version.id === undefined;
      const id = versions[index]?.version;
      version.id ??= id ?? 0;
      deepStrictEqual(id, version.id);
      if (isNew || readsAll) deepStrictEqual((await this.rig.read(key, id)) ?? MARKER, version.content);
    }
    deepStrictEqual(
      await this.rig.s3.list(),
      KEYS.filter((key) => this.model.current(key) !== undefined).sort(byBytes),
    );
  }
}

for (const seed of byTier([2], [1, 2, 3, 4, 5, 6, 7, 8])) {
  t.test(`random history ${seed}`, async (t) => {
    const random = seededRandom(seed);
    const settings: PoolSettings = seed % 2 === 0 ? { wrap: (index) => lateIndex(index) } : {};
    const run = new Run(await VersionRig.open(t, {}, settings), (bound) => random.below(bound));
    await run.rig.namespace.setQuota(run.rig.bucket.directory, { bytesMax: 2 ** 40 });
    for (let step = 1; step <= byTier(100, 250); step++) {
      if (step % 25 === 0) {
        run.model.state = step % 75 === 0 ? 'suspended' : 'enabled';
        await run.rig.store.buckets.setVersioning(run.rig.bucket, { state: run.model.state });
      }
      await run.pick(run.operations)();
      if (step % 40 === 0) {
        await run.rig.namespace.close();
        run.rig = await run.rig.reopened(t, settings);
        await collect(run.rig.s3.pool);
        await checkRows(run.rig.s3.pool.index);
      }
      await run.compare(step % 50 === 0);
    }
    const { rig } = run;
    await rig.empty(seed);
    t.same((await rig.list()).versions, [], 'a client that deletes while it lists finds every version');
    await collect(rig.s3.pool);
    await checkRows(rig.s3.pool.index);
    const tables = await rowsByTable(rig.s3.pool.index);
    t.same(
      [tables.has('V'), tables.has('X'), tables.has('e'), rig.s3.pool.storage.blobs.size],
      [false, false, false, 0],
      'all space returns',
    );
  });
}
