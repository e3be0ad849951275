/**
 * Tests the takeover of a mount by a new namespace (I4). Open files must keep working, and data lost with the old
 * namespace must never be reported as saved.
 */
import t from 'tap';
import { seededRandom, type Random } from '../../../../src/base/async/clock.js';
import { COLUMNS, SlotTable } from '../../../../src/base/data/slot-table.js';
import type { TakenOverFile } from '../../../../src/engine/namespace/files/files.js';
import type { Ino } from '../../../../src/engine/namespace/api/namespace.js';
import { decodeUnsavedFiles } from '../../../../src/engine/namespace/inodes/unsaved-records.js';
import {
  codeOf,
  contentOf,
  O_RDONLY,
  O_RDWR,
  O_TRUNC,
  openPool,
  pattern,
  readAll,
  root,
  ROOT,
  until,
  writeFile,
  type Pool,
  type Test,
} from '../fixture.js';
import { newTable, next, opened } from './next-process.js';

const SEEDS = Number(process.env.OSTRAKA_SEEDS ?? 60);
const STEPS = 40;

interface Open extends TakenOverFile {
  readonly name: string;
}

t.test('a file is noted as long as something of it is not saved', async (t) => {
  const unsaved = newTable();
  const { namespace, storage } = await openPool(t, { unsaved });
  const { attributes, handle } = await namespace.create(ROOT, 'f', 0o644, O_RDWR, root);
  const { ino } = attributes;
  t.same(decodeUnsavedFiles(unsaved), [], 'its name is');
  await namespace.write(ino, handle, 0, pattern(100, 1), root);
  await namespace.write(ino, handle, 100, pattern(50, 1), root);
  t.match(decodeUnsavedFiles(unsaved), [{ ino, cutOffset: Infinity, end: 150 }]);
  await namespace.setattr(ino, { size: 20 }, root);
  t.match(decodeUnsavedFiles(unsaved), [{ ino, cutOffset: 20, end: 20 }]);
  await namespace.flush(ino, handle);
  t.same(decodeUnsavedFiles(unsaved), []);
  storage.failStores = { count: 1, code: 'EIO' };
  await namespace.write(ino, handle, 0, pattern(30_000, 1), root);
  t.equal(await codeOf(() => namespace.fsync(ino, handle)), 'EIO');
  t.ok(
    decodeUnsavedFiles(unsaved).some((file) => file.ino === ino && !file.known),
    'the loss is noted',
  );
  await namespace.release(ino, handle);
  t.same(decodeUnsavedFiles(unsaved), [], 'until the writer has closed the file');
});

t.test('what is open goes on', async (t) => {
  const unsaved = newTable();
  const pool = await openPool(t, { unsaved });
  const { namespace } = pool;
  const named = await writeFile(namespace, ROOT, 'named', pattern(5000, 1));
  const gone = await writeFile(namespace, ROOT, 'gone', pattern(5000, 2));
  const reader = await namespace.open(named, O_RDONLY, root);
  const first = await namespace.open(gone, O_RDWR, root);
  const second = await namespace.open(gone, O_RDONLY, root);
  await namespace.unlink(ROOT, 'gone');
  const files = [opened(named, reader, false), opened(gone, first), opened(gone, second, false), opened(4711, 9)];
  // This stands for a process's working directory.
  const { ino: left } = await namespace.mkdir(ROOT, 'left', 0o750, root);
  await namespace.rmdir(ROOT, 'left');
  const { namespace: after } = await next(t, pool, unsaved, files);
  t.match(await after.getattr(left), { mode: 0o40750, links: 0 }, 'it is gone, and can still be looked at');
  after.forget(left, 1);
  t.same(await readAll(after, named, reader, 0, 5000), pattern(5000, 1));
  t.same(await readAll(after, gone, first, 0, 5000), pattern(5000, 2), 'also without a name');
  await after.write(gone, first, 0, pattern(10, 3), root);
  await after.release(gone, first);
  t.same((await readAll(after, gone, second, 0, 10)).length, 10, 'as long as anybody has it open');
  const other = await after.open(named, O_RDONLY, root);
  t.notOk([reader, first, second, 9].includes(other), 'a new handle is a new one');
  // The kernel knows this inode from the first process.
  await after.release(named, reader);
  await after.release(named, other);
  await after.unlink(ROOT, 'named');
  t.equal(await codeOf(() => after.setattr(named, { mtime: { seconds: 1, nanoseconds: 0 } }, root)), 'none');
  after.forget(named, 3);
  t.equal(await codeOf(() => after.getattr(named)), 'ESTALE');
  await after.release(gone, second);
  after.forget(gone, 1);
  await until(() => after.status().activeInodes === 0);
  t.equal(after.status().inodes, 1, 'and then it is gone');
});

t.test('what was not saved is reported to its writer, and no reader gets something else in its place', async (t) => {
  const unsaved = newTable();
  const pool = await openPool(t, { unsaved });
  const { namespace } = pool;
  const ino = await writeFile(namespace, ROOT, 'f', pattern(1000, 1));
  const writer = await namespace.open(ino, O_RDWR, root);
  const reader = await namespace.open(ino, O_RDONLY, root);
  await namespace.write(ino, writer, 1000, pattern(1000, 2), root);
  const { namespace: after, invalidated } = await next(t, pool, unsaved, [
    opened(ino, writer),
    opened(ino, reader, false),
  ]);
  for (const round of [1, 2]) {
    t.equal(await codeOf(() => after.read(ino, writer, 0, 10)), 'EIO', `read, ${round}`);
    t.equal(await codeOf(() => after.fsync(ino, writer)), 'EIO', `fsync, ${round}`);
  }
  t.same(await readAll(after, ino, reader, 0, 5000), pattern(1000, 1), 'a reader sees what is saved');
  t.same(invalidated, [ino]);
  t.equal(await codeOf(() => after.write(ino, writer, 2000, pattern(10, 3), root)), 'EIO', 'that would leave a gap');
  const third = await after.open(ino, O_RDWR, root);
  await after.write(ino, third, 1000, pattern(10, 3), root);
  t.equal(await codeOf(() => after.fsync(ino, third)), 'none', 'written behind what is there');
  t.same(decodeUnsavedFiles(unsaved).length, 1, 'the first writer still has it open');
  for (const handle of [writer, reader, third]) await codeOf(() => after.release(ino, handle));
  t.same(decodeUnsavedFiles(unsaved), []);
});

t.test('a writer that has lost data gets its error from the next process too', async (t) => {
  const unsaved = newTable();
  const written = newTable();
  const pool = await openPool(t, { unsaved, written });
  const { namespace, storage } = pool;
  const ino = await writeFile(namespace, ROOT, 'f', pattern(100_000, 1));
  const handle = await namespace.open(ino, O_RDWR, root);
  storage.failStores = { count: 1, code: 'EIO' };
  await namespace.write(ino, handle, 0, pattern(30_000, 2), root);
  t.equal(await codeOf(() => namespace.flush(ino, handle)), 'EIO');
  const { namespace: after } = await next(t, pool, unsaved, [opened(ino, handle)], written);
  t.equal(await codeOf(() => after.write(ino, handle, 50_000, pattern(100, 3), root)), 'EIO');
  t.equal(await codeOf(() => after.fsync(ino, handle)), 'EIO');
  await after.release(ino, handle);
  t.same(decodeUnsavedFiles(unsaved, written), []);
});

interface History {
  readonly pool: Pool;
  readonly files: readonly Open[];
  /** The content of these files as programs see it. */
  readonly seen: ReadonlyMap<Ino, Buffer>;
}

/** Random work on some files, cut off at any step. */
async function history(t: Test, random: Random, unsaved: SlotTable, written?: SlotTable): Promise<History> {
  const pool = await openPool(t, { unsaved, ...(written && { written }) });
  const { namespace, storage } = pool;
  const files: Open[] = [];
  for (const name of ['a', 'b', 'c']) {
    const { attributes, handle } = await namespace.create(ROOT, name, 0o644, O_RDWR, root);
    files.push({ ...opened(attributes.ino, handle), name });
  }
  for (let step = random.below(STEPS); step > 0; step--) {
    const { ino, handle } = files[random.below(files.length)] as Open;
    if (random.below(40) === 0) storage.failStores = { count: 1, code: 'EIO' };
    const kind = random.below(8);
    const offset = random.below(40_000);
    if (kind < 4) {
      await codeOf(() => namespace.write(ino, handle, offset, pattern(1 + random.below(20_000), step), root));
    } else if (kind === 4) {
      await codeOf(() => namespace.setattr(ino, { size: offset }, root));
    } else if (kind === 5) {
      await codeOf(() =>
        namespace.allocate(
          ino,
          handle,
          offset,
          5000,
          { keepSize: random.below(2) === 0, punch: false, zero: false },
          root,
        ),
      );
    } else {
      await codeOf(() => (kind === 6 ? namespace.flush(ino, handle) : namespace.fsync(ino, handle)));
    }
  }
  const seen = new Map<Ino, Buffer>();
  for (const { ino } of files) seen.set(ino, await contentOf(namespace, ino));
  return { pool, files, seen };
}

/** Whatever the next process does not have as it was seen last is noted. */
t.test(`nothing is lost in silence, ${SEEDS} histories`, async (t) => {
  let lost = 0;
  for (let seed = 1; seed <= SEEDS; seed++) {
    const unsaved = newTable();
    const { pool, files, seen } = await history(t, seededRandom(seed), unsaved);
    const noted = new Set(decodeUnsavedFiles(unsaved).map(({ ino }) => ino));
    const { namespace: after } = await next(t, pool, unsaved, files);
    for (const { ino, handle, name } of files) {
      const saved = await contentOf(after, ino);
      if (saved.equals(seen.get(ino) ?? saved)) continue;
      lost++;
      if (!noted.has(ino)) t.fail(`seed ${seed}: ${name} is another one, and nobody knows`);
      if ((await codeOf(() => after.fsync(ino, handle))) !== 'EIO') {
        t.fail(`seed ${seed}: the writer of ${name} gets no error`);
      }
    }
    for (const { ino, handle } of files) await codeOf(() => after.release(ino, handle));
  }
  t.ok(lost > SEEDS / 4, `${lost} files were cut off in the middle`);
});

/**
 * Processes end one after the other, also while they write again what the last one had not saved; now and then the
 * kernel has not kept a page.
 */
t.test(`what the kernel still has is restored, ${SEEDS} histories`, async (t) => {
  let whole = 0;
  let told = 0;
  for (let seed = 1; seed <= SEEDS; seed++) {
    const random = seededRandom(seed);
    const unsaved = newTable();
    const written = newTable();
    const { pool, files, seen } = await history(t, random, unsaved, written);
    let noted = new Set<Ino>();
    const restored = new Set<Ino>();
    let after = pool;
    for (let deaths = random.below(3); deaths >= 0; deaths--) {
      noted = new Set(decodeUnsavedFiles(unsaved).map(({ ino }) => ino));
      after = await next(t, after, unsaved, files, written);
      let left = deaths === 0 ? Infinity : random.below(4);
      const cached = async function* (ino: Ino, start: number, end: number): AsyncGenerator<Buffer> {
        for (let at = start; at < end; at += 4096) {
          // The process ends here.
          const hangs = left === 0;
          left--;
          if (hangs) await new Promise(() => undefined);
          if (seed % 4 === 0 && random.below(20) === 0) return;
          yield (seen.get(ino) ?? Buffer.alloc(0)).subarray(at, Math.min(at + 4096, end));
        }
      };
      const restoring = after.namespace.takeover.restore(cached).then((inos) => {
        for (const ino of inos) restored.add(ino);
      });
      await Promise.race([restoring, new Promise((resolve) => setTimeout(resolve, deaths === 0 ? 5000 : 5))]);
    }
    for (const { ino, handle, name } of files) {
      const now = await readAll(after.namespace, ino, handle, 0, 100_000).catch(() => undefined);
      const code = await codeOf(() => after.namespace.fsync(ino, handle));
      if (now?.equals(seen.get(ino) ?? now) === true && code === 'none') {
        if (restored.has(ino)) whole++;
        t.ok((await contentOf(after.namespace, ino)).equals(now), `seed ${seed}: ${name} is saved`);
      } else {
        told++;
        t.ok(
          noted.has(ino) && code === 'EIO',
          `seed ${seed}: ${name} is another one, and its writer gets an error (${code})`,
        );
      }
    }
    for (const { ino, handle } of files) await codeOf(() => after.namespace.release(ino, handle));
    t.same([decodeUnsavedFiles(unsaved), written.places()], [[], []], `seed ${seed}: nothing is noted any more`);
  }
  t.ok(whole > SEEDS && told > 0 && told < SEEDS, `${whole} files were restored, ${told} not`);
});

t.test(`what is noted, or finds no place, goes with what it is about, ${SEEDS} histories`, async (t) => {
  for (let seed = 1; seed <= SEEDS; seed++) {
    const random = seededRandom(seed);
    let missing = 0;
    const words = (): Float64Array => new Float64Array(COLUMNS * random.below(4));
    const unsaved = new SlotTable(words(), true, (more) => (missing += more));
    const written = new SlotTable(words(), true);
    const { pool, files } = await history(t, random, unsaved, written);
    for (const { name, ino, handle } of files) {
      if (random.below(2) === 0) await codeOf(() => pool.namespace.flush(ino, handle));
      if (random.below(3) === 0) await codeOf(() => pool.namespace.unlink(ROOT, name, root));
      await pool.namespace.release(ino, handle);
      pool.namespace.forget(ino, 1);
    }
    await codeOf(() => pool.namespace.syncAll());
    t.same([missing, unsaved.places(), written.places()], [0, [], []], `seed ${seed}`);
  }
});

t.test('what is written again keeps the time that somebody gave it', async (t) => {
  const unsaved = newTable();
  const written = newTable();
  const first = await openPool(t, { unsaved, written });
  const { attributes, handle } = await first.namespace.create(ROOT, 'f', 0o644, O_RDWR, root);
  const { ino } = attributes;
  const content = pattern(10_000, 1);
  await first.namespace.write(ino, handle, 0, content, root);
  // As rsync -t, cp -p and tar do.
  await first.namespace.setattr(ino, { mtime: { seconds: 1, nanoseconds: 0 } }, root);
  const mtime = { seconds: 1_000_000_000, nanoseconds: 5 };
  await first.namespace.setattr(ino, { mtime }, root);
  const after = await next(t, first, unsaved, [opened(ino, handle)], written);
  t.same(
    await after.namespace.takeover.restore(async function* () {
      yield content;
    }),
    [ino],
  );
  t.same((await after.namespace.getattr(ino)).mtime, mtime);
  await after.namespace.flush(ino, handle);
  t.same((await after.namespace.getattr(ino)).mtime, mtime);
  t.ok((await contentOf(after.namespace, ino)).equals(content));
  t.same(written.places(), [], 'nothing is left to be known');
});

t.test('a restore that comes to nothing leaves the last committed version', async (t) => {
  for (const slowMs of [0, 100]) {
    const unsaved = newTable();
    const written = newTable();
    const first = await openPool(t, { unsaved, written });
    const old = pattern(50_000, 1);
    const ino = await writeFile(first.namespace, ROOT, 'f', old);
    // An editor saves: it opens with O_TRUNC and writes; the daemon is killed before anything of that is committed.
    const handle = await first.namespace.open(ino, O_RDWR | O_TRUNC, root);
    const now = pattern(60_000, 2);
    await first.namespace.write(ino, handle, 0, now, root);
    const inherited = {
      files: [{ ino, handle, writes: true, linkable: false }],
      lastHandle: handle,
      unsaved: decodeUnsavedFiles(unsaved, written),
      ghosts: [],
    };
    const after = await openPool(t, {
      storage: first.storage.copy(),
      entries: first.log.entries,
      epoch: 2,
      unsaved,
      written,
      inherited,
      settings: { commitIntervalMs: 20 },
    });
    const restored = await after.namespace.takeover.restore(async function* () {
      yield now.subarray(0, 4096);
      await new Promise((resolve) => setTimeout(resolve, slowMs));
      // The kernel has dropped the next page.
    });
    t.same(restored, []);
    t.equal(await codeOf(() => after.namespace.fsync(ino, handle)), 'EIO', `${slowMs}: its writer gets an error`);
    const left = await contentOf(after.namespace, ino);
    t.ok(left.equals(old), `${slowMs}: the last committed version stands (${left.length} bytes are left)`);
  }
});

for (const inFlight of [false, true]) {
  t.test(
    `a file is cut, and grows sparsely, ${inFlight ? 'while' : 'before'} what was written is committed`,
    async (t) => {
      const unsaved = newTable();
      const written = newTable();
      const pool = await openPool(t, { unsaved, written });
      const { namespace, storage } = pool;
      const ino = await writeFile(namespace, ROOT, 'f', pattern(1000, 1));
      const handle = await namespace.open(ino, O_RDWR, root);
      await namespace.write(ino, handle, 0, pattern(30_000, 2), root);
      storage.hold();
      const committed = inFlight ? namespace.flush(ino, handle) : undefined;
      await namespace.setattr(ino, { size: 20 }, root);
      await namespace.write(ino, handle, 40_960, pattern(10, 3), root);
      const seen = await readAll(namespace, ino, handle, 0, 100_000);
      // The process ends here.
      const inherited = {
        files: [opened(ino, handle)],
        lastHandle: handle,
        unsaved: decodeUnsavedFiles(unsaved, written),
        ghosts: [],
      };
      const after = await openPool(t, {
        storage: storage.copy(),
        entries: [...pool.log.entries],
        epoch: 2,
        unsaved,
        written,
        inherited,
      });
      // What the kernel has: the page that was cut, and the last one; nothing of the hole.
      const cached = async function* (_: number, start: number, end: number): AsyncGenerator<Buffer> {
        for (let at = start; at < end; at = (Math.floor(at / 4096) + 1) * 4096) {
          const page = Math.floor(at / 4096);
          if (page !== 0 && page !== 10) return;
          yield seen.subarray(at, Math.min((page + 1) * 4096, end));
        }
      };
      t.same(await after.namespace.takeover.restore(cached), [ino], 'it is restored');
      t.equal(await codeOf(() => after.namespace.fsync(ino, handle)), 'none');
      t.ok((await readAll(after.namespace, ino, handle, 0, 100_000).catch(() => Buffer.alloc(0))).equals(seen));
      storage.letGo();
      await codeOf(() => committed);
    },
  );
}
