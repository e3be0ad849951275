/**
 * Runs the built test files for `npm test` and `npm run test:long`, each in a process of its own, and prints one line for each file.
 *
 * The tests are written with tap, and `npx tap FILE` runs them too. This program exists because the `tap` command installs module
 * loaders in every Node process and worker thread that a test starts, which triples the time of the tests that open a pool.
 */
import { readdir, readFile } from 'node:fs/promises';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { packageRoot } from '../../src/base/package-root.js';
import { runTestFile, type Outcome } from './test-file.js';

const HELP = `npm test -- [--jobs N] [--verbose] [NAME..]
npm run test:long -- [--jobs N] [--verbose] [NAME..]

  NAME       a folder or a test file below test/, such as e2e or e2e/owner (default: the whole tier)
  --jobs N   run N files at a time (default: two for each core, at most 8; in the long tier 1)
  --verbose  also print the output of files that pass
`;

/** Many tests mostly wait for a daemon's timers, so one file for each core would leave the cores idle. */
const JOBS = Math.min(8, 2 * availableParallelism());
const TIMEOUT_SECONDS = 400;
const LONG_TIMEOUT_SECONDS = 1200;
/** These files boot a container, whose mount namespace would keep the mounts of other tests alive. They run last, one at a time. */
const RUN_ALONE = new Set([
  'long/monitoring/service-alerts',
  'long/operations/debian-package',
  'long/operations/systemd',
  'long/operations/systemd-node',
]);
/** These slow files would otherwise start near the end, and run on while the other cores are idle. */
const RUN_FIRST = ['simulation/histories', 'simulation/mutations/mutations', 'quorum/exhaustive'];
const SUFFIX = '.test.js';
const built = join(packageRoot, 'dist/test');

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    long: { type: 'boolean', default: false },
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

/** The names of the tier's test files, such as `e2e/owner`. The long tier is test/long/ and the files that import tier.ts. */
async function tier(): Promise<string[]> {
  const names: string[] = [];
  for (const path of (await readdir(built, { recursive: true })).filter((path) => path.endsWith('.js')).sort()) {
    const hasLongCases = /\/tier\.js["'];$/m.test(await readFile(join(built, path), 'utf8'));
    const isTest = path.endsWith(SUFFIX);
    if (hasLongCases && !isTest) refuse(`test/${path} imports tier.ts, which only test files may do.`);
    const isLong = path.startsWith('long/');
    if (isTest && (values.long ? isLong || hasLongCases : !isLong)) names.push(path.slice(0, -SUFFIX.length));
  }
  return names;
}

/** The files that the command line asks for, in its order. */
function select(names: readonly string[]): string[] {
  if (positionals.length === 0) return [...new Set([...RUN_FIRST.filter((name) => names.includes(name)), ...names])];
  const selected = positionals.flatMap((argument) => {
    const wanted = argument.replace(/^(dist\/)?test\//, '').replace(/(\.test\.[jt]s|\/)$/, '');
    const found = names.filter((name) => name === wanted || name.startsWith(`${wanted}/`));
    if (found.length === 0) refuse(`"${values.long ? 'npm run test:long' : 'npm test'}" has no test file or folder "${argument}".`);
    return found;
  });
  return [...new Set(selected)];
}

function environment(name: string): NodeJS.ProcessEnv {
  const env: NodeJS.ProcessEnv = { ...process.env, OSTRAKA_LONG: values.long ? '1' : '0' };
  // Node needs 70 ms at every start to load extra certificates. Only tests in test/long/ download anything.
  if (!name.startsWith('long/')) delete env.NODE_EXTRA_CA_CERTS;
  return env;
}

function report(name: string, { passed, seconds, stdout, stderr }: Outcome): void {
  const reasons = new Set([...stdout.matchAll(/^ *ok .* # SKIP ?(.*)$/gm)].map(([, reason]) => reason));
  const skipped = reasons.size === 0 ? '' : `; some tests skipped: ${[...reasons].join('; ')}`;
  print(`${passed ? 'ok' : 'not ok'} ${name} (${seconds.toFixed(1)} s${skipped})`);
  if (values.verbose) print(stdout);
  else if (!passed) print(stdout.replace(/^ *(ok .*)?\n/gm, ''));
  if (stderr !== '') print(`# standard error of ${name}:\n${stderr.trimEnd()}`);
}

async function main(): Promise<void> {
  const jobs = Number(values.jobs ?? (values.long ? 1 : JOBS));
  if (!Number.isInteger(jobs) || jobs < 1) refuse('--jobs needs a positive whole number.');
  const names = select(await tier());
  const total = names.length;
  if (total === 0) refuse('No test file is built. Run "npm run setup".');
  const timeoutSeconds = values.long ? LONG_TIMEOUT_SECONDS : TIMEOUT_SECONDS;
  const failed: string[] = [];
  const work = async (waiting: string[]): Promise<void> => {
    for (let name = waiting.shift(); name !== undefined; name = waiting.shift()) {
      const outcome = await runTestFile(join(built, name + SUFFIX), environment(name), timeoutSeconds);
      if (!outcome.passed) failed.push(name);
      report(name, outcome);
    }
  };
  const together = names.filter((name) => !RUN_ALONE.has(name));
  await Promise.all(Array.from({ length: jobs }, () => work(together)));
  await work(names.filter((name) => RUN_ALONE.has(name)));
  if (failed.length > 0) print(`\nFailed: ${failed.join(' ')}`);
  print(`\n${total} test files in ${(performance.now() / 1000).toFixed(0)} s: ${total - failed.length} passed, ${failed.length} failed`);
  process.exitCode = failed.length === 0 ? 0 : 1;
}

if (values.help) print(HELP);
else await main();
