/**
 * A mount's connection to its partition's leader. It connects again after a change of leader, and repeats the calls
 * that allow it.
 */
import type { Buffer } from 'node:buffer';
import type { Socket } from 'node:net';
import { deserialize, serialize } from 'node:v8';
import { Semaphore } from '../../base/async/semaphore.js';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import { backoffMs } from '../../base/tasks/backoff.js';
import { BACKOFF } from '../peers/limits.js';
import type { Peers } from '../peers/peers.js';
import { FILE_CALLS_MAX, FILE_MESSAGE_BYTES_MAX, LEADER_WAIT_MS } from './limits.js';
import { FILES_SERVICE, FILES_VERSION, type FileCallAnswer, type FileCalls, type MountHello } from './protocol.js';
import { reviveError } from '../../base/serialised-error.js';
import { MessageStream } from '../../base/async/message-stream.js';
import { ignoreDisconnect } from '../../base/expected-errors.js';

/** Encodes a call. It copies the arguments, which may lie in the memory of a kernel request. */
export function encodeCall<Name extends keyof FileCalls>(name: Name, ...given: Parameters<FileCalls[Name]>): Buffer {
  return serialize([name, given]);
}

/** One connection. The files that are open on the leader belong to it. */
export class LeaderSession {
  /** The mount is on the leader's node. */
  writable = false;
  readonly #messages: MessageStream;
  readonly #waiting = new Map<number, (answer: FileCallAnswer) => void>();
  #lastCall = 0;
  #ended = false;

  constructor(
    readonly socket: Socket,
    onEnd: (session: LeaderSession) => void,
  ) {
    this.#messages = new MessageStream(socket, FILE_MESSAGE_BYTES_MAX);
    void this.#receive()
      .catch(ignoreDisconnect)
      .finally(() => socket.destroy());
    socket.on('close', () => {
      this.#ended = true;
      onEnd(this);
      for (const resolve of this.#waiting.values()) {
        resolve({ again: 'the connection to the leader was closed', ran: true });
      }
    });
  }

  async #receive(): Promise<never> {
    for (;;) {
      const { call, payload } = await this.#messages.read();
      this.#waiting.get(call)?.(deserialize(payload) as FileCallAnswer);
      this.#waiting.delete(call);
    }
  }

  get ended(): boolean {
    return this.#ended;
  }

  /** Never rejects. */
  ask(call: Buffer): Promise<FileCallAnswer> {
    if (!this.socket.writable) return Promise.resolve({ again: 'the connection to the leader was closed', ran: false });
    this.#lastCall = (this.#lastCall + 1) >>> 0;
    void this.#messages.write({ call: this.#lastCall, payload: call });
    return new Promise((resolve) => this.#waiting.set(this.#lastCall, resolve));
  }
}

export interface LeaderLinkOptions extends Omit<MountHello, 'version'> {
  readonly peers: Pick<Peers, 'attempt' | 'clock'>;
  readonly partition: number;
}

export class LeaderLink {
  /** Called when a session has ended, before its calls fail. */
  onEnd: (session: LeaderSession) => void = () => undefined;
  readonly #options: LeaderLinkOptions;
  /** The kernel bounds the callers. */
  readonly #slots = new Semaphore(FILE_CALLS_MAX);
  #session: LeaderSession | undefined;
  #closed = false;
  #connecting: Promise<LeaderSession> | undefined;

  constructor(options: LeaderLinkOptions) {
    this.#options = options;
  }

  /**
   * Runs `attempt` until a leader has answered it, for a bounded time. It must make one call at a time.
   * @param repeatable false for a call that must not run twice
   * @throws OperatingError the leader's error; EIO if no leader answers, or if it is unknown whether the call took
   * effect
   */
  async run(attempt: (session: LeaderSession) => Promise<FileCallAnswer>, repeatable: boolean): Promise<unknown> {
    const { peers, partition } = this.#options;
    const endMs = peers.clock.monotonicMs() + LEADER_WAIT_MS;
    for (let failures = 1; ; failures++) {
      const answer = await this.#slots.run(() => this.#ensureSession().then(attempt, notConnected));
      if ('ok' in answer) return answer.ok;
      if ('code' in answer) throw reviveError(answer);
      if (answer.ran && !repeatable) {
        throw new OperatingError('EIO', `the change may not have taken effect: ${answer.again}`);
      }
      // ENOTCONN would make the mount look dead.
      if (this.#closed || peers.clock.monotonicMs() >= endMs) {
        throw new OperatingError('EIO', `no leader of partition ${partition} answers: ${answer.again}`, {
          hint: 'Run "ostraka cluster status" to see the nodes and the members of etcd.',
        });
      }
      await peers.clock.sleep(backoffMs(BACKOFF, failures));
    }
  }

  /** Makes a call that matters only to this session, such as closing a file. */
  askOnce(session: LeaderSession, call: Buffer): Promise<FileCallAnswer> {
    return this.#slots.run(() => session.ask(call));
  }

  /** Fails the calls that wait. */
  close(): void {
    this.#closed = true;
    this.#session?.socket.destroy();
  }

  #ensureSession(): Promise<LeaderSession> {
    if (this.#closed) return Promise.reject(new OperatingError('ENOTCONN', 'the mount has ended'));
    if (this.#session?.ended === false) return Promise.resolve(this.#session);
    this.#connecting ??= this.#connect().finally(() => (this.#connecting = undefined));
    return this.#connecting;
  }

  async #connect(): Promise<LeaderSession> {
    const { peers, partition, node, readOnly, setId, devices } = this.#options;
    const session = new LeaderSession(await peers.attempt(partition, FILES_SERVICE), (ended) => this.onEnd(ended));
    const answer = await session.ask(encodeCall('hello', { version: FILES_VERSION, node, readOnly, setId, devices }));
    if (!('ok' in answer)) {
      session.socket.destroy();
      throw 'code' in answer ? reviveError(answer) : new OperatingError('ENOTCONN', answer.again);
    }
    session.writable = (answer.ok as ReturnType<FileCalls['hello']>).writable;
    this.#session = session;
    return this.#session;
  }
}

function notConnected(thrown: unknown): FileCallAnswer {
  const { code, message } = asOperatingError(thrown);
  return code === 'EPROTO' ? { code, message } : { again: message, ran: false };
}
