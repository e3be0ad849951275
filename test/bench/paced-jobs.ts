/**
 * Measures how scrub and drain share an aged pool of rotating disks with its users: each job alone, beside a light
 * reader, and beside readers that never pause. The readers fetch random blocks of 4 KiB from the large files, and
 * bypass the kernel's cache.
 */
import { constants } from 'node:fs';
import { open, readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { must } from '../../src/base/assert.js';
import { seededRandom } from '../../src/base/async/clock.js';
import { MiB } from '../../src/base/limits.js';
import { sleep, TestPool, type Teardown } from '../support/pool.js';
import { age, watched } from './aged-pool.js';
import { markdownTable } from './reports/markdown.js';
import { RotatingDisks } from './subjects/rotating-pool.js';
import { percentile } from './workloads/user.js';
import { dropKernelCaches } from './workloads/workloads.js';

const BLOCK_BYTES = 4096;
const LARGE_BYTES = 64 * MiB;
const LIMIT_MS = 900_000;
/** A job beside heavy readers would take too long, so it is measured for this time and then cancelled. */
const WINDOW_MS = 10_000;

interface Users {
  readonly name: string;
  readonly readers: number;
  readonly pauseMs: number;
}

const NOBODY: Users = { name: 'nobody', readers: 0, pauseMs: 0 };
const LIGHT: Users = { name: 'light', readers: 1, pauseMs: 100 };
const HEAVY: Users = { name: 'heavy', readers: 4, pauseMs: 0 };

export interface PacedFigures {
  readonly job: string;
  readonly users: string;
  /** The rate on one disk. */
  readonly jobMBps: number | undefined;
  readonly readsPerSecond: number;
  readonly medianMs: number;
  readonly p99Ms: number;
}

async function largeFiles(pool: TestPool): Promise<string[]> {
  const found: string[] = [];
  for (const name of await readdir(pool.mountpoint, { recursive: true })) {
    const path = join(pool.mountpoint, name);
    if (name.includes('large') && (await stat(path)).size === LARGE_BYTES) found.push(path);
  }
  return found;
}

/** Runs `work` beside the users, and measures their reads during the part of it that follows its call of `begin`. */
async function beside(
  files: readonly string[],
  users: Users,
  work: (begin: () => void) => Promise<number | undefined>,
): Promise<Omit<PacedFigures, 'job'>> {
  const handles = await Promise.all(files.map((path) => open(path, constants.O_RDONLY | constants.O_DIRECT)));
  let latencies: number[] = [];
  let beganMs = performance.now();
  let ended = false;
  const reader = async (_: unknown, seed: number): Promise<void> => {
    const random = seededRandom(seed + 1);
    const block = Buffer.alloc(BLOCK_BYTES);
    while (!ended) {
      const handle = must(handles[random.below(handles.length)], 'there are large files');
      const askedMs = performance.now();
      await handle.read(block, 0, BLOCK_BYTES, random.below(LARGE_BYTES / BLOCK_BYTES) * BLOCK_BYTES);
      latencies.push(performance.now() - askedMs);
      if (users.pauseMs > 0) await sleep(users.pauseMs);
    }
  };
  const begin = (): void => {
    latencies = [];
    beganMs = performance.now();
  };
  const reading = Promise.all(Array.from({ length: users.readers }, reader));
  const jobMBps = await work(begin).finally(() => (ended = true));
  const readsPerSecond = (1000 * latencies.length) / (performance.now() - beganMs);
  await reading;
  for (const handle of handles) await handle.close();
  return {
    users: users.name,
    jobMBps,
    readsPerSecond,
    medianMs: percentile(latencies, 0.5),
    p99Ms: percentile(latencies, 0.99),
  };
}

/** @param mebibytes about the data that the pool holds */
export async function measurePacedJobs(t: Teardown, mebibytes: number, program?: string): Promise<PacedFigures[]> {
  const disks = new RotatingDisks(t);
  const pool = await TestPool.create(t, {
    disks: 7,
    raw: true,
    prepare: disks.attach,
    ...(program !== undefined && { program }),
  });
  const ostraka = (...args: string[]) => pool.ostraka(args, { limitMs: LIMIT_MS });
  await ostraka('init', pool.name, ...pool.disks.slice(0, 6).flatMap((disk) => ['--disk', disk]));
  await pool.mount();
  await age(pool, mebibytes);
  await ostraka('disk', 'add', pool.name, must(pool.disks[6], 'there are seven'));
  // The first scrub would share the disks with the work that the ageing has left.
  await ostraka('scrub', pool.name, '--watch');
  const files = await largeFiles(pool);
  const figures: PacedFigures[] = [];
  const measure = async (job: string, users: Users, work: Parameters<typeof beside>[2]): Promise<void> => {
    await pool.unmount();
    await dropKernelCaches();
    await pool.mount();
    figures.push({ job, ...(await beside(files, users, work)) });
  };
  const doneBytes = async (kind: string): Promise<number> => {
    const { jobs } = (await pool.json(['status', pool.name])) as { jobs: { kind: string; done_bytes: number }[] };
    return must(
      jobs.find((job) => job.kind === kind),
      'the status lists each job',
    ).done_bytes;
  };
  // Each drain fills the disk that the one before it has emptied.
  let drained = 0;
  for (const kind of ['scrub', 'drain']) {
    for (const users of [NOBODY, LIGHT, HEAVY]) {
      if (kind !== 'scrub') drained++;
      const command = kind === 'scrub' ? ['scrub', pool.name] : ['disk', 'drain', pool.name, String(drained)];
      const whole = async (): Promise<number> => {
        const { seconds, disks: counts } = await watched(
          disks,
          kind,
          async () => void (await ostraka(...command, '--watch')),
        );
        return (
          Math.max(...counts.map((disk) => (kind === 'scrub' ? disk.readBytes : disk.writtenBytes))) / 1e6 / seconds
        );
      };
      const part = async (begin: () => void): Promise<number> => {
        await ostraka(...command);
        const before = await doneBytes(kind);
        const fromMs = performance.now();
        begin();
        await sleep(WINDOW_MS);
        const bytes = ((await doneBytes(kind)) - before) / (kind === 'scrub' ? 6 : 1);
        return bytes / 1000 / (performance.now() - fromMs);
      };
      await measure(kind, users, users === HEAVY ? part : whole);
      await ostraka(...command, '--cancel');
    }
  }
  for (const users of [LIGHT, HEAVY]) await measure('none', users, () => sleep(WINDOW_MS).then(() => undefined));
  await pool.unmount();
  return figures;
}

export function pacedJobsTable(figures: readonly PacedFigures[]): string {
  const shown = (value: number | undefined, digits = 0): string =>
    value === undefined || Number.isNaN(value) ? '–' : value.toFixed(digits);
  return markdownTable(
    ['job', 'users', 'MB/s', '× alone', 'reads/s', 'median, ms', 'p99, ms'],
    figures.map(({ job, users, jobMBps, readsPerSecond, medianMs, p99Ms }) => {
      const alone = figures.find((other) => other.job === job && other.users === NOBODY.name)?.jobMBps;
      const ratio = jobMBps === undefined || alone === undefined ? undefined : jobMBps / alone;
      return [job, users, shown(jobMBps), shown(ratio, 2), shown(readsPerSecond), shown(medianMs), shown(p99Ms)];
    }),
  );
}
