/** Every fact that stops writes or lowers redundancy reaches the pool's health. */
import { mkdir, mkdtemp, rename, rm, symlink, truncate, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { sharedDeviceWarnings } from '../../../../src/pool/members/devices.js';
import { scrubDamage, unresolvedFindings } from '../../../../src/admin/monitoring/health/known-damage.js';
import { probeDisk } from '../../../../src/admin/monitoring/health/probe.js';
import {
  deriveHealth,
  type DiskFacts,
  type HealthFacts,
  type OpenPoolFacts,
} from '../../../../src/admin/monitoring/health/verdict.js';
import type { Pool } from '../../../../src/pool/pool.js';
import { reportPool } from '../../../../src/admin/monitoring/status/pool-report.js';
import type { StatusReport } from '../../../../src/admin/monitoring/api/status-report.js';
import type { JobRun } from '../../../../src/engine/durability/jobs/progress.js';
import { tryDecodeLocation } from '../../../../src/engine/durability/survey/rows.js';
import { recordEndangered, surveyBlobs } from '../../../../src/engine/durability/survey/survey.js';
import { decodeInode, encodeInode } from '../../../../src/metadata/index/schema/inode-row.js';
import { blobKey, inodeKey } from '../../../../src/metadata/index/schema/tables.js';
import { systemClock } from '../../../../src/base/async/clock.js';
import type { Location } from '../../../../src/base/data/location.js';
import { segmentPath } from '../../../../src/data/storage/format/segment-format.js';
import { until } from '../../../support/pool.js';
import { PoolRig, writeFile as writePoolFile } from '../../../pool/pool-rig.js';

const GiB = 1024 ** 3;

function disk(number: number, report: Partial<DiskFacts['report']> = {}, more: Partial<DiskFacts> = {}): DiskFacts {
  const space = { free_bytes: GiB, free_inodes: 1000, reserve_bytes: 0 };
  const base = { number, path: `/d${number}`, role: 'data', state: 'online', reason: null, ...space } as const;
  return { report: { ...base, ...report }, readOnly: false, unanswered: undefined, emptied: false, ...more };
}

const readable = { lostBlobs: 0, waitingBlobs: 0, awaitedDisks: new Set<number>(), isPartial: false };

const open: OpenPoolFacts = {
  readOnlyReason: undefined,
  syncFailure: undefined,
  writeRefusal: undefined,
  freeBytes: GiB,
  endangeredBlobs: 0,
  unreadable: readable,
  damagedRows: 0,
  scrubDamage: undefined,
  checkFindings: 0,
  troubles: [],
};
const voters = [1, 2, 3].map((number) => ({ path: `/d${number}`, state: 'online', reason: null }) as const);
const stateFolder = { path: '/state', freeBytes: GiB, freeInodes: null, readOnly: false };
/** A 2+1 pool with one spare disk. */
const healthy: HealthFacts = {
  code: { k: 2, m: 1 },
  disks: [1, 2, 3, 4].map((number) => disk(number)),
  voters,
  votersNeeded: 2,
  stateFolder,
  deadMount: undefined,
  open,
};

const withDisks = (...changed: DiskFacts[]): Partial<HealthFacts> => ({
  disks: [...changed, ...healthy.disks.slice(changed.length)],
});
const withOpen = (changed: Partial<OpenPoolFacts>): Partial<HealthFacts> => ({ open: { ...open, ...changed } });
const withVoter = (state: 'broken' | 'behind'): Partial<HealthFacts> => ({
  voters: [{ path: '/d1', state, reason: 'its log is damaged' }, ...voters.slice(1)],
});
const offline = { state: 'offline', reason: 'it is from another history' } as const;

const cases: readonly (readonly [change: Partial<HealthFacts>, verdict: string, text?: RegExp])[] = [
  [{}, 'good'],
  [{ open: undefined }, 'unknown'],
  [{ open: undefined, deadMount: '/m' }, 'failing daemon-dead'],
  [
    withDisks(disk(1, offline)),
    'degraded disks-missing disk-offline',
    /Disk 1 \(\/d1\) is offline: it is from another history\./,
  ],
  [withDisks(disk(1, { state: 'failed' })), 'degraded disks-missing disk-failed'],
  [
    withDisks(disk(1, offline), disk(2, { state: 'failed' })),
    'failing disks-missing no-quorum disk-offline disk-failed',
  ],
  [withDisks(disk(1, { ...offline, role: 'witness' })), 'degraded disk-offline', /Witness 1/],
  [withDisks(disk(1), disk(2), disk(3), disk(4, offline, { emptied: true })), 'good'],
  [withDisks(disk(1, {}, { readOnly: true })), 'degraded disk-read-only'],
  [withDisks(disk(1, { free_bytes: 0 }, { unanswered: 'it did not answer in time' })), 'degraded disk-unresponsive'],
  [withDisks(disk(1, { free_inodes: 0 })), 'degraded no-inodes'],
  [withDisks(disk(1, { free_inodes: null })), 'good'],
  [withDisks(disk(1, { free_bytes: 0, reserve_bytes: GiB })), 'good'],
  [withDisks(disk(1, { free_inodes: 1 }), disk(2, { free_bytes: 0 })), 'failing pool-full no-inodes disk-full'],
  [{ code: { k: 3, m: 2 } }, 'degraded too-few-disks'],
  [withVoter('broken'), 'degraded voter', /\/d1 is broken: its log is damaged/],
  [withVoter('behind'), 'degraded voter'],
  [{ ...withVoter('broken'), votersNeeded: 3 }, 'failing no-quorum voter'],
  [{ stateFolder: { ...stateFolder, freeBytes: 0 } }, 'degraded state-folder', /\/state is full/],
  [{ stateFolder: { ...stateFolder, freeInodes: 0 } }, 'degraded state-folder', /\/state is out of inodes/],
  [{ stateFolder: { ...stateFolder, readOnly: true } }, 'degraded state-folder', /\/state is read-only/],
  [withOpen({ readOnlyReason: 'the histories conflict' }), 'failing read-only', /read-only: the histories conflict/],
  [withOpen({ syncFailure: 'a blob is gone' }), 'failing sync-failed'],
  [withOpen({ writeRefusal: 'only 1 disk takes data', freeBytes: 0 }), 'failing too-few-disks'],
  [withOpen({ freeBytes: 4096 }), 'failing pool-full', /"ostraka disk add"\.$/],
  [
    { ...withDisks(disk(1, { free_bytes: GiB / 100 })), ...withOpen({ freeBytes: 4096 }) },
    'failing pool-full',
    /\/d1.* has the least room/,
  ],
  [withOpen({ endangeredBlobs: 2 }), 'endangered blobs-endangered'],
  [withOpen({ endangeredBlobs: 2, unreadable: { ...readable, lostBlobs: 1 } }), 'failing blobs-lost blobs-endangered'],
  [
    withOpen({ unreadable: { ...readable, waitingBlobs: 2, awaitedDisks: new Set([5, 4]) } }),
    'failing blobs-unreadable',
    /2 blobs cannot be read while disks 4 and 5 are offline/,
  ],
  [withOpen({ freeBytes: 0, withheldBytes: GiB }), 'failing pool-full', /cannot be reclaimed while disks are missing/],
  [withOpen({ damagedRows: 1 }), 'endangered index-damaged'],
  [withOpen({ scrubDamage: 'parity is wrong' }), 'endangered scrub-damage'],
  [withOpen({ scrubLate: 'it is paused' }), 'degraded scrub-late'],
  [withOpen({ checkFindings: 1 }), 'degraded check-damage'],
  [withOpen({ troubles: [{ service: 'compaction', code: 'EIO', message: 'it failed' }] }), 'degraded service'],
];

t.test('the verdict for each fact', async (t) => {
  for (const [change, verdict, text] of cases) {
    const { health, problems } = deriveHealth({ ...healthy, ...change });
    t.equal([health, ...problems.map(({ code }) => code)].join(' '), verdict, verdict);
    if (text !== undefined) t.match(problems.map(({ message }) => message).join('\n'), text);
  }
});

function jobRun(finishedAt: number, result: unknown, message: string | null = null): JobRun {
  return {
    outcome: message === null ? 'done' : 'failed',
    startedAt: finishedAt,
    finishedAt,
    doneBytes: 0,
    doneItems: 0,
    message,
    result,
  };
}

t.test('damage stays known until a job that could see it finds it no more', async (t) => {
  const check = (at: number, depth: string | null, record: number, links = 0): JobRun =>
    jobRun(at, { records: depth === null ? null : { depth }, counts: { record, links }, left: record + links });
  t.equal(unresolvedFindings([check(1, 'frames', 2, 1)], []), 3);
  t.equal(unresolvedFindings([check(2, null, 0), check(1, 'frames', 2, 1)], []), 2, 'a quick check reads no record');
  t.equal(unresolvedFindings([check(2, 'frames', 0), check(1, 'frames', 2, 1)], []), 0);
  t.equal(unresolvedFindings([jobRun(2, null, 'it failed'), check(1, 'headers', 1)], []), 1);
  t.equal(
    unresolvedFindings([check(1, 'frames', 2, 1)], [jobRun(2, {})]),
    1,
    'a scrub repairs records, but not the index',
  );

  const clean = { skippedDisks: [], badRecords: 0, missingRecords: 0, repairedRecords: 0, damagedRows: 0 };
  const failed = jobRun(1, clean, 'parity is wrong');
  t.equal(scrubDamage([jobRun(2, null, 'it was interrupted'), failed]), 'parity is wrong');
  t.equal(scrubDamage([jobRun(2, clean), failed]), undefined);
  const partial = jobRun(2, { ...clean, skippedDisks: [{}] }, 'a disk was left out');
  t.equal(scrubDamage([partial]), undefined);
  t.equal(scrubDamage([partial, failed]), 'parity is wrong', 'a scrub that left out a disk clears nothing');
  t.match(scrubDamage([jobRun(1, { ...clean, badRecords: 1, inconsistentBlobs: 3 }, 'both')]), /3 blobs/);
});

const report = (pool: Pool): Promise<StatusReport> =>
  reportPool({ pool, name: 'p', mountpoint: '/m', readOnly: false });

t.test('the result of a check on an unmounted pool counts after the next mount', async (t) => {
  const rig = await PoolRig.create(t, 1);
  const healthAfterCheck = async (repair: boolean): Promise<StatusReport> => {
    const quiet = await rig.open(true);
    await quiet.jobs.start('check', { repair });
    await until('the check ends', async () => !quiet.jobs.isActive('check'));
    await rig.close(quiet);
    const mounted = await rig.open();
    return report(mounted).finally(() => rig.close(mounted));
  };
  await rig.close(await rig.open());
  const pool = await rig.open(true);
  await pool.index.transact(async (tx) => {
    tx.put(inodeKey(1), encodeInode({ ...decodeInode(1, must(await tx.get(inodeKey(1)), 'the root')), links: 9 }));
  });
  await rig.close(pool);
  t.match(await healthAfterCheck(false), { health: 'degraded', problems: [{ code: 'check-damage' }] });
  t.equal((await healthAfterCheck(true)).health, 'good');
});

t.test('a blob that lacks more shards than the code has parity', async (t) => {
  const rig = await PoolRig.create(t, 3);
  const writer = await rig.open();
  await writePoolFile(writer, 'file', Buffer.alloc(1 << 20, 7));
  await rig.close(writer);
  const pool = await rig.open(true);
  const locations: Location[] = [];
  for await (const { blobs } of surveyBlobs(pool.index, systemClock)) {
    locations.push(...blobs.map(({ location }) => location));
  }
  const location = must(locations[0], 'a blob');
  await recordEndangered(pool.index, new Map([[location.blob, [0, 1]]]));
  t.match(
    await report(pool),
    { health: 'endangered', problems: [{ code: 'blobs-endangered' }] },
    'it can still be read',
  );
  for (const { disk, segment } of location.shards.slice(0, 2)) {
    await truncate(join(must(pool.diskSet.disk(disk), 'it is online').directory, segmentPath(segment)), 0);
  }
  await t.rejects(pool.storage.read(location, 0, Buffer.alloc(location.bytes)));
  t.match(await report(pool), { health: 'failing', problems: [{ code: 'blobs-lost' }, { code: 'blobs-endangered' }] });
});

t.test('a damaged shard and an offline disk add up in the number of disks that may fail', async (t) => {
  const rig = await PoolRig.create(t);
  const writer = await rig.open();
  await writePoolFile(writer, 'file', Buffer.alloc(1 << 20, 7));
  await rig.close(writer);
  const pool = await rig.open(true);
  t.equal((await report(pool)).disks_may_fail, 2);
  let blob = 0;
  for await (const { last } of surveyBlobs(pool.index, systemClock)) blob = last ?? blob;
  await recordEndangered(pool.index, new Map([[blob, [0]]]));
  t.equal((await report(pool)).disks_may_fail, 1);
  const { shards } = must(tryDecodeLocation(must(await pool.index.get(blobKey(blob)), 'a row')), 'a location');
  const { directory } = must(pool.diskSet.disk(must(shards[1], 'a shard').disk), 'its disk');
  await rename(directory, `${directory}.pulled`);
  await until('the disk is offline', async () => (await report(pool)).disks.some(({ present }) => !present));
  t.equal((await report(pool)).disks_may_fail, 0);
});

t.test('a disk that hangs gets one probe, and does not hold up the report', async (t) => {
  const pool = await (await PoolRig.create(t, 3)).open(true);
  const hanging = must(pool.diskSet.disk(2), 'the second disk');
  const probe = hanging.probe.bind(hanging);
  let release = (): void => undefined;
  const released = new Promise<void>((resolve) => (release = resolve));
  hanging.probe = () => released.then(probe);
  // The clock's timers do not keep a process alive. In the daemon, the control socket does.
  const keepAlive = setInterval(() => undefined, 1000);
  t.teardown(() => clearInterval(keepAlive));
  const first = probeDisk(hanging, 1);
  t.same(await first, { outcome: 'late' });
  t.equal(probeDisk(hanging), first);
  t.match(await report(pool), {
    health: 'degraded',
    problems: [{ code: 'disk-unresponsive' }],
    disks: { 1: { state: 'suspect' } },
  });
  release();
  await until('it answers again', async () => (await report(pool)).health === 'good');
});

t.test('partitions, device-mapper, md and btrfs lead to their physical devices', async (t) => {
  const sysfs = await mkdtemp(join(tmpdir(), 'ostraka-sysfs-'));
  t.teardown(() => rm(sysfs, { recursive: true }));
  const link = async (path: string, device: string): Promise<void> => {
    await mkdir(dirname(join(sysfs, path)), { recursive: true });
    await symlink(join(sysfs, 'devices', device), join(sysfs, path));
  };
  const devices = ['sda/sda1', 'sda/sda2', 'sdb', 'sdc/sdc1', 'sdc/sdc2', 'md0', 'dm-0', 'sdd'];
  for (const [minor, device] of devices.entries()) {
    await mkdir(join(sysfs, 'devices', device), { recursive: true });
    if (device.includes('/')) await writeFile(join(sysfs, 'devices', device, 'partition'), '1\n');
    await link(`dev/block/8:${minor}`, device);
  }
  await link('devices/md0/slaves/sdb', 'sdb');
  await link('devices/md0/slaves/sdc1', 'sdc/sdc1');
  await link('devices/dm-0/slaves/md0', 'md0');
  await link('fs/btrfs/1234/devices/sda2', 'sda/sda2');
  const warnings = (names: readonly string[], zone?: string): Promise<string[]> =>
    sharedDeviceWarnings(
      names.map((name, n) => ({
        directory: `/${n}`,
        zone,
        fileSystem: devices.includes(name) ? String(8 * 256 + devices.indexOf(name)) : name,
      })),
      { sysfs },
    );
  t.same(await warnings(['sda/sda1', 'dm-0', 'sdd', 'btrfs-unknown']), []);
  t.match(await warnings(['sda/sda1', 'sdd', 'sda/sda2']), {
    length: 1,
    0: /one device \(sda\) and fail together: \/0, \/2\./,
  });
  t.match(await warnings(['dm-0', 'sdc/sdc2']), { length: 1, 0: /one device \(sdc\)/ });
  t.match(await warnings(['sda/sda1', 'btrfs-1234']), { length: 1, 0: /one device \(sda\)/ });
  t.match(await warnings(['md0', 'md0']), { length: 1, 0: /one file system/ });
  t.same(await warnings(['sda/sda1', 'sda/sda2'], 'shelf'), [], 'a common zone says that they fail together');
});
