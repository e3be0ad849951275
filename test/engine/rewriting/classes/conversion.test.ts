/**
 * Tests the conversion of existing data: what it reaches, what it keeps shared, when it stops, and that a crash or a
 * write loses nothing.
 */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { S_IFDIR } from '../../../../src/engine/namespace/api/modes.js';
import { checkRows } from '../../namespace/check.js';
import {
  contentOf,
  O_WRONLY,
  openPool,
  pattern,
  root,
  ROOT,
  writeFile,
  type Pool,
  type Test,
} from '../../namespace/fixture.js';
import type { VersionRig } from '../../objects/version-fixture.js';
import {
  ARCHIVE,
  convert,
  copyFile,
  IN_ARCHIVE,
  IN_STANDARD,
  inSnapshot,
  kindsOf,
  openRig,
  overwrite,
  setClass,
  storedBytes,
} from './fixture.js';

const data = pattern(140_000, 1);
const NOTHING = { files: 0, bytes: 0 };

interface Filled {
  readonly rig: VersionRig;
  /** Returns all contents, attributes and versions that a conversion must not change. */
  readonly state: (pool: Pick<Pool, 'namespace'>) => Promise<unknown>;
}

/**
 * Makes a pool with a copy, packed files, an older version, a locked file, and changed and deleted files in a snapshot.
 */
async function filled(t: Test): Promise<Filled> {
  const rig = await openRig(t, true);
  const { namespace } = rig;
  const gone = (await namespace.mkdir(ROOT, 'gone', S_IFDIR | 0o755, root)).ino;
  const changed = await writeFile(namespace, ROOT, 'changed', data);
  const deleted = await writeFile(namespace, gone, 'x', pattern(70_000, 2));
  const live = [changed, await writeFile(namespace, ROOT, 'locked', pattern(9000, 3))];
  for (let at = 0; at < 6; at++) live.push(await writeFile(namespace, ROOT, `small${at}`, pattern(1500, at)));
  await rig.s3.put('a/key', pattern(30_000, 4));
  await rig.s3.put('a/key', pattern(20_000, 5));
  live.push(await copyFile(rig, changed, ROOT, 'copy'));
  await namespace.packer.packAll();
  await namespace.locker.set(must(live[1], 'locked'), undefined, { immutable: true });
  await namespace.snapshots.create('s');
  await overwrite(rig, changed, 60_000, pattern(10_000, 6));
  await namespace.unlink(gone, 'x');
  await namespace.rmdir(ROOT, 'gone');
  const state: Filled['state'] = async (pool) => {
    const found: unknown[] = [await inSnapshot(pool, 's', changed), await inSnapshot(pool, 's', deleted)];
    for (const ino of live) found.push(await pool.namespace.getattr(ino), await contentOf(pool.namespace, ino));
    for (const { version } of await pool.namespace.objects.versions.of(rig.bucket, 'a/key', 10)) {
      const reader = must(await pool.namespace.objects.open(rig.bucket, 'a/key', version), 'a version');
      found.push(version, reader.info.etag, reader.info.modified);
      for await (const piece of reader.read(0, reader.info.size)) found.push(Buffer.from(piece));
      await reader.close();
    }
    return JSON.stringify(found.map((each) => (Buffer.isBuffer(each) ? each.toString('base64') : each)));
  };
  return { rig, state };
}

for (const [how, kind] of [
  ['set', IN_ARCHIVE],
  ['redefine', 'STANDARD 6+3'],
] as const) {
  t.test(`a whole pool moves to a wider code, and stays shared: ${how}`, async (t) => {
    const { rig, state } = await filled(t);
    const { classes } = rig.namespace;
    const before = await state(rig);
    const bytes = await storedBytes(rig.s3.pool);
    if (how === 'set') await classes.set(ROOT, 'ARCHIVE');
    else await classes.define({ ...ARCHIVE, name: 'STANDARD' });
    t.match(await convert(rig), { leftFiles: 0 });
    t.same(await kindsOf(rig), [kind]);
    t.ok((await state(rig)) === before, 'nothing has changed');
    t.equal(await storedBytes(rig.s3.pool), bytes);
    await classes.search();
    t.match(await convert(rig), { blobs: 0, leftFiles: 0 }, 'a search finds nothing more');
    t.same(await classes.awaiting(), NOTHING);
    await checkRows(rig.s3.pool.index);
  });
}

t.test(
  'a conversion that is killed after any transaction loses nothing, and the next daemon finishes it',
  async (t) => {
    const { rig, state } = await filled(t);
    const { pool } = rig.s3;
    const before = await state(rig);
    const bytes = await storedBytes(pool);
    const first = pool.log.entries.length + 1;
    await rig.namespace.classes.set(ROOT, 'ARCHIVE');
    await convert(rig);
    t.ok(pool.log.entries.length - first > 15);
    for (let count = first; count <= pool.log.entries.length; count++) {
      const next = await openPool(t, {
        storage: pool.storage.copy(),
        entries: pool.log.entries.slice(0, count),
        epoch: 2,
      });
      await next.namespace.idle();
      await checkRows(next.index);
      const intact = (await state(next)) === before;
      await convert(next);
      const { blobs } = await checkRows(next.index);
      const used = [...blobs].reduce((sum, blob) => sum + must(next.storage.blobs.get(blob), 'a blob').data.length, 0);
      t.same(
        [intact, (await state(next)) === before, await kindsOf(next), used],
        [true, true, [IN_ARCHIVE], bytes],
        `${count} entries`,
      );
    }
  },
);

t.test(
  'deleted copies in a snapshot still share the data of a converted file, however far away their extents are',
  async (t) => {
    const rig = await openRig(t);
    const { namespace } = rig;
    const fill = async (prefix: string): Promise<void> => {
      for (let at = 0; at < 140; at++) await writeFile(namespace, ROOT, `${prefix}${at}`, pattern(10, at));
    };
    const before = await writeFile(namespace, ROOT, 'before', data);
    await fill('a');
    const ino = await copyFile(rig, before, ROOT, 'file');
    await fill('b');
    const after = await copyFile(rig, before, ROOT, 'after');
    await namespace.snapshots.create('s');
    for (const name of ['before', 'after']) await namespace.unlink(ROOT, name);
    await setClass(rig, ino, 'ARCHIVE');
    await convert(rig);
    t.same([await kindsOf(rig), await storedBytes(rig.s3.pool)], [[IN_ARCHIVE], data.length]);
    for (const copy of [before, after]) t.ok((await inSnapshot(rig, 's', copy)).equals(data));
  },
);

t.test('a write at any step of a conversion wins', async (t) => {
  for (let step = 0, reached = true; reached; step++) {
    const rig = await openRig(t);
    const { namespace } = rig;
    const { storage } = rig.s3.pool;
    const ino = await writeFile(namespace, ROOT, 'a', data);
    await setClass(rig, ino, 'ARCHIVE');
    const expected = Buffer.from(data);
    let calls = 0;
    const interfere = async (): Promise<void> => {
      const earlierCalls = calls++;
      if (earlierCalls !== step) return;
      await namespace.snapshots.create('s');
      expected.set(pattern(80_000, 9), 30_000);
      await overwrite(rig, ino, 30_000, pattern(80_000, 9));
    };
    const read = storage.read.bind(storage);
    storage.read = (...given) => read(...given).then(interfere);
    await convert(rig, { pause: interfere, stored: interfere });
    reached = calls > step;
    calls = Infinity;
    await convert(rig);
    t.same(
      [(await contentOf(namespace, ino)).equals(expected), await kindsOf(rig)],
      [true, [IN_ARCHIVE]],
      `step ${step}`,
    );
    if (reached) t.ok((await inSnapshot(rig, 's', ino)).equals(data));
    await checkRows(rig.s3.pool.index);
  }
});

t.test(
  'data that was stored before a change of class, and committed after the conversion, is converted too',
  async (t) => {
    const rig = await openRig(t);
    const { namespace } = rig;
    const { attributes, handle } = await namespace.create(ROOT, 'a', 0o644, O_WRONLY, root);
    await namespace.write(attributes.ino, handle, 0, data, root);
    const draft = await rig.store.draft(rig.bucket, 'b', data.length);
    await draft.write(data);
    await namespace.idle();
    await setClass(rig, ROOT, 'ARCHIVE');
    await convert(rig);
    await rig.close({ ino: attributes.ino, handle });
    await rig.store.put(rig.bucket, 'b', draft, { owner: root, etag: 'e', metadata: new Map() });
    await draft.close();
    t.same(await kindsOf(rig), [IN_ARCHIVE, IN_STANDARD]);
    await convert(rig);
    t.same(await kindsOf(rig), [IN_ARCHIVE]);
  },
);

t.test('a directory takes along its older versions and deleted files, and no others', async (t) => {
  const rig = await openRig(t, true);
  const { namespace } = rig;
  const deleted: number[] = [];
  for (const name of ['in', 'out']) {
    const top = (await namespace.mkdir(ROOT, name, S_IFDIR | 0o755, root)).ino;
    deleted.push(await writeFile(namespace, (await namespace.mkdir(top, 'sub', S_IFDIR | 0o755, root)).ino, 'f', data));
    for (const key of [`${name}/stays`, `${name}/pruned/key`]) await rig.s3.put(key, data);
    await rig.store.delete(rig.bucket, `${name}/pruned/key`);
    await namespace.snapshots.create(name);
    await namespace.unlink(must(await namespace.lookup(top, 'sub'), 'sub').ino, 'f');
    await namespace.rmdir(top, 'sub');
  }
  await setClass(rig, must(await namespace.lookup(ROOT, 'in'), 'in').ino, 'ARCHIVE');
  await setClass(rig, await rig.s3.existing('in'), 'ARCHIVE');
  await convert(rig);
  t.same([await kindsOf(rig, deleted[0]), await kindsOf(rig, deleted[1])], [[IN_ARCHIVE], [IN_STANDARD]]);
  const { versions } = await rig.list();
  t.same(
    versions.flatMap((each) => (each.isMarker || each.storageClass === undefined ? [] : each.key)),
    ['in/pruned/key', 'in/stays'],
  );
});

t.test('the later of two changes wins, also in a tree of many steps', async (t) => {
  const rig = await openRig(t);
  const { namespace } = rig;
  for (let at = 0; at < 300; at++) await namespace.mkdir(ROOT, `d${at}`, S_IFDIR | 0o755, root);
  const last = must(await namespace.lookup(ROOT, 'd299'), 'd299').ino;
  const a = await writeFile(namespace, last, 'a', data);
  const b = await writeFile(namespace, last, 'b', data);
  await Promise.all([namespace.classes.set(ROOT, 'ARCHIVE'), namespace.classes.set(b, 'STANDARD')]);
  await convert(rig);
  t.same([await kindsOf(rig, a), await kindsOf(rig, b)], [[IN_ARCHIVE], [IN_STANDARD]]);
});

t.test('a new compression level rewrites each blob once, also if it does not shrink', async (t) => {
  const rig = await openRig(t);
  const { classes } = rig.namespace;
  await setClass(rig, ROOT, 'ARCHIVE');
  await writeFile(rig.namespace, ROOT, 'a', data);
  await classes.define({ ...ARCHIVE, compressionLevel: 9 });
  t.match(await convert(rig), { blobs: 3, leftFiles: 0 });
  await classes.define({ ...ARCHIVE, compressionLevel: 9 });
  await classes.search();
  t.match(await convert(rig), { blobs: 0, files: 0 });
});

t.test('a conversion waits for missing disks, free space and unreadable blobs', async (t) => {
  const rig = await openRig(t);
  const { namespace } = rig;
  const { storage } = rig.s3.pool;
  const ino = await writeFile(namespace, ROOT, 'a', data);
  await setClass(rig, ino, 'ARCHIVE');
  const healthy = { lacking: false, missing: [], failReads: 0, capacityBytes: storage.capacityBytes };
  const faults = [
    [{ lacking: true }, /"ARCHIVE": too few of its disks are online/],
    [{ missing: [1, 2] }, /would survive fewer losses/],
    [{ failReads: Infinity }, /cannot be read/],
    [{ capacityBytes: data.length + 67_000 }, /nearly full/],
  ] as const;
  for (const [fault, reason] of faults) {
    Object.assign(storage, healthy, fault);
    await namespace.space.refresh();
    const { obstacles, leftFiles } = await convert(rig);
    t.match([leftFiles, [...obstacles].join(), await kindsOf(rig)], [1, reason, [IN_STANDARD]]);
    t.equal(await storedBytes(rig.s3.pool), data.length);
  }
  Object.assign(storage, healthy);
  await convert(rig);
  t.same([await kindsOf(rig), (await contentOf(namespace, ino)).equals(data)], [[IN_ARCHIVE], true]);
});
