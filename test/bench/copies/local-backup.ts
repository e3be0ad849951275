/**
 * The part `local` of the backup benchmark: Ostraka and restic back up the same tree into a repository in a directory,
 * check it, and extract it. The caches are dropped before each step, and the tools take turns at going first.
 */
import { randomBytes } from 'node:crypto';
import { appendFile, mkdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { MiB } from '../../../src/base/limits.js';
import { mainProgram, TestPool } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { markdownTable } from '../reports/markdown.js';
import { median } from '../reports/report.js';

const RANDOM_FILES = 4;
const LIMIT_MS = 3600_000;
/** The unit of the times in /proc/PID/stat. */
const TICKS_PER_SECOND = 100;
const STEPS = ['first backup', 'next backup', 'full check', 'extraction'] as const;
const TOOLS = ['ostraka', 'restic'] as const;

type Step = (typeof STEPS)[number];
type ToolName = (typeof TOOLS)[number];

export interface LocalOptions {
  readonly rounds: number;
  readonly randomFileMiB: number;
  /** A directory of small files, which is copied beside the random ones. */
  readonly smallFiles: string;
  readonly say: (line: string) => unknown;
}

export interface LocalSample {
  readonly round: number;
  readonly step: Step;
  readonly tool: ToolName;
  readonly seconds: number;
  /** Of the command, and of the daemon if it takes part. */
  readonly processorSeconds: number;
}

interface Tool {
  readonly commands: Readonly<Record<Step, readonly string[]>>;
  /** Where the extraction puts the tree. */
  readonly extracted: string;
  createRepository(): Promise<unknown>;
  forgetRepository?(): Promise<unknown>;
}

function ostraka(pool: TestPool, work: string): Tool {
  const repository = join(work, 'ostraka');
  const extracted = join(work, 'ostraka-extracted');
  const key = ['--backup-key-file', pool.keyFile];
  const backup = (...args: string[]): string[] => [process.execPath, mainProgram, 'backup', ...args];
  return {
    commands: {
      'first backup': backup('run', pool.name, 'local'),
      'next backup': backup('run', pool.name, 'local'),
      'full check': backup('check', pool.name, 'local'),
      extraction: backup('extract', '--from', repository, ...key, '--to', extracted),
    },
    extracted,
    createRepository: () =>
      pool.ostraka(['backup', 'add', pool.name, 'local', '--path', pool.at('local'), '--to', repository, ...key]),
    forgetRepository: () => pool.ostraka(['backup', 'remove', pool.name, 'local'], { limitMs: LIMIT_MS }),
  };
}

function restic(pool: TestPool, work: string): Tool {
  const tree = pool.scratch('local');
  const target = join(work, 'restic-extracted');
  const places = ['--repo', join(work, 'restic'), '--cache-dir', join(work, 'restic-cache')];
  const common = ['--quiet', ...places, '--password-file', pool.keyFile];
  const backup = ['restic', ...common, 'backup', tree];
  return {
    commands: {
      'first backup': backup,
      'next backup': backup,
      'full check': ['restic', ...common, 'check', '--read-data'],
      // Ostraka has made the files durable when it ends, so restic's are synced too.
      extraction: ['sh', '-c', '"$@" --target "$0" && sync -f "$0"', target, 'restic', ...common, 'restore', 'latest'],
    },
    extracted: join(target, tree),
    createRepository: () => run('restic', [...common, 'init'], { env: pool.env }),
  };
}

/** restic reads a plain directory, so that the mount does not slow it down. */
async function buildTrees(pool: TestPool, { randomFileMiB, smallFiles }: LocalOptions): Promise<void> {
  const plain = pool.scratch('local');
  await mkdir(plain);
  for (let number = 0; number < RANDOM_FILES; number++) {
    for (let done = 0; done < randomFileMiB; done++) await appendFile(join(plain, `random${number}`), randomBytes(MiB));
  }
  await run('cp', ['-a', smallFiles, join(plain, 'small')], { limitMs: LIMIT_MS });
  await run('cp', ['-a', plain, pool.at('local')], { limitMs: LIMIT_MS });
}

/** Without a change, Ostraka would write no point. */
async function changeTrees(pool: TestPool): Promise<void> {
  const content = randomBytes(4096);
  for (const tree of [pool.scratch('local'), pool.at('local')]) await writeFile(join(tree, 'changed'), content);
}

async function daemonSeconds(pid: number): Promise<number> {
  const stat = await readFile(`/proc/${pid}/stat`, 'utf8');
  const [userTicks, systemTicks] = stat
    .slice(stat.lastIndexOf(')') + 2)
    .split(' ')
    .slice(11, 13);
  return (Number(userTicks) + Number(systemTicks)) / TICKS_PER_SECOND;
}

async function measure(
  pool: TestPool,
  tool: ToolName,
  command: readonly string[],
): Promise<Pick<LocalSample, 'seconds' | 'processorSeconds'>> {
  const report = pool.scratch('time');
  const pid = await pool.pid();
  await pool.ostraka(['sync', pool.name], { limitMs: LIMIT_MS });
  await TestPool.dropCaches();
  const daemonBefore = await daemonSeconds(pid);
  const start = performance.now();
  await run('/usr/bin/time', ['-f', '%U %S', '-o', report, ...command], { env: pool.env, limitMs: LIMIT_MS });
  const seconds = (performance.now() - start) / 1000;
  const daemon = tool === 'ostraka' ? (await daemonSeconds(pid)) - daemonBefore : 0;
  const [user, system] = (await readFile(report, 'utf8')).split(' ');
  return { seconds, processorSeconds: Number(user) + Number(system) + daemon };
}

async function measureRound(pool: TestPool, round: number, { say }: LocalOptions): Promise<LocalSample[]> {
  const work = pool.scratch(`round${round}`);
  const tools = { ostraka: ostraka(pool, work), restic: restic(pool, work) };
  const order = round % 2 === 0 ? TOOLS : TOOLS.toReversed();
  const samples: LocalSample[] = [];
  await mkdir(work);
  for (const tool of order) await tools[tool].createRepository();
  for (const step of STEPS) {
    if (step === 'next backup') await changeTrees(pool);
    for (const tool of order) {
      const times = await measure(pool, tool, tools[tool].commands[step]);
      say(`round ${round + 1}, ${tool}: ${step} took ${times.seconds.toFixed(2)} s`);
      samples.push({ round, step, tool, ...times });
    }
  }
  for (const tool of order) {
    await run('diff', ['-r', '--no-dereference', pool.scratch('local'), tools[tool].extracted], { limitMs: LIMIT_MS });
    await tools[tool].forgetRepository?.();
  }
  await run('rm', ['-rf', work], { limitMs: LIMIT_MS });
  return samples;
}

/** @param pool it is mounted, and its key file exists */
export async function measureLocal(pool: TestPool, options: LocalOptions): Promise<LocalSample[]> {
  options.say('building the trees');
  await buildTrees(pool, options);
  const samples: LocalSample[] = [];
  for (let round = 0; round < options.rounds; round++) samples.push(...(await measureRound(pool, round, options)));
  return samples;
}

/** Each cell is a median over the rounds. A ratio compares the two tools within one round. */
export function localTable(samples: readonly LocalSample[]): string {
  const shown = (figures: readonly number[]): string => (median(figures) ?? NaN).toFixed(2);
  const rows = STEPS.map((step) => {
    const samplesOf = (tool: ToolName) => samples.filter((sample) => sample.step === step && sample.tool === tool);
    const own = samplesOf('ostraka');
    const peer = samplesOf('restic');
    const ratios = own.map(({ seconds }, round) => (peer[round]?.seconds ?? NaN) / seconds);
    const range = `${Math.min(...ratios).toFixed(2)} to ${Math.max(...ratios).toFixed(2)}`;
    const elapsed = [own, peer].map((each) => shown(each.map(({ seconds }) => seconds)));
    const processor = [own, peer].map((each) => shown(each.map(({ processorSeconds }) => processorSeconds)));
    return [step, ...elapsed, shown(ratios), range, ...processor];
  });
  return markdownTable(
    ['local repository', 'Ostraka, s', 'restic, s', '× restic', 'range', 'Ostraka, CPU s', 'restic, CPU s'],
    rows,
  );
}
