/**
 * The tables of a server's worker processes, in memory that they and the daemon share. No process ever waits for
 * another.
 *
 * Each worker publishes its counts in an area that only it writes, and a count is the sum of all areas. The daemon
 * clears the area of a worker that has ended, which releases all that it held. Workers that test a limit in the same
 * microsecond may each admit one request. The times of the rates are in one table that all write, where such a race
 * loses one event.
 *
 * A name is found by a keyed hash, so a client cannot choose one that collides with another's.
 */
import { createHash } from 'node:crypto';
import { LRUCache } from 'lru-cache';
import { OwnCounts, type Counts } from '../../../base/data/counts.js';
import { noRefusals, type RefusalCause, type Refusals } from '../api/load.js';
import { COUNT_KINDS, type CountKind, type DueTimes, type LoadTables } from '../api/shared-load.js';
import { RATES_KEPT } from './limits.js';
import { ownDueTimes } from './own-tables.js';

/**
 * Each worker publishes its counts in this many sets of eight names. With the most connections, one set in thousands is
 * too small.
 */
const SHARED_COUNT_SETS = 32_768;
/**
 * The addresses or keys whose place in each shared table a worker remembers. Finding another takes a few microseconds.
 */
const NAMES_HASHED = 1024;
const CAUSES = Object.keys(noRefusals()) as readonly RefusalCause[];

/** A table consists of sets. A set has this many entries, each of a name's fingerprint and its value. */
const WAYS = 8;
const SET_CELLS = 2 * WAYS;
const RATE_SETS = (2 * RATES_KEPT) / WAYS;

/** The offsets, in cells of eight bytes, in the memory and in the area of one worker. */
const MEMORY = { generation: 0, commits: 1, seed: 2, rates: SET_CELLS, areas: SET_CELLS + RATE_SETS * SET_CELLS };
const AREA = { refusals: 0, serves: 31, totals: 32, counts: 48, cells: 48 + SHARED_COUNT_SETS * SET_CELLS };

export const sharedTablesBytes = (workers: number): number => 8 * (MEMORY.areas + workers * AREA.cells);

const areaOf = (worker: number): number => MEMORY.areas + worker * AREA.cells;
const totalOf = (worker: number, kind: CountKind): number => areaOf(worker) + AREA.totals + COUNT_KINDS.indexOf(kind);

/** Returns the cell of a fingerprint in its set, or -1. */
function find(cells: Float64Array, set: number, fingerprint: number): number {
  for (let at = set; at < set + SET_CELLS; at += 2) {
    if (cells[at] === fingerprint) return at;
  }
  return -1;
}

/** Returns the cell of the fingerprint, or else that of the entry with the lowest value. */
function findOrLowest(cells: Float64Array, set: number, fingerprint: number): number {
  let lowest = set;
  for (let at = set; at < set + SET_CELLS; at += 2) {
    if (cells[at] === fingerprint) return at;
    if ((cells[at + 1] ?? 0) < (cells[lowest + 1] ?? 0)) lowest = at;
  }
  return lowest;
}

/** The shared tables as any process can read them, and as the daemon writes them. */
export class SharedTables {
  protected readonly cells: Float64Array;
  protected readonly workers: readonly number[];

  constructor(
    memory: ArrayBuffer,
    readonly processes: number,
  ) {
    this.cells = new Float64Array(memory);
    this.workers = Array.from({ length: processes }, (_, worker) => worker);
  }

  /** Counts the changes of the pool's settings (../remote/settings.ts). */
  get generation(): number {
    return this.cells[MEMORY.generation] ?? 0;
  }

  raiseGeneration(): void {
    this.cells[MEMORY.generation] = this.generation + 1;
  }

  /** Counts the commits of the pool's namespace (../remote/answer-cache.ts). */
  get commits(): number {
    return this.cells[MEMORY.commits] ?? 0;
  }

  countCommit(): void {
    this.cells[MEMORY.commits] = this.commits + 1;
  }

  /** Sets the seed for the hashes of names. It must precede the start of the workers. */
  setSeed(seed: Uint8Array): void {
    new Uint8Array(this.cells.buffer, 8 * MEMORY.seed, 8 * (MEMORY.rates - MEMORY.seed)).set(seed);
  }

  total(kind: CountKind): number {
    return this.workers.reduce((sum, worker) => sum + (this.cells[totalOf(worker, kind)] ?? 0), 0);
  }

  /** Returns the counts of refusals of all workers, including the workers that have ended. */
  allRefusals(): Refusals {
    const refusals = noRefusals();
    for (const worker of this.workers) {
      for (const [at, cause] of CAUSES.entries()) refusals[cause] += this.cells[areaOf(worker) + at] ?? 0;
    }
    return refusals;
  }

  /** Releases what a worker held. It must have ended. */
  clear(worker: number): void {
    this.cells.fill(0, areaOf(worker) + AREA.serves, areaOf(worker + 1));
  }
}

/** The tables as one worker uses them. */
export class WorkerTables extends SharedTables implements LoadTables {
  readonly refusals = noRefusals();
  readonly #others: readonly number[];

  constructor(
    memory: ArrayBuffer,
    processes: number,
    private readonly worker: number,
  ) {
    super(memory, processes);
    this.#others = this.workers.filter((other) => other !== worker);
    for (const [index, cause] of CAUSES.entries()) {
      const { cells } = this;
      const at = areaOf(worker) + AREA.refusals + index;
      Object.defineProperty(this.refusals, cause, {
        get: () => cells[at],
        set: (count: number) => void (cells[at] = count),
      });
    }
  }

  /** Says whether this worker accepts connections. */
  set serves(serves: boolean) {
    this.cells[areaOf(this.worker) + AREA.serves] = Number(serves);
  }

  isLeastLoaded(): boolean {
    const connections = (worker: number): number => this.cells[totalOf(worker, 'connections')] ?? 0;
    return this.#others.every(
      (other) => this.cells[areaOf(other) + AREA.serves] === 0 || connections(other) >= connections(this.worker),
    );
  }

  counts(kind: CountKind): Counts {
    const { cells, worker } = this;
    const own = new OwnCounts();
    const fingerprintOf = this.#hasher(kind);
    const others = this.#others;
    const ownTotal = totalOf(worker, kind);
    const totals = others.map((other) => totalOf(other, kind));
    const setOf = (owner: number, fingerprint: number): number =>
      areaOf(owner) + AREA.counts + (fingerprint % SHARED_COUNT_SETS) * SET_CELLS;
    return {
      get(name) {
        let sum = own.get(name);
        if (name === '') {
          for (const at of totals) sum += cells[at] ?? 0;
        } else {
          for (const other of others) {
            const fingerprint = fingerprintOf(name);
            const at = find(cells, setOf(other, fingerprint), fingerprint);
            if (at >= 0) sum += cells[at + 1] ?? 0;
          }
        }
        return sum;
      },
      add(name, amount) {
        own.add(name, amount);
        if (name === '') {
          cells[ownTotal] = own.get(name);
        } else if (others.length > 0) {
          // A full set drops its smallest count, which only this worker then knows until that count changes again.
          const fingerprint = fingerprintOf(name);
          const at = findOrLowest(cells, setOf(worker, fingerprint), fingerprint);
          if (cells[at] !== fingerprint) {
            cells[at + 1] = 0;
            cells[at] = fingerprint;
          }
          cells[at + 1] = own.get(name);
        }
      },
    };
  }

  dueTimes(kind: string): DueTimes {
    if (this.processes === 1) return ownDueTimes();
    const { cells } = this;
    const fingerprintOf = this.#hasher(`rate of ${kind}`);
    const setOf = (fingerprint: number): number => MEMORY.rates + (fingerprint % RATE_SETS) * SET_CELLS;
    return {
      get(name) {
        const fingerprint = fingerprintOf(name);
        const at = find(cells, setOf(fingerprint), fingerprint);
        return at < 0 ? undefined : cells[at + 1];
      },
      set(name, dueMs) {
        const fingerprint = fingerprintOf(name);
        const at = findOrLowest(cells, setOf(fingerprint), fingerprint);
        cells[at] = fingerprint;
        cells[at + 1] = dueMs;
      },
    };
  }

  /** Returns a function that gives each name a positive number of 48 bits. */
  #hasher(kind: string): (name: string) => number {
    const seed = new Uint8Array(this.cells.buffer, 8 * MEMORY.seed, 8 * (MEMORY.rates - MEMORY.seed));
    const hash = (name: string): number =>
      createHash('sha256').update(seed).update(`${kind}\0${name}`).digest().readUIntLE(0, 6) + 1;
    const known = new LRUCache<string, number>({ maxSize: NAMES_HASHED, sizeCalculation: () => 1, memoMethod: hash });
    return (name) => known.get(name) ?? known.memo(name);
  }
}
