/**
 * Tests that large files bypass the disks' page cache and small files use it, while both share segments and become
 * durable by the same sync (I4). Scrub must read the disks and not the kernel's cache (I6).
 */
import t from 'tap';
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { constants, mkdir, open, readdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { CreateBucketCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import type { Uuid } from '../../../src/base/data/ids.js';
import { KiB, MiB, RECORD_PREFIX_BYTES } from '../../../src/base/limits.js';
import { openNativeDisk } from '../../../src/data/disk/device/identified-disk.js';
import { NativeStripeIo } from '../../../src/data/disk/device/native-stripe.js';
import { TestPool, until, type FileSystem } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { S3Pool } from '../../support/s3-pool.js';

/** 2+1, on the least that XFS takes. */
const DISKS = { disks: 3, loopBytes: 320 * MiB };

/** Keeps the pages of a file in memory until its input ends. */
const HOLD_PAGES = `
import mmap, os, sys
MAP_LOCKED = 0x2000
pages = mmap.mmap(os.open(sys.argv[1], os.O_RDONLY), 0, mmap.MAP_SHARED | MAP_LOCKED, mmap.PROT_READ)
print(len(pages[:]), flush=True)
sys.stdin.read()
`;

async function segmentsOf(disks: readonly string[]): Promise<string[]> {
  const folders = disks.map((disk) => join(disk, 'segments'));
  return (
    await Promise.all(folders.map(async (folder) => (await readdir(folder)).map((name) => join(folder, name))))
  ).flat();
}

async function cachedBytes(disks: readonly string[]): Promise<number> {
  const { stdout } = await run('fincore', ['--bytes', '--noheadings', '--output', 'RES', ...(await segmentsOf(disks))]);
  return stdout.split('\n').reduce((sum, line) => sum + Number(line), 0);
}

/** Where these bytes, which begin a sector, are in the disks' images. */
async function placesOf(pool: TestPool, bytes: Buffer): Promise<{ image: string; at: number }[]> {
  const places = [];
  const piece = Buffer.alloc(4 * MiB);
  for (const image of pool.images) {
    const file = await open(image);
    for (let from = 0; from < DISKS.loopBytes; from += piece.length) {
      await file.read(piece, 0, piece.length, from);
      for (let at = 0; at < piece.length; at += 512) {
        if (piece[at] === bytes[0] && bytes.compare(piece, at, at + bytes.length) === 0) {
          places.push({ image, at: from + at });
        }
      }
    }
    await file.close();
  }
  return places;
}

/**
 * Corrupts data below the file system, so that its page cache does not notice. Returns the number of places changed.
 */
async function rot(pool: TestPool, bytes: Buffer): Promise<number> {
  const places = await placesOf(pool, bytes);
  for (const { image, at } of places) {
    const file = await open(image, 'r+');
    await file.write(Buffer.alloc(bytes.length), 0, bytes.length, at);
    await file.close();
  }
  return places.length;
}

for (const fileSystem of ['ext4', 'xfs'] satisfies FileSystem[]) {
  t.test(`${fileSystem}: a long file and short ones beside it, over a power cut`, async (t) => {
    const pool = await TestPool.create(t, { ...DISKS, fileSystem });
    // A commit in the middle of a window stores its halves as short files are.
    await pool.ostraka(['settings', pool.name, 'commit-interval=60s', 'upload-memory=64MiB']);
    await pool.mount();
    const long = randomBytes(128 * MiB + 12_345);
    const short = Array.from({ length: 16 }, (_, number) => randomBytes(100_000 + number));
    const file = await open(pool.at('long'), 'w');
    for (const [number, content] of short.entries()) {
      await file.writeFile(long.subarray(number * 9 * MiB, (number + 1) * 9 * MiB));
      await writeFile(pool.at(`short${number}`), content);
    }
    await file.sync();
    await file.close();
    const written = await cachedBytes(pool.disks);
    t.ok(written < long.length, `of ${1.5 * long.length} bytes of shards ${written} are cached`);
    await pool.cutPower();
    await pool.mount();
    t.ok((await readFile(pool.at('long'))).equals(long), 'the long one is whole');
    const read = await cachedBytes(pool.disks);
    t.ok(read < long.length / 2, `after it was read ${read} are`);
    for (const [number, content] of short.entries()) {
      t.ok((await readFile(pool.at(`short${number}`))).equals(content), `short ${number}`);
    }
    t.same(
      (await pool.status()).disks.filter(({ errors }) => errors > 0),
      [],
      'nothing had to be reconstructed',
    );
    await pool.unmount();
    await pool.pullDisk(0);
    await pool.mount();
    t.ok((await readFile(pool.at('long'))).equals(long), 'and without a disk');
    const rebuilt = await cachedBytes(pool.disks.slice(1));
    t.ok(rebuilt < long.length / 2, `after which ${rebuilt} are cached`);
    const spare = join(pool.root, 'spare');
    await mkdir(spare);
    await pool.ostraka(['disk', 'replace', pool.name, '1', spare, '--force', '--watch'], { limitMs: 300_000 });
    const healed = await cachedBytes(pool.disks.slice(1));
    t.ok(healed < long.length / 2, `and after a heal ${healed}`);
    await pool.unmount();
    await pool.pullDisk(1);
    await pool.mount();
    t.ok((await readFile(pool.at('long'))).equals(long), 'what that made is right');
  });
}

t.test('files of a few megabytes bypass the cache, and survive a power cut once they are synced', async (t) => {
  const pool = await TestPool.create(t, DISKS);
  await pool.mount();
  const contents = [MiB, 3 * MiB, 2 * MiB + 1, 12 * MiB].map((bytes) => randomBytes(bytes));
  for (const [number, content] of contents.entries()) await writeFile(pool.at(`${number}`), content, { flush: true });
  const cached = await cachedBytes(pool.disks);
  await pool.cutPower();
  t.ok(cached < 8 * MiB, `${cached} bytes of shards were cached`);
  await pool.mount();
  for (const [number, content] of contents.entries()) t.ok((await readFile(pool.at(`${number}`))).equals(content));
});

t.test(
  'large objects bypass the cache from their start, and survive a power cut once they are acknowledged',
  async (t) => {
    const { pool, client } = await S3Pool.create(t, DISKS);
    const contents = [8 * MiB, 5 * MiB, 16 * MiB + 300_001, 100_000].map((bytes) => randomBytes(bytes));
    await client.send(new CreateBucketCommand({ Bucket: 'objects' }));
    await Promise.all(
      contents.map((Body, number) => client.send(new PutObjectCommand({ Bucket: 'objects', Key: `${number}`, Body }))),
    );
    const cached = await cachedBytes(pool.disks);
    await pool.cutPower();
    t.ok(cached < 4 * MiB, `${cached} bytes of shards were cached`);
    await pool.mount();
    for (const [number, content] of contents.entries()) {
      t.ok((await readFile(pool.at('objects', `${number}`))).equals(content));
    }
  },
);

for (const fileSystem of ['ext4', 'xfs', 'btrfs'] satisfies FileSystem[]) {
  t.test(`${fileSystem}: scrub finds and repairs what has rotted below the page cache`, async (t) => {
    const pool = await TestPool.create(t, { ...DISKS, fileSystem });
    await pool.mount();
    // Small records are read many at a time, large ones each by itself.
    const contents = [randomBytes(100_000), randomBytes(6 * MiB)];
    for (const [number, content] of contents.entries()) {
      await writeFile(pool.at(`file${number}`), content, { flush: true });
    }
    const heads = contents.map((content) => content.subarray(0, 64));
    for (const head of heads) t.equal(await rot(pool, head), 1, 'it was on one disk');
    await pool.ostraka(['scrub', pool.name, '--watch'], { mayFail: true });
    await until('nothing is endangered', async () => (await pool.status()).endangered_blobs === 0);
    await pool.unmount();
    for (const head of heads) t.equal((await placesOf(pool, head)).length, 1, 'it is on a disk again');
  });
}

t.test('a cold file that is read here and there comes into the page cache record by record', async (t) => {
  const pool = await TestPool.create(t, DISKS);
  await pool.mount();
  const content = randomBytes(8 * MiB);
  await writeFile(pool.at('image'), content, { flush: true });
  await pool.cutPower();
  await pool.mount();
  const file = await open(pool.at('image'), constants.O_RDONLY | constants.O_DIRECT);
  const page = Buffer.alloc(4096);
  // Read backwards and far apart, so that the reads do not look sequential.
  const places = Array.from({ length: 16 }, (_, number) => (15 - number) * 256 * KiB).flatMap((at) => [
    at + 4 * MiB,
    at,
  ]);
  // Other tests drop the kernel's caches at any time.
  let cached = 0;
  let right = 0;
  for (const at of places) {
    await file.read(page, 0, page.length, at);
    if (page.equals(content.subarray(at, at + page.length))) right++;
    cached = Math.max(cached, await cachedBytes(pool.disks));
  }
  await file.close();
  t.equal(right, places.length);
  t.ok(cached >= 4 * MiB, `after reads of ${places.length * page.length} bytes ${cached} were cached`);
});

t.test('what the disks have lost is read from the page cache, as long as that has it', async (t) => {
  const pool = await TestPool.create(t, { ...DISKS, disks: 1, raw: true });
  const [directory = ''] = pool.disks;
  const disk = await openNativeDisk(directory, async () => '0123456789abcdef0123456789abcdef' as Uuid);
  t.teardown(() => disk.close());
  const file = await disk.open('segment', { create: true, write: true });
  const io = new NativeStripeIo();
  const data = randomBytes(4 * MiB);
  const geometry = { k: 1, m: 0, shardBytes: data.length };
  const records = [{ shard: 0, file, offset: 0, prefix: randomBytes(RECORD_PREFIX_BYTES), seed: 1 }];
  await io.store(geometry, data, records);
  await file.sync();
  // Other tests drop the kernel's caches at any time, and so does a machine that is short of memory.
  const holder = spawn('python3', ['-c', HOLD_PAGES, join(directory, 'segment')], {
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  t.teardown(() => void holder.kill());
  await once(holder.stdout, 'data');
  t.equal(await rot(pool, data.subarray(0, 64)), 1);
  t.match(await io.verify(geometry, records), [{ error: { code: 'EBADMSG' } }], 'the disk has it no more');
  const out = Buffer.alloc(data.length);
  t.match(
    await io.fetch(geometry, records, 0, out),
    [{ shard: 0, error: { code: 'EBADMSG' } }],
    'which a read says, too',
  );
  t.ok(out.equals(data));
  const errorsOf = async (bytes: number): Promise<number> =>
    (await io.fetch(geometry, records, 0, out.subarray(0, bytes))).length;
  t.same(
    [await errorsOf(MiB), await errorsOf(MiB / 2)],
    [1, 0],
    'a full request asks the disk, a smaller one the cache',
  );
  const copies = records.map((record) => ({ ...record, offset: 2 * data.length }));
  const parity = copies.map((record) => ({ ...record, shard: 1 }));
  t.match(
    await io.remake({ ...geometry, m: 1 }, records, parity),
    { sources: [{ shard: 0 }] },
    'remaking other shards from it reports the damage',
  );
  t.same(
    await io.remake(geometry, records, copies),
    { sources: [], targets: [], enough: true },
    'heal copies it from there',
  );
  t.same(await io.verify(geometry, copies), []);
});
