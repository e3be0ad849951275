/**
 * Tests the loss of more than m disks at once while they hold unsynced records, as when an enclosure loses power. No
 * later change can become durable (I4), so the pool must refuse changes and report why (I8).
 */
import { randomBytes } from 'node:crypto';
import { readdir, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { OperatingError } from '../../src/base/errors.js';
import { MiB } from '../../src/base/limits.js';
import type { Pool } from '../../src/pool/pool.js';
import { reportPool } from '../../src/admin/monitoring/status/pool-report.js';
import { until } from '../support/pool.js';
import { caller, O_RDWR, PoolRig, readFile, writeFile } from './pool-rig.js';

const content = randomBytes(MiB);
const small = Buffer.from('rides in the log');
const report = (pool: Pool) => reportPool({ pool, name: 'p', mountpoint: '/m', readOnly: false });

/** With a durable file in segments of the first epoch. */
async function begin(t: Test): Promise<{ rig: PoolRig; pool: Pool }> {
  const rig = await PoolRig.create(t);
  const first = await rig.open();
  await writeFile(first, 'durable', content);
  await rig.close(first);
  return { rig, pool: await rig.open() };
}

/** Keeps records unsynced until the returned function is called, even if a background service requests a flush. */
function holdSyncs(t: Test, { storage }: Pool): () => void {
  const sync = storage.sync.bind(storage);
  let release = (): void => undefined;
  const released = new Promise<void>((resolve) => (release = resolve));
  storage.sync = () => released.then(sync);
  // Or a test that fails before could not close its pool.
  t.teardown(release);
  return release;
}

async function unplug(pool: Pool, disks: readonly string[]): Promise<void> {
  for (const disk of disks) await rename(disk, `${disk}.away`);
  for (const { member } of pool.diskSet.members()) {
    if (disks.includes(member.directory)) {
      pool.diskSet.reportFailure(member.number, new OperatingError('ESTALE', 'it was unplugged'));
    }
  }
}

async function loseNewSegments({ log }: Pool, disks: readonly string[]): Promise<void> {
  for (const folder of disks.map((disk) => join(`${disk}.away`, 'segments'))) {
    for (const name of await readdir(folder)) {
      if (name.startsWith(`${log.epoch}-`)) await rm(join(folder, name));
    }
  }
}

async function plugIn(pool: Pool, disks: readonly string[]): Promise<void> {
  for (const disk of disks) await rename(`${disk}.away`, disk);
  await until(
    'all are back',
    async () => pool.log.writable && pool.diskSet.members().every(({ disk }) => disk !== undefined),
  );
}

t.test('they come back without the records', async (t) => {
  const { rig, pool } = await begin(t);
  const { namespace } = pool;
  // So that what is written to the open file stays in memory.
  await pool.changeSettings({ commitIntervalMs: 60_000 });
  const { attributes, handle } = await namespace.create(1, 'open', 0o644, O_RDWR, caller);
  await namespace.write(attributes.ino, handle, 0, content, caller);
  const little = await namespace.create(1, 'little', 0o644, O_RDWR, caller);
  await namespace.write(little.attributes.ino, little.handle, 0, small, caller);
  const release = holdSyncs(t, pool);
  await writeFile(pool, 'lost', content);
  await unplug(pool, rig.disks());
  await loseNewSegments(pool, rig.disks());
  await plugIn(pool, rig.disks());
  release();
  await t.rejects(pool.index.durable(), { code: 'EIO' });
  await t.rejects(writeFile(pool, 'later', small), { code: 'EROFS' }, 'what the next start would give up is not taken');
  await t.rejects(
    async () => namespace.flush(attributes.ino, handle),
    { code: 'EROFS' },
    'nor of a file that was open',
  );
  await t.rejects(
    async () => namespace.flush(little.attributes.ino, little.handle),
    { code: 'EROFS' },
    'nor what needs no blob',
  );
  t.equal(pool.storage.unsyncedBytes, 0, 'and no space goes to it');
  t.match(await report(pool), {
    state: 'read-only',
    health: 'failing',
    messages: [/offline with unsynced data.*mount it again/, /^Changes cannot be made durable: blob/],
  });
  t.ok((await readFile(pool, 'durable')).equals(content));
  await t.rejects(rig.close(pool), { code: 'EIO' });

  const again = await rig.open();
  t.match(await report(again), { state: 'mounted', health: 'good' });
  t.ok((await readFile(again, 'durable')).equals(content));
  t.equal((await readFile(again, 'lost')).length, 0);
  await writeFile(again, 'later', content);
  await again.namespace.syncAll();
});

t.test('they come back with them', async (t) => {
  const { rig, pool } = await begin(t);
  const release = holdSyncs(t, pool);
  await writeFile(pool, 'kept', content);
  // A majority of the voters stays.
  const disks = rig.disks().slice(3);
  await unplug(pool, disks);
  release();
  await t.rejects(pool.index.durable(), { code: 'EIO' });
  t.match(pool.readOnlyReason, /offline with unsynced data/);
  await plugIn(pool, disks);
  await until('it takes changes', async () => pool.readOnlyReason === undefined);
  await writeFile(pool, 'later', small);
  await pool.index.durable();
  t.equal(pool.storage.syncFailure, undefined);
  await rig.close(pool);
  const again = await rig.open();
  t.ok((await readFile(again, 'kept')).equals(content));
  t.same(await readFile(again, 'later'), small);
});

t.test('the records are of a commit that was refused', async (t) => {
  const { rig, pool } = await begin(t);
  const { storage } = pool;
  const store = storage.store.bind(storage);
  const release = holdSyncs(t, pool);
  storage.store = async (data) => {
    storage.store = store;
    const stored = await store(data);
    await unplug(pool, rig.disks());
    return stored;
  };
  await t.rejects(writeFile(pool, 'refused', content), { code: 'EROFS' });
  await pool.namespace.idle();
  await loseNewSegments(pool, rig.disks());
  await plugIn(pool, rig.disks());
  release();
  await pool.index.durable();
  await writeFile(pool, 'later', content);
  await rig.close(pool);
  t.ok((await readFile(await rig.open(), 'later')).equals(content), 'they keep nothing from becoming durable');
});
