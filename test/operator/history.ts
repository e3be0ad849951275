/** Turns a seed into steps. The steps are plain data, so that the shrinker can leave any of them out. */
import { RUNNING, type Action, type Route } from './action.js';
import { deck } from './deck.js';
import { Dice } from './dice.js';

const AT_A_REQUEST = ['fail the request', 'lose the answer', 'kill the command', 'kill the daemon'] as const;

export interface RequestFault {
  readonly kind: (typeof AT_A_REQUEST)[number];
  /** The number of the request, from 1, or the name of its operation. */
  readonly request: number | string;
  /** A kill comes this long after the request was sent. */
  readonly delayMs: number;
}

export type Fault =
  | RequestFault
  | { readonly kind: 'kill the command at any time'; readonly delayMs: number }
  | { readonly kind: 'kill the daemon afterwards' | 'rot a disk' | 'take disks offline' | 'none' };

export interface Step {
  readonly action: string;
  /** Seeds the choices within the step. */
  readonly label: string;
  readonly route: Route;
  readonly fault: Fault;
}

export interface History {
  readonly seed: number;
  readonly isEncrypted: boolean;
  readonly steps: readonly Step[];
}

/** Actions leave their classes, backups and targets behind, and a pool takes only so many. */
const ROUNDS_MAX = 4;

/** A closed pool costs two starts of a daemon. */
const ROUTE_WEIGHTS: Readonly<Record<Route, number>> = { socket: 10, endpoint: 9, closed: 1, far: 1 };

function drawRoute(dice: Dice, { routes = ['socket', 'endpoint', 'closed'] }: Action): Route {
  return dice.pick(routes.flatMap((route) => Array<Route>(ROUTE_WEIGHTS[route]).fill(route)));
}

function drawFault(dice: Dice, { operations, needsAllDisks }: Action, route: Route): Fault {
  const percent = dice.between(1, 100);
  if (percent <= 40) return { kind: 'none' };
  if (percent <= 46) return { kind: 'rot a disk' };
  if (percent <= 52) return { kind: needsAllDisks ? 'rot a disk' : 'take disks offline' };
  if (percent <= 57) return { kind: 'kill the daemon afterwards' };
  if (percent <= 60 || !RUNNING.includes(route)) {
    return { kind: 'kill the command at any time', delayMs: dice.between(200, 3000) };
  }
  const number = dice.pick([1, 1, 2, 2, 3, 3, 4, 5, 6]);
  const request = dice.pick([number, ...operations]);
  return { kind: dice.pick(AT_A_REQUEST), request, delayMs: dice.pick([0, 2, 10, 50, 200]) };
}

/** Each round has every action once. A step depends only on its label, so a new action changes no other step. */
function roundOf(seed: number, round: number, actions: readonly Action[]): Step[] {
  const ranked = actions.map((action) => {
    const label = `${seed}/${round}/${action.name}`;
    const dice = new Dice(`step ${label}`);
    const rank = dice.between(0, 2 ** 31);
    const route = drawRoute(dice, action);
    return { rank, step: { action: action.name, label, route, fault: drawFault(dice, action, route) } };
  });
  return ranked.sort((a, b) => a.rank - b.rank).map(({ step }) => step);
}

/**
 * @param count the default is one round
 * @param only keeps the actions whose names match
 */
export function historyOf(seed: number, count?: number, only = /./): History {
  const isEncrypted = seed % 2 === 1;
  const actions = deck.filter(({ name, needsEncryption }) => only.test(name) && (isEncrypted || !needsEncryption));
  if (actions.length === 0) throw new Error(`no action matches ${only}`);
  const length = Math.ceil((count ?? 1) / actions.length);
  if (length > ROUNDS_MAX) throw new Error(`these actions allow at most ${ROUNDS_MAX * actions.length} steps`);
  const rounds = Array.from({ length }, (_, round) => roundOf(seed, round, actions));
  return { seed, isEncrypted, steps: rounds.flat().slice(0, count) };
}

export function describeStep({ action, route, fault }: Step): string {
  if (fault.kind === 'none') return `${action} (${route})`;
  const place = 'request' in fault ? ` at request ${fault.request}` : '';
  return `${action} (${route}; ${fault.kind}${place})`;
}
