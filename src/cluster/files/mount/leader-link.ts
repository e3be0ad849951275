/**
 * A mount's connection to the leader of one partition. It keeps the session alive, connects again after a change of
 * leader, and repeats each call until it has an answer.
 */
import { MessageStream } from '../../../base/async/message-stream.js';
import { Semaphore } from '../../../base/async/semaphore.js';
import { within } from '../../../base/async/waiting.js';
import { asOperatingError, OperatingError, refuse } from '../../../base/errors.js';
import { ignoreUntilRetry } from '../../../base/expected-errors.js';
import { FUSE_IO_BYTES_MAX } from '../../../base/limits.js';
import { reviveError, serialiseError } from '../../../base/serialised-error.js';
import { backoffMs } from '../../../base/tasks/backoff.js';
import type { Ino } from '../../../engine/namespace/api/namespace.js';
import { BACKOFF } from '../../peers/limits.js';
import type { Peers } from '../../peers/peers.js';
import { CallChannel, type ReceivedCall } from '../call-channel.js';
import {
  FILE_CALLS_MAX,
  FILE_MESSAGE_BYTES_MAX,
  LEASE_MS,
  RECEIPT_SLOTS,
  RENEWAL_MS,
  RETRY_HOLD_MS,
} from '../limits.js';
import {
  FILES_SERVICE,
  FILES_VERSION,
  findMethod,
  type ChangeHeader,
  type ChangingCalls,
  type FileCallAnswer,
  type FileCalls,
  type CallsToMount,
  type MountHello,
  type ReopenedFile,
  type Served,
  type SessionTerms,
  type Success,
} from '../protocol.js';
import type { MountRecord } from './mount-record.js';

/** The files that one call opens again. */
const REOPENED_FILES_MAX = 1000;
/**
 * How long a call waits for a leader. Few programs repeat a call that has failed, so this is much longer than the wait
 * of an S3 request.
 */
export const LEADER_WAIT_MS = 120_000;
/** A mount ends its lease this much earlier, because the kernel's timers are coarse and clocks run differently. */
const LEASE_MARGIN_MS = 500;
/** A mount whose renewal has no answer for this long connects again, because TCP may have backed off for minutes. */
const SILENT_LEADER_MS = 10_000;

/** What a link needs of the mount. */
export interface LinkUser {
  readonly calls: Served<CallsToMount>;
  openFiles(): ReopenedFile[];
  /** Drops the cache at once, and resolves when the kernel has nothing of it either. */
  dropCache(): Promise<void>;
  /** Returns true if programs believe that they hold locks in this partition. */
  hasLocks(): boolean;
  /** Returns true if files of this partition are open for writing. */
  hasWriters(): boolean;
  onSessionLost(): void;
  /** Reports the inodes on which the leader has locks of this mount. */
  onResumed(lockedInodes: readonly Ino[]): void;
}

export interface LeaderLinkOptions {
  readonly peers: Pick<Peers, 'attempt' | 'clock'>;
  readonly partition: number;
  readonly hello: Omit<MountHello, 'version'>;
  readonly record: Pick<MountRecord, 'generationOf' | 'setGeneration'>;
}

/** The files that are open on the leader have been opened again on this connection. */
export interface LinkConnection {
  readonly channel: CallChannel;
  readonly session: SessionTerms;
  /** The times until which the cache may be used, and until which the session certainly lasts. */
  leaseEndMs: number;
  sessionEndMs: number;
}

export type Result<Name extends keyof FileCalls> = Success<ReturnType<FileCalls[Name]>>;
/** Sees an answer before any later recall. */
export type OnSuccess<Name extends keyof FileCalls> = (success: Result<Name>) => void;

function successOf<Name extends keyof FileCalls>(answer: FileCallAnswer): Result<Name> {
  if ('ok' in answer) return answer as Result<Name>;
  throw 'code' in answer ? reviveError(answer) : new OperatingError('ENOTCONN', answer.again);
}

/** EPERM says that the machine has left the cluster, so no leader will ever answer. */
function notConnected(thrown: unknown): FileCallAnswer {
  const { code, message } = asOperatingError(thrown);
  if (code === 'EPERM') return { code: 'EIO', message };
  return code === 'EPROTO' ? { code, message } : { again: message, ran: false };
}

export class LeaderLink {
  /** The kernel and the limit on unsaved data bound the callers. */
  readonly #reads = new Semaphore(FILE_CALLS_MAX);
  readonly #changes = new Semaphore(FILE_CALLS_MAX);
  readonly #freeSlots = Array.from({ length: RECEIPT_SLOTS }, (_, slot) => slot);
  #connection: LinkConnection | undefined;
  #connecting: Promise<LinkConnection> | undefined;
  /** Resolves when the kernel has dropped what earlier connections have brought. */
  #dropped: Promise<unknown>;
  #losses = 0;
  #staleAtMs = -Infinity;
  #isKeeping = false;
  #isClosed = false;

  /** @param dropped resolves when the kernel has nothing that an earlier process has given it */
  constructor(
    private readonly options: LeaderLinkOptions,
    private readonly user: LinkUser,
    dropped: Promise<unknown>,
  ) {
    this.#dropped = dropped;
  }

  /** The time for which the cache may still be used. It is not positive without a lease. */
  get leaseLeftMs(): number {
    return (this.#current?.leaseEndMs ?? -Infinity) - this.options.peers.clock.monotonicMs();
  }

  /** True if the locks cannot have been lost unnoticed. */
  get isSessionCertain(): boolean {
    return (this.#current?.sessionEndMs ?? -Infinity) > this.options.peers.clock.monotonicMs();
  }

  /** True if a call has just found its inode deleted. The kernel then looks the path up once more. */
  get isKernelRetrying(): boolean {
    return this.options.peers.clock.monotonicMs() - this.#staleAtMs < RETRY_HOLD_MS;
  }

  /** The most bytes in a batch. */
  get batchBytes(): number {
    return this.#connection?.session.batchBytes ?? FUSE_IO_BYTES_MAX;
  }

  get #current(): LinkConnection | undefined {
    return this.#connection?.channel.isOpen === true ? this.#connection : undefined;
  }

  /** Waits for a leader. @throws OperatingError EIO */
  async connection(): Promise<LinkConnection> {
    const { ok } = await this.#repeat((connection) => Promise.resolve({ ok: connection }));
    return ok as LinkConnection;
  }

  /** Makes a call that may run twice. @throws OperatingError the leader's error; EIO if no leader answers */
  ask<Name extends Exclude<keyof FileCalls, keyof ChangingCalls>>(
    name: Name,
    given: Parameters<FileCalls[Name]>,
    onSuccess?: OnSuccess<Name>,
  ): Promise<Result<Name>> {
    const attempt = ({ channel }: LinkConnection): Promise<FileCallAnswer> => {
      const send = (): Promise<FileCallAnswer> => this.#send(channel, name, given, undefined, onSuccess);
      // A recall may wait for a read, so the wait for recalls must not take the place of one.
      return name === 'awaitRecalls' ? send() : this.#reads.run(send);
    };
    return this.#repeat(attempt) as Promise<Result<Name>>;
  }

  /**
   * Makes a change exactly once.
   * @param id identifies the change
   * @throws OperatingError the leader's error; EIO if no leader answers, or if the mount has lost its session meanwhile
   */
  change<Name extends keyof ChangingCalls>(
    id: string,
    name: Name,
    given: Parameters<FileCalls[Name]>,
    onSuccess?: OnSuccess<Name>,
  ): Promise<Result<Name>> {
    const losses = this.#losses;
    let header: ChangeHeader | undefined;
    const attempt = (slot: number, { channel, session }: LinkConnection): Promise<FileCallAnswer> => {
      if (header === undefined && losses !== this.#losses) refuse('EIO', 'the mount has lost its session');
      header ??= { id, slot, generation: session.generation };
      return this.#send(channel, name, given, header, onSuccess);
    };
    const deadlineMs = this.#deadlineMs;
    return this.#changes.run(async () => {
      const slot = this.#freeSlots.shift() ?? 0;
      try {
        return (await this.#repeat((connection) => attempt(slot, connection), deadlineMs)) as Result<Name>;
      } finally {
        this.#freeSlots.push(slot);
      }
    });
  }

  /** Ends the session, if a leader is there to hear of it, and fails the calls that wait. */
  async close(): Promise<void> {
    const connection = this.#current;
    this.#isClosed = true;
    if (connection !== undefined) {
      await within(this.options.peers.clock, LEASE_MS, connection.channel.call('leave', []));
    }
    connection?.channel.socket.destroy();
  }

  get #deadlineMs(): number {
    return this.options.peers.clock.monotonicMs() + LEADER_WAIT_MS;
  }

  #send<Name extends keyof FileCalls>(
    channel: CallChannel,
    name: Name,
    given: readonly unknown[],
    change: ChangeHeader | undefined,
    onSuccess: OnSuccess<Name> | undefined,
  ): Promise<FileCallAnswer> {
    const header = { isLeased: this.leaseLeftMs > 0, ...(change !== undefined && { change }) };
    return channel.call(name, given, header, (answer) => {
      if ('ok' in answer) onSuccess?.(answer as Result<Name>);
    });
  }

  async #repeat(
    attempt: (connection: LinkConnection) => Promise<FileCallAnswer>,
    deadlineMs = this.#deadlineMs,
  ): Promise<Success> {
    const { peers, partition } = this.options;
    for (let failures = 1; ; failures++) {
      const answer = await this.#connect().then(attempt, notConnected);
      if ('code' in answer && answer.code === 'ESTALE') this.#staleAtMs = peers.clock.monotonicMs();
      if (!('again' in answer)) return successOf(answer);
      // ENOTCONN would make the mount look dead.
      if (this.#isClosed || peers.clock.monotonicMs() >= deadlineMs) {
        throw new OperatingError('EIO', `no leader of partition ${partition} answers: ${answer.again}`, {
          hint: 'Run "ostraka cluster status" to see the nodes and the members of etcd.',
        });
      }
      await peers.clock.sleep(backoffMs(BACKOFF, failures));
    }
  }

  #connect(): Promise<LinkConnection> {
    if (this.#isClosed) return Promise.reject(new OperatingError('ENOTCONN', 'the mount has ended'));
    const current = this.#current;
    if (current !== undefined) return Promise.resolve(current);
    this.#connecting ??= this.#open().finally(() => (this.#connecting = undefined));
    return this.#connecting;
  }

  async #open(): Promise<LinkConnection> {
    const { peers, partition } = this.options;
    await this.#connection?.channel.closed;
    const socket = await peers.attempt(partition, FILES_SERVICE);
    const messages = new MessageStream(socket, FILE_MESSAGE_BYTES_MAX);
    const channel = new CallChannel(socket, messages, 'mount', (call, reply) => void this.#serve(call).then(reply));
    try {
      const session = await this.#greet(channel);
      void channel.closed.then(() => this.#dropCache());
      this.#connection = { channel, session, leaseEndMs: -Infinity, sessionEndMs: -Infinity };
    } catch (error) {
      socket.destroy();
      throw error;
    }
    if (this.#isClosed) socket.destroy();
    if (!this.#isKeeping) void this.#keepSession();
    return this.#connection;
  }

  #dropCache(): void {
    this.#dropped = Promise.all([this.#dropped, this.user.dropCache()]).then(() => undefined);
  }

  /** Makes a call that sets up or keeps a connection, and closes that if the leader is silent. */
  async #control<Name extends keyof FileCalls>(
    channel: CallChannel,
    name: Name,
    ...given: Parameters<FileCalls[Name]>
  ): Promise<ReturnType<FileCalls[Name]>> {
    const cancel = this.options.peers.clock.after(SILENT_LEADER_MS, () => channel.socket.destroy());
    const answer = await channel.call(name, given).finally(cancel);
    return successOf<Name>(answer).ok;
  }

  async #greet(channel: CallChannel): Promise<SessionTerms> {
    const { hello, record, partition } = this.options;
    const { session } = await this.#control(channel, 'hello', { ...hello, version: FILES_VERSION });
    if (session.generation !== record.generationOf(partition) && this.#reliesOnOldSession(session)) {
      this.#losses++;
      this.user.onSessionLost();
    }
    record.setGeneration(partition, session.generation);
    const files = this.user.openFiles();
    for (let start = 0; start < files.length; start += REOPENED_FILES_MAX) {
      await this.#control(channel, 'reopen', files.slice(start, start + REOPENED_FILES_MAX));
    }
    this.user.onResumed(await this.#control(channel, 'resume'));
    return session;
  }

  /** A recovery may have undone writes that were acknowledged. A process that has taken over assumes one. */
  #reliesOnOldSession({ restoredEpoch }: SessionTerms): boolean {
    const wasRecovered = restoredEpoch !== this.#connection?.session.restoredEpoch;
    return this.user.hasLocks() || (wasRecovered && this.user.hasWriters());
  }

  /** An idle mount must keep its locks too, so this connects without waiting for a call. */
  async #keepSession(): Promise<void> {
    const { clock } = this.options.peers;
    this.#isKeeping = true;
    for (let failures = 0; !this.#isClosed;) {
      try {
        const connection = await this.#connect();
        // Only a renewal tells a new leader that the cache is gone, but any call keeps the session alive.
        const isDropped = await within(
          clock,
          RENEWAL_MS,
          this.#dropped.then(() => true),
        );
        await this.#renew(connection, isDropped === true);
        failures = 0;
        await this.#pause(connection);
      } catch (thrown) {
        ignoreUntilRetry(thrown);
        failures++;
        await new Promise<void>((resolve) => clock.after(backoffMs(BACKOFF, failures), resolve));
      }
    }
  }

  /** Waits until the next renewal is due, or the connection has ended. */
  async #pause({ channel: { socket } }: LinkConnection): Promise<void> {
    if (socket.destroyed) return;
    const { promise, resolve } = Promise.withResolvers<void>();
    const cancel = this.options.peers.clock.after(RENEWAL_MS, resolve);
    const wake = (): void => resolve();
    socket.once('close', wake);
    await promise;
    cancel();
    socket.off('close', wake);
  }

  async #renew(connection: LinkConnection, isDropped: boolean): Promise<void> {
    const { clock } = this.options.peers;
    if (!isDropped) return this.#control(connection.channel, 'discard', []);
    const endMs = clock.monotonicMs() + LEASE_MS - LEASE_MARGIN_MS;
    const isLeased = await this.#control(connection.channel, 'renew');
    connection.sessionEndMs = endMs;
    if (!isLeased) return;
    connection.leaseEndMs = endMs;
    // A mapping reads pages without any request.
    clock.after(endMs - clock.monotonicMs(), () => {
      if (connection.leaseEndMs === endMs && connection.channel.isOpen) this.#dropCache();
    });
  }

  /** A recall reaches the cache before this first waits. */
  async #serve({ name, given }: ReceivedCall): Promise<FileCallAnswer> {
    try {
      const method =
        findMethod(this.user.calls, name) ?? refuse('EPROTO', `the leader has sent the unknown call ${name}`);
      return { ok: await method(...given) };
    } catch (thrown) {
      return serialiseError(asOperatingError(thrown));
    }
  }
}
