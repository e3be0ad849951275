/**
 * Deduplicates real trees with the command, and checks its options and what the status, the events and the audit log
 * show.
 */
import { randomBytes } from 'node:crypto';
import { mkdir, readFile, rename, rm, statfs, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { MiB } from '../../src/base/limits.js';
import { packageRoot } from '../../src/base/package-root.js';
import type { StatusReport } from '../../src/admin/monitoring/api/status-report.js';
import { TestPool, until } from '../support/pool.js';
import { run } from '../support/run.js';
import { bySoak, byTier, longOnly } from '../support/tier.js';
import { describeTree, differences } from '../support/tree.js';

const COPIES = ['a', 'b', 'c', 'd', 'e'];
const PACKAGES = byTier(['preact'], ['preact', 'typescript']);

type Result = Record<'read_bytes' | 'freed_bytes' | 'saved_bytes', number>;

const dedup = async (pool: TestPool, ...more: string[]): Promise<Result> =>
  ((await pool.json(['dedup', pool.name, ...more])) as { job: { result: Result } }).job.result;
const statusOf = async (pool: TestPool): Promise<StatusReport> =>
  (await pool.json(['status', pool.name])) as StatusReport;
const isNear = (found: number, wanted: number): boolean => Math.abs(found - wanted) < wanted / 10;

async function printed(pool: TestPool, verb: string, ...more: string[]): Promise<string> {
  return (await pool.ostraka([verb, pool.name, ...more])).stdout;
}

async function refusal(pool: TestPool, ...more: string[]): Promise<string> {
  const { code, stderr } = await pool.ostraka(['dedup', pool.name, ...more], { mayFail: true });
  return code === 0 ? '' : stderr;
}

async function usedBytes(path: string): Promise<number> {
  const { blocks, bfree, bsize } = await statfs(path);
  return (blocks - bfree) * bsize;
}

/** Returns the space of all files on the disks, without their fixed reserves. */
async function diskBytes(pool: TestPool): Promise<number> {
  return Number(
    /(\d+)\ttotal/.exec((await run('du', ['-sc', '-B1', '--exclude=*.reserve', ...pool.disks])).stdout)?.[1],
  );
}

async function writeTwice(pool: TestPool, directory: string): Promise<void> {
  const content = randomBytes(2 * MiB);
  await mkdir(pool.at(directory));
  for (const name of ['one', 'two']) await writeFile(pool.at(directory, name), content);
}

// The rounds for the first, the middle and the last copy together lose each disk once.
for (const kept of byTier(['c'], bySoak(['a', 'c', 'e'], COPIES))) {
  void t.test(`five copies take the space of one, and copy ${kept} outlives the others and two disks`, async (t) => {
    const pool = await TestPool.create(t, { encrypt: true, loopBytes: 512 * MiB });
    const sources = [process.execPath, ...PACKAGES.map((name) => join(packageRoot, 'node_modules', name))];
    const treeBytes = Number(/(\d+)\ttotal/.exec((await run('du', ['-sbc', ...sources])).stdout)?.[1]);
    // One copy takes at least this much with a 4+2 code.
    const one = { df: treeBytes, disks: 1.5 * treeBytes };
    const copy = async (name: string): Promise<void> => {
      await mkdir(pool.at(name));
      await run('cp', ['-a', '--reflink=never', ...sources, pool.at(name)]);
    };
    await pool.mount();
    // Right after a mount, df may count the reserves of the disks as used. A run refreshes it.
    await dedup(pool, '--watch');
    const empty = await usedBytes(pool.mountpoint);
    const df = async (): Promise<number> => (await usedBytes(pool.mountpoint)) - empty;
    for (const name of COPIES) await copy(name);
    const times = async (): Promise<string> =>
      (await run('find', [...COPIES.map((name) => pool.at(name)), '-printf', '%i %T@ %C@\n'])).stdout;
    const tree = await describeTree(pool.at(kept));
    const timesBefore = await times();

    const predicted = await dedup(pool, '--dry-run');
    const five = await df();
    t.ok(five > 4.5 * one.df, 'the dry run frees nothing');
    const { freed_bytes: freed, saved_bytes: saved } = await dedup(pool, '--watch');
    const fall = five - (await df());
    t.ok(isNear(predicted.freed_bytes, freed), `${predicted.freed_bytes} were predicted, and ${freed} freed`);
    t.ok(isNear(fall, freed), `df fell by ${fall}`);
    t.ok(isNear(saved, freed), `${saved} are saved`);

    // The small files have passed through the voters' logs, which are trimmed once the pool is idle.
    await until('df shows little more than one copy', async () => (await df()) <= 1.3 * one.df, 120_000);
    // The unmount releases the space that the open segment files have allocated ahead.
    await pool.unmount();
    const disks = await diskBytes(pool);
    t.ok(disks <= 1.3 * one.disks, `the disks hold ${disks} for five, and ${one.disks} for one`);
    await pool.mount();
    t.equal(await times(), timesBefore);
    t.match(await statusOf(pool), { health: 'good', dedup: { enabled: false, saved_bytes: saved } });
    t.match(await readFile(pool.at('.ostraka', 'stats'), 'utf8'), `dedup_saved_bytes ${saved}\n`);
    for (const name of COPIES) {
      if (name !== kept) await rm(pool.at(name), { recursive: true });
    }
    // A run also frees the space of what was deleted.
    await dedup(pool, '--watch');
    t.match(await printed(pool, 'status'), /dedup +off; shared data saves/);
    t.notMatch(await printed(pool, 'check', '--data'), /warning/);
    await pool.unmount();
    for (const disk of [0, 1]) await pool.unmountDisk(COPIES.indexOf(kept) + disk);
    await pool.mount();
    t.same(differences(tree, await describeTree(pool.at(kept))), []);
  });
}

void t.test(
  '--path takes the usual spellings, on a mounted, a closed and a served pool',
  { skip: longOnly },
  async (t) => {
    const pool = await TestPool.create(t);
    await pool.mount();
    t.match(await printed(pool, 'dedup', '--status'), 'never been deduplicated');
    t.notMatch(await printed(pool, 'status'), 'dedup');
    for (const name of ['été 1', 'closed', 'served']) await writeTwice(pool, name);
    await pool.ostraka(['snapshot', 'create', pool.name, 'old']);
    for (const path of ['été 1', '/été 1/', `${pool.at('été 1')}/`]) {
      t.match(await printed(pool, 'dedup', '--dry-run', '--path', path), 'would free 2.0 MiB', path);
    }
    t.match(await printed(pool, 'dedup', '--dry-run', '--path', pool.mountpoint), 'would free 6.0 MiB');
    t.match(
      (await pool.ostraka(['dedup', pool.name, '--watch', '--path', '.'], { cwd: pool.at('été 1') })).stdout,
      'freed 2.0 MiB',
    );
    t.match(await refusal(pool, '--path', '/gone'), 'no such directory');
    t.match(await refusal(pool, '--path', ''), 'the path is empty');
    t.match(await refusal(pool, '--path', '/closed/one'), 'is not a directory');
    t.match(await refusal(pool, '--path', pool.at('.ostraka/snapshots/old')), 'not part of the present files');
    t.match(await refusal(pool, '--resume', '--dry-run'), 'cannot be used with');
    await pool.unmount();
    t.match(await printed(pool, 'dedup', '--path', '/closed'), 'freed 2.0 MiB');
    await pool.ostraka(['serve', pool.name]);
    t.match(await dedup(pool, '--watch'), { freed_bytes: 2 * MiB, saved_bytes: 6 * MiB });
    t.match(await printed(pool, 'dedup', '--watch'), 'no new data');
    t.match(await printed(pool, 'dedup', '--status'), /FREED[^]*dry run: would free 6/);
  },
);

void t.test(
  'a run that is cancelled, unfinished or automatic leaves health and events alone',
  { skip: longOnly },
  async (t) => {
    const pool = await TestPool.create(t);
    await pool.mount();
    await writeTwice(pool, 'first');
    t.match(await printed(pool, 'dedup', '--rate', '1K'), '--status --watch');
    t.match(await refusal(pool, '--dry-run'), 'in progress');
    await printed(pool, 'dedup', '--pause');
    await until('the run pauses', async () => /dedup .*paused/.test(await printed(pool, 'status')));
    t.match(await printed(pool, 'dedup', '--cancel'), 'was cancelled');
    t.match(await refusal(pool, '--resume'), 'no dedup is running');

    await writeTwice(pool, 'second');
    await pool.unmount();
    const [disk = ''] = pool.disks;
    await rename(disk, `${disk}.away`);
    t.match(await refusal(pool), 'missing disks');
    await rename(`${disk}.away`, disk);
    await pool.mount();
    await until('the pool is healthy', async () => (await statusOf(pool)).health === 'good');
    t.match(await printed(pool, 'status'), 'the last run failed');

    await printed(pool, 'settings', 'dedup=on');
    const audited = await printed(pool, 'audit');
    await until('the setting takes effect', async () => (await statusOf(pool)).dedup?.saved_bytes === 4 * MiB, 180_000);
    t.equal(await printed(pool, 'audit'), audited);
    await pool.unmount();
    t.notMatch(await printed(pool, 'events'), 'The dedup');
  },
);
