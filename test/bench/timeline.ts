/**
 * `npm run bench -- timeline` copies large files onto models of rotating disks, and draws what the writer, the
 * processors and each disk do meanwhile.
 */
import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { mkdtemp, open, readdir, readFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Command } from 'commander';
import { GiB, MiB } from '../../src/base/limits.js';
import { Janitor } from '../support/janitor.js';
import { makeSubject } from './subjects/all.js';
import { createImageFolder } from './subjects/rotating.js';

const COLUMNS = 100;
const SAMPLE_MS = 10;
const LEGEND = `writer: w in write(2), s in fsync(2), c in open(2) or close(2)
processors: how many are busy
disks: # busy, | the end of a flush, . idle`;

const options = new Command('npm run bench -- timeline')
  .option('--subject <NAME>', 'a subject of "npm run bench -- mount"', 'ostraka')
  .option('--files <N>', 'the files that each writer writes and syncs', '8')
  .option('--mebibytes <N>', 'the size of each', '128')
  .option('--writers <N>', 'the writers, of which the first is drawn', '1')
  .option('--from <MS>', 'where the drawing begins', '1000')
  .option('--step <MS>', 'the time of one column', '10')
  .parse()
  .opts<Record<'subject' | 'files' | 'mebibytes' | 'writers' | 'from' | 'step', string>>();

/** A period in seconds of the monotonic clock, and the character that stands for it. */
interface Period {
  readonly mark: string;
  readonly start: number;
  readonly end: number;
}

const now = (): number => Number(process.hrtime.bigint()) / 1e9;
const content = randomBytes(MiB);

async function writeFiles(prefix: string): Promise<Period[]> {
  const periods: Period[] = [];
  const timed = async <T>(mark: string, call: () => Promise<T>): Promise<T> => {
    const start = now();
    const result = await call();
    periods.push({ mark, start, end: now() });
    return result;
  };
  for (let number = 0; number < Number(options.files); number++) {
    const file = await timed('c', () => open(`${prefix}-${number}`, 'w'));
    for (let at = 0; at < Number(options.mebibytes); at++) await timed('w', () => file.write(content));
    await timed('s', () => file.sync());
    await timed('c', () => file.close());
  }
  return periods;
}

/** Returns the seconds for which the processors have not been idle. */
function busySeconds(): number {
  const [, ...ticks] = readFileSync('/proc/stat', 'utf8').split(/\s+/, 8).map(Number);
  const [user = 0, nice = 0, system = 0, , , interrupts = 0, softInterrupts = 0] = ticks;
  return (user + nice + system + interrupts + softInterrupts) / 100;
}

/** Samples the processors until the returned function is called. */
function watchProcessors(): () => Period[] {
  const periods: Period[] = [];
  let start = now();
  let busyBefore = busySeconds();
  const timer = setInterval(() => {
    const end = now();
    const busy = busySeconds();
    const count = Math.round((busy - busyBefore) / (end - start));
    periods.push({ mark: String(Math.min(9, count)), start, end });
    start = end;
    busyBefore = busy;
  }, SAMPLE_MS);
  return () => {
    clearInterval(timer);
    return periods;
  };
}

async function readTrace(path: string): Promise<Period[]> {
  const lines = (await readFile(path, 'utf8')).trim().split('\n');
  return lines.map((line) => {
    const [kind, start, end] = line.split(' ');
    return { mark: kind === 'flush' ? '|' : '#', start: Number(start), end: Number(end) };
  });
}

/** Each column shows the end of a flush if it has one, and otherwise what happens in its middle. */
function draw(name: string, periods: readonly Period[], from: number): string {
  const step = Number(options.step) / 1000;
  const columns = Array.from({ length: COLUMNS }, (_, column) => {
    const left = from + column * step;
    const middle = left + step / 2;
    const flush = periods.find(({ mark, end }) => mark === '|' && end >= left && end < left + step);
    const period = flush ?? periods.find(({ start, end }) => start <= middle && middle < end);
    return period?.mark ?? '.';
  });
  return `${name.padEnd(11)}${columns.join('')}`;
}

process.env.ROTATING_TRACE = '1';
const images = await createImageFolder();
const root = await mkdtemp(join(tmpdir(), 'ostraka-bench-'));
const janitor = new Janitor();
janitor.watch(root, images);
try {
  const subject = makeSubject(options.subject, { root, images, diskBytes: 4 * GiB, folders: false, rotating: true });
  await subject.up();
  const prefixes = Array.from({ length: Number(options.writers) }, (_, writer) => join(subject.folder, `by${writer}`));
  const stopWatching = watchProcessors();
  const start = now();
  const [writer = []] = await Promise.all(prefixes.map(writeFiles));
  const seconds = now() - start;
  const processors = stopWatching();

  const from = start + Number(options.from) / 1000;
  const lines = [draw('writer', writer, from), draw('processors', processors, from)];
  const traces = (await readdir(images)).filter((name) => name.endsWith('.trace')).sort();
  for (const [disk, name] of traces.entries()) {
    lines.push(draw(`disk ${disk + 1}`, await readTrace(join(images, name)), from));
  }
  const bytes = prefixes.length * Number(options.files) * Number(options.mebibytes) * MiB;
  const summary = `${(bytes / 1e6 / seconds).toFixed(0)} MB/s; a column is ${options.step} ms`;
  process.stdout.write(`${lines.join('\n')}\n\n${summary}\n${LEGEND}\n`);
  await subject.down();
} finally {
  await janitor.finish();
}
