/** A disk that fails during an index backup, or while space is freed, never makes a pool look full (I18). */
import t from 'tap';
import { must } from '../../src/base/assert.js';
import { KiB, MiB } from '../../src/base/limits.js';
import type { Pool } from '../../src/pool/pool.js';
import { caller, O_RDWR, writeFile } from '../pool/pool-rig.js';
import { World } from './world/world.js';

const HOUR_MS = 3_600_000;
const DISKS = [1, 2, 3, 4];
const BLOCK_BYTES = 16 * KiB;
const IMAGE_BLOCKS = 256;

async function createWorld(): Promise<{ world: World; pool: Pool }> {
  const world = new World({ disks: DISKS.length, code: { k: 2, m: 1 }, capacityMiB: 16, durability: 'interval' }, 2);
  await world.create();
  return { world, pool: await world.start() };
}

/** Overwrites random blocks of a file. Their old space comes back only through the repacker and an index backup. */
async function overwrite(world: World, pool: Pool, bytes: number): Promise<void> {
  const { namespace } = pool;
  const { ino } = must(await namespace.lookup(1, 'image'), 'the file exists');
  const handle = await namespace.open(ino, O_RDWR, caller);
  const block = Buffer.from(world.random.bytes(BLOCK_BYTES));
  for (let written = 0; written < bytes; written += BLOCK_BYTES) {
    const offset = world.random.below(IMAGE_BLOCKS) * BLOCK_BYTES;
    await namespace.write(ino, handle, offset, block, caller);
    if (written % MiB === 0) await namespace.syncAll();
  }
  await namespace.release(ino, handle);
}

for (const failing of [[4], [4, 1]]) {
  await t.test(`a backup whose copies fail on disk ${failing.join(' and ')} is repeated on the others`, async (t) => {
    const { world, pool } = await createWorld();
    for (const disk of failing) world.medium(disk).failNext('write', 'EIO', Infinity, 'snapshots/');
    const { disks } = await world.within(pool.backups.take(), HOUR_MS, 'the backup');
    const working = DISKS.filter((disk) => !failing.includes(disk));
    t.same(
      disks,
      working.slice(0, 2).map((disk) => world.directory(disk)),
    );
  });
}

await t.test('a disk that is too full for a backup does not keep the pool from freeing space', async (t) => {
  const { world, pool } = await createWorld();
  const image = Buffer.from(world.random.bytes(IMAGE_BLOCKS * BLOCK_BYTES));
  await world.within(writeFile(pool, 'image', image), HOUR_MS, 'the first write');
  await world.within(pool.backups.take(), HOUR_MS, 'the backup');
  world.medium(4).failNext('write', 'ENOSPC', Infinity, 'snapshots/');
  await world.within(overwrite(world, pool, 4 * MiB), HOUR_MS, 'the overwrites');
  const { namespace } = pool;
  await world.within(
    namespace.repacker.repackAll(async () => undefined),
    HOUR_MS,
    'the repack',
  );
  t.equal(namespace.space.releaseFailure(), undefined);
  t.equal(await world.within(namespace.kept.any(), HOUR_MS, 'the lookup'), false, 'the old blobs are released');
});

await t.test('a write that waits for a release gets its error, and works once the disks do', async (t) => {
  const { world, pool } = await createWorld();
  const image = Buffer.from(world.random.bytes(IMAGE_BLOCKS * BLOCK_BYTES));
  await world.within(writeFile(pool, 'image', image), HOUR_MS, 'the first write');
  await world.within(pool.backups.take(), HOUR_MS, 'the backup');
  // The repetition on the last disks fails for lack of space, which must not hide the cause.
  for (const disk of [4, 1]) world.medium(disk).failNext('write', 'EIO', Infinity, 'snapshots/');
  for (const disk of [2, 3]) world.medium(disk).failNext('write', 'ENOSPC', Infinity, 'snapshots/');
  await world.within(overwrite(world, pool, 4 * MiB), HOUR_MS, 'the overwrites');
  const content = image.subarray(0, 256 * KiB);
  const fill = async (): Promise<void> => {
    for (let file = 0; ; file++) await writeFile(pool, `file-${file}`, content);
  };
  await t.rejects(world.within(fill(), HOUR_MS, 'the writes'), { code: 'EIO' });
  await t.resolves(world.within(overwrite(world, pool, 0), HOUR_MS, 'the open'), 'a file can still be truncated');

  for (const disk of DISKS) world.medium(disk).clearFaults();
  await world.time.pass(2000);
  await t.resolves(world.within(writeFile(pool, 'later', content), HOUR_MS, 'the later write'));
});

await t.test('a write that waits for the space of a deleted file fails if the disks do', async (t) => {
  const { world, pool } = await createWorld();
  const content = Buffer.from(world.random.bytes(256 * KiB));
  let files = 0;
  const fill = async (): Promise<void> => {
    for (;;) {
      const name = `file-${files}`;
      files++;
      await writeFile(pool, name, content);
    }
  };
  await t.rejects(world.within(fill(), HOUR_MS, 'the writes'), { code: 'ENOSPC' });
  await world.within(pool.namespace.syncAll(), HOUR_MS, 'the sync');
  for (const disk of DISKS) world.medium(disk).failNext('punch', 'EIO', 2);
  await world.within(Promise.resolve(pool.namespace.unlink(1, 'file-0')), HOUR_MS, 'the deletion');
  await t.rejects(world.within(fill(), HOUR_MS, 'the writes'), { code: 'EIO' });
});
