/**
 * Records what the clients of shared files were told and when, and finds what contradicts the rules for mounts.
 *
 * Changes are linearizable, but reads need not be: while a change is in progress, one host may see it before another.
 * A read is stale if a change that replaced its value was acknowledged before the read began (I11).
 */
import { findViolation, type Operation } from '../linearizability.js';

export interface Span {
  readonly startMs: number;
  /** Infinity if the outcome is unknown. */
  readonly endMs: number;
}

interface Access extends Span {
  readonly client: string;
  readonly value: string;
}

/** The time for which a client certainly had a lock, and the count that it found. */
interface Holding extends Span {
  readonly client: string;
  readonly count: number;
}

/** The values of a name that clients create and remove. */
export const PRESENT = 'present';
export const ABSENT = 'absent';
const SHOWN_MAX = 5;

function add<T>(lists: Map<string, T[]>, key: string, item: T): void {
  const list = lists.get(key) ?? [];
  list.push(item);
  lists.set(key, list);
}

export const recordOf = (number: number): string => `${number}:${'x'.repeat((number * 37) % 300)}:${number}`;

export class FileHistory {
  readonly #writes = new Map<string, Access[]>();
  readonly #reads = new Map<string, Access[]>();
  readonly #holdings = new Map<string, Holding[]>();
  /** When each record of the log was acknowledged. */
  readonly #appended = new Map<string, number>();
  readonly #faults: string[] = [];

  wrote(name: string, access: Access): void {
    add(this.#writes, name, access);
  }

  /** Forgets a change that was refused. */
  withdraw(name: string, access: Access): void {
    const others = (this.#writes.get(name) ?? []).filter((each) => each !== access);
    this.#writes.set(name, others);
  }

  read(name: string, access: Access): void {
    add(this.#reads, name, access);
  }

  held(name: string, holding: Holding): void {
    add(this.#holdings, name, holding);
  }

  appended(record: string, endMs: number): void {
    this.#appended.set(record, endMs);
  }

  fault(description: string): void {
    this.#faults.push(description);
  }

  /** Checks that the log has each record that was acknowledged before `startMs` once, and nothing but whole records. */
  readLog(client: string, startMs: number, text: string): void {
    const records = text.split('\n');
    // A read may end inside a record that is being appended.
    records.pop();
    const found = new Set<string>();
    for (const record of records) {
      if (record !== recordOf(parseInt(record))) this.fault(`${client} read the torn record ${JSON.stringify(record)}`);
      else if (found.has(record)) this.fault(`${client} read record ${parseInt(record)} twice`);
      found.add(record);
    }
    for (const [record, endMs] of this.#appended) {
      if (endMs < startMs && !found.has(record)) this.fault(`${client} missed record ${parseInt(record)}`);
    }
  }

  /** Returns the number and the first few of each kind of violation that has occurred. */
  violations(): Record<string, string[]> {
    const kinds = {
      stale: [...this.#reads.keys()].flatMap((name) => this.#staleReads(name)),
      names: [...this.#writes.keys()].flatMap((name) => this.#impossibleChanges(name)),
      locks: [...this.#holdings.keys()].flatMap((name) => this.#brokenLocks(name)),
      content: this.#faults,
    };
    const found = Object.entries(kinds).filter(([, list]) => list.length > 0);
    return Object.fromEntries(found.map(([kind, list]) => [`${kind} (${list.length})`, list.slice(0, SHOWN_MAX)]));
  }

  #staleReads(name: string): string[] {
    const writes = this.#writes.get(name) ?? [];
    const isStale = (read: Access): boolean => {
      const acknowledged = writes.filter(({ endMs }) => endMs < read.startMs);
      const latestStartMs = Math.max(...acknowledged.map(({ startMs }) => startMs));
      const explains = ({ value, startMs, endMs }: Access): boolean =>
        value === read.value && startMs <= read.endMs && endMs >= latestStartMs;
      return !writes.some(explains);
    };
    const stale = (this.#reads.get(name) ?? []).filter(isStale);
    return stale.map(({ client, value, startMs }) => `${client} read ${value} in ${name} at ${Math.round(startMs)} ms`);
  }

  /** The creations and removals of a name must alternate, or one of them was lost or doubled. */
  #impossibleChanges(name: string): string[] {
    const [first, ...changes] = this.#writes.get(name) ?? [];
    if (first?.value !== ABSENT) return [];
    const swaps = changes.map((change): Operation => {
      return { ...change, kind: 'swap', expected: change.value === ABSENT ? PRESENT : ABSENT };
    });
    const violation = findViolation([{ ...first, kind: 'write' }, ...swaps]);
    return violation === undefined ? [] : [`${name}: ${JSON.stringify(violation)}`];
  }

  /** Each holder adds one to the count. One whose outcome is unknown may have lost its lock, and its change with it. */
  #brokenLocks(name: string): string[] {
    const all = this.#holdings.get(name) ?? [];
    const certain = all.filter(({ endMs }) => endMs < Infinity).sort((a, b) => a.startMs - b.startMs);
    return certain.flatMap((holding, index) => {
      const previous = certain[index - 1] ?? { client: 'nobody', count: -1, endMs: 0 };
      if (previous.endMs > holding.startMs) return `${previous.client} and ${holding.client} both held ${name}`;
      let expected = previous.count + 1;
      const isUnknown = ({ count, endMs }: Holding): boolean => count === expected && endMs === Infinity;
      while (expected < holding.count && all.some(isUnknown)) expected++;
      return holding.count === expected ? [] : `${holding.client} found ${holding.count} in ${name}, not ${expected}`;
    });
  }
}
