/**
 * Runs the built test files for `npm test` and `npm run test:long`, each in a process of its own, and prints one line
 * for each file.
 *
 * The tests are written with tap, and `npx tap FILE` runs them too. This program exists because the `tap` command
 * installs module loaders in every Node process and worker thread that a test starts, which triples the time of the
 * tests that open a pool.
 */
import { spawnSync } from 'node:child_process';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { packageRoot } from '../../src/base/package-root.js';
import { affectedTests, changedSince } from './affected.js';
import { Guest } from './guest/guest.js';
import { allRuns, quickTier, recordDurations, shareNumber, shares, type TestRun } from './schedule.js';
import { isUnavoidable, runTestFile, skipReasons, type Outcome } from './test-file.js';

const all = await allRuns();
const allShares = shares(all);
const SHARES = allShares.length;

const HELP = `npm test -- [OPTION..] [NAME..]
npm run test:long -- [OPTION..] [NAME..]

  NAME       a folder or a test file below test/, such as e2e or e2e/owner (default: the quick tier, or the long one)
  --all      run all everyday files
  --share N  install what a share of CI needs, and run it; N is a number from 1 to ${SHARES}, or a commit id
  --changed COMMIT
             install for and run the tests of all tiers that cover the changes since COMMIT, the closest first
  --kernel VERSION
             run each file in an emulated machine with Debian's Linux 6.1 or 6.12, one at a time
  --list     only print the files and their expected times
  --record   store the times of the files that pass in test/support/durations.json
  --jobs N   run N files at a time (default: two for each core, at most 8)
  --verbose  also print the output of files that pass
`;

/** Many tests mostly wait for a daemon's timers, so one file for each core would leave the cores idle. */
const JOBS = Math.min(8, 2 * availableParallelism());
const TIMEOUT_SECONDS = 400;
const LONG_TIMEOUT_SECONDS = 1200;
/** A slow file may instead take this many times as long as expected. */
const TIMEOUT_FACTOR = 3;
const EMULATION_FACTOR = 10;
/** The full numbers of kills and power cuts do not fit into a share. */
const SHARE_ENVIRONMENT = { OSTRAKA_KILLS: '12', OSTRAKA_CUTS: '2' };

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    long: { type: 'boolean', default: false },
    all: { type: 'boolean', default: false },
    share: { type: 'string' },
    changed: { type: 'string' },
    kernel: { type: 'string' },
    list: { type: 'boolean', default: false },
    record: { type: 'boolean', default: false },
    jobs: { type: 'string' },
    verbose: { type: 'boolean', default: false },
    help: { type: 'boolean', default: false },
  },
});

function print(text: string): void {
  process.stdout.write(`${text}\n`);
}

function refuse(message: string): never {
  process.stderr.write(`${message}\n`);
  process.exit(2);
}

const share =
  values.share === undefined
    ? undefined
    : (shareNumber(values.share, SHARES) ?? refuse(`--share needs a number from 1 to ${SHARES}, or a commit id.`));

/** The arguments that repeat a run. */
const label = ({ name, long }: TestRun): string => (long && !name.startsWith('long/') ? `${name} --long` : name);

async function runsAffectedSince(commit: string): Promise<TestRun[]> {
  const paths = await changedSince(commit).catch((error: unknown) =>
    refuse(`--changed needs a commit. ${String(error)}`),
  );
  const names = await affectedTests(paths);
  // The long run of a file includes the cases of its everyday run.
  const longFirst = [...all.filter(({ long }) => long), ...all];
  return names.flatMap((name) => longFirst.find((run) => run.name === name) ?? []);
}

/** The runs that the command line asks for, in its order. */
async function select(): Promise<TestRun[]> {
  if (values.changed !== undefined) {
    if (share !== undefined || values.all || positionals.length > 0) {
      refuse('--changed cannot be combined with names, --all or --share.');
    }
    return runsAffectedSince(values.changed);
  }
  if (share !== undefined) {
    if (values.long || values.all || positionals.length > 0) {
      refuse('--share cannot be combined with names, --all or --long.');
    }
    return allShares[share - 1] ?? [];
  }
  if (positionals.length === 0) {
    return values.long || values.all ? all.filter(({ long }) => long === values.long) : quickTier(all);
  }
  const selected = positionals.flatMap((argument) => {
    const wanted = argument.replace(/^(dist\/)?test\//, '').replace(/(\.test\.[jt]s|\/)$/, '');
    const found = all.filter(({ name }) => name === wanted || name.startsWith(`${wanted}/`));
    if (found.length === 0) refuse(`There is no test file or folder "${argument}".`);
    const inTier = found.filter(({ long }) => long === values.long);
    return inTier.length > 0 ? inTier : found;
  });
  return [...new Set(selected)];
}

function install(runs: readonly TestRun[]): void {
  const groups = new Set(['test', ...runs.flatMap(({ needs }) => needs)]);
  if (values.kernel !== undefined) groups.add(`guest-${values.kernel}`);
  if (spawnSync('sh', ['native/setup.sh', ...groups], { cwd: packageRoot, stdio: 'inherit' }).status !== 0) {
    refuse('The set-up has failed.');
  }
}

async function execute({ name, long, seconds }: TestRun): Promise<Outcome> {
  const env: NodeJS.ProcessEnv = {
    ...(share !== undefined && SHARE_ENVIRONMENT),
    ...process.env,
    OSTRAKA_LONG: long ? '1' : '0',
  };
  // Node needs 70 ms at every start to load extra certificates. Only tests in test/long/ download anything.
  if (!name.startsWith('long/')) delete env.NODE_EXTRA_CA_CERTS;
  const timeoutSeconds = Math.max(long ? LONG_TIMEOUT_SECONDS : TIMEOUT_SECONDS, TIMEOUT_FACTOR * seconds);
  const path = join(packageRoot, 'dist/test', `${name}.test.js`);
  if (values.kernel === undefined) return runTestFile(path, env, timeoutSeconds);

  const guest = await Guest.start({ teardown: () => undefined }, { kernel: values.kernel, processors: 1 });
  const outcome = await runTestFile(path, env, EMULATION_FACTOR * timeoutSeconds, guest);
  await guest.destroy();
  return outcome;
}

/**
 * Prints an outcome, and returns whether it counts as passed. In CI and in a share, a skip that the set-up could avoid
 * is a failure.
 */
function report(run: TestRun, { passed, seconds, stdout, stderr }: Outcome): boolean {
  const reasons = skipReasons(stdout);
  const mustRun = share !== undefined || process.env.CI === 'true';
  const isOk = passed && (!mustRun || reasons.every(isUnavoidable));
  const skipped = reasons.length === 0 ? '' : `; some tests skipped: ${reasons.join('; ')}`;
  print(`${isOk ? 'ok' : 'not ok'} ${label(run)} (${seconds.toFixed(1)} s${skipped})`);
  if (passed && !isOk) print('# CI must not skip these tests. See NEEDS in test/support/schedule.ts.');
  if (values.verbose) print(stdout);
  else if (!passed) print(stdout.replace(/^ *(ok .*)?\n/gm, ''));
  if (stderr !== '') print(`# standard error of ${run.name}:\n${stderr.trimEnd()}`);
  return isOk;
}

async function main(): Promise<void> {
  const runs = await select();
  const jobs = Number(values.jobs ?? (values.kernel === undefined ? JOBS : 1));
  if (!Number.isInteger(jobs) || jobs < 1) refuse('--jobs needs a positive whole number.');
  if (share !== undefined) {
    print(`Share ${share} of ${SHARES}. To repeat it at this commit: npm test -- --share ${share}`);
  }
  if (values.list) {
    for (const run of runs) print(`${label(run)} (${[`${run.seconds} s`, ...run.needs].join(', ')})`);
    return;
  }
  if (values.record && values.kernel !== undefined) refuse('--record cannot be combined with --kernel.');
  if (share !== undefined || values.changed !== undefined || values.kernel !== undefined) install(runs);
  const failed: string[] = [];
  const measured = new Map<TestRun, number>();
  const work = async (waiting: TestRun[]): Promise<void> => {
    for (let run = waiting.shift(); run !== undefined; run = waiting.shift()) {
      const outcome = await execute(run);
      if (!report(run, outcome)) failed.push(label(run));
      else if (skipReasons(outcome.stdout).every(isUnavoidable)) measured.set(run, outcome.seconds);
    }
  };
  const containers = runs.filter((run) => run.hasContainer);
  const others = runs.filter((run) => !run.hasContainer);
  const firstJob = work(containers).then(() => work(others));
  const otherJobs = Array.from({ length: jobs - 1 }, () => work(others));
  await Promise.all([firstJob, ...otherJobs]);
  if (values.record) await recordDurations(all, measured);
  if (failed.length > 0) print(`\nFailed: ${failed.join(' ')}`);
  const total = runs.length;
  print(
    `\n${total} test files in ${(performance.now() / 1000).toFixed(0)} s: ${total - failed.length} passed, ${failed.length} failed`,
  );
  process.exitCode = failed.length === 0 ? 0 : 1;
}

if (values.help) print(HELP);
else await main();
