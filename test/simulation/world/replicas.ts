/**
 * Provides the simulation's replicas. A durable replica takes time, fails with its disk, and keeps its last completed
 * step unless that disk is lost. A working replica survives a daemon crash in a slightly older state, and does not
 * survive a reboot.
 */
import { assert, must } from '../../../src/base/assert.js';
import { OperatingError } from '../../../src/base/errors.js';
import type { SimulatedDisk } from '../../support/simulated/disk.js';
import type { Uuid } from '../../../src/base/data/ids.js';
import { visitWrites } from '../../../src/metadata/index/kv/entry.js';
import type { IndexRange, Row } from '../../../src/metadata/index/api/index-store.js';
import { emptyLogPoint, follows } from '../../../src/metadata/index/kv/log-point.js';
import { checkRange, type ReadableReplica, type ReplicaView } from '../../../src/metadata/index/kv/readable-replica.js';
import { SortedRows } from '../../../src/metadata/index/kv/sorted-rows.js';
import { readLogSequence } from '../../../src/metadata/quorum/files/log-sequence.js';
import type {
  DurableReplica,
  LogEntry,
  LogPoint,
  LogSequence,
  VerificationPause,
  PreparedCopy,
  ReplicaSource,
  ReplicaStore,
  WorkingCopy,
} from '../../../src/metadata/quorum/api/state-machine.js';

/** Rows by key in hexadecimal. */
export type Rows = ReadonlyMap<string, Buffer>;

/** A state of the index; never changed, so that many may hold it. */
export interface ReplicaState {
  readonly point: LogPoint;
  readonly rows: Rows;
  /** A row is damaged that no batch touches. Only a verification finds that, and a copy fails. */
  readonly rotten?: boolean;
  /**
   * A voter without a usable replica got a copy of the working one. It may need that to make the copy's last entries
   * durable.
   */
  readonly fromWorking?: boolean;
}

/** Are there rows in a table? */
export function has(rows: Rows, table: string): boolean {
  const prefix = Buffer.from(table).toString('hex');
  for (const key of rows.keys()) {
    if (key.startsWith(prefix)) return true;
  }
  return false;
}

const nothing: ReplicaState = { point: emptyLogPoint, rows: new Map() };

/** `rows` after an entry. */
export function applyTo(rows: Map<string, Buffer>, entry: LogEntry): void {
  if (entry.kind !== 'data') return;
  visitWrites(entry.payload, (key, value) => {
    const name = Buffer.from(key).toString('hex');
    if (value === undefined) rows.delete(name);
    else rows.set(name, Buffer.from(value));
  });
}

/** Durable replicas of all disks, by the disk's id. */
export class SimulatedReplicas {
  readonly states = new Map<Uuid, ReplicaState | 'damaged'>();

  /** Damages a row of a replica. False if there is none. */
  rot(id: Uuid): boolean {
    const state = this.states.get(id);
    if (state === undefined || state === 'damaged') return false;
    this.states.set(id, { ...state, rotten: true });
    return true;
  }

  isRotten(id: Uuid): boolean {
    const state = this.states.get(id);
    return typeof state === 'object' && state.rotten === true;
  }

  /** The store as one process has it. */
  store(): ReplicaStore {
    const suspects = new Set<Uuid>();
    return {
      open: async (disk, directory) => {
        const voter = disk as SimulatedDisk;
        // What of it is on the disk is one file: it is gone when the disk is another one.
        await voter.submit('list', directory, () => undefined);
        if (!this.states.has(voter.id)) this.states.set(voter.id, nothing);
        return new SimulatedReplica(this.states, suspects, voter, directory);
      },
    };
  }
}

/**
 * A replica as one process has it open. As the real one, it loses its point when the file is not as this process left
 * it.
 */
class SimulatedReplica implements DurableReplica {
  #point: LogPoint | undefined;
  damage: string | undefined;

  constructor(
    private readonly states: Map<Uuid, ReplicaState | 'damaged'>,
    /** Replicas that this process has found damaged; they are verified when they are opened again. */
    private readonly suspects: Set<Uuid>,
    private readonly disk: SimulatedDisk,
    private readonly directory: string,
  ) {
    const state = states.get(disk.id);
    const damaged = state === undefined || state === 'damaged' || (state.rotten === true && suspects.has(disk.id));
    this.#point = damaged ? undefined : state.point;
  }

  get point(): LogPoint | undefined {
    return this.#point;
  }

  get state(): ReplicaState {
    const state = this.states.get(this.disk.id);
    if (state === undefined || state === 'damaged' || state.point.position !== this.#point?.position) {
      this.#point = undefined;
      throw new OperatingError('EIO', 'the replica is damaged, or not where it was', { disk: this.disk.directory });
    }
    return state;
  }

  /** The state for a copy, which is verified. */
  get copied(): ReplicaState {
    const { state } = this;
    if (state.rotten !== true) return state;
    this.#point = undefined;
    this.suspects.add(this.disk.id);
    throw new OperatingError('EIO', 'the replica to copy is damaged', { disk: this.disk.directory });
  }

  async verify(pause: VerificationPause): Promise<string | undefined> {
    await this.disk.submit('read', `${this.directory}/index`, () => undefined);
    await pause(0);
    const state = this.states.get(this.disk.id);
    this.damage = state === 'damaged' || state?.rotten === true ? 'a row does not match its checksum' : undefined;
    if (this.damage !== undefined) this.suspects.add(this.disk.id);
    return this.damage;
  }

  async shrink(): Promise<boolean> {
    return false;
  }

  async prepareCopy(source: ReplicaSource): Promise<PreparedCopy> {
    const state = stateOf(source);
    await this.disk.submit('sync', `${this.directory}/index.new`, () => undefined);
    return { point: state.point, install: () => this.#replace(state) };
  }

  async #replace(state: ReplicaState): Promise<void> {
    await this.#change(() => state);
    this.damage = undefined;
    this.suspects.delete(this.disk.id);
  }

  /** One durable step: a crash leaves all of it or nothing. */
  async #change(make: () => ReplicaState): Promise<void> {
    try {
      await this.disk.submit('sync', `${this.directory}/index`, () => {
        const state = make();
        this.states.set(this.disk.id, state);
        this.#point = state.point;
      });
    } catch (error) {
      // What a failed step left is not used.
      this.#point = undefined;
      throw error;
    }
  }

  async apply(run: LogSequence): Promise<void> {
    const entries = await readLogSequence(run);
    await this.#change(() => {
      let { point } = this.state;
      const rows = new Map(this.state.rows);
      for (const entry of entries) {
        assert(
          entry.point.position === point.position + 1,
          `entry ${entry.point.position} applied after ${point.position}`,
        );
        applyTo(rows, entry);
        point = entry.point;
      }
      return { ...this.state, point, rows, fromWorking: false };
    });
  }

  async rebuildFrom(source: ReplicaSource): Promise<void> {
    await this.#replace({ ...stateOf(source), ...(!(source instanceof SimulatedReplica) && { fromWorking: true }) });
  }

  reset(): Promise<void> {
    return this.#replace(nothing);
  }

  async close(): Promise<void> {
    // Nothing is held.
  }
}

/** A copy of the working replica is its state. */
function stateOf(source: ReplicaSource): ReplicaState {
  return source instanceof SimulatedReplica ? source.copied : (source as ReplicaState);
}

/** Entries by which the working replica's last durable step may be behind. */
const WORKING_LAG_ENTRIES = 64;

/** The working replica of one process. */
export class SimulatedWorking implements ReadableReplica {
  point: LogPoint | undefined;
  readonly trouble = undefined;
  /** What the death of the daemon leaves. */
  kept: ReplicaState | undefined;
  readonly #rows = new SortedRows<Buffer>();
  #sinceKept = 0;

  /** @param left what an earlier process of this boot left */
  constructor(left: ReplicaState | undefined) {
    if (left !== undefined) this.#become(left);
  }

  get(key: Uint8Array): Buffer | undefined {
    return this.#rows.get(key);
  }

  scan(range: IndexRange): Row[] {
    return scanRows(this.#rows, range);
  }

  view(): ReplicaView {
    const rows = new SortedRows<Buffer>();
    for (const [key, value] of this.#rows.entries()) rows.set(key, value);
    return {
      point: must(this.point, 'it is usable'),
      get: (key) => rows.get(key),
      scan: (range) => scanRows(rows, range),
      close: () => {
        rows.clear();
      },
    };
  }

  apply(entry: LogEntry): void {
    follows(this.point, entry.point);
    if (entry.kind === 'data') {
      visitWrites(entry.payload, (key, value) => {
        if (value === undefined) this.#rows.delete(key);
        else this.#rows.set(Buffer.from(key), Buffer.from(value));
      });
    }
    this.point = { ...entry.point, chain: Buffer.from(entry.point.chain) };
    this.#sinceKept++;
    if (this.#sinceKept >= WORKING_LAG_ENTRIES) this.#keep();
  }

  room(): undefined {
    return undefined;
  }

  async rebuildFrom(source: DurableReplica | undefined): Promise<void> {
    this.#become(source === undefined ? nothing : stateOf(source));
  }

  async verify(): Promise<undefined> {
    return undefined;
  }

  discard(): void {
    assert(false, 'no fault of the simulation damages a working replica');
  }

  lendCopy(use: (copy: WorkingCopy) => Promise<void>): Promise<void> {
    const copy: ReplicaState = { point: must(this.point, 'it is usable'), rows: this.rows() };
    return use(copy);
  }

  async close(): Promise<void> {
    if (this.point !== undefined) this.#keep();
  }

  /** All rows, as they are. */
  rows(): Rows {
    return new Map([...this.#rows.entries()].map(([key, value]) => [key.toString('hex'), value]));
  }

  #become(state: ReplicaState): void {
    this.#rows.clear();
    for (const [key, value] of state.rows) this.#rows.set(Buffer.from(key, 'hex'), value);
    this.point = state.point;
    this.kept = state;
    this.#sinceKept = 0;
  }

  #keep(): void {
    this.kept = { point: must(this.point, 'it is usable'), rows: this.rows() };
    this.#sinceKept = 0;
  }
}

function scanRows(rows: SortedRows<Buffer>, range: IndexRange): Row[] {
  checkRange(range);
  const { start, end, limit, reverse } = range;
  const found: Row[] = [];
  for (const [key, value] of reverse === true ? rows.entriesReverse(start, end) : rows.entries(start, end)) {
    if (found.length === limit) break;
    found.push({ key, value });
  }
  return found;
}
