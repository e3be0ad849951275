/** What a mounted pool does about its disks without a command, and what it says about that. */
import { randomBytes } from 'node:crypto';
import { mkdir, open, readdir, readFile, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import type { DoctorReport, DoctorCheck } from '../../../src/admin/doctor/report.js';
import { must } from '../../../src/base/assert.js';
import { MiB } from '../../../src/base/limits.js';
import type { StatusReport } from '../../../src/admin/monitoring/api/status-report.js';
import { TestPool, until } from '../../support/pool.js';

const WAIT_MS = 120_000;
const content = randomBytes(6 * MiB);

const status = async (pool: TestPool): Promise<StatusReport> =>
  (await pool.json(['status', pool.name])) as StatusReport;
const diskOf = (pool: TestPool, number: number): string => must(pool.disks[number - 1], 'the pool has the disk');

async function pull(pool: TestPool, number: number): Promise<void> {
  await rename(diskOf(pool, number), `${diskOf(pool, number)}.away`);
}

async function rebuildPoint(pool: TestPool): Promise<DoctorCheck | undefined> {
  const { stdout } = await pool.ostraka(['doctor', pool.name, '--json'], { mayFail: true });
  return (JSON.parse(stdout) as DoctorReport).points.find(({ id }) => id === 'rebuild');
}

async function backupsOn(disk: string): Promise<string[]> {
  return readdir(join(disk, 'snapshots')).catch(() => []);
}

/** Damages the start of every shard of `content` on a disk. */
async function damage(disk: string): Promise<void> {
  for (const name of await readdir(join(disk, 'segments'))) {
    const segment = await open(join(disk, 'segments', name), 'r+');
    await segment.write(randomBytes(MiB), 0, MiB, 64 * 1024).finally(() => segment.close());
  }
}

await t.test('a dead disk is rebuilt and taken back, and a planned outage is left alone', async (t) => {
  const pool = await TestPool.create(t, { disks: 5, initArguments: ['--code', '2+1'] });
  await pool.mount();
  for (let file = 0; file < 8; file++) await writeFile(pool.at(`file-${file}`), content);
  await pool.ostraka(['sync', pool.name]);
  t.match(await rebuildPoint(pool), { state: 'covered', message: /dead for 1 h\.$/ });
  const findHolder = async (): Promise<number | undefined> =>
    (await status(pool)).disks.find(({ voter, shards }) => voter && (shards ?? 0) > 0)?.number;
  await until('the shards are counted', async () => (await findHolder()) !== undefined, WAIT_MS);
  const holder = must(await findHolder(), 'a voter has shards');
  const reportOf = async (): Promise<StatusReport['disks'][number] | undefined> =>
    (await status(pool)).disks[holder - 1];
  const hasEvent = async (kind: string): Promise<boolean> =>
    (await pool.ostraka(['events', pool.name, '--json'])).stdout.includes(`"${kind}"`);

  const { stderr } = await pool.ostraka(['disk', 'offline', pool.name, String(holder)]);
  t.match(stderr, 'no redundancy is left', 'the stored files count, although new ones get all their shards');
  await pool.ostraka(['settings', pool.name, 'rebuild-after=1s']);
  const rounds = async (): Promise<string> =>
    (await pool.ostraka(['tasks', pool.name, '--json'])).stdout.replace(/.*"dead-disks"([^}]*).*/s, '$1');
  for (let round = 0; round < 2; round++) {
    const before = await rounds();
    await until('the daemon has looked at the disks', async () => (await rounds()) !== before, WAIT_MS);
  }
  t.match(await reportOf(), { taken_offline: true, voter: true, rebuild: undefined });
  await pool.ostraka(['settings', pool.name, 'rebuild-after=90 minutes']);
  await pool.ostraka(['disk', 'online', pool.name, String(holder), '--watch']);

  await pull(pool, holder);
  await until('the loss is an event', () => hasEvent('disk-offline'), WAIT_MS);
  const waiting = await status(pool);
  t.match(waiting, { health: 'degraded', disks_may_fail: 0 });
  t.match(waiting.messages.join(), /Unless it returns within 1 h \d+ min, its shards are rebuilt/);
  t.match(waiting.disks[holder - 1]?.rebuild, { state: 'waiting', due_at: Number });

  await pool.ostraka(['settings', pool.name, 'rebuild-after=1s']);
  await until('the pool survives another loss', async () => (await status(pool)).disks_may_fail === 1, WAIT_MS);
  t.match(await reportOf(), { state: 'offline', voter: false, shards: 0, rebuild: { state: 'rebuilt' } });
  t.same(
    (await status(pool)).problems.map(({ code }) => code),
    ['disk-offline'],
  );
  await until('the rebuild is an event', () => hasEvent('disk-rebuilt'), WAIT_MS);
  await pool.unmount();
  await pool.mount('-o', 'ro');
  t.match(await reportOf(), { rebuild: { state: 'rebuilt' } });

  await pool.remount();
  await rename(`${diskOf(pool, holder)}.away`, diskOf(pool, holder));
  await until('the pool is healthy', async () => (await status(pool)).health === 'good', WAIT_MS);
  await until(
    'the old shards are freed',
    async () => (await readdir(join(diskOf(pool, holder), 'segments'))).length === 0,
    WAIT_MS,
  );
});

await t.test('the loss of a zone is judged by the shards in it', async (t) => {
  const pool = await TestPool.create(t, { disks: 6, raw: true });
  await pool.init([
    '--code',
    '2+1',
    ...pool.disks.flatMap((disk, at) => ['--zone', `${disk}=${'abc'.charAt(at % 3)}`]),
  ]);
  await pool.mount();
  await writeFile(pool.at('file'), content);
  await pool.ostraka(['sync', pool.name]);
  await pull(pool, 1);
  await pull(pool, 4);
  const report = await status(pool);
  t.match(report, { health: 'degraded', disks: [{ rebuild: { state: 'waiting', reason: /in too few zones/ } }] });
  t.match(await rebuildPoint(pool), { state: 'open' });
});

await t.test('a brief mount writes the index backup that is due, and so does index place', async (t) => {
  const pool = await TestPool.create(t, { disks: 4, initArguments: ['--code', '2+1'] });
  await pool.mount();
  await pool.remount();
  t.same(await backupsOn(diskOf(pool, 4)), [], 'an empty pool needs none');
  await writeFile(pool.at('file'), content);
  await pool.remount();
  t.equal((await backupsOn(diskOf(pool, 4))).length, 1);
  await pool.remount();
  t.equal((await backupsOn(diskOf(pool, 4))).length, 1, 'the next is not due');
  await pool.ostraka(['index', 'place', pool.name, '--disks', 'all']);
  t.equal((await backupsOn(diskOf(pool, 4))).length, 2);
});

await t.test('the health reports an index backup that is due and cannot be written', async (t) => {
  const pool = await TestPool.create(t, { disks: 3 });
  for (const disk of pool.disks) await writeFile(join(disk, 'snapshots'), '');
  await pool.mount();
  await writeFile(pool.at('file'), 'text');
  await pool.remount();
  await until(
    'it is a problem',
    async () => (await status(pool)).problems.some(({ message }) => message.includes('periodic index backup')),
    WAIT_MS,
  );
});

await t.test('errors count until they are cleared, and a failed disk is drained from another path', async (t) => {
  const pool = await TestPool.create(t, { disks: 3 });
  const first = diskOf(pool, 1);
  await pool.mount();
  await writeFile(pool.at('file'), content);
  await pool.unmount();
  await damage(diskOf(pool, 2));
  await pull(pool, 1);
  await mkdir(first);
  await pool.mount();
  await pool.ostraka(['disk', 'replace', pool.name, '1', first, '--watch'], { mayFail: true });
  await t.rejects(readFile(pool.at('file')), { code: 'EIO' });

  t.match(await pool.ostraka(['disk', 'drain', pool.name, pool.root], { mayFail: true }), { stderr: /has no disk/ });
  await pool.ostraka(['disk', 'drain', pool.name, `${first}.away`, '--watch']);
  t.ok((await readFile(pool.at('file'))).equals(content));
  await until('all is repaired', async () => (await status(pool)).endangered_blobs === 0, WAIT_MS);
  const errorsOf = async (): Promise<number | undefined> => (await status(pool)).disks[1]?.errors;
  const errors = await errorsOf();
  t.not(errors, 0);
  await pool.remount();
  t.match((await status(pool)).disks[0], { path: `${first}.away`, present: true });
  t.equal(await errorsOf(), errors);

  await pool.ostraka(['disk', 'clear', pool.name, '3']);
  t.equal(await errorsOf(), errors);
  t.match(await pool.json(['disk', 'clear', pool.name]), {
    disks: [{ number: 1 }, { number: 2, cleared_errors: errors }],
  });
  await pool.kill9();
  await pool.mount();
  t.equal(await errorsOf(), 0);
});
