/**
 * Keeps a node known to the others as running. It begins a new session whenever the lease of the last one has ended.
 */
import { type Cancel, systemClock } from '../../base/async/clock.js';
import { repeatEvery } from '../../base/async/repeat-every.js';
import { asOperatingError, type OperatingError } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import type { KeyValueStore } from '../api/key-value.js';
import { NodeSession } from '../registry/node-session.js';
import type { AliveRecord } from '../registry/records.js';

const ROUND_MS = 200;
/** Replaces that once nothing has changed for a while. */
const IDLE_ROUND_MS = 1000;
const ALERT_MS = 10_000;

export interface PresenceOptions {
  readonly kv: KeyValueStore;
  readonly name: string;
  readonly leaseSeconds: number;
  /** Returns what the other nodes should know now. */
  readonly describe: () => AliveRecord;
  readonly log: Log;
}

export class Presence {
  readonly #options: PresenceOptions;
  #cancel: Cancel | undefined;
  #closed = false;
  #alertedMs = -Infinity;
  #session: NodeSession | undefined;
  #round: Promise<void> | undefined;
  #failure: OperatingError | undefined;

  constructor(options: PresenceOptions) {
    this.#options = options;
    this.expectChanges();
  }

  /** Makes the rounds frequent for a while. */
  expectChanges(): void {
    const wasIdle = this.#isIdle;
    this.#alertedMs = systemClock.monotonicMs();
    if (!wasIdle || this.#closed) return;
    this.#cancel?.();
    const pauseMs = (): number => (this.#isIdle ? IDLE_ROUND_MS : ROUND_MS);
    this.#cancel = repeatEvery(systemClock, pauseMs, () => {
      this.#round ??= this.#announce().finally(() => (this.#round = undefined));
      return this.#round;
    });
  }

  get #isIdle(): boolean {
    return systemClock.monotonicMs() - this.#alertedMs >= ALERT_MS && this.#failure === undefined;
  }

  /** Undefined while the node has no lease. */
  get session(): NodeSession | undefined {
    return this.#session?.ended.aborted === false ? this.#session : undefined;
  }

  /** Why etcd has not granted a lease, or has not accepted what the node announced. */
  get failure(): OperatingError | undefined {
    return this.#failure;
  }

  async close(): Promise<void> {
    this.#closed = true;
    this.#cancel?.();
    await this.#round;
    await this.#session?.close();
  }

  async #announce(): Promise<void> {
    const { kv, name, leaseSeconds, describe, log } = this.#options;
    try {
      if (this.#session?.ended.aborted === true) {
        log('warn', "this node's lease in etcd has ended, so the node leads no partition");
        await this.#session.close();
        this.#session = undefined;
      }
      this.#session ??= await NodeSession.begin(kv, systemClock, name, leaseSeconds);
      await this.#session.announce(describe());
      if (this.#failure !== undefined) log('info', 'this node is registered in etcd again');
      this.#failure = undefined;
    } catch (thrown) {
      const error = asOperatingError(thrown);
      if (error.code !== this.#failure?.code) log('warn', `this node cannot register in etcd: ${error.message}`);
      this.#failure = error;
    }
  }
}
