/** Tests that a write waits for the repacker, and fails only if the data in use fills the pool (I18). */
import t from 'tap';
import { seededRandom, systemClock } from '../../../../src/base/async/clock.js';
import { KiB } from '../../../../src/base/limits.js';
import { Collector } from '../../../../src/engine/durability/space/collector.js';
import { checkRows } from '../check.js';
import {
  codeOf,
  contentOf,
  countScanned,
  O_RDWR,
  openPool,
  pattern,
  root,
  ROOT,
  writeFile,
  type Pool,
  type Test,
} from '../fixture.js';
import { MemoryStorage } from '../memory-storage.js';

const BLOB = 256 * KiB;
const PIECE = 16 * KiB;

async function poolOf(test: Test, blobs: number): Promise<Pool> {
  const storage = new MemoryStorage(BLOB);
  storage.capacityBytes = blobs * BLOB;
  storage.reserveBytes = 2 * BLOB;
  const pool = await openPool(test, { storage, settings: { writeBackBytesMax: 64 * BLOB } });
  storage.reserveForIndexBackup(() => pool.namespace.metadataStore.unpackedBytes);
  const collector = new Collector({ ...pool, clock: systemClock, log: () => undefined });
  pool.namespace.space.reclaimer = () => collector.reclaim();
  return pool;
}

/** Overwrites pieces of a file at random. */
async function overwrite(
  { namespace }: Pool,
  ino: number,
  content: Buffer,
  pieces: number,
  flushEvery: number,
): Promise<void> {
  const random = seededRandom(1);
  const handle = await namespace.open(ino, O_RDWR, root);
  for (let count = 1; count <= pieces; count++) {
    const offset = PIECE * random.below(content.length / PIECE);
    const data = pattern(PIECE, count);
    data.copy(content, offset);
    await namespace.write(ino, handle, offset, data, root);
    if (count % flushEvery === 0 || count === pieces) await namespace.flush(ino, handle);
  }
  await namespace.release(ino, handle);
}

/** Punches this many pieces out of each blob of a new file. */
async function punched({ namespace }: Pool, name: string, pieces: readonly number[]): Promise<void> {
  const ino = await writeFile(namespace, ROOT, name, pattern(pieces.length * BLOB, 1));
  const handle = await namespace.open(ino, O_RDWR, root);
  for (const [blob, count] of pieces.entries()) {
    if (count > 0) {
      await namespace.allocate(
        ino,
        handle,
        blob * BLOB,
        count * PIECE,
        { keepSize: true, punch: true, zero: false },
        root,
      );
    }
  }
  await namespace.release(ino, handle);
}

for (const flushEvery of [8, Infinity]) {
  t.test(
    `an image that takes 85 % of a pool is overwritten, ${flushEvery < Infinity ? 'with' : 'without'} flushes`,
    async (t) => {
      const pool = await poolOf(t, 20);
      const content = pattern(17 * BLOB, 1);
      const ino = await writeFile(pool.namespace, ROOT, 'image', content);
      await overwrite(pool, ino, content, 400, flushEvery);
      t.ok((await contentOf(pool.namespace, ino)).equals(content));
      await checkRows(pool.index);
    },
  );
}

t.test('a blob is emptied although a write splits one of its extents during the copy', async (t) => {
  const pool = await poolOf(t, 10);
  const { namespace, storage } = pool;
  const content = pattern(BLOB, 1);
  const ino = await writeFile(namespace, ROOT, 'image', content);
  const [old] = storage.blobs.keys();
  const handle = await namespace.open(ino, O_RDWR, root);
  await namespace.allocate(ino, handle, 0, BLOB / 2, { keepSize: true, punch: true, zero: false }, root);
  content.fill(0, 0, BLOB / 2);
  const store = storage.store.bind(storage);
  storage.store = async (...call) => {
    storage.store = store;
    await namespace.write(ino, handle, BLOB - PIECE, content.subarray(BLOB - PIECE, BLOB - PIECE + 1), root);
    await namespace.flush(ino, handle);
    await namespace.release(ino, handle);
    return store(...call);
  };
  t.equal((await namespace.repacker.repackAll(async () => undefined)).blobs, 1);
  t.notOk([...storage.blobs.keys()].some((blob) => blob === old));
  t.ok((await contentOf(namespace, ino)).equals(content));
  await checkRows(pool.index);
});

t.test('the dead space of an unreadable blob is not promised, and every run of compact reports it', async (t) => {
  const pool = await poolOf(t, 10);
  const { namespace, storage } = pool;
  await punched(pool, 'holes', [8]);
  const freeBytes = async (): Promise<number> => (await namespace.space.capacity()).availableBytes;
  const compact = async (): Promise<{ gainBytes: number; obstacles: string[] }> => {
    let gainBytes = 0;
    await namespace.repacker.measureAll(async () => undefined);
    const { obstacles } = await namespace.repacker.repackAll(async (gain) => void (gainBytes += gain.gainBytes));
    return { gainBytes, obstacles };
  };
  t.ok((await freeBytes()) > 9.4 * BLOB);
  storage.failReads = Infinity;
  for (let run = 0; run < 2; run++) t.match(await compact(), { gainBytes: 0, obstacles: [/cannot be read/] });
  const later = await namespace.repacker.repackAll(async () => undefined);
  t.match(later.obstacles, [/cannot be read/], 'also if another run has met the blob first');
  t.equal(await freeBytes(), 9 * BLOB);
  storage.failReads = 0;
  t.same((await compact()).obstacles, []);
  t.equal(await freeBytes(), 9.5 * BLOB);
});

t.test('the emptiest blob goes first, and finding it reads no other extents', async (t) => {
  const pool = await poolOf(t, 400);
  await punched(pool, 'whole', new Array<number>(300).fill(0));
  await punched(pool, 'holes', [2, 6, 4]);
  const scanned = countScanned(pool.working);
  const copied: number[] = [];
  await pool.namespace.repacker.repackAll(async ({ bytes }) => void copied.push(bytes / PIECE));
  t.same(copied, [10, 12, 14]);
  t.ok(scanned.rows < 100, `${scanned.rows} rows were read`);
});

t.test('a request that cannot fit is refused without moving data, and df counts what can be reclaimed', async (t) => {
  const pool = await poolOf(t, 10);
  const { namespace, storage } = pool;
  await punched(pool, 'holes', new Array<number>(10).fill(4));
  const { blocksAvailable, blockBytes } = await namespace.statfs();
  t.equal(Math.round((blocksAvailable * blockBytes) / (BLOB / 2)), 5, 'two and a half blobs are free');
  const { stores } = storage;
  const bucket = await namespace.objects.buckets.create({ name: 'bucket', owner: 'ann', creator: { uid: 0, gid: 0 } });
  const moved = storage.stores;
  t.ok(moved > stores, 'a new name has needed room');
  t.equal(await codeOf(() => namespace.objects.draft(bucket, 'key', 4 * BLOB)), 'ENOSPC');
  t.ok(storage.stores - moved <= 3, 'only the task that keeps space free has worked');
  await writeFile(namespace, ROOT, 'fits', pattern(2 * BLOB, 2));
  await checkRows(pool.index);
});

t.test('with disks offline, complete blobs are not repacked, even for a write that needs their space', async (t) => {
  const pool = await poolOf(t, 10);
  const { namespace, storage } = pool;
  await punched(pool, 'holes', new Array<number>(9).fill(4));
  storage.lacking = true;
  storage.missing = [0, 1];
  t.same(await namespace.repacker.repackAll(async () => undefined), {
    blobs: 0,
    obstacles: ['disks are offline, so new blobs would lack shards'],
  });
  await t.rejects(writeFile(namespace, ROOT, 'refused', pattern(2 * BLOB, 2)), { code: 'ENOSPC' });

  storage.lacking = false;
  storage.missing = [];
  const ino = await writeFile(namespace, ROOT, 'new', pattern(2 * BLOB, 2));
  t.ok((await contentOf(namespace, ino)).equals(pattern(2 * BLOB, 2)));
  await checkRows(pool.index);
});

t.test(
  'df counts the blobs that are kept for an index backup only if their release gives the index room',
  async (t) => {
    const pool = await poolOf(t, 10);
    const { namespace, storage } = pool;
    await punched(pool, 'holes', [8]);
    const { view } = await namespace.kept.viewForBackup();
    view.close();
    await namespace.repacker.repackAll(async () => undefined);
    const { keptDiskBytes } = await namespace.space.totalsOf();
    t.ok(keptDiskBytes > BLOB, 'the old blob is kept');
    const freeBytesWith = async (indexRoom: number): Promise<number> => {
      storage.indexRoom = indexRoom;
      await namespace.space.refresh(true);
      return (await namespace.space.capacity()).availableBytes;
    };
    t.ok((await freeBytesWith(-keptDiskBytes / 2)) > 9 * BLOB);
    t.equal(await freeBytesWith(-keptDiskBytes), 0);
  },
);

t.test('df does not count the reclaimable space that must first refill the reserve', async (t) => {
  const pool = await poolOf(t, 10);
  const { namespace, storage } = pool;
  await punched(pool, 'holes', [8]);
  const capacity = await storage.capacity();
  const { sparseDiskBytes } = await namespace.space.totalsOf();
  const freeBytesWith = async (rawOverdrawnBytes: number): Promise<number> => {
    storage.capacity = async () => ({ ...capacity, usableFreeBytes: 0, rawOverdrawnBytes });
    await namespace.space.refresh(true);
    return (await namespace.space.capacity()).availableBytes;
  };
  t.ok((await freeBytesWith(0)) > 0.4 * BLOB);
  t.equal(await freeBytesWith(sparseDiskBytes), 0);
});
