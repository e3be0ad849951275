/**
 * Directory quotas limit the inodes and bytes in a directory's whole tree. Each inode row names the quota that it
 * counts in, which a new inode takes from its directory. Each quota names the enclosing one, and usage counts in all
 * enclosing quotas too. Bytes are those of stored content, without holes and before redundancy; copies that share blobs
 * count in full.
 *
 * The stored totals include every inode that names the quota. Some of that usage is exempt from the limits: the inode
 * of each part of a multipart upload, and the bytes of the parts of a completed upload, which its object counts
 * already. Exemptions exist only in memory.
 *
 * `Quotas` holds all committed quotas in memory, and `QuotaChange` is their state inside one transaction. A pool
 * without quotas pays only for one test of `size` in each transaction.
 */
import { plural } from '../../../base/plural.js';
import { formatBytes } from '../../../base/values/readable.js';
import { INODE_HIDDEN, type InodeRow } from '../../../metadata/index/schema/inode-row.js';
import type { QuotaRow } from '../../../metadata/index/schema/quota-row.js';
import type { FileSystemStatus } from '../api/namespace.js';
import { QuotaError } from '../api/quota-error.js';
import { QUOTAS_MAX } from '../limits.js';

/** An amount that counts in a quota. */
export interface QuotaCount {
  readonly bytes: number;
  readonly inodes: number;
}

export interface Quota extends QuotaRow {
  /** The share of the stored totals that does not count against the limits. */
  readonly exempt?: QuotaCount;
}

const NO_ROWS: ReadonlyMap<number, Quota | undefined> = new Map();
/** A count of no bytes and no inodes. */
export const NOTHING: QuotaCount = { bytes: 0, inodes: 0 };

type Lookup = (quota: number) => Quota | undefined;

/** Returns the usage that counts against the limits. */
export function countedUsage({ usedBytes, usedInodes, exempt = NOTHING }: Quota): QuotaCount {
  return { bytes: Math.max(0, usedBytes - exempt.bytes), inodes: Math.max(0, usedInodes - exempt.inodes) };
}

/**
 * Returns true if the inode is a part of a multipart upload. The other hidden inodes are older versions, which remember
 * their last directory.
 */
export function isPart({ flags, parent, links }: InodeRow): boolean {
  return (flags & INODE_HIDDEN) !== 0 && parent === 0 && links > 0;
}

function exempted(row: Quota, inodes: number, bytes: number): Quota {
  const { exempt = NOTHING } = row;
  if (inodes === 0 && bytes === 0) return row;
  return { ...row, exempt: { inodes: Math.max(0, exempt.inodes + inodes), bytes: Math.max(0, exempt.bytes + bytes) } };
}

/** Yields a quota and the enclosing ones, innermost first. */
function* chain(get: Lookup, quota: number): Generator<[number, Quota]> {
  let at = quota;
  // Damaged rows may form a cycle, which `check` reports.
  for (let depth = 0; at !== 0 && depth < QUOTAS_MAX; depth++) {
    const row = get(at);
    if (row === undefined) return;
    yield [at, row];
    at = row.parent;
  }
}

/**
 * Returns the quota in force for an inode that names `quota`, or 0 for none. A quota being cleared defers to the
 * enclosing one.
 */
function effective(get: Lookup, quota: number): number {
  for (const [at, { state }] of chain(get, quota)) {
    if (state !== 'clearing') return at;
  }
  return 0;
}

export class Quotas {
  /** The inodes of the parts of completed uploads, until they are removed. The completions in progress bound them. */
  readonly joinedParts = new Set<number>();
  /** For the quota of a split bucket, the usage that the other partitions have last reported. */
  readonly elsewhere = new Map<number, QuotaCount>();
  /** Called when a quota has got another enclosing one, or is gone. */
  onMoved: () => void = () => undefined;
  readonly #rows = new Map<number, Quota>();
  /** The bytes that `Claims` has reserved. They count against the limits. */
  readonly #reservedBytes = new Map<number, number>();
  readonly #get: Lookup = (quota) => this.#rows.get(quota);

  /** @param buckets by their directories; an error names a bucket instead of its directory */
  constructor(private readonly buckets?: ReadonlyMap<number, { readonly name: string }>) {}

  get size(): number {
    return this.#rows.size;
  }

  get(quota: number): Quota | undefined {
    return this.#rows.get(quota);
  }

  all(): [number, Quota][] {
    return [...this.#rows];
  }

  /** Stores a row that was read or committed; undefined removes it. */
  set(quota: number, row: Quota | undefined): void {
    const before = this.#rows.get(quota);
    if (row === undefined) this.#rows.delete(quota);
    else this.#rows.set(quota, row);
    if (before !== undefined && before.parent !== row?.parent) this.onMoved();
  }

  effective(quota: number): number {
    return quota === 0 ? 0 : effective(this.#get, quota);
  }

  chain(quota: number): [number, Quota][] {
    return [...chain(this.#get, quota)];
  }

  /** Exempts the inode of a stored part. It is called for each when the pool opens. */
  loadPart(row: InodeRow): void {
    if (isPart(row)) {
      for (const [at, quota] of this.chain(row.quota)) this.#rows.set(at, exempted(quota, 1, 0));
    }
  }

  /** Returns the usage that counts against a quota's limits, in all partitions. */
  totalUsage(quota: number, row: Quota | undefined): QuotaCount {
    const own = row === undefined ? NOTHING : countedUsage(row);
    const other = this.elsewhere.get(quota);
    return other === undefined ? own : { bytes: own.bytes + other.bytes, inodes: own.inodes + other.inodes };
  }

  /** Works like `totalUsage`, and adds the reserved bytes. */
  claimedUsage(quota: number, row: Quota | undefined): QuotaCount {
    const { bytes, inodes } = this.totalUsage(quota, row);
    return { bytes: bytes + (this.#reservedBytes.get(quota) ?? 0), inodes };
  }

  /** Returns what may still be added under a quota, less the reserved bytes. It is Infinity if there is no limit. */
  room(quota: number): QuotaCount {
    let bytes = Infinity;
    let inodes = Infinity;
    for (const [at, row] of chain(this.#get, quota)) {
      const used = this.claimedUsage(at, row);
      if (row.bytesMax !== undefined) bytes = Math.min(bytes, row.bytesMax - used.bytes);
      if (row.inodesMax !== undefined) inodes = Math.min(inodes, row.inodesMax - used.inodes);
    }
    return { bytes: Math.max(0, bytes), inodes: Math.max(0, inodes) };
  }

  /**
   * Returns the error for an addition that certainly does not fit under a quota, which names the innermost limit in its
   * way.
   * @param reserveBytes how far a limit may be exceeded
   */
  refusal(quota: number, bytes: number, inodes = 0, reserveBytes = 0): QuotaError | undefined {
    for (const [at, row] of chain(this.#get, quota)) {
      const used = this.claimedUsage(at, row);
      const limit = exceededLimit(row, { ...used, bytes: used.bytes - reserveBytes }, { bytes, inodes });
      if (limit !== undefined) return this.error(at, limit);
    }
    return undefined;
  }

  error(quota: number, limit: string): QuotaError {
    const bucket = this.buckets?.get(quota);
    return new QuotaError(bucket === undefined ? 'the directory' : `bucket "${bucket.name}"`, limit);
  }

  /**
   * Returns the statfs result under a quota: the size is the innermost limit, and the available space is what all
   * limits allow.
   */
  statusBelow(quota: number, pool: FileSystemStatus): FileSystemStatus {
    const limits = this.chain(quota);
    const [innermost = 0, bytes] = limits.find(([, { bytesMax }]) => bytesMax !== undefined) ?? [];
    const inodes = limits.find(([, { inodesMax }]) => inodesMax !== undefined)?.[1];
    const room = this.room(quota);
    let status = pool;
    if (bytes?.bytesMax !== undefined) {
      const blocks = (of: number): number => Math.floor(of / pool.blockBytes);
      const free = Math.max(0, bytes.bytesMax - countedUsage(bytes).bytes - (this.#reservedBytes.get(innermost) ?? 0));
      const blocksAvailable = Math.min(pool.blocksAvailable, blocks(room.bytes));
      status = { ...status, blocks: blocks(bytes.bytesMax), blocksFree: blocks(free), blocksAvailable };
    }
    if (inodes?.inodesMax !== undefined) {
      const used = countedUsage(inodes).inodes;
      const files = Math.max(inodes.inodesMax, used);
      status = { ...status, files, filesFree: Math.min(files - used, room.inodes) };
    }
    return status;
  }

  /** Reserves bytes for a coming commit, or releases them if negative. */
  reserve(quotas: readonly number[], bytes: number): void {
    for (const at of quotas) {
      const reserved = (this.#reservedBytes.get(at) ?? 0) + bytes;
      if (reserved > 0) this.#reservedBytes.set(at, reserved);
      else this.#reservedBytes.delete(at);
    }
  }
}

/**
 * The quotas inside one transaction. Usage is charged at its end, so a file that replaces another needs only the
 * difference.
 */
export class QuotaChange {
  /** The rows written; undefined marks a deleted one. The map is created on first use. */
  #rows: Map<number, Quota | undefined> | undefined;
  /** The bytes of the parts that this transaction joins, by quota. */
  #joinedBytes: Map<number, number> | undefined;
  /**
   * Counting and repairs switch this off, because they add nothing that was not stored before. So do deletions, which
   * must succeed, and the commits of accepted writes.
   */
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

  get rows(): ReadonlyMap<number, Quota | undefined> {
    return this.#rows ?? NO_ROWS;
  }

  get(quota: number): Quota | undefined {
    return this.rows.has(quota) ? this.rows.get(quota) : this.#quotas.get(quota);
  }

  put(quota: number, row: Quota | undefined): void {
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

  /** Adds an inode to its quota, or with a sign of -1 removes it. */
  charge(row: InodeRow, sign: 1 | -1): void {
    const bytes = row.allocatedBytes;
    const exempt = isPart(row) ? { inodes: 1, bytes: this.#quotas.joinedParts.has(row.ino) ? bytes : 0 } : NOTHING;
    this.#add(row.quota, sign, { inodes: 1, bytes }, exempt);
  }

  /** Changes the totals of a quota and of the enclosing ones. */
  #add(quota: number, sign: 1 | -1, used: QuotaCount, exempt = NOTHING): void {
    for (const [at, row] of [...chain(this.#get, quota)]) {
      // Wrong totals are for `check` to repair, and must not block users.
      const usedInodes = Math.max(0, row.usedInodes + sign * used.inodes);
      const usedBytes = Math.max(0, row.usedBytes + sign * used.bytes);
      this.put(at, exempted({ ...row, usedInodes, usedBytes }, sign * exempt.inodes, sign * exempt.bytes));
    }
  }

  /**
   * Exempts the bytes of a part whose upload this transaction completes. The object is then judged as if its parts had
   * never counted. The caller adds the part to `Quotas.joinedParts` at the commit.
   */
  join({ quota, allocatedBytes: bytes }: InodeRow): void {
    this.#add(quota, 1, NOTHING, { inodes: 0, bytes });
    this.#joinedBytes ??= new Map<number, number>();
    const joined = this.#joinedBytes;
    for (const [at] of chain(this.#get, quota)) joined.set(at, (joined.get(at) ?? 0) + bytes);
  }

  /** Moves a quota and its usage under another quota. */
  moveBelow(quota: number, parent: number): void {
    const row = this.get(quota);
    if (row === undefined || row.parent === parent) return;
    const used = { inodes: row.usedInodes, bytes: row.usedBytes };
    this.#add(row.parent, -1, used, row.exempt);
    this.put(quota, { ...row, parent });
    this.#add(parent, 1, used, row.exempt);
  }

  /** Clears a quota, whose contents then count in the enclosing one. The row stays until no inode names it. */
  clear(quota: number): void {
    const row = this.get(quota);
    if (row === undefined) return;
    this.put(quota, { ...row, state: 'clearing', bytesMax: undefined, inodesMax: undefined });
    for (const each of new Set([...this.#quotas.all().map(([below]) => below), ...this.rows.keys()])) {
      if (this.get(each)?.parent === quota) this.moveBelow(each, row.parent);
    }
  }

  /**
   * Runs at the end of the transaction.
   * @throws OperatingError EDQUOT if usage grew beyond a limit
   */
  finish(): void {
    for (const [quota, row] of this.rows) {
      if (row === undefined) continue;
      if (row.state === 'clearing' && row.usedInodes === 0) this.put(quota, undefined);
      else if (this.enforced) this.#checkLimits(quota, row);
    }
  }

  #checkLimits(quota: number, row: Quota): void {
    const before = this.#quotas.claimedUsage(quota, this.#quotas.get(quota));
    const limit = limitOfGrowth(row, before, this.#quotas.claimedUsage(quota, row), this.#joinedBytes?.get(quota));
    if (limit !== undefined) throw this.#quotas.error(quota, limit);
  }
}

type Limits = Pick<QuotaRow, 'bytesMax' | 'inodesMax'>;

/** Returns the limit, in words, that `added` would exceed. Usage that does not grow exceeds none. */
export function exceededLimit(
  { bytesMax = Infinity, inodesMax = Infinity }: Limits,
  used: QuotaCount,
  added: QuotaCount,
): string | undefined {
  if (added.bytes > 0 && used.bytes + added.bytes > bytesMax) return formatBytes(bytesMax);
  return added.inodes > 0 && used.inodes + added.inodes > inodesMax ? plural(inodesMax, 'file') : undefined;
}

/**
 * Returns the quota limit that a transaction's growth exceeds, in words, or undefined.
 * @param joinedBytes those of the parts that it joins, which are judged as if they had never counted
 */
export function limitOfGrowth(
  limits: Limits,
  before: QuotaCount,
  now: QuotaCount,
  joinedBytes = 0,
): string | undefined {
  const bytes = before.bytes - joinedBytes;
  return exceededLimit(
    limits,
    { bytes, inodes: before.inodes },
    { bytes: now.bytes - bytes, inodes: now.inodes - before.inodes },
  );
}
