/**
 * Interrupts a recovery at each point, and checks that the pool serves and frees nothing until a recovery has finished.
 */
import t from 'tap';
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { mkdir, readdir, rename, rm, truncate } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { must } from '../../../src/base/assert.js';
import type { Pool } from '../../../src/pool/pool.js';
import { readDefinition } from '../../../src/pool/config/pool-definition.js';
import {
  discardUnknownData,
  PoolRecovery,
  type RecoveryReport,
  type RecoverySource,
} from '../../../src/pool/offline/recover-pool.js';
import { aboutView, writeFileDurably } from '../../../src/pool/jobs/index-backup-job.js';
import { backupName } from '../../../src/engine/durability/recover/index-backups.js';
import { freeStranded, type StrandedReport } from '../../../src/engine/durability/space/orphans.js';
import { BlobRebuilder } from '../../../src/engine/durability/repair/rebuild.js';
import { surveyBlobs } from '../../../src/engine/durability/survey/survey.js';
import { exportRows } from '../../../src/metadata/index/export.js';
import { tableRange, TABLES } from '../../../src/metadata/index/schema/tables.js';
import { systemClock } from '../../../src/base/async/clock.js';
import { pattern } from '../../engine/namespace/fixture.js';
import { until } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { longOnly } from '../../support/tier.js';
import { PoolRig, readFile, writeFile } from '../pool-rig.js';

const big = pattern(9_000_000, 3);
const CUT = new Error('cut off here');

/** Runs a recovery. It is interrupted at the first step for which `cut` returns true, and otherwise completes. */
async function recover(
  rig: PoolRig,
  source: RecoverySource,
  cut: (step: string) => boolean = () => false,
): Promise<RecoveryReport> {
  const definition = await readDefinition(rig.folders, 'p');
  let planned = false;
  const progress = (step: string): void => {
    if (planned && cut(step)) throw CUT;
  };
  const recovery = new PoolRecovery({ folders: rig.folders, definition, source, log: () => undefined, progress });
  await recovery.plan();
  planned = true;
  const report = await recovery.carryOut();
  await recovery.forget();
  return report;
}

const before =
  (step: string) =>
  (said: string): boolean =>
    said.startsWith(step);

/** The operator looks, and does not agree. */
async function look(rig: PoolRig): Promise<string> {
  const definition = await readDefinition(rig.folders, 'p');
  const recovery = new PoolRecovery({
    folders: rig.folders,
    definition,
    source: { kind: 'survivor' },
    log: () => undefined,
    progress: () => undefined,
  });
  const { from } = await recovery.plan();
  await recovery.forget();
  return from;
}

async function votersOf(rig: PoolRig): Promise<string[]> {
  const found: string[] = [];
  for (const disk of rig.disks()) {
    if ((await readdir(disk)).includes('quorum')) found.push(disk);
  }
  return found;
}

async function loseVoters(rig: PoolRig, count: number): Promise<void> {
  for (const disk of (await votersOf(rig)).slice(0, count)) await rm(join(disk, 'quorum'), { recursive: true });
}

/** What a disk holds of files' data. */
async function recordBytes(disk: string): Promise<number> {
  return Number((await run('du', ['-s', '-B1', join(disk, 'segments')])).stdout.split('\t')[0]);
}

async function exportTo(pool: Pool, path: string): Promise<void> {
  const view = pool.index.view();
  await writeFileDurably(
    path,
    exportRows(view, aboutView(view, pool.diskSet, systemClock), () => Promise.resolve()),
  );
  view.close();
}

/** What a start does some seconds later. */
async function search(pool: Pool): Promise<StrandedReport> {
  const { index, storage, namespace, diskSet } = pool;
  return freeStranded({
    index,
    storage,
    namespace,
    diskSet,
    clock: systemClock,
    log: () => undefined,
    stopped: () => false,
  });
}

t.test('new voters are made, and that is cut off at any step', async (t) => {
  const rig = await PoolRig.create(t);
  const pool = await rig.open();
  await writeFile(pool, 'big', big);
  await writeFile(pool, 'small', Buffer.from('small'));
  await rig.close(pool);
  await loseVoters(rig, 3);
  t.equal(await look(rig), 'the most up-to-date remaining voter');

  const isRefused = async (when: string): Promise<void> => {
    await t.rejects(
      rig.open(),
      { code: 'EIO', message: /restoration of the index .* was interrupted/ },
      `${when}: not served`,
    );
    t.equal(await look(rig), 'the copy that the interrupted recovery made', `${when}: looked at`);
  };
  // The first one after the voters are new, and before anything is in their index.
  for (const step of ['Opening the index', 'Restoring rows', 'Locating data']) {
    await t.rejects(recover(rig, { kind: 'survivor' }, before(step)), CUT);
    await isRefused(step);
  }
  await loseVoters(rig, 6);
  await isRefused('old logs are aside, and no new ones there');

  t.match(await recover(rig, { kind: 'survivor' }), { lostFiles: [], unknownBlobs: 0 });
  t.equal((await votersOf(rig)).length, 5);
  const again = await rig.open();
  t.ok((await readFile(again, 'big')).equals(big));
  t.equal((await readFile(again, 'small')).toString(), 'small');
  await rig.close(again);
  t.same(
    (await readdir(rig.folders.state)).filter((name) => name.startsWith('recover-')),
    [],
    'no copy is left',
  );
  await t.rejects(recover(rig, { kind: 'survivor' }), { code: 'EALREADY' });
});

t.test(
  'an import that was cut off does not go on from what somebody had looked at before',
  { skip: longOnly },
  async (t) => {
    const rig = await PoolRig.create(t);
    const pool = await rig.open();
    await writeFile(pool, 'early', Buffer.from('early'));
    // This file stands for the leftover of an old, interrupted inspection.
    await exportTo(pool, join(rig.folders.state, 'recover-p.ostraka'));
    await writeFile(pool, 'late', big);
    const path = join(rig.root, 'export');
    await exportTo(pool, path);
    await rig.close(pool);

    await t.rejects(recover(rig, { kind: 'import', path }, before('Restoring rows')), CUT);
    await t.rejects(rig.open(), { code: 'EIO' });
    await t.rejects(look(rig), { code: 'EIO', message: /no copy of its source exists/ });
    await recover(rig, { kind: 'import', path });
    const again = await rig.open();
    t.ok((await readFile(again, 'late')).equals(big));
    await rig.close(again);
  },
);

t.test('a disk that went on alone for some days returns after a recovery without it', { skip: longOnly }, async (t) => {
  const rig = await PoolRig.create(t, 2);
  const [first = '', second = ''] = rig.disks(2);
  const write = async (name: string): Promise<void> => {
    const pool = await rig.open();
    await writeFile(pool, name, big);
    await pool.namespace.syncAll();
    await rig.close(pool);
  };
  await write('old');
  await rename(second, `${second}.drawer`);
  for (const day of ['one', 'two', 'three']) await write(day);
  const left = await recordBytes(first);
  await rename(first, `${first}.lost`);
  await rm(rig.folders.state, { recursive: true });
  await rename(`${second}.drawer`, second);
  t.match(await recover(rig, { kind: 'survivor' }), { lostFiles: [] });

  let pool = await rig.open();
  await rename(`${first}.lost`, first);
  await pool.diskSet.probeNow();
  await until('it follows', async () => pool.log.voters().every(({ state }) => state === 'online'));
  await writeFile(pool, 'new', big);
  await pool.index.durable();
  t.equal(pool.log.readOnlyReason, undefined);
  await rig.close(pool);
  pool = await rig.open();
  await search(pool);
  t.ok((await readFile(pool, 'old')).equals(big));
  t.ok((await readFile(pool, 'new')).equals(big));
  await rig.close(pool);
  t.ok((await recordBytes(first)) >= left, 'what it had taken is kept');
});

t.test(
  'disks that were away during a recovery return with shards that had moved since the index was written',
  { skip: longOnly },
  async (t) => {
    const rig = await PoolRig.create(t);
    let pool = await rig.open();
    await writeFile(pool, 'big', big);
    await pool.namespace.syncAll();
    const path = join(rig.root, 'export');
    await exportTo(pool, path);
    // As compaction does.
    const rebuilder = new BlobRebuilder({ ...pool, clock: systemClock });
    for await (const { blobs } of surveyBlobs(pool.index, systemClock)) {
      for (const { location } of blobs) await rebuilder.rebuild(location, [0, 1, 2, 3, 4, 5]);
    }
    await pool.index.durable();
    const { index } = pool;
    await until('the old places are freed', async () => (await index.scan(tableRange(TABLES.free, 1))).length === 0);
    await rig.close(pool);

    const away = rig.disks(3);
    for (const disk of away) await rename(disk, `${disk}.away`);
    t.match(await recover(rig, { kind: 'import', path }), { lostFiles: [], movedShards: 6, waitingBlobs: 2 });
    const definition = await readDefinition(rig.folders, 'p');
    await discardUnknownData({ folders: rig.folders, definition, log: () => undefined, progress: () => undefined });
    for (const disk of away) await rename(`${disk}.away`, disk);
    pool = await rig.open();
    await search(pool);
    t.ok((await readFile(pool, 'big')).equals(big));
    await rig.close(pool);
  },
);

t.test('disks that may have the last changes are lost: on without these', async (t) => {
  const rig = await PoolRig.create(t);
  const written = await run(
    process.execPath,
    [fileURLToPath(new URL('../../daemon/killed-writer.js', import.meta.url)), rig.root],
    {
      mayFail: true,
    },
  );
  t.match(written.stdout, /^large small0 /);
  for (const at of [0, 1, 5]) await rename(join(rig.root, `disk${at}`), join(rig.root, `disk${at}.lost`));
  const before = await rig.open();
  t.match(before.readOnlyReason, /3 disks are offline/);
  await rig.close(before);
  t.match(await recover(rig, { kind: 'survivor' }), { lostFiles: [] });
  const pool = await rig.open();
  t.equal(pool.readOnlyReason, undefined);
  t.equal(await pool.namespace.lookup(1, 'small7'), undefined);
  await rig.close(pool);
});

t.test(
  'a majority of the voters can only be read: on with the disks that can be written',
  { skip: longOnly },
  async (t) => {
    const rig = await PoolRig.create(t);
    let pool = await rig.open();
    await writeFile(pool, 'big', big);
    await rig.close(pool);
    const still = (await votersOf(rig)).slice(0, 3);
    for (const disk of still) await run('mount', ['--bind', disk, disk]);
    try {
      for (const disk of still) await run('mount', ['-o', 'remount,bind,ro', disk]);
      t.match(await recover(rig, { kind: 'survivor' }), { lostFiles: [] });
      pool = await rig.open();
      t.equal(pool.readOnlyReason, undefined);
      t.ok((await readFile(pool, 'big')).equals(big));
      await rig.close(pool);
    } finally {
      for (const disk of still) await run('umount', ['-l', disk]);
    }
    pool = await rig.open();
    await until('the others follow', () =>
      Promise.resolve(pool.log.voters().filter(({ state }) => state === 'online').length === 5),
    );
    t.ok((await readFile(pool, 'big')).equals(big));
    await rig.close(pool);
  },
);

t.test(
  'a recovery that came to nothing leaves nothing that a later one takes for its source',
  { skip: longOnly },
  async (t) => {
    const rig = await PoolRig.create(t);
    await rig.close(await rig.open());
    const away = (await votersOf(rig)).slice(0, 3);
    for (const disk of away) await rename(join(disk, 'quorum'), join(disk, 'away'));
    await t.rejects(recover(rig, { kind: 'survivor' }, before('Creating new voters')), CUT);
    // The others are found, and all is well for a year.
    for (const disk of away) await rename(join(disk, 'away'), join(disk, 'quorum'));
    const pool = await rig.open();
    const path = join(rig.root, 'export');
    await exportTo(pool, path);
    await rig.close(pool);
    await t.rejects(recover(rig, { kind: 'import', path }, before('Restoring rows')), CUT);
    await t.rejects(look(rig), { code: 'EIO', message: /no copy of its source exists/ });
  },
);

t.test(
  'disks come back, and files are written, while a recovery reads its source: these are not given up',
  async (t) => {
    const rig = await PoolRig.create(t);
    await rig.close(await rig.open());
    const away = (await votersOf(rig)).slice(0, 3);
    for (const disk of away) await rename(join(disk, 'quorum'), join(disk, 'away'));
    const definition = await readDefinition(rig.folders, 'p');
    const silent = (): void => undefined;
    const recovery = new PoolRecovery({
      folders: rig.folders,
      definition,
      source: { kind: 'survivor' },
      log: silent,
      progress: silent,
    });
    await recovery.plan();
    for (const disk of away) await rename(join(disk, 'away'), join(disk, 'quorum'));
    let pool = await rig.open();
    await writeFile(pool, 'big', big);
    await rig.close(pool);
    await t.rejects(recovery.carryOut(), { code: 'EBUSY', message: /after its index was read/ });
    pool = await rig.open();
    t.ok((await readFile(pool, 'big')).equals(big));
    await rig.close(pool);
  },
);

t.test('superblocks cannot be written when all else is done: it is begun again', { skip: longOnly }, async (t) => {
  const rig = await PoolRig.create(t);
  await rig.close(await rig.open());
  const superblocks = rig.disks().map((disk) => join(disk, 'ostraka.superblock'));
  const lock = (how: '+i' | '-i'): void => {
    execFileSync('chattr', [how, ...superblocks]);
  };
  try {
    lock('+i');
    lock('-i');
  } catch {
    t.pass('not here', { skip: 'the temporary folder is on a file system that knows no immutable files' });
    return;
  }
  await loseVoters(rig, 3);
  let locked = false;
  const lockLate = (step: string): boolean => {
    if (!locked && step.startsWith('Locating data')) lock('+i');
    locked ||= step.startsWith('Locating data');
    return false;
  };
  try {
    await t.rejects(recover(rig, { kind: 'survivor' }, lockLate), {
      code: 'EIO',
      message: /superblocks of 5 of 5 voters cannot be written/,
    });
    t.ok(locked);
  } finally {
    lock('-i');
  }
  t.equal(await look(rig), 'the copy that the interrupted recovery made');
  await recover(rig, { kind: 'survivor' });
  const pool = await rig.open();
  t.equal(pool.readOnlyReason, undefined);
  await rig.close(pool);
});

t.test(
  'the newest snapshot is copied if it is one of this pool, and there is room for it',
  { skip: process.getuid?.() !== 0 && 'mounting a small file system needs root' },
  async (t) => {
    const rig = await PoolRig.create(t);
    await mkdir(rig.folders.state, { recursive: true });
    await run('mount', ['-t', 'tmpfs', '-o', 'size=32m', 'none', rig.folders.state]);
    t.teardown(() => run('umount', ['-l', rig.folders.state]).then(() => undefined));
    const pool = await rig.open();
    await writeFile(pool, 'small', Buffer.from('small'));
    await pool.jobs.start('snapshot');
    await until('it is taken', async () => pool.jobs.status('snapshot').state === 'done');
    await rig.close(pool);
    await loseVoters(rig, 6);

    // A damaged or crafted disk may hold such files: newer ones, ones of another pool, and truncated ones.
    const folder = must(
      rig
        .disks()
        .map((disk) => join(disk, 'snapshots'))
        .find((path) => existsSync(path)),
      'some disks have it',
    );
    const soon = systemClock.now().seconds + 3600;
    const about = { poolId: 'f'.repeat(32), poolName: 'other', code: '4+2', position: 1, epoch: 2, created: '' };
    const noRows = { scan: () => Promise.resolve([]) };
    await writeFileDurably(
      join(folder, backupName(soon, 1)),
      exportRows(noRows, about, () => Promise.resolve()),
    );
    const endless = join(folder, backupName(soon, 2));
    await writeFileDurably(
      endless,
      exportRows(noRows, { ...about, poolId: (await readDefinition(rig.folders, 'p')).poolId }, () =>
        Promise.resolve(),
      ),
    );
    await truncate(endless, 2 ** 36);

    const definition = await readDefinition(rig.folders, 'p');
    const said: string[] = [];
    const recovery = new PoolRecovery({
      folders: rig.folders,
      definition,
      source: { kind: 'latest' },
      log: (_, message) => said.push(message),
      progress: () => undefined,
    });
    t.match((await recovery.plan()).about, { poolId: definition.poolId });
    t.match(said.join('\n'), /there is extra data after the export[^]*belongs to another pool/);
    await recovery.forget();
    await run('dd', ['if=/dev/zero', `of=${join(rig.folders.state, 'filler')}`, 'bs=4k'], { mayFail: true });
    await t.rejects(recovery.plan(), { code: 'ENOSPC', hint: /--from-index-backup .*snapshots\/INDEX-/ });
  },
);
