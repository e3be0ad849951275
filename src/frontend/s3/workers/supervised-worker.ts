/**
 * Supervises a worker process of a daemon or a node: kills it if it falls silent, and tells why it has ended. The owner
 * decides when another one starts.
 */
import type { Socket } from 'node:net';
import type { Clock } from '../../../base/async/clock.js';
import { repeatEvery } from '../../../base/async/repeat-every.js';
import { SILENCE_CHECK_MS, SILENT_CHECKS_MAX } from './limits.js';

/** A worker process that has just been started. */
export interface LaunchedWorker {
  readonly pid: number;
  /** The connection to the process. */
  readonly socket: Socket;
  /** Resolves with its signal or exit code, in words. */
  readonly exited: Promise<string>;
  /** Kills the process. It does nothing once the process has exited. */
  kill(): void;
}

/** A worker process that must send a message at regular intervals. */
export class SupervisedWorker {
  readonly pid: number;
  readonly socket: Socket;
  /** Resolves when the process has exited: with the cause that `kill` was given, or else its signal or exit code. */
  readonly exited: Promise<string>;
  #checksLeft: number;
  #killedBecause: string | undefined;

  /** @param firstChecks for how many checks the worker may be silent before its first message */
  constructor(
    private readonly child: LaunchedWorker,
    clock: Clock,
    firstChecks = SILENT_CHECKS_MAX,
  ) {
    this.pid = child.pid;
    this.socket = child.socket;
    this.#checksLeft = firstChecks;
    const stopChecking = repeatEvery(clock, SILENCE_CHECK_MS, () => this.#check());
    this.exited = child.exited.then((how) => {
      stopChecking();
      return this.#killedBecause ?? how;
    });
  }

  /** Records that the worker has sent a message. */
  markAlive(): void {
    this.#checksLeft = SILENT_CHECKS_MAX;
  }

  /** @param cause omitted if the worker may have ended by itself, so that its own signal or exit code is reported */
  kill(cause?: string): void {
    this.#killedBecause ??= cause;
    this.child.kill();
  }

  #check(): void {
    if (this.#checksLeft === 0) this.kill('it did not respond');
    else this.#checksLeft--;
  }
}
