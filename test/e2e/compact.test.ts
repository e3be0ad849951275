/**
 * Tests what an operator sees of the space of overwritten data, and that `ostraka compact` frees it without harming the
 * index backup.
 */
import t from 'tap';
import { randomBytes } from 'node:crypto';
import { open, readFile, rm, statfs, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { must } from '../../src/base/assert.js';
import { KiB, MiB } from '../../src/base/limits.js';
import type { SpaceReport } from '../../src/admin/monitoring/api/space-report.js';
import type { StatusReport } from '../../src/admin/monitoring/api/status-report.js';
import { TestPool, until } from '../support/pool.js';

async function statusOf(pool: TestPool): Promise<StatusReport & { space: SpaceReport }> {
  await pool.ostraka(['sync', pool.name]);
  const ask = async (): Promise<StatusReport> => (await pool.json(['status', pool.name])) as StatusReport;
  await until('the blobs are measured', async () => (await ask()).space?.measuring === false);
  const status = await ask();
  return { ...status, space: must(status.space ?? undefined, 'the pool is open') };
}

/** Returns the live, history and reclaimable space in MiB. */
async function useOf(pool: TestPool): Promise<number[]> {
  const { space } = await statusOf(pool);
  return [space.live_bytes, space.history_bytes, space.reclaimable_bytes].map((bytes) => Math.round(bytes / MiB));
}

t.test('overwritten data is history, then reclaimable, then free', async (t) => {
  const pool = await TestPool.create(t, { disks: 3, loopBytes: 200 * MiB, encrypt: true });
  // A commit during the first write would divide it into other blobs.
  await pool.ostraka(['settings', pool.name, 'commit-interval=60s']);
  await pool.mount();
  const content = randomBytes(32 * MiB);
  await writeFile(pool.at('image'), content);
  await pool.ostraka(['snapshot', 'create', pool.name, 'before']);
  const file = await open(pool.at('image'), 'r+');
  for (let offset = 0; offset < content.length; offset += 8 * MiB) {
    randomBytes(2 * MiB).copy(content, offset + 64 * KiB);
    await file.write(content, offset + 64 * KiB, 2 * MiB, offset + 64 * KiB);
  }
  await file.close();
  t.same(await useOf(pool), [32, 8, 0]);
  await pool.ostraka(['settings', pool.name, 'commit-interval=default']);
  await pool.ostraka(['snapshot', 'delete', pool.name, 'before']);
  await until('the snapshot is released', async () => (await useOf(pool))[1] === 0);
  t.same(await useOf(pool), [32, 0, 8]);
  const { space, free_bytes: freeBytes, usable_bytes: usableBytes } = await statusOf(pool);
  t.equal(freeBytes, space.free_bytes + space.reclaimable_bytes);
  t.equal(space.live_bytes + space.history_bytes + space.other_bytes + freeBytes, usableBytes, 'the parts add up');
  t.match(
    (await pool.ostraka(['status', pool.name])).stdout,
    /usage +32(\.\d+)? MiB live, 0 B history, .* other, [\d.]+ MiB reclaimable/,
  );

  // The next daemon must keep the old blobs for this backup until it has written another.
  await pool.ostraka(['index', 'backup', pool.name]);
  await pool.remount();
  const before = await statusOf(pool);
  t.match(
    (await pool.ostraka(['compact', pool.name, '--watch'])).stdout,
    /Compact freed [\d.]+ MiB and copied 24(\.0)? MiB/,
  );
  t.same(await useOf(pool), [32, 0, 0]);
  const hasGained = async () => (await statusOf(pool)).space.free_bytes > before.space.free_bytes + 4 * MiB;
  await t.resolves(until('the disks report the space', hasGained));
  t.match((await pool.ostraka(['compact', pool.name, '--watch'])).stdout, /Compact freed no space/);
  await pool.unmount();
  await pool.ostraka(['check', pool.name]);
  for (const disk of pool.disks) await rm(join(disk, 'quorum'), { recursive: true });
  await pool.ostraka(['recover', pool.name, '--from-index-backup', 'latest', '--yes']);
  await pool.mount();
  t.ok((await readFile(pool.at('image'))).equals(content), 'the newest index backup still leads to the data (I14)');
  t.match(await pool.ostraka(['compact', pool.name, '--watch'], { mayFail: true }), {
    code: 5,
    stderr: /discard-unknown/,
  });
});

t.test('an index backup gets all its copies on disks that have only their reserve left', async (t) => {
  const pool = await TestPool.create(t, { disks: 3, loopBytes: 100 * MiB });
  await pool.mount();
  await writeFile(pool.at('file'), randomBytes(MiB));
  await pool.ostraka(['sync', pool.name]);
  for (const disk of pool.disks) {
    const { bavail, blocks, bsize } = await statfs(disk);
    await writeFile(join(disk, 'filler'), Buffer.alloc(Math.floor(bavail - blocks / 10) * bsize), { flush: true });
  }
  t.match(await pool.json(['index', 'backup', pool.name]), { disks: { length: 2 } });
});
