/**
 * Calls between a worker and the owner of the pool, in both directions. All that one side has to say in an event-loop
 * tick goes into one message, in V8's serialisation. Calls start in the order in which they were made, and those of a
 * message before its answers are taken.
 */
import type { Buffer } from 'node:buffer';
import { deserialize, serialize } from 'node:v8';
import { PendingWork } from '../../../base/async/in-flight.js';
import type { Clock } from '../../../base/async/clock.js';
import { asOperatingError, OperatingError, refuse } from '../../../base/errors.js';
import { reviveFailure, serialiseFailure, type SerialisedFailure } from './failures.js';
import { ignoreDisconnect } from '../../../base/expected-errors.js';

/**
 * A worker starts no request while more calls than this wait in the owner, where its keys would not be served in
 * rotation.
 */
export const UNSTARTED_CALLS_MAX = 64;

/** Functions by their names. Their arguments and results are plain data. */
export type Methods<M> = { readonly [Name in keyof M]: (...args: never[]) => unknown };

/** A call with this number gets no answer. */
const UNANSWERED = 0;
/** Every side answers this call, which does nothing. */
const PING = '';

type Call = readonly [id: number, name: string, args: readonly unknown[]];
type Answer = readonly [id: number, value: unknown, failure?: SerialisedFailure];
/** `started` counts all calls that the sender has started so far. */
type Message = readonly [started: number, calls: readonly Call[], answers: readonly Answer[]];

interface Waiter {
  readonly resolve: (value: unknown) => void;
  readonly reject: (error: OperatingError) => void;
}

export interface ChannelOptions {
  readonly send: (message: Buffer) => void;
  readonly clock: Pick<Clock, 'yield'>;
  /** By default, calls start as soon as they arrive. */
  readonly callsPerTick?: number;
  /** Replaces an error before it is sent. */
  readonly explain?: ((error: OperatingError) => OperatingError) | undefined;
}

/** One end of the channel. The other side's methods have the type `Remote`. */
export class WorkerChannel<Remote extends Methods<Remote>> {
  /** Runs before each message is sent, and may add calls to it. */
  beforeSending: (() => void) | undefined;
  readonly #options: ChannelOptions;
  readonly #methods = new Map<string, (...args: readonly unknown[]) => unknown>([[PING, () => undefined]]);
  readonly #running = new PendingWork();
  /** The limit on requests in flight bounds all of these. */
  readonly #waiters = new Map<number, Waiter>();
  readonly #arrived: Call[] = [];
  #calls: Call[] = [];
  #answers: Answer[] = [];
  #lastId = UNANSWERED;
  #made = 0;
  #startedHere = 0;
  #startedThere = 0;
  #isSendingSoon = false;
  #isPaused = false;
  #closedBy: OperatingError | undefined;

  constructor(options: ChannelOptions) {
    this.#options = options;
  }

  /** Adds methods that the other side may call. */
  serve<Local extends Methods<Local>>(methods: Local): void {
    for (const [name, method] of Object.entries(methods)) {
      this.#methods.set(name, method as (...args: readonly unknown[]) => unknown);
    }
  }

  /** @throws OperatingError that of the method, or the one with which the channel was closed */
  call<Name extends keyof Remote & string>(
    name: Name,
    ...args: Parameters<Remote[Name]>
  ): Promise<Awaited<ReturnType<Remote[Name]>>> {
    return this.#call(name, args) as Promise<Awaited<ReturnType<Remote[Name]>>>;
  }

  /** Makes a call whose outcome is not reported. */
  notify<Name extends keyof Remote & string>(name: Name, ...args: Parameters<Remote[Name]>): void {
    if (this.#closedBy === undefined) this.#add([UNANSWERED, name, args]);
  }

  /**
   * Returns a promise if the other side is far behind. It resolves when that side has started all calls so far, or is
   * gone.
   */
  caughtUp(): Promise<void> | undefined {
    if (this.#made - this.#startedThere <= UNSTARTED_CALLS_MAX) return undefined;
    return this.#call(PING, []).then(() => undefined, ignoreDisconnect);
  }

  /** Schedules a message for the end of this tick, even if it is empty so far. */
  sendSoon(): void {
    if (this.#isSendingSoon) return;
    this.#isSendingSoon = true;
    void this.#options.clock.yield().then(() => this.sendNow());
  }

  sendNow(): void {
    if (this.#closedBy !== undefined) return;
    this.#isSendingSoon = true;
    this.beforeSending?.();
    const message: Message = [this.#startedHere, this.#calls, this.#answers];
    this.#calls = [];
    this.#answers = [];
    this.#isSendingSoon = false;
    this.#options.send(serialize(message));
  }

  receive(bytes: Uint8Array): void {
    if (this.#closedBy !== undefined) return;
    const [started, calls, answers] = deserialize(bytes) as Message;
    this.#startedThere = started;
    for (const call of calls) this.#arrived.push(call);
    if (!this.#isPaused) this.#startSome();
    for (const [id, value, failure] of answers) {
      const waiter = this.#waiters.get(id);
      this.#waiters.delete(id);
      if (failure === undefined) waiter?.resolve(value);
      else waiter?.reject(reviveFailure(failure));
    }
  }

  /**
   * Fails the calls that await their answers. Of the other side's calls that have not started, only those without an
   * answer run. It resolves when no method is running.
   */
  async close(error = new OperatingError('ECONNRESET', 'the other process has ended')): Promise<void> {
    this.#closedBy ??= error;
    for (const { reject } of this.#waiters.values()) reject(error);
    this.#waiters.clear();
    for (const call of this.#arrived.splice(0)) {
      if (call[0] === UNANSWERED) this.#start(call);
    }
    await this.#running.idle();
  }

  #call(name: string, args: readonly unknown[]): Promise<unknown> {
    if (this.#closedBy !== undefined) return Promise.reject(this.#closedBy);
    return new Promise((resolve, reject) => {
      this.#lastId++;
      this.#waiters.set(this.#lastId, { resolve, reject });
      this.#add([this.#lastId, name, args]);
    });
  }

  #add(call: Call): void {
    this.#made++;
    this.#calls.push(call);
    this.sendSoon();
  }

  #startSome(): void {
    const { callsPerTick = Infinity, clock } = this.#options;
    for (const call of this.#arrived.splice(0, callsPerTick)) this.#start(call);
    this.#isPaused = this.#arrived.length > 0;
    if (this.#isPaused) void clock.yield().then(() => this.#startSome());
  }

  #start([id, name, args]: Call): void {
    this.#startedHere++;
    try {
      // After an upgrade of the installed files, a new worker may know other calls than its daemon.
      const method = this.#methods.get(name) ?? refuse('EPROTO', `the other process does not know the call ${name}`);
      const result = method(...args);
      if (!(result instanceof Promise)) {
        this.#answer(id, result);
      } else {
        this.#running.track(
          result.then(
            (value) => this.#answer(id, value),
            (thrown: unknown) => this.#refuse(id, thrown),
          ),
        );
      }
    } catch (thrown) {
      this.#refuse(id, thrown);
    }
  }

  #refuse(id: number, thrown: unknown): void {
    const error = asOperatingError(thrown);
    this.#answer(id, undefined, serialiseFailure(this.#options.explain?.(error) ?? error));
  }

  #answer(id: number, value: unknown, failure?: SerialisedFailure): void {
    if (id === UNANSWERED || this.#closedBy !== undefined) return;
    this.#answers.push(failure === undefined ? [id, value] : [id, value, failure]);
    this.sendSoon();
  }
}
