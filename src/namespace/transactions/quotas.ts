/**
 * Directory quotas limit the inodes and bytes in a directory's whole tree. Each inode row names the quota that it counts in, which a new
 * inode takes from its directory. Each quota names the enclosing one, and usage counts in all enclosing quotas too. Bytes are those of
 * stored content, without holes and before redundancy; copies that share blobs count in full.
 *
 * `Quotas` holds all committed quotas in memory, and `QuotaChange` is their state inside one transaction. A pool without quotas pays only
 * for one test of `size` in each transaction.
 */
import { OperatingError } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import type { QuotaRow } from '../../index/schema/quota-row.js';
import type { FileSystemStatus } from '../api/namespace.js';
import { QUOTAS_MAX } from '../limits.js';

const NO_ROWS: ReadonlyMap<number, QuotaRow | undefined> = new Map();

type Lookup = (quota: number) => QuotaRow | undefined;

/** Yields a quota and the enclosing ones, innermost first. */
function* chain(get: Lookup, quota: number): Generator<[number, QuotaRow]> {
  let at = quota;
  // Damaged rows may form a cycle, which `check` reports.
  for (let depth = 0; at !== 0 && depth < QUOTAS_MAX; depth++) {
    const row = get(at);
    if (row === undefined) return;
    yield [at, row];
    at = row.parent;
  }
}

/** Returns the quota in force for an inode that names `quota`, or 0 for none. A quota being cleared defers to the enclosing one. */
function effective(get: Lookup, quota: number): number {
  for (const [at, { state }] of chain(get, quota)) if (state !== 'clearing') return at;
  return 0;
}

/** What the limits still allow; Infinity if there is no limit. */
export interface Room {
  readonly bytes: number;
  readonly inodes: number;
}

export class Quotas {
  readonly #rows = new Map<number, QuotaRow>();
  /** Bytes that were written and will count once they are committed. */
  readonly #reservedBytes = new Map<number, number>();
  readonly #get: Lookup = (quota) => this.#rows.get(quota);

  get size(): number {
    return this.#rows.size;
  }

  get(quota: number): QuotaRow | undefined {
    return this.#rows.get(quota);
  }

  all(): [number, QuotaRow][] {
    return [...this.#rows];
  }

  /** Stores a row that was read or committed; undefined removes it. */
  set(quota: number, row: QuotaRow | undefined): void {
    if (row === undefined) this.#rows.delete(quota);
    else this.#rows.set(quota, row);
  }

  effective(quota: number): number {
    return quota === 0 ? 0 : effective(this.#get, quota);
  }

  chain(quota: number): [number, QuotaRow][] {
    return [...chain(this.#get, quota)];
  }

  /** Returns what may still be added under a quota, less the reserved bytes. */
  room(quota: number): Room {
    let [bytes, inodes] = [Infinity, Infinity];
    for (const [at, row] of chain(this.#get, quota)) {
      if (row.bytesMax !== undefined) bytes = Math.min(bytes, row.bytesMax - row.usedBytes - (this.#reservedBytes.get(at) ?? 0));
      if (row.inodesMax !== undefined) inodes = Math.min(inodes, row.inodesMax - row.usedInodes);
    }
    return { bytes: Math.max(0, bytes), inodes: Math.max(0, inodes) };
  }

  /** Returns the statfs result under a quota: the size is the innermost limit, and the available space is what all limits allow. */
  statusBelow(quota: number, pool: FileSystemStatus): FileSystemStatus {
    const limits = this.chain(quota);
    const bytes = limits.find(([, { bytesMax }]) => bytesMax !== undefined)?.[1];
    const inodes = limits.find(([, { inodesMax }]) => inodesMax !== undefined)?.[1];
    const room = this.room(quota);
    let status = pool;
    if (bytes?.bytesMax !== undefined) {
      const blocks = (of: number): number => Math.floor(of / pool.blockBytes);
      const free = Math.max(0, bytes.bytesMax - bytes.usedBytes);
      const blocksAvailable = Math.min(pool.blocksAvailable, blocks(room.bytes));
      status = { ...status, blocks: blocks(bytes.bytesMax), blocksFree: blocks(free), blocksAvailable };
    }
    if (inodes?.inodesMax !== undefined) {
      const files = Math.max(inodes.inodesMax, inodes.usedInodes);
      status = { ...status, files, filesFree: Math.min(files - inodes.usedInodes, room.inodes) };
    }
    return status;
  }

  /** Reserves bytes for a coming commit, or releases them if negative. This only allows an early error; the commit enforces the limits. */
  reserve(quotas: readonly number[], bytes: number): void {
    for (const at of quotas) {
      const reserved = (this.#reservedBytes.get(at) ?? 0) + bytes;
      if (reserved > 0) this.#reservedBytes.set(at, reserved);
      else this.#reservedBytes.delete(at);
    }
  }
}

/** The quotas inside one transaction. Usage is charged at its end, so a file that replaces another needs only the difference. */
export class QuotaChange {
  /** The rows written; undefined marks a deleted one. The map is created on first use. */
  #rows: Map<number, QuotaRow | undefined> | undefined;
  /** Counting and repairs switch this off, because they add nothing that was not stored before. */
  enforced = true;
  readonly #quotas: Quotas;
  readonly #get: Lookup = (quota) => this.get(quota);

  constructor(quotas: Quotas) {
    this.#quotas = quotas;
  }

  /** True if the pool has a quota. */
  get any(): boolean {
    return this.#quotas.size > 0;
  }

  get rows(): ReadonlyMap<number, QuotaRow | undefined> {
    return this.#rows ?? NO_ROWS;
  }

  get(quota: number): QuotaRow | undefined {
    return this.rows.has(quota) ? this.rows.get(quota) : this.#quotas.get(quota);
  }

  put(quota: number, row: QuotaRow | undefined): void {
    this.#rows ??= new Map();
    this.#rows.set(quota, row);
  }

  effective(quota: number): number {
    return quota === 0 ? 0 : effective(this.#get, quota);
  }

  /** Returns true if the quota is set and not being cleared. */
  isSet(quota: number): boolean {
    const row = this.get(quota);
    return row !== undefined && row.state !== 'clearing';
  }

  /** Adds usage to a quota and the enclosing ones. Negative numbers remove usage. */
  charge(quota: number, inodes: number, bytes: number): void {
    for (const [at, row] of [...chain(this.#get, quota)])
      // Wrong totals are for `check` to repair, and must not block users.
      this.put(at, { ...row, usedInodes: Math.max(0, row.usedInodes + inodes), usedBytes: Math.max(0, row.usedBytes + bytes) });
  }

  /** Moves a quota and its usage under another quota. */
  moveBelow(quota: number, parent: number): void {
    const row = this.get(quota);
    if (row === undefined || row.parent === parent) return;
    this.charge(row.parent, -row.usedInodes, -row.usedBytes);
    this.put(quota, { ...row, parent });
    this.charge(parent, row.usedInodes, row.usedBytes);
  }

  /** Clears a quota, whose contents then count in the enclosing one. The row stays until no inode names it. */
  clear(quota: number): void {
    const row = this.get(quota);
    if (row === undefined) return;
    this.put(quota, { ...row, state: 'clearing', bytesMax: undefined, inodesMax: undefined });
    for (const each of new Set([...this.#quotas.all().map(([below]) => below), ...this.rows.keys()]))
      if (this.get(each)?.parent === quota) this.moveBelow(each, row.parent);
  }

  /**
   * Runs at the end of the transaction.
   * @throws OperatingError EDQUOT if usage grew beyond a limit
   */
  finish(): void {
    for (const [quota, row] of this.rows) {
      if (row === undefined) continue;
      if (row.state === 'clearing' && row.usedInodes === 0) this.put(quota, undefined);
      else if (this.enforced) checkLimits(quota, row, this.#quotas.get(quota));
    }
  }
}

function checkLimits(quota: number, now: QuotaRow, before: QuotaRow | undefined): void {
  const { bytesMax = Infinity, inodesMax = Infinity } = now;
  if (now.usedBytes > bytesMax && now.usedBytes > (before?.usedBytes ?? 0)) throw overQuota(quota, plural(bytesMax, 'byte'));
  if (now.usedInodes > inodesMax && now.usedInodes > (before?.usedInodes ?? 0)) throw overQuota(quota, plural(inodesMax, 'inode'));
}

export function overQuota(quota: number, limit: string): OperatingError {
  return new OperatingError('EDQUOT', `the quota of directory ${quota} allows ${limit}`, {
    hint: 'Delete files in that directory, or raise the limit with "ostraka quota set DIR".',
  });
}
