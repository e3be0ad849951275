/**
 * Puts the model of a rotating disk (rotating-disk.cc) between an image and its loop device, and reads what the model
 * has counted.
 */
import { access, mkdtemp, readdir, writeFile } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { packageRoot } from '../../../src/base/package-root.js';
import { leaveNothing } from '../../support/janitor.js';
import { run } from '../../support/run.js';
import { markdownTable } from '../reports/markdown.js';

/** The rate at which the model transfers. */
export const ROTATING_MB_PER_SECOND = 180;
const MODEL_SUFFIX = '.model';

/** What one disk has done. Unlike a rate, this hardly varies with the machine's load. */
export interface DiskCounts {
  readonly seeks: number;
  readonly flushes: number;
  readonly readBytes: number;
  readonly writtenBytes: number;
  /** The time that the disk has needed for all of it. */
  readonly busySeconds: number;
}

/**
 * Creates a directory in memory for the images of models, which is removed when this process exits. It has huge pages
 * if the kernel offers them. Allocating small ones would take the models as much processor time as the subject needs.
 */
export async function createImageFolder(): Promise<string> {
  const mountPoint = await mkdtemp('/dev/shm/ostraka-bench-images-');
  leaveNothing(mountPoint);
  await run('mount', ['-t', 'tmpfs', '-o', 'huge=always,size=75%,mode=700', 'tmpfs', mountPoint], { mayFail: true });
  // Callers remove their directory, which therefore cannot be the mount point.
  return mkdtemp(join(mountPoint, 'ostraka-bench-images-'));
}

/** Starts the model of an image, and returns the file on which it is mounted. Unmounting that ends it. */
export async function startModel(image: string): Promise<string> {
  const folder = dirname(image);
  const program = join(folder, 'rotating-disk');
  await access(program).catch(async () => {
    const library = (await run('pkg-config', ['--cflags', '--libs', 'fuse3'])).stdout.trim().split(/\s+/);
    const source = join(packageRoot, 'test/bench/subjects/rotating-disk.cc');
    await run('g++', ['-std=c++17', '-O2', '-Wall', '-Werror', '-o', program, source, ...library]);
  });
  const file = image + MODEL_SUFFIX;
  await writeFile(file, '');
  // The janitor finds the process by this variable.
  await run(program, [image, file], { env: { ...process.env, OSTRAKA_BENCH_IMAGES: folder } });
  return file;
}

/**
 * Makes the kernel treat a loop device as it treats a rotating disk, or as before. The setting outlives the device's
 * file.
 */
export async function setRotational(device: string, rotational: boolean): Promise<void> {
  const queue = `/sys/block/${basename(device)}/queue`;
  await writeFile(`${queue}/rotational`, rotational ? '1' : '0');
  await writeFile(`${queue}/scheduler`, rotational ? 'mq-deadline' : 'none');
}

/** Returns the counts of the models whose images lie in a folder, in the order of their names. */
export async function countsIn(folder: string): Promise<DiskCounts[]> {
  const models = (await readdir(folder).catch(() => [])).filter((name) => name.endsWith(MODEL_SUFFIX)).sort();
  const read = (name: string) =>
    run('getfattr', ['--only-values', '--absolute-names', '-n', 'user.counts', join(folder, name)]);
  return (await Promise.all(models.map(read))).map(({ stdout }) => JSON.parse(stdout) as DiskCounts);
}

/** Returns what each disk has done between two readings. */
export function countsSince(before: readonly DiskCounts[], after: readonly DiskCounts[]): DiskCounts[] {
  return after.map((now, disk) => {
    const since = (field: keyof DiskCounts): number => now[field] - (before[disk]?.[field] ?? 0);
    return {
      seeks: since('seeks'),
      flushes: since('flushes'),
      readBytes: since('readBytes'),
      writtenBytes: since('writtenBytes'),
      busySeconds: since('busySeconds'),
    };
  });
}

/** A row has the mean of its disks, which may be those of several rounds. */
export function countsTable(rows: readonly (readonly [label: string, disks: readonly DiskCounts[]])[]): string {
  return markdownTable(
    ['each disk', 'seeks', 'flushes', 'MB read', 'MB written', 'busy, s'],
    rows.map(([label, disks]) => {
      const mean = (field: keyof DiskCounts): number =>
        disks.reduce((sum, disk) => sum + disk[field], 0) / disks.length;
      const whole = [mean('seeks'), mean('flushes'), mean('readBytes') / 1e6, mean('writtenBytes') / 1e6];
      return [label, ...whole.map((value) => value.toFixed(0)), mean('busySeconds').toFixed(2)];
    }),
  );
}
