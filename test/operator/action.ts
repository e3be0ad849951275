/** Defines an action: one thing that an operator types, with all that it may change and all that it claims. */
import { constants } from 'node:os';
import { inspect, isDeepStrictEqual } from 'node:util';
import type { AdminClient } from '../../src/admin/http/client.js';
import type { Verb } from '../../src/admin/operations.js';
import { expect, Violation } from '../simulation/violation.js';
import { until } from '../support/pool.js';
import type { Dice } from './dice.js';
import type { Reader } from './world/readers.js';
import type { Named } from './world/settings.js';
import type { World } from './world/world.js';

/** Only a hang takes this long, even on a loaded machine. */
export const HANG_MS = 300_000;

/**
 * A command reaches the daemon through its socket or with `--endpoint`, opens the closed pool by itself, or runs on the
 * far machine. Only the first two pass the relay.
 */
export type Route = 'socket' | 'endpoint' | 'closed' | 'far';

export const LOCAL: readonly Route[] = ['socket', 'closed'];
export const RUNNING: readonly Route[] = ['socket', 'endpoint'];

export interface Action {
  readonly name: string;
  /** The operations of the admin table that it checks. The driver verifies that it sends the first. */
  readonly operations: readonly Verb[];
  /** The default is every route to the pool. */
  readonly routes?: readonly Route[];
  /** The command or its check cannot succeed while a disk is offline. */
  readonly needsAllDisks?: true;
  /** A history of a pool without encryption leaves it out. */
  readonly needsEncryption?: true;
  /** Creates what the command needs, so that a history still runs after the shrinker has left out other steps. */
  readonly plan: (world: World, dice: Dice) => Promise<Plan>;
}

/** What a command has printed with `--json`. */
export type Printed = Readonly<Record<string, unknown>>;

export interface Plan {
  /** The words after "ostraka". An operation that no command sends has a call of the API instead. */
  readonly command: readonly string[] | ((api: AdminClient) => Promise<unknown>);
  /** Files for the standard input and output. */
  readonly input?: string;
  readonly output?: string;
  /** The settings that the command names. All others must stay as they are. */
  readonly sets?: Named;
  /** The readers who gain or lose access. All others must keep what they have. */
  readonly grants?: readonly Reader[];
  readonly revokes?: readonly Reader[];
  /** The command makes several changes, so a failure may leave some of them. */
  readonly hasSeveralSteps?: true;
  /** The command ends the connections of S3, or stops the pool and needs an idle mount for that. */
  readonly interrupts?: 's3' | 'pool' | undefined;
  /** The exit code with which the command may report damage that the test has made. */
  readonly mayReport?: number | undefined;
  /** Says whether an interrupted attempt has done the work. By default the named settings show that. */
  readonly isDone?: () => Promise<boolean>;
  /** The exit code with which the command says that, unless it is that for "exists" or "does not exist". */
  readonly doneCode?: number;
  /** The claim holds only for as long as the daemon lives. */
  readonly endsWithDaemon?: true;
  /** Acts on the claim. `printed` is undefined if the command has reported damage, or has found its work done. */
  readonly check?: (printed: Printed | undefined) => Promise<unknown>;
}

type Word = string | number | readonly string[];

/** Splits a command line at its spaces. A value is never split, and an array gives a word for each item. */
export function words(literals: TemplateStringsArray, ...values: readonly Word[]): string[] {
  const raw = literals.map((literal) => literal.replace(/\s+/g, '\0'));
  const texts = values.map((value) => [value].flat().join('\0'));
  const line = String.raw({ raw }, ...texts);
  return line.split('\0').filter((word) => word !== '');
}

/** Repeats an option for each value. */
export const each = (option: string, values: readonly string[]): string[] => values.flatMap((value) => [option, value]);

/** An option as it is typed, and the settings that it names. */
export type Choice = readonly [typed: readonly string[], sets: Named];

/** Draws one or two options. The paths of their settings are below `subject`. */
export function someOptions(dice: Dice, subject: string, choices: readonly Choice[]) {
  const chosen = dice.few(choices);
  const fields = chosen.flatMap(([, named]) => Object.entries(named));
  const sets: Named = Object.fromEntries(fields.map(([path, value]) => [`${subject}/${path}`, value]));
  return { options: chosen.flatMap(([typed]) => typed), sets };
}

export function claim(what: string, found: unknown, wanted: unknown = true): void {
  const describe = (): string => `${what}: expected ${inspect(wanted)}, but found ${inspect(found)}`;
  expect(isDeepStrictEqual(found, wanted), 'I15 claim', describe);
}

/** Waits for a claim that background work fulfils. */
export async function eventually(what: string, holds: () => Promise<boolean>): Promise<void> {
  await until(what, holds, HANG_MS).catch((error: unknown) => {
    throw new Violation('I15 claim', String(error));
  });
}

/** Node has no code for some errors, such as EDQUOT. */
function errnoName({ errno }: NodeJS.ErrnoException): string | undefined {
  return Object.entries(constants.errno).find(([, number]) => -number === errno)?.[0];
}

/** Returns the code of the error with which `work` fails, or "done". */
export function outcomeOf(work: Promise<unknown>): Promise<string> {
  return work.then(
    () => 'done',
    (error: NodeJS.ErrnoException) => errnoName(error) ?? error.code ?? String(error),
  );
}
