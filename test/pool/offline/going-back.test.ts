/**
 * Tests that a return to an older index loses no unchanged file, frees nothing before the operator decides, and repeats
 * no number (I14).
 */
import { cp, mkdir, readdir, rename, rm, truncate } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { systemClock } from '../../../src/base/async/clock.js';
import { OperatingError } from '../../../src/base/errors.js';
import { readDefinition } from '../../../src/pool/config/pool-definition.js';
import type { BackupResult } from '../../../src/pool/jobs/index-backup-job.js';
import { discardUnknownData, PoolRecovery, type RecoverySource } from '../../../src/pool/offline/recover-pool.js';
import type { Pool } from '../../../src/pool/pool.js';
import { reportPool } from '../../../src/admin/monitoring/status/pool-report.js';
import type { JobOptions } from '../../../src/engine/durability/jobs/job.js';
import { backupName } from '../../../src/engine/durability/recover/index-backups.js';
import { Collector } from '../../../src/engine/durability/space/collector.js';
import { freeStranded } from '../../../src/engine/durability/space/orphans.js';
import { tableRange, TABLES } from '../../../src/metadata/index/schema/tables.js';
import { checkRows } from '../../engine/namespace/check.js';
import { pattern } from '../../engine/namespace/fixture.js';
import { until } from '../../support/pool.js';
import { longOnly } from '../../support/tier.js';
import { caller, O_RDWR, PoolRig, readFile, writeFile } from '../pool-rig.js';
import { ask } from '../../admin/ask.js';

const content = pattern(600_000, 1);
const quiet = (): void => undefined;

async function runJob({ jobs }: Pool, kind: string, options?: JobOptions): Promise<unknown> {
  await jobs.start(kind, options);
  await until(`${kind} ends`, async () => !jobs.isActive(kind), 60_000, 10);
  if (jobs.status(kind).state !== 'done') throw new Error(jobs.status(kind).message ?? kind);
  return jobs.status(kind).result;
}

const backUp = async (pool: Pool): Promise<string> => ((await runJob(pool, 'snapshot')) as BackupResult).name;

async function convert(pool: Pool, ino: number): Promise<void> {
  await ask(pool, { verb: 'class-define', name: 'COLD', code: '1+1' });
  await pool.namespace.classes.set(ino, 'COLD');
  await runJob(pool, 'convert');
}

/** Frees all that the pool may free without a new backup. */
async function freeAll(pool: Pool): Promise<void> {
  await must(pool.services, 'it is writable').renewal.stop();
  await new Collector({ ...pool, clock: systemClock, log: quiet }).reclaim();
  await freeStranded({ ...pool, clock: systemClock, log: quiet, stopped: () => false });
}

async function loseVoters(rig: PoolRig, count = 3): Promise<void> {
  for (const disk of rig.disks(count)) await rm(join(disk, 'quorum'), { recursive: true });
}

async function recover(rig: PoolRig, source: RecoverySource): Promise<object> {
  const recovery = new PoolRecovery({
    ...rig,
    definition: await readDefinition(rig.folders, 'p'),
    source,
    log: quiet,
    progress: quiet,
  });
  const { from, warnings } = await recovery.plan();
  return { from, warnings, ...(await recovery.carryOut()) };
}

async function backupsOf(rig: PoolRig): Promise<string[]> {
  const names = await Promise.all(rig.disks(3).map((disk) => readdir(join(disk, 'snapshots')).catch(() => [])));
  return [...new Set(names.flat())].sort((a, b) => a.localeCompare(b, 'en', { numeric: true }));
}

const blobCount = async ({ index }: Pool): Promise<number> => (await index.scan(tableRange(TABLES.blob, 100))).length;

t.test('converted and repacked files survive a recovery from the backup before', async (t) => {
  const rig = await PoolRig.create(t, 3);
  let pool = await rig.open();
  await pool.services?.renewal.stop();
  const ino = await writeFile(pool, 'converted', content);
  const [copy, handle] = await created(pool, 'copy');
  const source = { ino, handle: await pool.namespace.open(ino, 0, caller), offset: 0 };
  await pool.namespace.copyRange(source, { ino: copy, handle, offset: 0 }, content.length, caller);
  await pool.namespace.release(copy, handle);
  for (let at = 0; at < 40; at++) await writeFile(pool, `small${at}`, pattern(9000, at));
  await pool.namespace.packer.packAll();
  await backUp(pool);
  await convert(pool, ino);
  // The last reference to the old blob goes with an ordinary deletion.
  await pool.namespace.unlink(1, 'copy');
  for (let at = 1; at < 40; at++) await pool.namespace.unlink(1, `small${at}`);
  t.match(await pool.namespace.packer.repackAll(), { sparsePacks: 1 });
  await checkRows(pool.index);
  await rig.close(pool);
  pool = await rig.open();
  await freeAll(pool);
  await rig.close(pool);

  await loseVoters(rig);
  t.has(await recover(rig, { kind: 'latest' }), { lostBlobCount: 0 });
  pool = await rig.open();
  t.ok((await readFile(pool, 'converted')).equals(content));
  t.ok((await readFile(pool, 'small0')).equals(pattern(9000, 0)));
});

t.test(
  'deduplicated files survive a recovery from the backup before, and from the one that the job writes',
  async (t) => {
    const rig = await PoolRig.create(t, 3);
    let pool = await rig.open();
    const chunk = pattern(2 ** 20, 2);
    const small = Object.fromEntries(Array.from({ length: 20 }, (_, at) => [`small${at}`, pattern(9000, at + 4)]));
    const files = Object.entries({ whole: content, part: Buffer.concat([chunk, pattern(300_000, 3)]), ...small });
    const writeAll = async (suffix: string): Promise<void> => {
      for (const [name, data] of files) {
        await writeFile(pool, name + suffix, name === 'part' && suffix !== '' ? chunk : data);
      }
      await pool.namespace.packer.packAll();
    };
    const recoverAndRead = async (): Promise<void> => {
      await freeAll(pool);
      await checkRows(pool.index);
      await rig.close(pool);
      await loseVoters(rig);
      t.has(await recover(rig, { kind: 'latest' }), { lostBlobCount: 0 });
      pool = await rig.open();
      for (const [name, data] of files) t.ok((await readFile(pool, name)).equals(data), name);
    };
    const shared = { freedBytes: content.length + chunk.length + 20 * 9000 };
    await pool.services?.renewal.stop();
    for (const suffix of ['.original', '']) await writeAll(suffix);
    await backUp(pool);
    // A run that the setting has started leaves the next backup to the renewal.
    t.has(await runJob(pool, 'dedup', { automatic: true }), shared);
    await recoverAndRead();
    if (longOnly !== false) return;

    await t.rejects(runJob(pool, 'dedup'), /frees nothing until/);
    await rig.close(pool);
    await discardUnknownData({
      ...rig,
      definition: await readDefinition(rig.folders, 'p'),
      log: quiet,
      progress: quiet,
    });
    pool = await rig.open();
    await backUp(pool);
    t.has(await runJob(pool, 'dedup'), shared, 'the older index knows nothing of the first run');
    t.equal(await blobCount(pool), 4, 'the originals and the unique part remain');
    for (const [name] of files) await pool.namespace.unlink(1, `${name}.original`);
    await recoverAndRead();
  },
);

async function created(pool: Pool, name: string): Promise<[number, number]> {
  const { attributes, handle } = await pool.namespace.create(1, name, 0o644, O_RDWR, caller);
  return [attributes.ino, handle];
}

t.test(
  'a write that needs the space of kept blobs gets it after a new backup, and not without one',
  { skip: longOnly },
  async (t) => {
    const rig = await PoolRig.create(t, 3);
    let pool = await rig.open();
    const { namespace } = pool;
    const first = await writeFile(pool, 'first', content);
    const second = await writeFile(pool, 'second', content);
    const daily = await backUp(pool);
    for (const ino of [first, second]) {
      await convert(pool, ino);
      await until(
        'the old blob is freed',
        async () => !(await namespace.space.reclaimer()) && !(await namespace.space.keptReclaimer()),
      );
      t.equal(await blobCount(pool), 2);
    }
    t.match(await backupsOf(rig), { length: 2, 0: daily }, 'the second new backup has replaced the first');
    await checkRows(pool.index);

    for (const { disk } of pool.diskSet.members()) {
      if (disk !== undefined) {
        disk.makeDirectory = () => Promise.reject(new OperatingError('ENOSPC', 'the disk is full'));
      }
    }
    await namespace.classes.set(first, 'STANDARD');
    await runJob(pool, 'convert');
    await namespace.space.reclaimer();
    await namespace.space.keptReclaimer();
    t.ok(await namespace.kept.any());
    t.match(pool.namespace.tasks.failing(), [{ service: /index backup/, error: { code: 'ENOSPC' } }]);
    await rig.close(pool);

    await loseVoters(rig);
    t.has(
      await recover(rig, { kind: 'latest' }),
      { lostBlobCount: 0 },
      'the blobs that this backup had kept are not missed',
    );
    pool = await rig.open();
    for (const name of ['first', 'second']) t.ok((await readFile(pool, name)).equals(content));
    await checkRows(pool.index);
  },
);

t.test('new small files are packed, and new data is converted, without any blob being kept', async (t) => {
  const pool = await (await PoolRig.create(t, 3)).open();
  for (let at = 0; at < 20; at++) await writeFile(pool, `small${at}`, pattern(9000, at));
  await backUp(pool);
  await pool.services?.renewal.stop();
  await pool.namespace.packer.packAll();
  await convert(pool, await writeFile(pool, 'new', content));
  t.equal(await blobCount(pool), 2);
  t.equal(await pool.namespace.kept.any(), false);
});

t.test('an imported index frees nothing that the newer one knew, until the operator has decided', async (t) => {
  const rig = await PoolRig.create(t, 3);
  const older = join(rig.root, 'older');
  const newer = join(rig.root, 'newer');
  let pool = await rig.open();
  await pool.changeSettings({ snapshotKeep: 1 });
  await writeFile(pool, 'early', content);
  // The older index has the first blobs of this file only as those of an unfinished write.
  const unfinished = pattern(pool.storage.blobBytesMax + 2 ** 20, 2);
  const [ino, handle] = await created(pool, 'unfinished');
  for (let at = 0; at < unfinished.length; at += 2 ** 20) {
    await pool.namespace.write(ino, handle, at, unfinished.subarray(at, at + 2 ** 20), caller);
  }
  await until('a blob is staged', async () => (await blobCount(pool)) > 1, 30_000, 1);
  await runJob(pool, 'export', { path: older });
  await pool.namespace.flush(ino, handle);
  const late = await writeFile(pool, 'late', content);
  await runJob(pool, 'export', { path: newer });
  await rig.close(pool);

  await recover(rig, { kind: 'import', path: older });
  const [beforeImport] = await backupsOf(rig);
  pool = await rig.open();
  const status = await reportPool({ pool, name: 'p', mountpoint: undefined, readOnly: false });
  t.equal(status.recovery_undecided, true);
  t.match(status.messages.join(), 'The index was restored');
  const environment = { clock: systemClock, checkNewDisk: async () => [] };
  await t.rejects(ask(pool, { verb: 'disk-remove', disk: '3', force: false }, environment), {
    message: /before the recovery/,
  });
  const added = await writeFile(pool, 'added', content);
  t.ok(added > late);
  for (const name of ['early', 'added']) await pool.namespace.unlink(1, name);
  await freeAll(pool);
  await backUp(pool);
  t.match(await backupsOf(rig), { length: 2, 0: beforeImport }, 'the backup of the newer index does not expire');
  await rig.close(pool);

  t.has(
    await recover(rig, { kind: 'import', path: newer }),
    { lostBlobCount: 0, unknownBlobs: 0 },
    'only newer data was freed',
  );
  await discardUnknownData({ ...rig, definition: await readDefinition(rig.folders, 'p'), log: quiet, progress: quiet });
  pool = await rig.open();
  t.equal(pool.namespace.gate.undecided, false);
  t.ok((await readFile(pool, 'unfinished')).equals(unfinished));
  t.ok((await writeFile(pool, 'last', Buffer.from('last'))) > added);
  await pool.namespace.unlink(1, 'early');
  await freeAll(pool);
  t.same(await pool.index.scan(tableRange(TABLES.free, 1)), []);
});

t.test(
  'two recoveries from one backup repeat neither inode numbers nor change counts',
  { skip: longOnly },
  async (t) => {
    const rig = await PoolRig.create(t, 3);
    let pool = await rig.open();
    await pool.namespace.objects.changes.first('s3', async () => undefined);
    const ino = await writeFile(pool, 'file', Buffer.from('first'));
    await backUp(pool);
    const inos = new Set<number>();
    const counts = new Set<number | undefined>();
    for (let round = 0; ; round++) {
      inos.add(await writeFile(pool, 'new', Buffer.from('new')));
      const handle = await pool.namespace.open(ino, O_RDWR, caller);
      await pool.namespace.write(ino, handle, 0, Buffer.from(`round ${round}`), caller);
      await pool.namespace.flush(ino, handle);
      counts.add((await pool.namespace.metadataStore.inode(ino))?.changes);
      await rig.close(pool);
      if (round === 2) break;
      await loseVoters(rig);
      await recover(rig, { kind: 'latest' });
      pool = await rig.open();
    }
    t.same([inos.size, counts.size], [3, 3]);
  },
);

t.test(
  'a disk that holds the newest backup is replaced, and the backup is written again',
  { skip: longOnly },
  async (t) => {
    const rig = await PoolRig.create(t, 3);
    const pool = await rig.open();
    await backUp(pool);
    const directory = join(rig.root, 'disk3');
    await mkdir(directory);
    await ask(
      pool,
      { verb: 'disk-replace', disk: '1', directory, force: false },
      { clock: systemClock, checkNewDisk: async () => [] },
    );
    await t.resolves(until('there is a second backup', async () => (await backupsOf(rig)).length > 1, 120_000));
  },
);

t.test(
  'a recovery takes the newest state that exists, and names a newer one that it leaves',
  { skip: longOnly },
  async (t) => {
    const rig = await PoolRig.create(t, 3);
    const voter = join(rig.root, 'disk2', 'quorum');
    let pool = await rig.open();
    const old = await backUp(pool);
    await writeFile(pool, 'early', content);
    await rig.close(pool);
    await cp(voter, `${voter}.old`, { recursive: true });
    pool = await rig.open();
    await writeFile(pool, 'late', content);
    const newest = await backUp(pool);
    await rig.close(pool);
    const holders = rig.disks(2).map((disk) => join(disk, 'snapshots'));
    // The clock was set back before the newest backup.
    const misdated = backupName(86_400, 1);
    for (const folder of holders) await rename(join(folder, newest), join(folder, misdated));
    await loseVoters(rig);
    await rename(`${voter}.old`, voter);
    await rm(join(rig.folders.state, 'working'), { recursive: true });

    const definition = await readDefinition(rig.folders, 'p');
    const plan = (source: RecoverySource): Promise<object> =>
      new PoolRecovery({ ...rig, definition, source, log: quiet, progress: quiet }).plan();
    t.match(await plan({ kind: 'survivor' }), { from: misdated });
    t.match(await plan({ kind: 'latest' }), { from: misdated, warnings: { length: 0 } });
    t.match(await plan({ kind: 'file', path: join(holders[0] ?? '', old) }), {
      warnings: [/remaining voter/, /newer index backup/],
    });
    for (const folder of holders) await truncate(join(folder, misdated), 300);
    t.match(await plan({ kind: 'latest' }), { from: old, warnings: [/cannot be used/, /remaining voter/] });
    t.match(await recover(rig, { kind: 'survivor' }), { from: 'remaining voter', warnings: [/cannot be used/] });
  },
);
