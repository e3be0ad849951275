/** Loads, begins and ends the sessions of a partition's mounts. */
import type { Cancel, Clock, Random } from '../../../base/async/clock.js';
import { Mutex } from '../../../base/async/mutex.js';
import { repeatEvery } from '../../../base/async/repeat-every.js';
import { within } from '../../../base/async/waiting.js';
import { ignoreUntilRetry } from '../../../base/expected-errors.js';
import type { Log } from '../../../base/log.js';
import { undecidedEpoch } from '../../../engine/durability/space/older-index.js';
import type { PoolNamespace } from '../../../engine/filesystem/pool-namespace.js';
import type { Ino } from '../../../engine/namespace/api/namespace.js';
import {
  encodeSessionRow,
  receiptKey,
  sessionKey,
  type MountRow,
  type SessionRow,
} from '../../../metadata/index/schema/mount-rows.js';
import type { CallChannel } from '../call-channel.js';
import { LEASE_MS, RENEWAL_MS } from '../limits.js';
import { Leases } from './leases.js';
import { LockTable } from './lock-table.js';
import { Session } from './session.js';

/** A silent mount loses its locks after this time. It outlasts a short failure of the network. */
export const SESSION_MS = 30_000;
/** The receipts of a silent mount are kept this long, which is much longer than it repeats a call. */
export const RECEIPTS_MS = 600_000;
/** A session that begins anew must not get the generation of an earlier one. */
const GENERATIONS = 2 ** 40;

export interface SessionsOptions {
  readonly namespace: PoolNamespace;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
}

export class MountSessions {
  readonly leases = new Leases();
  readonly locks: LockTable;
  readonly #sessions = new Map<number, Session>();
  /** One session begins or ends at a time. */
  readonly #mutex = new Mutex();
  #stopCounting: Cancel | undefined;
  #isClosed = false;

  constructor(private readonly options: SessionsOptions) {
    this.locks = new LockTable(options.namespace.metadataStore, (mount, ino) => {
      void this.#sessions.get(mount)?.lease.channel?.call('retryLocks', [ino]);
    });
  }

  /** Reads what the last leader has left. No change may be acknowledged before. */
  async load(): Promise<void> {
    const { namespace, clock } = this.options;
    await namespace.metadataStore.eachRow('mount', 'the record of a mount', clock, (row) => this.#loadRow(row));
    for (const session of this.#sessions.values()) {
      if (session.row.isExpired) continue;
      session.isAwaited = true;
      session.lease.inherit();
    }
    // A recovery has ended the sessions, but a mount that is cut off has kept its lease.
    const recoveryEpoch = await undecidedEpoch(namespace.metadataStore.index);
    if (recoveryEpoch > 0) this.leases.inheritUnknown(clock);
  }

  #loadRow(row: MountRow): void {
    const session = this.#sessions.get(row.mount) ?? this.#add(row.mount);
    if (row.kind === 'receipt') session.keepReceipt(row.slot, row.receipt);
    if (row.kind === 'locks') this.locks.load(row.mount, row.ino, row.locks);
    if (row.kind === 'session') {
      session.row = row.session;
      session.position = 0;
    }
  }

  #add(id: number): Session {
    const { clock, random } = this.options;
    const session = new Session(id, { generation: random.below(GENERATIONS), isExpired: false }, clock);
    this.#sessions.set(id, session);
    this.leases.all.add(session.lease);
    if (!this.#isClosed) this.#stopCounting ??= repeatEvery(clock, RENEWAL_MS, () => this.#countSilence());
    return session;
  }

  /** Gives a mount's session to a new connection, and closes its earlier one. */
  connect(id: number, channel: CallChannel): Promise<Session> {
    return this.#mutex.enqueue(async () => {
      const session = this.#sessions.get(id) ?? this.#add(id);
      session.silentMs = 0;
      session.lease.channel?.socket.destroy();
      session.lease.channel = channel;
      // An earlier leader may have ended in the middle of the expiry.
      if (session.row.isExpired) await this.#release(session);
      // A partition that cannot write still serves reads, without a lease.
      await this.#record(session).catch(ignoreUntilRetry);
      return session;
    });
  }

  /** Resolves with true once the next leader is certain to know of the session. */
  async isDurable(session: Session): Promise<boolean> {
    const { index } = this.options.namespace.metadataStore;
    await this.#record(session).catch(ignoreUntilRetry);
    return session.position !== undefined && !session.row.isExpired && session.position <= index.durablePosition;
  }

  async #record(session: Session): Promise<void> {
    if (session.position !== undefined && !session.row.isExpired) return;
    await this.#write(session, { ...session.row, isExpired: false });
    await this.options.namespace.metadataStore.index.durable();
  }

  async #write(session: Session, row: SessionRow): Promise<void> {
    const { metadataStore } = this.options.namespace;
    const { position } = await metadataStore.cleanUp((change) => {
      change.put(sessionKey(session.id), encodeSessionRow(row));
    });
    session.row = row;
    session.position = position;
  }

  /** Records that a mount has opened its files again, or never will. */
  resumed(session: Session): void {
    session.isAwaited = false;
    if (![...this.#sessions.values()].some(({ isAwaited }) => isAwaited)) this.options.namespace.endReopening();
  }

  /** Has the mounts send their unsaved writes of a file. One that does not answer is passed over after a lease. */
  async saveWrites(ino: Ino): Promise<void> {
    const writers = [...this.#sessions.values()].filter(({ files }) => files.writesTo(ino));
    const saved = Promise.all(writers.map(async ({ lease }) => lease.channel?.call('save', [ino])));
    await within(this.options.clock, LEASE_MS, saved);
  }

  /** Removes all traces of a mount that has ended. */
  leave(session: Session): Promise<void> {
    session.lease.end();
    return this.#mutex.enqueue(() => this.#remove(session));
  }

  /** The files stay open, so that those without a name last until the next leader has them. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#stopCounting?.();
    await this.#mutex.idle();
  }

  /** The rounds are counted, because a leader that was paused must not take its mounts for silent. */
  async #countSilence(): Promise<void> {
    for (const session of [...this.#sessions.values()]) {
      session.silentMs += RENEWAL_MS;
      if (session.silentMs > SESSION_MS) await this.#mutex.enqueue(() => this.#expire(session)).catch(ignoreUntilRetry);
    }
  }

  async #expire(session: Session): Promise<void> {
    if (session.silentMs <= SESSION_MS || this.#isClosed) return;
    if (session.silentMs > RECEIPTS_MS) return this.#remove(session);
    if (!session.row.isExpired) {
      session.lease.channel?.socket.destroy();
      // A change that was made under a lock must precede those of the lock's next owner.
      await session.running.idle();
      const lockedFiles = this.locks.lockedInodes(session.id).length;
      const generation = session.row.generation + Math.sign(lockedFiles);
      await this.#write(session, { generation, isExpired: true });
      this.options.log('warn', `a mount has been silent for ${SESSION_MS / 1000} s, so its files are closed`, {
        lockedFiles,
      });
    }
    await this.#release(session);
  }

  async #release(session: Session): Promise<void> {
    for (const ino of this.locks.lockedInodes(session.id)) await this.locks.free(session.id, ino, () => true);
    await session.files.releaseAll();
    this.resumed(session);
  }

  async #remove(session: Session): Promise<void> {
    await this.#release(session);
    await this.options.namespace.metadataStore.cleanUp((change) => {
      change.delete(sessionKey(session.id));
      for (const slot of session.receipts.keys()) change.delete(receiptKey(session.id, slot));
    });
    this.#sessions.delete(session.id);
    this.leases.all.delete(session.lease);
    this.locks.forget(session.id);
    if (this.#sessions.size > 0) return;
    this.#stopCounting?.();
    this.#stopCounting = undefined;
  }
}
