/** Defines an action: one thing that an operator types, with all that it may change and all that it claims. */
import type { AdminClient } from '../../src/admin/http/client.js';
import type { Verb } from '../../src/admin/operations.js';
import type { Dice } from './dice.js';
import type { AccessChange } from './world/readers.js';
import type { Named } from './world/settings.js';
import type { World } from './world/world.js';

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

export interface Plan extends AccessChange {
  /** The words after "ostraka". An operation that no command sends has a call of the API instead. */
  readonly command: readonly string[] | ((api: AdminClient) => Promise<unknown>);
  /** Files for the standard input and output. */
  readonly input?: string;
  readonly output?: string;
  /** The settings that the command names. All others must stay as they are. */
  readonly sets?: Named;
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

/** An option as it is typed, and the settings that it names. */
export type Choice = readonly [typed: readonly string[], sets: Named];

/** Draws one or two options. The paths of their settings are below `subject`. */
export function someOptions(dice: Dice, subject: string, choices: readonly Choice[]) {
  const chosen = dice.few(choices);
  const fields = chosen.flatMap(([, named]) => Object.entries(named));
  const sets: Named = Object.fromEntries(fields.map(([path, value]) => [`${subject}/${path}`, value]));
  return { options: chosen.flatMap(([typed]) => typed), sets };
}
