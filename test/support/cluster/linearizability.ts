/**
 * Decides whether the recorded operations on one key are linearizable: whether they can be put into one order that
 * respects real time, in which each sees the result of the previous ones. It is Wing and Gong's search with Lowe's
 * cache of visited states.
 *
 * A write whose outcome is unknown may take effect at any time after it began, or never. The search applies such writes
 * only directly before an operation that cannot be explained without them. That loses no order, because they can always
 * be postponed or dropped.
 */

/** What a key holds. Null means that it does not exist. */
export type Value = string | null;

export type Action =
  | { readonly kind: 'get'; readonly value: Value }
  /** A DELETE is a write of null. */
  | { readonly kind: 'write'; readonly value: Value }
  /** A conditional PUT. If `refused` is set, the store answered that the key did not hold `expected`. */
  | { readonly kind: 'swap'; readonly expected: Value; readonly value: string; readonly refused?: boolean };

export type Operation = Action & {
  readonly startMs: number;
  /** Infinity if the outcome is unknown. */
  readonly endMs: number;
};

/** The search throws beyond this, and never passes a history that it could not decide. */
const STATES_MAX = 2_000_000;

interface State {
  readonly value: Value;
  /** All answered operations before this index are ordered, and this one is not. */
  readonly next: number;
  /** The later ones that are ordered too, ascending. */
  readonly ahead: readonly number[];
  /** The unknown writes that have taken effect, ascending. */
  readonly used: readonly number[];
}

function isLegal(action: Action, value: Value): boolean {
  if (action.kind === 'swap') return (action.expected === value) !== (action.refused === true);
  return action.kind === 'write' || action.value === value;
}

function changes(action: Action): boolean {
  return action.kind === 'write' || (action.kind === 'swap' && action.refused !== true);
}

const including = (list: readonly number[], index: number): number[] => [...list, index].sort((a, b) => a - b);

class Search {
  readonly #answered: readonly Operation[];
  readonly #unknown: readonly Operation[];

  constructor(history: readonly Operation[]) {
    const sorted = history.toSorted((a, b) => a.startMs - b.startMs);
    const mentioned = new Set(
      sorted.flatMap((each) => {
        if (each.kind === 'swap') return [each.expected];
        return each.kind === 'get' ? [each.value] : [];
      }),
    );
    this.#answered = sorted.filter(({ endMs }) => endMs < Infinity);
    // Values that nobody saw or expected are interchangeable.
    this.#unknown = sorted
      .filter((each) => each.endMs === Infinity && changes(each))
      .map((each) => (each.value === null || mentioned.has(each.value) ? each : { ...each, value: '(unseen)' }));
  }

  /** Returns the earliest operation that no order reaches, or undefined if there is a complete order. */
  run(): Operation | undefined {
    const visited = new Map<string, (readonly number[])[]>();
    const stack: State[] = [{ value: null, next: 0, ahead: [], used: [] }];
    let furthest: Operation | undefined;
    for (let state = stack.pop(), count = 0; state !== undefined; state = stack.pop()) {
      if (state.next === this.#answered.length) return undefined;
      const { value, next, ahead, used } = state;
      const key = JSON.stringify([value, next, ahead]);
      const earlier = visited.get(key) ?? [];
      // A state that has used fewer unknown writes can do everything that this one can.
      if (earlier.some((fewer) => fewer.every((index) => used.includes(index)))) continue;
      visited.set(key, [...earlier, used]);
      count++;
      if (count > STATES_MAX) throw new Error('the history is too concurrent to be checked');
      const { ready, due } = this.#ready(state);
      if (due.endMs > (furthest?.endMs ?? -Infinity)) furthest = due;
      stack.push(...this.#successors(state, ready, due.endMs).reverse());
    }
    return furthest;
  }

  /**
   * Returns the operations that may come next, which are those that began before `due`, the first unordered one to end.
   */
  #ready({ next, ahead }: State): { ready: [number, Operation][]; due: Operation } {
    const ready: [number, Operation][] = [];
    const ordered = new Set(ahead);
    let due = this.#answered[next] as Operation;
    for (let index = next; index < this.#answered.length; index++) {
      const operation = this.#answered[index] as Operation;
      if (operation.startMs > due.endMs) break;
      if (ordered.has(index)) continue;
      ready.push([index, operation]);
      if (operation.endMs < due.endMs) due = operation;
    }
    return { ready: ready.sort(([, a], [, b]) => a.endMs - b.endMs), due };
  }

  #successors(state: State, ready: readonly [number, Operation][], untilMs: number): State[] {
    const after = (from: State, [index, operation]: [number, Operation]): State => {
      const ahead = including(from.ahead, index);
      let { next } = from;
      for (; ahead[0] === next; next++) ahead.shift();
      return { value: changes(operation) ? operation.value : from.value, next, ahead, used: from.used };
    };
    // An operation that changes nothing and fits now can never be in the way.
    const harmless = ready.find(([, operation]) => !changes(operation) && isLegal(operation, state.value));
    if (harmless !== undefined) return [after(state, harmless)];
    return ready
      .flatMap((each) => this.#explain(state, each[1], untilMs, true).map((from) => after(from, each)))
      .sort((a, b) => a.used.length - b.used.length);
  }

  /**
   * Returns the states in which `operation` is legal, reached by unknown writes that began in time. Only the first may
   * be unconditional.
   */
  #explain(state: State, operation: Operation, untilMs: number, first: boolean): State[] {
    if (isLegal(operation, state.value)) return [state];
    const tried = new Set<string>();
    return this.#unknown.flatMap((write, index) => {
      if (write.startMs > untilMs || (write.kind === 'write' && !first) || !isLegal(write, state.value)) return [];
      const effect = JSON.stringify([write.kind, write.value]);
      if (write.value === state.value || tried.has(effect) || state.used.includes(index)) return [];
      tried.add(effect);
      return this.#explain(
        { ...state, value: write.value, used: including(state.used, index) },
        operation,
        untilMs,
        false,
      );
    });
  }
}

/**
 * Returns an operation whose end no order reaches, or undefined if the history is linearizable. The key is absent at
 * first.
 */
export function findViolation(history: readonly Operation[]): Operation | undefined {
  return new Search(history).run();
}
