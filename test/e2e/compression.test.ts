/** Uses compression through the mount and the commands, in a pool without and a pool with encryption. */
import { randomBytes } from 'node:crypto';
import { open, readdir, readFile, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { must } from '../../src/base/assert.js';
import { KiB, MiB } from '../../src/base/limits.js';
import type { StatusReport } from '../../src/admin/monitoring/api/status-report.js';
import type { WhereAnswer } from '../../src/admin/files/where.js';
import { text } from '../data/storage/codec/contents.js';
import { CRC_NEUTRAL } from '../data/storage/codec/forgery.js';
import { TestPool, until } from '../support/pool.js';
import { run } from '../support/run.js';
import { longOnly } from '../support/tier.js';

async function put(
  pool: TestPool,
  name: string,
  content: Buffer,
): Promise<WhereAnswer & { compression_ratio: number }> {
  await writeFile(pool.at(name), content);
  await run('sync', [pool.at(name)]);
  return (await pool.json(['where', pool.at(name)])) as WhereAnswer & { compression_ratio: number };
}

async function disksWithFeature(pool: TestPool): Promise<number> {
  const superblocks = await Promise.all(pool.disks.map((disk) => readFile(join(disk, 'ostraka.superblock'))));
  return superblocks.filter((superblock) => superblock.includes('"compression"')).length;
}

/** Alters the start of a shard in the first record on a disk, and keeps its checksums. */
async function forgeFirstRecord(disk: string): Promise<void> {
  const [segment] = await readdir(join(disk, 'segments'));
  const file = await open(join(disk, 'segments', must(segment, 'segment')), 'r+');
  const { buffer } = await file.read(Buffer.alloc(CRC_NEUTRAL.length), 0, CRC_NEUTRAL.length, 8 * KiB);
  await file.write(
    buffer.map((byte, index) => byte ^ (CRC_NEUTRAL[index] ?? 0)),
    0,
    buffer.length,
    8 * KiB,
  );
  await file.sync();
  await file.close();
}

void t.test('the setting applies at once, and status and where show the ratio', { skip: longOnly }, async (t) => {
  const pool = await TestPool.create(t);
  await pool.mount();
  const files = { before: text(MiB), random: randomBytes(MiB), text: text(20 * MiB) };
  t.match(await put(pool, 'before', files.before), { compression_ratio: 1, blobs: [{ compressed: false }] });
  t.notMatch((await pool.ostraka(['status', pool.name])).stdout, /compression/);
  t.match(await pool.ostraka(['settings', pool.name, 'compression=lz4'], { mayFail: true }), {
    stderr: /"lz4" is not a valid compression/,
  });
  await pool.ostraka(['settings', pool.name, 'compression=zstd']);
  t.match(await put(pool, 'random', files.random), {
    blobs: [{ compressed: false, content_bytes: MiB, stored_bytes: MiB }],
  });
  t.equal(await disksWithFeature(pool), 0, 'an older release can still open the pool');
  t.ok((await put(pool, 'text', files.text)).compression_ratio > 4);
  t.equal(await disksWithFeature(pool), 6);
  t.match(
    (await pool.ostraka(['where', pool.at('text')])).stdout,
    /20\.0 MiB stored as \d\.\d+ MiB \(ratio \d\.\d\d\)/,
  );

  await pool.unmount();
  for (const disk of pool.disks.slice(0, 2)) await rename(disk, `${disk}.away`);
  await pool.mount();
  for (const [name, content] of Object.entries(files)) {
    t.ok((await readFile(pool.at(name))).equals(content), `${name}, without two disks`);
  }
  await pool.unmount();
  for (const disk of pool.disks.slice(0, 2)) await rename(`${disk}.away`, disk);
  await pool.mount();
  const { compression } = (await pool.json(['status', pool.name])) as StatusReport;
  t.match(compression, { setting: 'zstd:3', content_bytes: 22 * MiB });
  t.ok((compression?.ratio ?? 0) > 3);
  await pool.ostraka(['settings', pool.name, 'compression=off']);
  t.match((await pool.ostraka(['status', pool.name])).stdout, /compression +off; 22\.0 MiB stored as/);
  await pool.ostraka(['check', pool.name, '--data']);
});

void t.test(
  'an encrypted pool repairs shards that were altered together with their checksums',
  { skip: longOnly },
  async (t) => {
    const pool = await TestPool.create(t, { encrypt: true });
    await pool.ostraka(['settings', pool.name, 'compression=zstd:1']);
    await pool.mount();
    const content = text(4 * MiB);
    const { blobs, disks } = await put(pool, 'text', content);
    const diskOf = (shard: number): string =>
      must(disks.find(({ number }) => number === blobs[0]?.shards[shard])?.path, 'disk');
    await pool.unmount();
    for (const shard of [1, 5]) await forgeFirstRecord(diskOf(shard));
    const found = await pool.ostraka(['check', pool.name, '--data'], { mayFail: true });
    t.match(found.stdout.replace(/\s+/g, ' '), /2 shards that were altered despite valid checksums: 1, 5/);
    await pool.mount();
    t.ok((await readFile(pool.at('text'))).equals(content));
    const isSetAside = async (shard: number): Promise<boolean> =>
      (await readdir(join(diskOf(shard), 'damaged')).catch(() => [])).length > 0;
    await until('heal has replaced the data shard, and the parity shard that no read uses', async () => {
      return (await isSetAside(1)) && (await isSetAside(5)) && (await pool.status()).endangered_blobs === 0;
    });
    await pool.ostraka(['check', pool.name, '--data']);
  },
);
