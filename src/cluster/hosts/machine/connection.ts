/** A host's connection to etcd, with the list of hosts and the lock under which it changes. */
import { Buffer } from 'node:buffer';
import { systemClock } from '../../../base/async/clock.js';
import { repeatEvery } from '../../../base/async/repeat-every.js';
import { asOperatingError, refuse, type ErrnoName } from '../../../base/errors.js';
import type { KeyValueStore } from '../../api/key-value.js';
import { HOSTS_KEY, HOSTS_LOCK_KEY } from '../../api/keys.js';
import { connectEtcd } from '../../etcd/connect.js';
import { EtcdAdmin } from '../../etcd/etcd-admin.js';
import { ETCD_PATIENT_PROBE_MS } from '../../limits.js';
import { findHosts, type HostRecord, type Hosts } from '../../registry/hosts.js';
import { encodeRegistryRecord } from '../../registry/records.js';
import { etcdSettings, hostLogPath, type Host } from './host.js';
import { HOST_LEASE_SECONDS, POLL_MS, ROUND_MS, STALLED_MS } from './limits.js';
import { ignoreInCleanup, ignoreUntilRetry } from '../../../base/expected-errors.js';

/** What a command is waiting for. With `advances`, the wait has no time limit. */
export interface Waiting {
  readonly state: string;
  readonly advances?: boolean;
}

/** The errors that pass when a service has started, or a leader is elected. */
const TRANSIENT_CODES: readonly ErrnoName[] = ['ENOTCONN', 'ECONNRESET', 'EBUSY', 'ETIMEDOUT'];

export class HostConnection {
  private constructor(
    readonly host: Host,
    readonly kv: KeyValueStore,
    readonly etcd: EtcdAdmin,
    private readonly progress: (state: string) => void,
  ) {}

  static async open(host: Host, progress: (state: string) => void = () => undefined): Promise<HostConnection> {
    const settings = etcdSettings(host);
    const kv = await connectEtcd(settings, host.cluster, { watchProbeMs: ETCD_PATIENT_PROBE_MS });
    const etcd = await EtcdAdmin.connect(settings, host.cluster);
    return new HostConnection(host, kv, etcd, progress);
  }

  close(): void {
    this.kv.close();
    this.etcd.close();
  }

  async hosts(): Promise<Hosts> {
    const hint = `If "ostraka cluster create ${this.host.cluster}" was interrupted, repeat it.`;
    return (await findHosts(this.kv)) ?? refuse('ENOENT', 'etcd holds no list of hosts', hint);
  }

  /** Adds or replaces records, in one step. */
  async putHosts(...records: readonly HostRecord[]): Promise<void> {
    for (;;) {
      const { list, revision } = await this.hosts();
      const byId = new Map(list.hosts.map((each) => [each.id, each]));
      for (const record of records) byId.set(record.id, record);
      const hosts = [...byId.values()];

      const put = { put: HOSTS_KEY, value: encodeRegistryRecord({ ...list, version: list.version + 1, hosts }) };
      const { succeeded } = await this.kv.transact([{ key: HOSTS_KEY, modRevision: revision }], [put]);
      if (succeeded) return;
    }
  }

  /** Runs `work` while no other host changes the hosts or pauses a member of etcd. @throws OperatingError EBUSY */
  async exclusively<T>(work: () => Promise<T>): Promise<T> {
    const lease = await this.kv.grantLease(HOST_LEASE_SECONDS);
    const stopRenewing = repeatEvery(systemClock, ROUND_MS, async () => {
      await lease.renew().catch(ignoreUntilRetry);
    });
    try {
      const take = { put: HOSTS_LOCK_KEY, value: Buffer.from(this.host.name), lease };
      const { succeeded } = await this.kv.transact([{ key: HOSTS_LOCK_KEY, createRevision: 0 }], [take]);
      if (!succeeded) refuse('EBUSY', 'another command is changing the hosts');
      return await work();
    } finally {
      stopRenewing();
      await lease.revoke().catch(ignoreInCleanup);
    }
  }

  /** Works like `until`, for a step that has a result. */
  async patiently<T>(step: () => Promise<T>, hint?: string): Promise<T> {
    let result: T | undefined;
    await this.until(async () => {
      result = await step();
    }, hint);
    return result as T;
  }

  /**
   * Repeats a step until it waits for nothing.
   * @param hint what to do if the wait times out
   * @throws OperatingError ETIMEDOUT with what it waited for, and the step's lasting errors
   */
  async until(step: () => Promise<Waiting | void>, hint = 'Repeat the command to continue.'): Promise<void> {
    let sinceMs = systemClock.monotonicMs();
    for (;;) {
      const waiting = await step().catch((thrown: unknown): Waiting => {
        const error = asOperatingError(thrown);
        if (!TRANSIENT_CODES.includes(error.code)) throw error;
        return { state: error.message };
      });
      if (waiting === undefined) return;

      this.progress(waiting.state);
      if (waiting.advances === true) sinceMs = systemClock.monotonicMs();
      if (systemClock.monotonicMs() - sinceMs > STALLED_MS) {
        refuse(
          'ETIMEDOUT',
          `the command has not finished: ${waiting.state}`,
          `See ${hostLogPath(this.host, 'host')}. ${hint}`,
        );
      }
      await systemClock.sleep(POLL_MS);
    }
  }
}
