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
  /** The file boots a container, whose mount namespace would keep the mounts of other tests alive. */
  readonly alone: boolean;
  /** The file tests an invariant, a released format or the project's own rules. */
  readonly essential: boolean;
  /** The groups of native/setup.sh that it needs besides `test`. */
  readonly needs: readonly string[];
}

/** Seconds by name, on two busy cores. `longEstimates` has guesses for long runs that were never measured. */
type Durations = Record<'everyday' | 'long' | 'longEstimates', Record<string, number>>;

const DURATIONS = 'test/support/durations.json';
/** A new file is assumed to take this long. */
const DEFAULT_SECONDS = { everyday: 3, long: 200 };
/** With four files at a time, this is just under ten minutes. */
export const QUICK_SECONDS_MAX = 2350;
/**
 * This is about 20 minutes, because most of it are everyday runs, which were measured four at a time. All of CI may
 * take 45.
 */
export const SHARE_SECONDS_MAX = 3600;
export const SHARES = 60;
/** The other everyday runs and FREQUENT_LONG are in one of this many shares. The number divides SHARES. */
export const FREQUENT_PERIOD = 6;
/** These long files guard against loss of data. */
const FREQUENT_LONG = /^long\/(operations\/upgrade|cluster\/short|faults\/(kill|replace-and-lose|power-cut))$/;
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
  service: /\/container\.js'|systemd-analyze/,
  backup: /^test\/long\/(backups|targets)\/|\/sshd\.js'|'minio'|\brestic\b/,
  clients: /^test\/long\/targets\/|[sS]3Program\((?!'minio')/,
  servers: /^test\/long\/servers\//,
  shells: /'zsh'|\bzsh:/,
  postgres: /\bpostgresql\b/,
  rotating: /'--rotating'/,
  samba: /\bsmbclient\b/,
  nfs: /\bganesha\b/,
  container: /^test\/long\/container\//,
  programs: /\b(bindfs|borg|s3fs|vim)\b/,
};

export async function readDurations(): Promise<Durations> {
  return JSON.parse((await readSource(DURATIONS)).text) as Durations;
}

/** Stores measured times, and drops the entries of files that are gone. */
export async function recordDurations(all: readonly TestRun[], measured: ReadonlyMap<TestRun, number>): Promise<void> {
  const old = await readDurations();
  const table: Durations = { everyday: {}, long: {}, longEstimates: {} };
  for (const run of [...all].sort((a, b) => (a.name < b.name ? -1 : 1))) {
    const tier = run.long ? 'long' : 'everyday';
    const seconds = measured.get(run) ?? old[tier][run.name];
    if (seconds !== undefined) table[tier][run.name] = Math.ceil(seconds);
    else if (run.long) table.longEstimates[run.name] = run.seconds;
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
    const alone = /\/container\.js';$/m.test(text) || NEEDS.container.test(path);
    if (!isLong) {
      const essential = ESSENTIAL.has(name) || architecture.includes(path) || text.includes('golden');
      runs.push({
        name,
        long: false,
        seconds: durations.everyday[name] ?? DEFAULT_SECONDS.everyday,
        alone,
        essential,
        needs: [],
      });
    }
    if (isLong || hasLongCases) {
      const seconds = durations.long[name] ?? durations.longEstimates[name] ?? DEFAULT_SECONDS.long;
      const needs = Object.entries(NEEDS).flatMap(([group, pattern]) =>
        pattern.test(`${path}\n${text}`) ? [group] : [],
      );
      runs.push({ name, long: true, seconds, alone, essential: false, needs });
    }
  }
  return runs.sort((a, b) => b.seconds - a.seconds);
}

/** A run that is alone counts twice, because the second job of its share waits. */
export function totalSeconds(runs: readonly TestRun[]): number {
  return runs.reduce((sum, { seconds, alone }) => sum + (alone ? 2 * seconds : seconds), 0);
}

/** Returns the essential runs, and as many of the fastest other everyday runs as fit. */
export function quickTier(all: readonly TestRun[]): TestRun[] {
  const chosen = all.filter(({ essential }) => essential);
  for (const run of all.toReversed()) {
    if (!run.long && !run.essential && totalSeconds(chosen) + run.seconds <= QUICK_SECONDS_MAX) chosen.push(run);
  }
  return all.filter((run) => chosen.includes(run));
}

/** Adds each run to the part that has the least work so far. */
function divide(runs: readonly TestRun[], count: number): TestRun[][] {
  const parts = Array.from({ length: count }, (): TestRun[] => []);
  for (const run of runs.toSorted((a, b) => totalSeconds([b]) - totalSeconds([a]))) {
    parts.reduce((least, part) => (totalSeconds(part) < totalSeconds(least) ? part : least)).push(run);
  }
  return parts;
}

/** Divides what the quick tier leaves out. */
export function shares(all: readonly TestRun[]): TestRun[][] {
  const quick = quickTier(all);
  const rare = all.filter(({ long, name }) => long && !FREQUENT_LONG.test(name));
  const others = all.filter((run) => !quick.includes(run) && !rare.includes(run));
  const frequent = divide(others, FREQUENT_PERIOD);
  return divide(rare, SHARES).map((part, at) =>
    all.filter((run) => part.includes(run) || frequent[at % FREQUENT_PERIOD]?.includes(run)),
  );
}

/** Turns a share's number, counted from 1, or a commit id into a share's number. */
export function shareNumber(text: string): number | undefined {
  if (/^[0-9a-f]{7,64}$/.test(text)) return (parseInt(text.slice(0, 7), 16) % SHARES) + 1;
  return /^[1-9]\d*$/.test(text) && Number(text) <= SHARES ? Number(text) : undefined;
}
