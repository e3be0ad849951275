/**
 * Measures scrub, heal and drain on an aged pool of rotating disks. Eight writers have filled the pool three times with
 * large and small files, and half of the files were deleted after each time. Each job meets the shards that the earlier
 * ones have moved.
 */
import { mkdir, readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { must } from '../../src/base/assert.js';
import { TestPool, type Teardown } from '../support/pool.js';
import { markdownTable } from './reports/markdown.js';
import { RotatingDisks } from './subjects/rotating-pool.js';
import { countsSince, ROTATING_MB_PER_SECOND, type DiskCounts } from './subjects/rotating.js';
import { buildClient, measure } from './workloads/client.js';
import { dropKernelCaches } from './workloads/workloads.js';

const GENERATIONS = 3;
const LIMIT_SECONDS = 900;
const SAMPLE_MS = 50;

export interface JobFigures {
  readonly job: string;
  /** The time for the whole job at the rate at which the disks moved all but its first and last 3 %. */
  readonly seconds: number;
  readonly disks: readonly DiskCounts[];
}

export async function age(pool: TestPool, mebibytes: number): Promise<void> {
  const client = await buildClient(pool.root);
  const run = (...args: (string | number)[]) => measure(client, [], LIMIT_SECONDS, args.map(String));
  for (let generation = 0; generation < GENERATIONS; generation++) {
    const folder = pool.at(`g${generation}`);
    await mkdir(folder);
    const write = (name: string, fileMiB: number, share: number) =>
      run('streams', join(folder, name), Math.ceil((mebibytes * share) / fileMiB), fileMiB, 4, '-', 0, 0, 0, 0);
    await Promise.all([write('large', 64, 0.55), write('medium', 3, 0.1), run('create', folder, 0, mebibytes, 0)]);
    for (const name of await readdir(folder)) {
      if (/[13579]$/.test(name)) await rm(join(folder, name));
    }
  }
}

const moved = (disks: readonly DiskCounts[]): number =>
  disks.reduce((sum, disk) => sum + disk.readBytes + disk.writtenBytes, 0);

/** Leaves out the start of the commands and their final checks, which take as long for a full disk. */
export async function watched(disks: RotatingDisks, job: string, work: () => Promise<void>): Promise<JobFigures> {
  const before = await disks.counts();
  const startBytes = await disks.movedBytes();
  const samples: { ms: number; bytes: number }[] = [];
  const sample = async (): Promise<void> =>
    void samples.push({ bytes: (await disks.movedBytes()) - startBytes, ms: performance.now() });
  const timer = setInterval(() => void sample(), SAMPLE_MS);
  await work().finally(() => clearInterval(timer));
  await sample();
  const total = must(samples.at(-1), 'one was taken').bytes;
  const reached = (share: number) =>
    must(
      samples.find(({ bytes }) => bytes >= share * total),
      'the last one has all',
    );
  const first = reached(0.03);
  const last = reached(0.97);
  const seconds = ((last.ms - first.ms) / 1000) * (total / (last.bytes - first.bytes));
  return { job, seconds, disks: countsSince(before, await disks.counts()) };
}

/** @param mebibytes about the data that the pool holds in the end */
export async function measureAgedPool(t: Teardown, mebibytes: number, program?: string): Promise<JobFigures[]> {
  const disks = new RotatingDisks(t);
  const pool = await TestPool.create(t, {
    disks: 9,
    raw: true,
    prepare: disks.attach,
    ...(program !== undefined && { program }),
  });
  const spare = (i: number): string => must(pool.disks[i], 'there are nine');
  const ostraka = (...args: string[]) => pool.ostraka(args, { limitMs: LIMIT_SECONDS * 1000 });
  await ostraka('init', pool.name, ...pool.disks.slice(0, 6).flatMap((disk) => ['--disk', disk]));
  await pool.mount();
  await age(pool, mebibytes);
  const figures: JobFigures[] = [];
  const job = async (name: string, lost: number | undefined, ...commands: string[][]): Promise<void> => {
    await pool.unmount();
    if (lost !== undefined) await pool.unmountDisk(lost);
    await dropKernelCaches();
    await pool.mount();
    const work = async (): Promise<void> => {
      for (const command of commands) await ostraka(...command);
    };
    figures.push(await watched(disks, name, work));
  };
  const heal = ['heal', pool.name, '--watch'];
  await job('scrub', undefined, ['scrub', pool.name, '--watch']);
  await job('heal', 0, ['disk', 'replace', pool.name, '1', spare(6), '--force'], heal);
  await ostraka('disk', 'add', pool.name, spare(7));
  await job('drain', undefined, ['disk', 'drain', pool.name, '2', '--watch']);
  await ostraka('disk', 'remove', pool.name, '2');
  await job('heal again', 2, ['disk', 'replace', pool.name, '3', spare(8), '--force'], heal);
  await pool.unmount();
  return figures;
}

/** A job's rate is that of the disk that writes most, or for a scrub of the disk that reads most. */
export function agedPoolTable(figures: readonly JobFigures[]): string {
  return markdownTable(
    [
      'job',
      'MB on one disk',
      'MB/s',
      "× a disk's rate",
      'MB for a seek, reading',
      'MB for a seek, writing',
      'most flushes',
    ],
    figures.map(({ job, seconds, disks }) => {
      const most = (field: keyof DiskCounts): number => Math.max(...disks.map((disk) => disk[field]));
      const perSeek = (field: 'readBytes' | 'writtenBytes'): string => {
        const busy = disks.filter((disk) => disk[field] > moved([disk]) / 2 && disk[field] > moved(disks) / 100);
        return busy.length === 0
          ? '–'
          : (moved(busy) / 1e6 / busy.reduce((sum, { seeks }) => sum + seeks, 0)).toFixed(1);
      };
      const megabytes = most(job === 'scrub' ? 'readBytes' : 'writtenBytes') / 1e6;
      const rate = megabytes / seconds;
      const rates = [megabytes.toFixed(0), rate.toFixed(0), (rate / ROTATING_MB_PER_SECOND).toFixed(2)];
      return [job, ...rates, perSeek('readBytes'), perSeek('writtenBytes'), String(most('flushes'))];
    }),
  );
}
