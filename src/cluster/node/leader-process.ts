/** The daemon of a partition that this node leads, as a child process (daemon/partition-main.ts). */
import { spawn, type ChildProcess, type StdioOptions } from 'node:child_process';
import { closeSync } from 'node:fs';
import * as v from 'valibot';
import { systemClock } from '../../base/async/clock.js';
import { repeatEvery } from '../../base/async/repeat-every.js';
import type { PoolKeys } from '../../base/crypto/pool-keys.js';
import { asOperatingError, type OperatingError } from '../../base/errors.js';
import { reviveError } from '../../base/serialised-error.js';
import { createKeyDescriptor, KEY_DESCRIPTOR } from '../../pool/process/key-descriptor.js';
import { daemonCommand, daemonEnvironment } from '../../pool/process/launch.js';
import { EXIT_REOPEN, HEARTBEAT_MS, partitionMessageSchema, type Assignment, WITH_SDK } from './partition/messages.js';

/** Loading its code blocks a new process, for many seconds on a busy machine. */
const START_SILENCE_MS = 60_000;

export interface LeaderProcessOptions {
  /** The keys of partition 0, in an encrypted cluster. */
  readonly keys: PoolKeys | undefined;
  /** A daemon that serves is killed after this long without a heartbeat. */
  readonly silenceMs: number;
  /** The stores are not those of the cluster's own hosts. */
  readonly hasForeignStores: boolean;
}

export class LeaderProcess {
  /** Resolves with true when the daemon serves, and with false if it ends before that. */
  readonly started: Promise<boolean>;
  /** Resolves when the process has ended: with the cause, or with undefined after a clean stop. */
  readonly ended: Promise<string | undefined>;
  readonly #child: ChildProcess;
  #serves = false;
  #failure: OperatingError | undefined;
  /**
   * How long the daemon has been silent. It is counted in timer ticks, so a pause of this process does not count
   * against the daemon.
   */
  #silentMs = 0;

  constructor({ keys, silenceMs, hasForeignStores }: LeaderProcessOptions) {
    const [program = '', ...words] = daemonCommand('partition');
    if (hasForeignStores) words.push(WITH_SDK);
    const key = keys === undefined ? undefined : createKeyDescriptor(keys);
    const stdio: StdioOptions = ['ignore', 'inherit', 'inherit', 'ipc'];
    const passed: NodeJS.ProcessEnv = {};
    if (key !== undefined) {
      passed[KEY_DESCRIPTOR] = String(stdio.length);
      stdio.push(key);
    }
    const child = spawn(program, words, { stdio, env: { ...daemonEnvironment(), ...passed } });
    this.#child = child;
    if (key !== undefined) closeSync(key);

    const stopWatching = repeatEvery(systemClock, HEARTBEAT_MS, () => {
      this.#silentMs += HEARTBEAT_MS;
      if (this.#hangs(silenceMs)) this.kill();
    });

    this.ended = new Promise<string | undefined>((resolve) => {
      child.on('error', (error) => {
        if (child.pid === undefined) resolve(asOperatingError(error).message);
      });
      child.once('exit', (code, signal) => {
        resolve(this.#causeOfExit(code, signal, silenceMs));
      });
    }).finally(stopWatching);

    this.started = new Promise((resolve) => {
      child.on('message', (raw) => {
        this.#receive(raw);
        if (this.#serves) resolve(true);
      });
      void this.ended.then(() => resolve(false));
    });
  }

  get pid(): number | null {
    return this.#child.pid ?? null;
  }

  /** The process has ended, and wants another one to continue its leadership. */
  get reopens(): boolean {
    return this.#child.exitCode === EXIT_REOPEN;
  }

  /** Tells the process which partition it leads. Until then it only loads its code. */
  assign(assignment: Assignment): void {
    if (this.#child.connected) this.#child.send(assignment);
  }

  /** Asks the daemon to finish its requests, make everything durable and exit. */
  stop(): void {
    this.#child.kill('SIGTERM');
  }

  kill(): void {
    this.#child.kill('SIGKILL');
  }

  #causeOfExit(code: number | null, signal: NodeJS.Signals | null, silenceMs: number): string | undefined {
    if (code === 0) return undefined;
    if (this.#failure !== undefined) return this.#failure.message;
    if (this.#hangs(silenceMs)) return 'it did not respond';
    return signal === null ? `it exited with status ${code}` : `it was killed by ${signal}`;
  }

  #hangs(silenceMs: number): boolean {
    const limitMs = this.#serves ? silenceMs : Math.max(silenceMs, START_SILENCE_MS);
    return this.#silentMs > limitMs;
  }

  #receive(raw: unknown): void {
    const message = v.safeParse(partitionMessageSchema, raw);
    if (!message.success) return;
    this.#silentMs = 0;
    if ('ready' in message.output) this.#serves = true;
    if ('error' in message.output) this.#failure = reviveError(message.output.error);
  }
}
