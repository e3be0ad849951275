/**
 * The lease of a running node. It holds the node's key below `alive/` and the keys of the partitions that the node
 * leads, so all of them vanish when the node stops renewing it. A session that has ended never resumes: the node begins
 * another.
 */
import type { Cancel, Clock } from '../../base/async/clock.js';
import { repeatEvery } from '../../base/async/repeat-every.js';
import type { KeyValueStore, Lease } from '../api/key-value.js';
import { ALIVE_PREFIX, leaderKey, ROLLBACK_KEY } from '../api/keys.js';
import { encodeRegistryRecord, type AliveRecord } from './records.js';
import { ignoreInCleanup, ignoreUntilRetry } from '../../base/expected-errors.js';

/** Several renewals in a row may fail before the lease ends. */
const RENEWALS_PER_LEASE = 6;

/** The name under which a command appears as a leader. No node can have it. */
export const COMMAND_AS_LEADER = '(maintenance)';

export class NodeSession {
  readonly #kv: KeyValueStore;
  readonly #clock: Clock;
  readonly #name: string;
  readonly #lease: Lease;
  readonly #ended = new AbortController();
  readonly #stopRenewing: Cancel;
  #cancelExpiry: Cancel | undefined;
  #announced = '';

  private constructor(kv: KeyValueStore, clock: Clock, name: string, lease: Lease) {
    this.#kv = kv;
    this.#clock = clock;
    this.#name = name;
    this.#lease = lease;
    this.#extend();
    this.#stopRenewing = repeatEvery(clock, (lease.ttlSeconds * 1000) / RENEWALS_PER_LEASE, () => this.#renew());
  }

  /** @throws OperatingError as `KeyValueStore` */
  static async begin(kv: KeyValueStore, clock: Clock, name: string, leaseSeconds: number): Promise<NodeSession> {
    return new NodeSession(kv, clock, name, await kv.grantLease(leaseSeconds));
  }

  /**
   * Aborts when the lease has ended, or may have. The node then stops leading, but safety does not depend on when it
   * does.
   */
  get ended(): AbortSignal {
    return this.#ended.signal;
  }

  /** Tells the other nodes about this one, unless they know already. */
  async announce(record: AliveRecord): Promise<void> {
    const value = encodeRegistryRecord({ ...record, lease: this.#lease.id });
    if (value.toString() === this.#announced) return;
    this.#announced = '';
    await this.#kv.transact([], [{ put: ALIVE_PREFIX + this.#name, value, lease: this.#lease }]);
    this.#announced = value.toString();
  }

  /**
   * Takes the lead of a partition. Returns the revision that identifies the leadership, or undefined if it has a leader
   * or is halted.
   */
  async campaign(partition: number): Promise<number | undefined> {
    const key = leaderKey(partition);
    const put = { put: key, value: encodeRegistryRecord({ node: this.#name, pid: null }), lease: this.#lease };
    const { succeeded, revision } = await this.#kv.transact(
      [key, ROLLBACK_KEY].map((absent) => ({ key: absent, createRevision: 0 })),
      [put],
    );
    return succeeded ? revision : undefined;
  }

  /** Tells the other nodes which process serves a partition, or with null that none does now. */
  async publish(partition: number, revision: number, pid: number | null): Promise<void> {
    const key = leaderKey(partition);
    const put = { put: key, value: encodeRegistryRecord({ node: this.#name, pid }), lease: this.#lease };
    await this.#kv.transact([{ key, createRevision: revision }], [put]);
  }

  /** Ends the lease. If etcd cannot be told, the lease expires by itself. */
  async close(): Promise<void> {
    this.#end();
    await this.#lease.revoke().catch(ignoreInCleanup);
  }

  async #renew(): Promise<void> {
    const renewed = await this.#lease.renew().catch(ignoreUntilRetry);
    if (renewed === false) this.#end();
    else if (renewed === true && !this.ended.aborted) this.#extend();
  }

  #extend(): void {
    this.#cancelExpiry?.();
    this.#cancelExpiry = this.#clock.after(this.#lease.ttlSeconds * 1000, () => this.#end());
  }

  #end(): void {
    this.#stopRenewing();
    this.#cancelExpiry?.();
    this.#ended.abort();
  }
}

/**
 * Ends a leadership, unless it has ended already. Anyone may do that at any time, because every write of a leader
 * depends on its key.
 */
export async function resign(kv: KeyValueStore, partition: number, revision: number): Promise<void> {
  const key = leaderKey(partition);
  await kv.transact([{ key, createRevision: revision }], [{ delete: key }]);
}
