/**
 * Decides which test files run when. `npm test` runs the quick tier, and each CI run adds one share of all other tests.
 * Both follow from the times in durations.json.
 */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { packageRoot } from '../../src/base/package-root.js';
import { readSource, readSources } from './sources.js';

/** One run of a test file. A file that imports tier.ts has an everyday run and a long one. */
export interface TestRun {
  /** The path below test/ without its ending, such as `e2e/owner`. */
  readonly name: string;
  readonly long: boolean;
  readonly seconds: number;
  /** The file starts containers. Two such files would compete for fixed ports. */
  readonly hasContainer: boolean;
  /** The file tests an invariant, a released format or the project's own rules. */
  readonly essential: boolean;
  /** The groups of native/setup.sh that it needs besides `test`. */
  readonly needs: readonly string[];
}

/** Seconds by name, on two busy cores. */
type Durations = Record<'everyday' | 'long', Record<string, number>>;

const DURATIONS = 'test/support/durations.json';
/** A new file is assumed to take this long. */
const DEFAULT_SECONDS = { everyday: 3, long: 200 };
/** With four files at a time, this is just under ten minutes. */
export const QUICK_SECONDS_MAX = 2350;
/** With four files at a time, this is about 14 minutes, after some for its programs. All of CI may take 45. */
export const SHARE_SECONDS_MAX = 3250;
/** Every share uses the installed package as a user does, runs the random operator, and boots Debian 12's kernel. */
export const IN_EVERY_SHARE = ['long/journey/journey', 'long/operator/sample', 'long/kernel/coherence'];
/**
 * Files are also essential if src/README.md names them or if they read golden files. `data/storage/simulated` runs the
 * suite of I1.
 */
const ESSENTIAL = new Set(['docs', 'layers', 'tidy', 'data/storage/simulated', 'support/schedule']);

/**
 * A long run needs a group of native/setup.sh if its path or its text matches. A share fails if a program is missing
 * all the same.
 */
const NEEDS = {
  service: /^test\/long\/journey\/|\/container\.js'|systemd-analyze/,
  backup: /^test\/long\/(backups|targets)\/|\/sshd\.js'|'minio'|\brestic\b/,
  clients: /^test\/long\/targets\/|[sS]3Program\((?!'minio')/,
  servers: /^test\/long\/servers\//,
  shells: /'zsh'|\bzsh:/,
  postgres: /\bpostgresql\b/,
  rotating: /'--rotating'/,
  samba: /\bsmbclient\b/,
  nfs: /\bganesha\b/,
  install: /^test\/long\/install\//,
  emulation: /\bqemu-aarch64\b/,
  'guest-6.1': /kernel: '6\.1'/,
  'guest-6.12': /kernel: '6\.12'/,
  'device-mapper': /\bdmsetup\b/,
  'kernel-nfs': /\/nfs-server\.js'/,
  container: /^test\/long\/container\//,
  programs: /\b(bindfs|borg|s3fs|vim)\b/,
};

export async function readDurations(): Promise<Durations> {
  return JSON.parse((await readSource(DURATIONS)).text) as Durations;
}

/** Stores measured times, and drops the entries of files that are gone. */
export async function recordDurations(all: readonly TestRun[], measured: ReadonlyMap<TestRun, number>): Promise<void> {
  const old = await readDurations();
  const table: Durations = { everyday: {}, long: {} };
  for (const run of [...all].sort((a, b) => (a.name < b.name ? -1 : 1))) {
    const tier = run.long ? 'long' : 'everyday';
    const seconds = measured.get(run) ?? old[tier][run.name];
    if (seconds !== undefined) table[tier][run.name] = Math.ceil(seconds);
  }
  await writeFile(join(packageRoot, DURATIONS), `${JSON.stringify(table, undefined, 2)}\n`);
}

/** Lists all runs, the slowest first, so that none starts near the end and runs on while the other cores are idle. */
export async function allRuns(): Promise<TestRun[]> {
  const durations = await readDurations();
  const architecture = (await readSource('src/README.md')).text;
  const runs: TestRun[] = [];
  for (const { path, text } of await readSources('test', ['.ts'])) {
    const hasLongCases = /\/tier\.js';$/m.test(text);
    const name = /^test\/(.*)\.test\.ts$/.exec(path)?.[1];
    if (hasLongCases && name === undefined) throw new Error(`${path} imports tier.ts, which only test files may do.`);
    if (name === undefined) continue;
    const isLong = name.startsWith('long/');
    const hasContainer = /\/container\.js';$/m.test(text) || NEEDS.container.test(path);
    if (!isLong) {
      const essential = ESSENTIAL.has(name) || architecture.includes(path) || text.includes('golden');
      runs.push({
        name,
        long: false,
        seconds: durations.everyday[name] ?? DEFAULT_SECONDS.everyday,
        hasContainer,
        essential,
        needs: [],
      });
    }
    if (isLong || hasLongCases) {
      const seconds = durations.long[name] ?? DEFAULT_SECONDS.long;
      const needs = Object.entries(NEEDS).flatMap(([group, pattern]) =>
        pattern.test(`${path}\n${text}`) ? [group] : [],
      );
      runs.push({ name, long: true, seconds, hasContainer, essential: false, needs });
    }
  }
  return runs.sort((a, b) => b.seconds - a.seconds);
}

export function totalSeconds(runs: readonly TestRun[]): number {
  return runs.reduce((sum, { seconds }) => sum + seconds, 0);
}

/** Returns the essential runs, and as many of the fastest other everyday runs as fit. */
export function quickTier(all: readonly TestRun[]): TestRun[] {
  const chosen = all.filter(({ essential }) => essential);
  for (const run of all.toReversed()) {
    if (!run.long && !run.essential && totalSeconds(chosen) + run.seconds <= QUICK_SECONDS_MAX) chosen.push(run);
  }
  return all.filter((run) => chosen.includes(run));
}

/** Adds each run to the part that has the least work so far. Containers come first, because they cannot overlap. */
function divide(runs: readonly TestRun[], count: number): TestRun[][] {
  const parts = Array.from({ length: count }, (): TestRun[] => []);
  const containers = runs.filter((run) => run.hasContainer);
  const others = runs.filter((run) => !run.hasContainer);
  for (const run of [...containers, ...others]) {
    const lightest = parts.reduce((least, part) => (totalSeconds(part) < totalSeconds(least) ? part : least));
    lightest.push(run);
  }
  return parts;
}

/** Divides what the quick tier leaves out into as few shares as fit. */
export function shares(all: readonly TestRun[]): TestRun[][] {
  const quick = quickTier(all);
  const common = all.filter(({ name }) => IN_EVERY_SHARE.includes(name));
  const others = all.filter((run) => !quick.includes(run) && !common.includes(run));
  const count = Math.ceil(totalSeconds(others) / (SHARE_SECONDS_MAX - totalSeconds(common)));
  return divide(others, count).map((part) => [...common, ...part]);
}

/** Turns a share's number, counted from 1, or a commit id into the number of one of `count` shares. */
export function shareNumber(text: string, count: number): number | undefined {
  if (/^[0-9a-f]{7,64}$/.test(text)) return (parseInt(text.slice(0, 7), 16) % count) + 1;
  return /^[1-9]\d*$/.test(text) && Number(text) <= count ? Number(text) : undefined;
}
