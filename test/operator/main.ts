/** `npm run operate` runs seeded histories until the time is up or one fails. */
import { randomInt } from 'node:crypto';
import { parseArgs } from 'node:util';
import { shrink } from '../simulation/shrink.js';
import { run } from './driver.js';
import { describeStep, historyOf, type History } from './history.js';

const HELP = `npm run operate -- [OPTIONS]

  --seed S       the first seed (default: a random one)
  --minutes M    continue with the next seeds until this time has passed
  --steps N      the steps of each history (default: every action once)
  --only REGEX   draw only the actions whose names match
  --list         print the steps, and run nothing
  --shrink       shorten a history that fails
  --keep-going   continue with the next seed after a failure

Example: npm run operate -- --minutes 120`;

const { values } = parseArgs({
  options: {
    seed: { type: 'string' },
    minutes: { type: 'string' },
    steps: { type: 'string' },
    only: { type: 'string' },
    list: { type: 'boolean' },
    shrink: { type: 'boolean' },
    'keep-going': { type: 'boolean' },
    help: { type: 'boolean' },
  },
});

function print(text: string): void {
  process.stdout.write(`${text}\n`);
}

function numberOf(option: 'seed' | 'minutes' | 'steps'): number | undefined {
  const text = values[option];
  if (text === undefined) return undefined;
  if (!/^\d+$/.test(text)) throw new Error(`--${option} needs a whole number, but got "${text}"`);
  return Number(text);
}

function printSteps({ steps }: History): void {
  for (const [at, step] of steps.entries()) print(`step ${at + 1}: ${describeStep(step)}`);
}

async function report(history: History, error: Error): Promise<void> {
  const { seed, steps } = history;
  const only = values.only === undefined ? '' : ` --only '${values.only}'`;
  print(`seed ${seed} fails at step ${steps.length}: ${error.stack}`);
  print(`again: npm run operate -- --seed ${seed} --steps ${steps.length}${only}`);
  if (values.shrink !== true) return;
  const shrunk = await shrink(history, error, run);
  print('Shrunk history:');
  printSteps(shrunk.history);
  print(`which fails with: ${shrunk.error.message}`);
}

const firstSeed = numberOf('seed') ?? randomInt(2 ** 31);
const historyFor = (seed: number): History => historyOf(seed, numberOf('steps'), new RegExp(values.only ?? '.'));
const elapsedSeconds = (): number => Math.round(process.uptime());

async function main(): Promise<number> {
  const limitSeconds = 60 * (numberOf('minutes') ?? 0);
  const totals = { histories: 0, steps: 0, failures: 0 };
  do {
    const history = historyFor(firstSeed + totals.histories);
    print(`seed ${history.seed}`);
    const { error, steps } = await run(history, { log: (line) => print(`${elapsedSeconds()} s  ${line}`) });
    totals.histories++;
    totals.steps += steps;
    if (error === undefined) continue;
    totals.failures++;
    await report({ ...history, steps: history.steps.slice(0, steps) }, error);
    if (values['keep-going'] !== true) break;
  } while (elapsedSeconds() < limitSeconds);
  print(`${totals.histories} histories with ${totals.steps} steps in ${elapsedSeconds()} s; ${totals.failures} failed`);
  return totals.failures > 0 ? 1 : 0;
}

if (values.help === true) print(HELP);
else if (values.list === true) printSteps(historyFor(firstSeed));
else process.exitCode = await main();
