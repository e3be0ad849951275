/** Tests that operations whose size the user controls run in steps and yield in between. */
import t from 'tap';
import { systemClock, type Clock } from '../../../src/base/async/clock.js';
import { makeBlobId } from '../../../src/base/data/ids.js';
import { INDEX_WAITERS_MAX } from '../../../src/base/limits.js';
import { encodeLocationRow } from '../../../src/metadata/index/schema/blob-rows.js';
import { blobKey, stagedBlobKey, writeBackKey } from '../../../src/metadata/index/schema/tables.js';
import { encodeNumber, encodeWriteBack } from '../../../src/metadata/index/schema/work-rows.js';
import { abortWriteBack } from '../../../src/engine/namespace/content/staged-blobs.js';
import { codeOf, contentOf, countScanned, O_RDWR, openPool, pattern, root, ROOT, until, writeFile } from './fixture.js';

/** Returns a clock that advances by a millisecond each time it is read, and counts the yields. */
function countingClock(): Clock & { turns: number } {
  let ms = 0;
  const clock = {
    ...systemClock,
    turns: 0,
    monotonicMs: () => ms++,
    yield: () => {
      clock.turns++;
      return systemClock.yield();
    },
  };
  return clock;
}

t.test('an upload of thousands of parts goes', async (test) => {
  const { namespace, index } = await openPool(test);
  const upload = makeBlobId(1, 1_000_000);
  await index.transact((tx) => {
    tx.put(writeBackKey(upload), encodeWriteBack({ session: 1, ino: 0 }));
    for (let part = 1; part <= 2048; part++) {
      const blob = makeBlobId(1, 1_000_000 + part);
      tx.put(blobKey(blob), encodeLocationRow(Buffer.alloc(1)));
      tx.put(stagedBlobKey(upload, blob), encodeNumber(0));
    }
  });
  const clock = countingClock();
  await abortWriteBack(namespace.metadataStore, upload, clock);
  test.ok(clock.turns >= 7, `${clock.turns} yields`);
  test.equal(await index.get(writeBackKey(upload)), undefined);
});

for (const [what, commitIntervalMs] of [
  ['the pool is synced', 3_600_000],
  ['the commit interval has passed', 1],
] as const) {
  t.test(`hundreds of small files are committed when ${what}`, async (test) => {
    const clock = countingClock();
    const { namespace } = await openPool(test, { clock, settings: { commitIntervalMs } });
    const files: Awaited<ReturnType<typeof namespace.create>>[] = [];
    for (let file = 0; file < 300; file++) files.push(await namespace.create(ROOT, `f${file}`, 0o644, O_RDWR, root));
    clock.turns = 0;
    for (const { attributes, handle } of files) {
      await namespace.write(attributes.ino, handle, 0, Buffer.from('written'), root);
    }
    if (commitIntervalMs > 1) await namespace.syncAll();
    else await until(() => namespace.status().dirtyBytes === 0);
    test.ok(clock.turns >= 30, `${clock.turns} yields`);
    for (const { attributes, handle } of files) {
      test.equal((await contentOf(namespace, attributes.ino)).toString(), 'written');
      await namespace.release(attributes.ino, handle);
    }
  });
}

t.test('a thousand small pieces of a file are one commit', async (test) => {
  const clock = countingClock();
  const { namespace, log, working } = await openPool(test, { clock });
  const content = pattern(200_000, 1);
  const ino = await writeFile(namespace, ROOT, 'database', content);
  const handle = await namespace.open(ino, O_RDWR, root);
  for (let piece = 0; piece < 1000; piece++) {
    const at = piece * 200;
    content.fill(piece, at, at + 10);
    await namespace.write(ino, handle, at, content.subarray(at, at + 10), root);
  }
  const entries = log.entries.length;
  const scanned = countScanned(working);
  clock.turns = 0;
  await namespace.fsync(ino, handle);
  test.equal(log.entries.length, entries + 1);
  test.ok(clock.turns >= 3, `${clock.turns} yields`);
  test.ok(scanned.rows < 1500, `${scanned.rows} rows`);
  test.ok((await contentOf(namespace, ino)).equals(content));
  await namespace.release(ino, handle);
});

t.test('a commit whose write-back is lost while it yields changes nothing', async (test) => {
  const clock = countingClock();
  const { namespace, log } = await openPool(test, { clock });
  const content = pattern(200_000, 1);
  const ino = await writeFile(namespace, ROOT, 'database', content);
  const handle = await namespace.open(ino, O_RDWR, root);
  for (let at = 0; at < content.length; at += 200) await namespace.write(ino, handle, at, Buffer.from('new'), root);
  const entries = log.entries.length;
  clock.turns = 0;
  const saved = codeOf(() => namespace.fsync(ino, handle));
  test.equal(clock.turns, 1, 'the transaction is open');
  namespace.takeover.loseWrite(ino);
  test.equal(await saved, 'EIO');
  test.equal(log.entries.length, entries);
  test.ok((await contentOf(namespace, ino)).equals(content));
  await namespace.release(ino, handle);
});

t.test('more files are synced while the log has no room than transactions may wait', async (test) => {
  const { namespace, log, logged } = await openPool(test, {
    clock: countingClock(),
    settings: { writeBackBytesMax: 1 << 26 },
  });
  const inos: number[] = [];
  for (let file = 0; file < INDEX_WAITERS_MAX + 100; file++) {
    const { attributes, handle } = await namespace.create(ROOT, `f${file}`, 0o644, O_RDWR, root);
    await namespace.write(attributes.ino, handle, 0, Buffer.from('written'), root);
    inos.push(attributes.ino);
  }
  log.room = false;
  const synced = namespace.syncAll();
  for (let turn = 0; turn < 1500; turn++) await systemClock.yield();
  log.room = true;
  await synced;
  test.same(logged, []);
  let written = 0;
  for (const ino of inos) {
    if ((await contentOf(namespace, ino)).toString() === 'written') written++;
  }
  test.equal(written, inos.length);
});
