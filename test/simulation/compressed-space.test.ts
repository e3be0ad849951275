/** The reclaimable space of a blob whose parts compress differently is what a repack really frees (I15, I18). */
import t from 'tap';
import { KiB, MiB } from '../../src/base/limits.js';
import { O_RDWR, root, ROOT, writeFile } from '../engine/namespace/fixture.js';
import { readFile } from '../pool/pool-rig.js';
import { World } from './world/world.js';

const PIECE_BYTES = 128 * KiB;
const PIECES = 32;
const HOUR_MS = 3_600_000;
/** The simulation writes small blobs, whose headers a repack gains too. */
const OVERHEAD_BYTES = MiB / 2;

for (const trimmed of ['text', 'noise']) {
  await t.test(`the ${trimmed} of an image is trimmed`, async (t) => {
    const world = new World(
      { disks: 3, code: { k: 2, m: 1 }, shardKiB: 1024, encoded: true, durability: 'interval' },
      2,
    );
    await world.create();
    const pool = await world.start();
    const { namespace } = pool;
    const use = async (): Promise<void> => {
      const content = Buffer.alloc(PIECES * PIECE_BYTES, 'a line of a log\n');
      for (let piece = 1; piece < PIECES; piece += 2) content.set(world.random.bytes(PIECE_BYTES), piece * PIECE_BYTES);
      const ino = await writeFile(namespace, ROOT, 'image', content);
      // The repack must not inflate the text.
      await pool.changeSettings({ compressionLevel: 0 });
      const handle = await namespace.open(ino, O_RDWR, root);
      for (let piece = trimmed === 'text' ? 0 : 1; piece < PIECES; piece += 2) {
        await namespace.allocate(
          ino,
          handle,
          piece * PIECE_BYTES,
          PIECE_BYTES,
          { keepSize: true, punch: true, zero: false },
          root,
        );
        content.fill(0, piece * PIECE_BYTES, (piece + 1) * PIECE_BYTES);
      }
      await namespace.release(ino, handle);
      await namespace.meter.catchUp();
      const before = await namespace.space.totalsOf();
      let gainedBytes = 0;
      await namespace.repacker.repackAll(async ({ gainBytes }) => {
        gainedBytes += gainBytes;
      });
      await namespace.meter.catchUp();
      const after = await namespace.space.totalsOf();
      const freedBytes = before.liveDiskBytes + before.sparseDiskBytes - after.liveDiskBytes - after.sparseDiskBytes;
      const expectedBytes = trimmed === 'text' ? 0 : 3 * MiB;
      t.ok(
        Math.abs(before.sparseDiskBytes - expectedBytes) < OVERHEAD_BYTES,
        `${before.sparseDiskBytes} bytes are promised`,
      );
      t.ok(Math.abs(freedBytes - expectedBytes) < OVERHEAD_BYTES, `${freedBytes} bytes are freed`);
      t.equal(gainedBytes, freedBytes);
      t.ok(content.equals(await readFile(pool, 'image')));
    };
    await world.within(use(), HOUR_MS, 'the repack');
    await world.stop();
  });
}
