/** `disk offline` and `disk online` on a pool that is open in this process. */
import { randomBytes } from 'node:crypto';
import { mkdir, open, readdir, readlink, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { reportClosedPool } from '../../../src/admin/monitoring/status/closed-pool-report.js';
import { followMembership, readDefinition } from '../../../src/pool/config/pool-definition.js';
import type { Pool } from '../../../src/pool/pool.js';
import type { OutageAnswer } from '../../../src/admin/disks/outages.js';
import { reportPool } from '../../../src/admin/monitoring/status/pool-report.js';
import { until } from '../../support/pool.js';
import { PoolRig, readFile, writeFile } from '../../pool/pool-rig.js';
import { longOnly } from '../../support/tier.js';
import { ask } from '../ask.js';

const MiB = 1024 ** 2;
const offline = (pool: Pool, disk: number): Promise<OutageAnswer> => ask(pool, { verb: 'offline', disk: String(disk) });
const online = (pool: Pool, disk: number): Promise<OutageAnswer> => ask(pool, { verb: 'online', disk: String(disk) });
const status = (pool: Pool): ReturnType<typeof reportPool> =>
  reportPool({ pool, name: 'p', mountpoint: undefined, readOnly: false });

async function openBelow(directory: string): Promise<string[]> {
  const targets = await Promise.all(
    (await readdir('/proc/self/fd')).map((fd) => readlink(`/proc/self/fd/${fd}`).catch(() => '')),
  );
  return targets.filter((target) => `${target}/`.startsWith(`${directory}/`));
}

async function healed(pool: Pool): Promise<void> {
  await until('heal has caught up', async () => {
    await pool.jobs.start('heal');
    return (await status(pool)).health === 'good';
  });
}

t.test('a disk stays offline until it is brought online', async (t) => {
  const rig = await PoolRig.create(t, 3);
  const path = must(rig.disks()[0], 'a disk');
  const before = randomBytes(2 * MiB);
  const meanwhile = randomBytes(2 * MiB);
  let pool = await rig.open();
  await writeFile(pool, 'before', before);
  t.not((await openBelow(path)).length, 0);
  t.match(await offline(pool, 1), {
    changed: true,
    disk: { path, present: false, taken_offline: true },
    warnings: [/no redundancy/],
  });
  t.same(await openBelow(path), [], 'no descriptor is left, not even those of SQLite');
  const traffic = must((await ask(pool, { verb: 'traffic' })).disks[0], 'a disk').traffic;
  t.ok(traffic.write.bytes >= MiB, 'its counters include the shard, and outlive the open disk');
  await writeFile(pool, 'meanwhile', meanwhile);
  await pool.namespace.syncAll();
  await pool.diskSet.probeNow();
  t.match(await offline(pool, 1), { changed: false, disk: { present: false } });
  await t.rejects(offline(pool, 2), { code: 'EBUSY', message: /needs 2 disks to read and write, and 1 would be left/ });
  const report = await status(pool);
  t.match(report, {
    health: 'endangered',
    disks: [{ state: 'offline', taken_offline: true }, { taken_offline: false }],
  });
  t.match(report.messages.join('\n'), /Disk 1 .* taken offline.*ostraka disk online/);
  t.notMatch(report.messages.join('\n'), /replace/);

  await rig.close(pool);
  const closed = await reportClosedPool(rig.folders, await readDefinition(rig.folders, 'p'), undefined);
  t.match(closed, {
    health: 'degraded',
    disks: [{ state: 'offline', taken_offline: true, present: false }, { state: 'online' }],
  });
  pool = await rig.open();
  await pool.diskSet.probeNow();
  t.equal(pool.diskSet.disk(1), undefined, 'it is still offline after the pool was opened again');
  t.ok((await readFile(pool, 'before')).equals(before));

  t.match(await online(pool, 1), { changed: true, disk: { present: true, taken_offline: false } });
  await healed(pool);
  t.match(await online(pool, 1), { changed: false });
  await offline(pool, 2);
  t.ok((await readFile(pool, 'meanwhile')).equals(meanwhile), 'the disk has the shard that it had missed');

  // The pool loses its quorum during the planned work.
  const third = must(rig.disks()[2], 'a disk');
  await rig.close(pool);
  await rename(third, `${third}.gone`);
  pool = await rig.open();
  t.equal(pool.log.writable, false);
  t.match(await online(pool, 2), { changed: true, heals: false, disk: { present: true } }, 'online needs no quorum');
  await rig.close(pool);
  t.equal((await rig.open()).log.writable, true);
});

t.test('a disk that blobs or the quorum depend on is refused', async (t) => {
  const rig = await PoolRig.create(t, 3);
  const pool = await rig.open();
  await offline(pool, 1);
  await writeFile(pool, 'lacks a shard', randomBytes(2 * MiB));
  // Without the services, nothing heals the blob.
  await pool.services?.stop();
  await online(pool, 1);
  await until('the voter has caught up', async () => pool.log.voters().every(({ state }) => state === 'online'));
  await t.rejects(offline(pool, 2), { code: 'EBUSY', message: /1 blob could not be read without it/ });
  t.not(pool.diskSet.disk(2), undefined);

  // Two disks and a witness: either disk alone has all the data.
  const mirror = await PoolRig.create(t, 2);
  const mirrored = await mirror.open();
  await rm(join(mirror.folders.state, 'witness'), { recursive: true });
  await t.rejects(offline(mirrored, 1), { code: 'EBUSY', message: /needs 2 up-to-date voters, and 1 would be left/ });
});

t.test('a disk that was declared failed is drained when it returns', async (t) => {
  const rig = await PoolRig.create(t, 3);
  const [first = '', second = '', , fresh = ''] = rig.disks(4);
  const content = randomBytes(2 * MiB);
  let pool = await rig.open();
  await writeFile(pool, 'file', content);
  await rig.close(pool);
  await rename(first, `${first}.away`);
  for (const name of await readdir(join(second, 'segments'))) {
    const segment = await open(join(second, 'segments', name), 'r+');
    await segment.write(randomBytes(MiB), 0, MiB, 64 * 1024).finally(() => segment.close());
  }
  await mkdir(fresh, { recursive: true });
  pool = await rig.open();
  await ask(pool, { verb: 'disk-replace', disk: '1', directory: fresh, force: false });
  await until('heal has met the damage', async () =>
    (await status(pool)).messages.join().includes('"ostraka disk drain" copies'),
  );
  await t.rejects(readFile(pool, 'file'), { code: 'EIO' });
  await t.rejects(ask(pool, { verb: 'disk-drain', disk: '1', on: true }), { code: 'ENODEV' });
  t.match(await status(pool), { disks: [{ state: 'failed' }] });

  await rename(`${first}.away`, first);
  t.match(await ask(pool, { verb: 'disk-drain', disk: '1', on: true }), { disk: { state: 'draining' } });
  t.ok((await readFile(pool, 'file')).equals(content));
  await until(
    'the disk has left',
    async () => (await ask(pool, { verb: 'disk-remove', disk: '1', force: false })).gone,
  );
  await healed(pool);
  t.ok((await readFile(pool, 'file')).equals(content));
});

t.test('a new disk takes the place of one that was taken offline', { skip: longOnly }, async (t) => {
  const rig = await PoolRig.create(t, 3);
  const path = must(rig.disks()[2], 'a disk');
  let pool = await rig.open();
  await offline(pool, 3);
  await rename(path, `${path}.old`);
  await mkdir(path);
  t.match(await ask(pool, { verb: 'disk-replace', disk: '3', directory: path, force: false }), { disk: { number: 4 } });
  await followMembership(rig.folders, 'p', pool.diskSet.membership);
  await rig.close(pool);
  pool = await rig.open();
  t.equal(pool.diskSet.disk(4)?.directory, path);
});
