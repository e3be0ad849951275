/** Tests orders of events that random tests rarely hit. Each is forced by delaying a store, a read or the index. */
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { systemClock } from '../../../src/base/async/clock.js';
import { OperatingError } from '../../../src/base/errors.js';
import { Collector } from '../../../src/engine/durability/space/collector.js';
import type { IndexStore } from '../../../src/metadata/index/api/index-store.js';
import { decodeLocationRow } from '../../../src/metadata/index/schema/blob-rows.js';
import { inodeKey, parseNumberKey, TABLES } from '../../../src/metadata/index/schema/tables.js';
import { EXTENT_RANGE_ROWS } from '../../../src/engine/namespace/limits.js';
import { decodeLocation } from '../../../src/data/storage/format/location-codec.js';
import { lateIndex } from '../../metadata/index/late-index.js';
import { over } from '../../simulation/world/override.js';
import { checkRows } from './check.js';
import {
  codeOf,
  collect,
  contentOf,
  O_RDONLY,
  O_RDWR,
  openPool,
  pattern,
  readAll,
  root,
  ROOT,
  rowsByTable,
  until,
  writeFile,
} from './fixture.js';

const quiet = { clock: systemClock, log: () => undefined };

t.test('I5: a blob that a read in flight wants is not freed', async (test) => {
  const { namespace, storage, index } = await openPool(test);
  const collector = new Collector({ namespace, storage, ...quiet });
  const old = pattern(50_000, 1);
  const ino = await writeFile(namespace, ROOT, 'f', old);
  const [blob] = [...storage.blobs.keys()];
  const handle = await namespace.open(ino, O_RDONLY, root);
  storage.holdReads();
  const reading = readAll(namespace, ino, handle, 0, 50_000);
  await until(() => storage.heldReadCount === 1);
  await namespace.setattr(ino, { size: 0 }, root);
  await namespace.release(ino, handle);
  await index.durable();
  await collector.collect();
  test.same([...storage.blobs.keys()], [blob], 'still there');
  storage.letReadsGo();
  test.ok((await reading).equals(old));
  await collector.collect();
  test.equal(storage.blobs.size, 0, 'gone when the read is over');
});

t.test('a blob goes right behind a move of one of its shards: nobody takes it for one that is there', async (test) => {
  const { namespace } = await openPool(test);
  const { locations } = namespace.metadataStore;
  await writeFile(namespace, ROOT, 'f', pattern(50_000, 1));
  const [row] = (await rowsByTable(namespace.metadataStore.index)).get('b') ?? [];
  const old = decodeLocation(decodeLocationRow(must(row, 'it has a blob').value));
  const shards = old.shards.map((place, shard) =>
    shard === 0 ? { ...place, offset: place.offset + (1 << 20) } : place,
  );
  await Promise.all([locations.swap(old, { ...old, shards }), namespace.unlink(ROOT, 'f', root)]);
  test.equal(await locations.find(old.blob), undefined);
});

t.test('I5: space is freed only when the drop is durable', async (test) => {
  const { namespace, storage, index, log } = await openPool(test);
  const collector = new Collector({ namespace, storage, ...quiet });
  await writeFile(namespace, ROOT, 'f', pattern(50_000, 1));
  await index.durable();
  log.flushAtOnce = false;
  await namespace.unlink(ROOT, 'f', root);
  await collector.collect();
  test.equal(storage.blobs.size, 1);
  log.flush();
  await collector.collect();
  test.equal(storage.blobs.size, 0);
  test.equal((await rowsByTable(index)).get('f'), undefined);
  log.flushAtOnce = true;
});

t.test('I10: a blob that no transaction would take is left to the next start', async (test) => {
  let refusing = false;
  const wrap = (index: IndexStore): IndexStore =>
    new Proxy(index, {
      get: (target, name) => {
        if (name === 'transact' && refusing) return () => Promise.reject(new OperatingError('EROFS', 'no majority'));
        const value: unknown = Reflect.get(target, name, target);
        return typeof value === 'function' ? (value.bind(target) as unknown) : value;
      },
    });
  const { namespace, storage } = await openPool(test, { wrap });
  const { attributes, handle } = await namespace.create(ROOT, 'f', 0o644, O_RDWR, root);
  const { ino } = attributes;
  await namespace.write(ino, handle, 0, pattern(200_000, 1), root);
  test.equal(storage.leavesRecords, false);
  refusing = true;
  test.equal(await codeOf(() => namespace.flush(ino, handle)), 'EROFS');
  test.ok(storage.blobs.size > 0, 'it was stored');
  test.equal(storage.leavesRecords, true);
  refusing = false;
  await namespace.release(ino, handle);
});

t.test('a commit between two looks at the manifest', async (test) => {
  let hold: { reached: () => void; go: Promise<void> } | undefined;
  const wrap = (index: IndexStore): IndexStore => ({
    get writable() {
      return index.writable;
    },
    get refusalCode() {
      return index.refusalCode;
    },
    get durablePosition() {
      return index.durablePosition;
    },
    get headPosition() {
      return index.headPosition;
    },
    appendedBytes: 0,
    appliedBytes: 0,
    transact: (body, onCommit) => index.transact(body, onCommit),
    get: (key) => index.get(key),
    durable: (position) => index.durable(position),
    view: () => index.view(),
    async scan(range) {
      const rows = await index.scan(range);
      if (hold !== undefined && range.start[0] === TABLES.extent && range.reverse === true) {
        const { reached, go } = hold;
        hold = undefined;
        reached();
        await go;
      }
      return rows;
    },
  });
  const { namespace } = await openPool(test, { wrap });
  // Two small pieces with a hole between them: two rows with their bytes in them.
  const write = async (value: number): Promise<void> => {
    for (const at of [0, 600]) await namespace.write(ino, writer, at, Buffer.alloc(500, value), root);
    await namespace.flush(ino, writer);
  };
  const ino = await writeFile(namespace, ROOT, 'f', Buffer.alloc(0));
  const reader = await namespace.open(ino, O_RDONLY, root);
  const writer = await namespace.open(ino, O_RDWR, root);
  await write(1);
  let letGo = (): void => undefined;
  const go = new Promise<void>((resolve) => (letGo = resolve));
  const reached = new Promise<void>((resolve) => (hold = { reached: resolve, go }));
  const reading = readAll(namespace, ino, reader, 1, 40_000);
  await reached;
  await write(2);
  letGo();
  const seen = await reading;
  test.equal(seen[0], seen[599], 'one version');
  await namespace.release(ino, reader);
  await namespace.release(ino, writer);
});

t.test('a file that changes while it is being packed keeps the change', async (test) => {
  const { namespace, storage, index } = await openPool(test);
  const inos: number[] = [];
  for (let file = 0; file < 10; file++) inos.push(await writeFile(namespace, ROOT, `f${file}`, pattern(2000, file)));
  storage.hold();
  const packing = namespace.packer.packAll();
  await until(() => storage.heldStores === 1);
  await writeFile(namespace, ROOT, 'new', Buffer.from('x'));
  const handle = await namespace.open(inos[3] ?? 0, O_RDWR, root);
  await namespace.write(inos[3] ?? 0, handle, 0, pattern(2000, 99), root);
  const flushed = namespace.flush(inos[3] ?? 0, handle);
  await flushed;
  await namespace.unlink(ROOT, 'f5', root);
  storage.letGo();
  await packing;
  test.equal(storage.blobs.size, 1);
  for (const [file, ino] of inos.entries()) {
    if (file === 5) continue;
    test.ok((await contentOf(namespace, ino)).equals(pattern(2000, file === 3 ? 99 : file)), `file ${file}`);
  }
  await namespace.release(inos[3] ?? 0, handle);
  const { blobs } = await checkRows(index);
  test.equal(blobs.size, 1);
  const tables = await rowsByTable(index);
  test.equal(tables.get('r')?.length, 1, 'one blob with several references');
  test.equal(tables.get('k')?.length, 1, 'the changed file waits for the next pack');
});

for (const moment of ['while it is stored', 'while its row waits']) {
  t.test(`a write-back is poisoned ${moment}: the part is nobody’s`, async (test) => {
    const { namespace, storage, index } = await openPool(test);
    const { attributes, handle } = await namespace.create(ROOT, 'f', 0o644, O_RDWR, root);
    const { ino } = attributes;
    storage.hold();
    await namespace.write(ino, handle, 0, pattern(65_536, 1), root);
    await until(() => storage.heldStores === 1);
    let letGo = (): void => undefined;
    if (moment === 'while its row waits') {
      void namespace.metadataStore.exclusively(() => new Promise<void>((resolve) => (letGo = resolve)));
      storage.letGo();
      await until(() => storage.blobs.size === 1);
      await systemClock.yield();
    }
    namespace.takeover.loseWrite(ino);
    storage.letGo();
    letGo();
    test.equal(await codeOf(() => namespace.flush(ino, handle)), 'EIO');
    await namespace.release(ino, handle);
    await namespace.close();
    const tables = await rowsByTable(index);
    for (const letter of ['u', 'p', 'b', 'e']) test.equal(tables.get(letter), undefined, `table ${letter} is empty`);
    test.equal(tables.get('f')?.length, 1, 'it waits to be freed');
    test.equal((await namespace.getattr(ino)).size, 0);
  });
}

t.test('an unlinked open file lives until its last close, and not over a crash', async (test) => {
  const { namespace, index, log } = await openPool(test);
  const data = pattern(100_000, 1);
  const ino = await writeFile(namespace, ROOT, 'f', data);
  const handle = await namespace.open(ino, O_RDWR, root);
  await namespace.unlink(ROOT, 'f', root);
  test.equal((await namespace.getattr(ino)).links, 0);
  test.ok((await readAll(namespace, ino, handle, 0, 200_000)).equals(data));
  await namespace.write(ino, handle, 5, Buffer.from('more'), root);
  await namespace.flush(ino, handle);
  await checkRows(index);
  const crashed = await openPool(test, { entries: log.entries, epoch: 2 });
  await crashed.namespace.idle();
  test.equal((await checkRows(crashed.index)).inodes.size, 1, 'only the root after a crash');
  test.equal((await readAll(namespace, ino, handle, 5, 4)).toString(), 'more');
  await namespace.release(ino, handle);
  test.equal((await checkRows(index)).inodes.size, 1);
  test.equal((await namespace.getattr(ino)).links, 0, 'the kernel still knows it');
  namespace.forget(ino, 1);
  test.equal(await codeOf(() => namespace.getattr(ino)), 'ESTALE');
});

t.test('one unlinked file that is damaged keeps no others after a crash', async (test) => {
  const { namespace, index, log, storage } = await openPool(test);
  const inos: number[] = [];
  for (const name of ['a', 'b', 'c']) {
    const ino = await writeFile(namespace, ROOT, name, pattern(50_000, 1));
    await namespace.open(ino, O_RDONLY, root);
    await namespace.unlink(ROOT, name, root);
    inos.push(ino);
  }
  await index.transact((tx) => {
    tx.put(inodeKey(inos[0] ?? 0), Buffer.from([99]));
  });
  const crashed = await openPool(test, { entries: log.entries, storage, epoch: 2 });
  await crashed.namespace.idle();
  const left = (await rowsByTable(crashed.index)).get('z') ?? [];
  test.same(
    left.map(({ key }) => parseNumberKey(key)),
    [inos[0]],
  );
  test.equal(crashed.logged.filter((line) => line.startsWith(`unlinked inode ${inos[0]} `)).length, 1, 'and is said');
});

t.test('a scratch file without a name that is written over and over takes its length', async (test) => {
  const pool = await openPool(test, { settings: { commitIntervalMs: 2 } });
  const { namespace, storage } = pool;
  const { attributes, handle } = await namespace.create(ROOT, 'f', 0o644, O_RDWR, root);
  const { ino } = attributes;
  await namespace.unlink(ROOT, 'f', root);
  const window = storage.blobBytesMax;
  for (let round = 0; round < 5; round++) {
    for (let at = 0; at < 4; at++) {
      await namespace.write(ino, handle, at * window, pattern(window, round * 4 + at), root);
    }
  }
  await namespace.idle();
  for (let turn = 0; turn < 1000 && storage.usedBytes > 4 * window; turn++) {
    await new Promise((resolve) => setTimeout(resolve, 2));
    await collect(pool);
  }
  test.equal(storage.usedBytes, 4 * window);
  test.ok((await readAll(namespace, ino, handle, 3 * window, window)).equals(pattern(window, 19)));
  await namespace.release(ino, handle);
});

t.test(
  'times of an unlinked file that come after its last close, while it is being committed, do not keep it',
  async (test) => {
    const { namespace, storage } = await openPool(test, { settings: { commitIntervalMs: 2 } });
    const { attributes, handle } = await namespace.create(ROOT, 'f', 0o644, O_RDWR, root);
    const { ino } = attributes;
    await namespace.write(ino, handle, 0, pattern(50_000, 1), root);
    storage.hold();
    const committed = namespace.fsync(ino, handle, false);
    await namespace.unlink(ROOT, 'f', root);
    const closed = namespace.release(ino, handle);
    const time = { seconds: 2e9, nanoseconds: 0 };
    const told = namespace.setattr(ino, { mtime: time }, root);
    storage.letGo();
    await Promise.all([committed, closed, told]);
    namespace.forget(ino, 1);
    for (let turn = 0; turn < 1000 && namespace.status().activeInodes > 0; turn++) {
      await new Promise((resolve) => setTimeout(resolve, 2));
    }
    test.match(namespace.status(), { activeInodes: 0, inodes: 1, usedBytes: 0 });
  },
);

t.test('a read between a commit and the answer of the index sees all of the commit', async (test) => {
  let begins = async (): Promise<void> => undefined;
  let committed = async (): Promise<void> => undefined;
  const slow = (index: IndexStore): IndexStore =>
    over(index, {
      transact: async (body, onCommit) => {
        await begins();
        const answer = await index.transact(body, onCommit);
        await committed();
        return answer;
      },
    });
  const { namespace } = await openPool(test, { wrap: slow });
  const open = async (name: string): Promise<{ ino: number; handle: number }> => {
    const { attributes, handle } = await namespace.create(ROOT, name, 0o644, O_RDWR, root);
    return { ino: attributes.ino, handle };
  };
  const from = await open('from');
  const to = await open('to');
  // With holes between them: so many extents that a reader asks for no more than it reads.
  for (const [{ ino, handle }, letter] of [
    [from, 'b'],
    [to, 'a'],
  ] as const) {
    for (let piece = 0; piece < 2 * EXTENT_RANGE_ROWS; piece++) {
      await namespace.write(ino, handle, piece * 100, Buffer.alloc(60, letter), root);
    }
    await namespace.flush(ino, handle);
  }
  const offset = 5000;
  let seen: Buffer | undefined;
  begins = async () => void (await readAll(namespace, to.ino, to.handle, offset, 1000));
  committed = async () => {
    seen = await readAll(namespace, to.ino, to.handle, offset, 2000);
  };
  test.equal(await namespace.copyRange({ ...from, offset }, { ...to, offset }, 2000, root), 2000);
  committed = async () => undefined;
  begins = async () => undefined;
  test.equal(seen?.toString(), `${'b'.repeat(60)}${'\0'.repeat(40)}`.repeat(20));
});

t.test('removal and opening at one time', async (test) => {
  const { namespace, index } = await openPool(test, { wrap: lateIndex });
  for (let round = 0; round < 50; round++) {
    const data = pattern(3000, round);
    const ino = await writeFile(namespace, ROOT, 'f', data);
    const unlinking = namespace.unlink(ROOT, 'f', root);
    for (let turn = 0; turn < round % 13; turn++) await Promise.resolve();
    const opening = (async (): Promise<number> => namespace.open(ino, O_RDONLY, root))().then(
      async (handle) => {
        const read = await readAll(namespace, ino, handle, 0, 5000);
        await namespace.release(ino, handle);
        return read.equals(data);
      },
      (error: unknown) => (error as { code?: string }).code === 'ESTALE',
    );
    await unlinking;
    test.ok(await opening, 'whole, or not at all');
  }
  test.equal((await checkRows(index)).inodes.size, 1);
});

for (const way of ['unlinked', 'replaced']) {
  t.test(`a file that is ${way} while its last descriptor is closed frees its space`, async (test) => {
    const { namespace, index, log } = await openPool(test);
    const ino = await writeFile(namespace, ROOT, 'f', pattern(50_000, 1));
    await writeFile(namespace, ROOT, 'new', Buffer.alloc(0));
    const handle = await namespace.open(ino, O_RDONLY, root);
    // The journal is full: the transaction sees that the file is open, and waits.
    log.room = false;
    const gone =
      way === 'unlinked'
        ? namespace.unlink(ROOT, 'f', root)
        : namespace.rename(ROOT, 'new', ROOT, 'f', { noReplace: false, exchange: false }, root);
    await namespace.release(ino, handle);
    log.room = true;
    await gone;
    await namespace.idle();
    test.equal((await rowsByTable(index)).get('z'), undefined, 'no orphan');
    test.match(namespace.status(), { usedBytes: 0, activeInodes: 1 }, 'only the kernel knows it');
  });
}

t.test('a file that is closed while the index takes nothing goes with the next one', async (test) => {
  const { namespace, index, log } = await openPool(test);
  const handles: [number, number][] = [];
  for (const name of ['a', 'b', 'c']) {
    const ino = await writeFile(namespace, ROOT, name, pattern(50_000, 1));
    handles.push([ino, await namespace.open(ino, O_RDONLY, root)]);
    await namespace.unlink(ROOT, name, root);
  }
  await writeFile(namespace, ROOT, 'd', Buffer.alloc(0));
  log.writable = false;
  for (const [ino, handle] of handles) test.equal(await codeOf(() => namespace.release(ino, handle)), 'EROFS');
  log.writable = true;
  await namespace.unlink(ROOT, 'd', root);
  await namespace.idle();
  test.equal((await checkRows(index)).inodes.size, 1, 'only the root');
});

t.test('a file without a name gets one while its last descriptor is closed', async (test) => {
  const { namespace, index, log } = await openPool(test);
  const { attributes, handle } = await namespace.createUnnamed(ROOT, 0o644, O_RDWR, root);
  const { ino } = attributes;
  const data = pattern(5000, 1);
  await namespace.write(ino, handle, 0, data.subarray(0, 3000), root);
  await namespace.fsync(ino, handle);
  log.room = false;
  const linking = namespace.link(ino, ROOT, 'f', root);
  await namespace.write(ino, handle, 3000, data.subarray(3000), root);
  const closing = (async (): Promise<void> => {
    await namespace.flush(ino, handle);
    await namespace.release(ino, handle);
  })();
  await systemClock.yield();
  log.room = true;
  await linking;
  await closing;
  await namespace.idle();
  test.ok((await contentOf(namespace, ino)).equals(data), 'with all that was written before it was closed');
  test.equal((await checkRows(index)).inodes.size, 2);
});

t.test('a file without a name that is closed gets none', async (test) => {
  const { namespace, index, log } = await openPool(test);
  const { attributes, handle } = await namespace.createUnnamed(ROOT, 0o644, O_RDWR, root);
  const { ino } = attributes;
  await namespace.write(ino, handle, 0, pattern(5000, 1), root);
  log.room = false;
  const closing = namespace.release(ino, handle);
  const linking = codeOf(() => namespace.link(ino, ROOT, 'f', root));
  log.room = true;
  test.equal(await linking, 'ENOENT');
  await closing;
  await namespace.idle();
  test.equal((await checkRows(index)).inodes.size, 1);
});
