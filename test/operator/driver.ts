/** Runs a history on a real pool, and applies the rules that hold for every command. README.md lists them. */
import { must } from '../../src/base/assert.js';
import { exitCodes } from '../../src/cli/shared/exit-codes.js';
import { expect } from '../simulation/violation.js';
import { mainProgram } from '../support/pool.js';
import { RUNNING, type Action, type Plan, type Printed } from './action.js';
import { attempt, type Attempt } from './attempt.js';
import { deck } from './deck.js';
import { Dice } from './dice.js';
import { describeStep, type History, type Step } from './history.js';
import { readSettings, unmet, unnamedChanges, type Settings } from './world/settings.js';
import { World } from './world/world.js';

export interface RunOptions {
  /** The `ostraka` command of another build. */
  readonly program?: string;
  readonly log?: (line: string) => void;
}

export interface Result {
  readonly error?: Error;
  /** The number of steps that were begun. */
  readonly steps: number;
}

/** With these a command says that something exists already, or is gone already. */
const ALREADY_DONE: readonly (number | null)[] = [exitCodes.refused.code, exitCodes.missing.code];

const describeExit = ({ code, messages }: Attempt): string =>
  code === null ? 'killed' : `exit code ${code}: ${messages.trim()}`;

async function checkUnnamed(world: World, { sets = {} }: Plan, before: Settings): Promise<Settings> {
  const after = await readSettings(world);
  const changes = unnamedChanges(before, after, sets);
  expect(changes.length === 0, 'I20 only what was named', changes.join('; '));
  return after;
}

/** A failed command must leave the old state or the new one. Returns whether it has left the new one. */
async function checkFailure(world: World, plan: Plan, before: Settings): Promise<boolean> {
  await world.awaitTransfers();
  const after = await checkUnnamed(world, plan, before);
  const changes = unnamedChanges(before, after, {});
  if (changes.length === 0) return false;
  const lacking = unmet(after, plan.sets ?? {});
  const isAllowed = lacking.length === 0 || plan.hasSeveralSteps === true;
  expect(isAllowed, 'I20 only what was named', `the failure has left half a change: ${lacking.join('; ')}`);
  return lacking.length === 0;
}

/** Runs the command, and repeats it if the fault has made it fail. */
async function carryOut(world: World, step: Step, action: Action, plan: Plan, before: Settings) {
  const hasEnded = ({ code }: Attempt): boolean => code === 0 || code === plan.mayReport;
  const first = await attempt(world, plan, step.route, step.fault);
  expect(first.code !== exitCodes.internal.code, 'I8 loud', describeExit(first));
  if (!first.wasDisturbed) {
    expect(hasEnded(first), 'progress', `a valid command has failed with ${describeExit(first)}`);
    const [operation] = action.operations;
    const wasSent = operation === undefined || !RUNNING.includes(step.route) || first.verbs.includes(operation);
    if (!wasSent) throw new Error(`the action has not sent ${operation}, but only ${first.verbs.join(', ')}`);
  }
  if (first.code === 0 || !first.wasDisturbed) return first.printed;

  world.log(`  ${describeExit(first).split('\n')[0]}`);
  const hasNewSettings = await checkFailure(world, plan, before);
  const second = await attempt(world, plan, step.route, { kind: 'none' });
  if (hasEnded(second)) return second.printed;
  const isDone = (await plan.isDone?.()) ?? hasNewSettings;
  const hasWorked = isDone && [...ALREADY_DONE, plan.doneCode].includes(second.code);
  expect(hasWorked, 'repeatable', `the repeated command has failed with ${describeExit(second)}`);
  return undefined;
}

async function checkSuccess(world: World, plan: Plan, before: Settings, printed: Printed | undefined): Promise<void> {
  const after = await checkUnnamed(world, plan, before);
  const lacking = unmet(after, plan.sets ?? {});
  expect(lacking.length === 0, 'I20 only what was named', `the command was not obeyed: ${lacking.join('; ')}`);
  await plan.check?.(printed);
  await world.readers.verify(plan);
  await world.verifyFiles();
}

async function runStep(world: World, step: Step): Promise<void> {
  const found = deck.find(({ name }) => name === step.action);
  const action = must(found, 'a step names an action');
  const dice = new Dice(step.label);
  const plan = await action.plan(world, dice);
  if ((plan.check ?? plan.grants ?? plan.revokes) === undefined) throw new Error('the plan acts on no claim');
  if (typeof plan.command !== 'function') world.log(`  ostraka ${plan.command.join(' ')}`);

  const { kind } = step.fault;
  if (kind === 'rot a disk') await world.disks.rot(dice);
  const offline = kind === 'take disks offline' ? await world.disks.takeOffline(dice) : [];
  const before = await readSettings(world);
  const printed = await carryOut(world, step, action, plan, before);
  if (kind === 'kill the daemon afterwards' && !plan.endsWithDaemon) {
    await world.killDaemon();
    await world.start();
  }
  await checkSuccess(world, plan, before, printed);
  await world.disks.bringOnline(offline);
}

export async function run(history: History, options: RunOptions = {}): Promise<Result> {
  const { program = mainProgram, log = () => undefined } = options;
  const world = await World.create(history, program, log);
  let steps = 0;
  try {
    await world.setUp();
    for (const step of history.steps) {
      steps++;
      log(`step ${steps}: ${describeStep(step)}`);
      await runStep(world, step);
    }
    await world.verifyPool();
    return { steps };
  } catch (error) {
    const lines = await world.pool.daemonLog();
    for (const line of lines.slice(-12, -1)) log(`  daemon: ${line}`);
    return { steps, error: error as Error };
  } finally {
    await world.destroy();
  }
}
