/**
 * Sends sd_notify(3) messages to the service manager that started the daemon. Each message is one datagram. Losing most
 * of them only leaves `systemctl status` out of date, but READY and FDSTORE are retried while the queue is full.
 *
 * The daemon sends these messages:
 * - `STATUS=` for each step of the start, with `EXTEND_TIMEOUT_USEC=` for ten minutes. Later it carries the health,
 *   which is checked every 10 seconds.
 * - `READY=1` when the mount is usable, then `FDSTORE=1` with the FUSE connection.
 * - `WATCHDOG=1` four times in each `WatchdogSec=` period, each after a statfs(2) through the mount.
 * - `RELOADING=1` for a restart. The next daemon sends `READY=1`.
 * - `STOPPING=1` and `FDSTOREREMOVE=1` when the mount is gone.
 */
import { readFileSync } from 'node:fs';
import type { Clock } from '../../base/async/clock.js';
import { crashOnBug, errnoNumber } from '../../base/errors.js';
import { nativeIo, type Status } from '../../base/native/native-io.js';
import { printable } from '../../base/printable.js';

/** The longest status line: one or two widths of a screen. */
export const SERVICE_STATUS_CHARACTERS_MAX = 300;
/** The delay before a retry. The service manager empties its queue whenever it runs. */
const FULL_RETRY_MS = 100;
const FULL_RETRIES_MAX = 50;

/** Sends one datagram, optionally with a descriptor. Returns 0 or a negative errno. */
export type Send = (socket: string, text: string, descriptor?: number) => Status;

/** Reduces text to one line without control characters, short enough for a datagram. */
function oneLine(text: string): string {
  // eslint-disable-next-line no-control-regex -- control characters are what it matches
  return printable(text.replace(/[\x00-\x1f\x7f]+/g, ' ')).slice(0, SERVICE_STATUS_CHARACTERS_MAX);
}

export class ServiceManager {
  /** The watchdog's period, or undefined if there is no watchdog. */
  readonly watchdogMs: number | undefined;
  readonly #socket: string;
  readonly #send: Send;
  #status = '';

  constructor(socket: string, watchdogMs: number | undefined, send: Send) {
    this.#socket = socket;
    this.watchdogMs = watchdogMs;
    this.#send = send;
  }

  /** Reports that the service is ready. Resolves when the message is sent. */
  async ready(clock: Clock, status: string): Promise<void> {
    this.#status = oneLine(status);
    await this.#sendWithRetry(clock, `READY=1\nSTATUS=${this.#status}`);
  }

  async #sendWithRetry(clock: Clock, text: string, descriptor?: number): Promise<void> {
    for (let left = FULL_RETRIES_MAX; left > 0; left--) {
      if (this.#send(this.#socket, text, descriptor) !== -errnoNumber('EAGAIN')) return;
      await clock.sleep(FULL_RETRY_MS);
    }
  }

  /** Sets the line that `systemctl status` shows. */
  status(text: string): void {
    const line = oneLine(text);
    if (line === this.#status) return;
    this.#status = line;
    this.#send(this.#socket, `STATUS=${line}`);
  }

  /** Shows a slow step of the start, and extends the start timeout. */
  starting(text: string, extendMs: number): void {
    this.#status = oneLine(text);
    this.#send(this.#socket, `STATUS=${this.#status}\nEXTEND_TIMEOUT_USEC=${extendMs * 1000}`);
  }

  /** Pings the watchdog. */
  alive(): void {
    this.#send(this.#socket, 'WATCHDOG=1');
  }

  /** Reports that this process is about to execute the next daemon, which calls `ready` again. */
  reloading(): void {
    this.#send(this.#socket, 'RELOADING=1\nSTATUS=A new daemon is taking over');
  }

  /**
   * Puts a descriptor in the service's descriptor store, if it has one, for the next start. Resolves when the message
   * is sent.
   */
  async keep(clock: Clock, name: string, descriptor: number): Promise<void> {
    await this.#sendWithRetry(clock, `FDSTORE=1\nFDNAME=${name}`, descriptor);
  }

  /** Removes a descriptor from the store. */
  discard(name: string): void {
    this.#send(this.#socket, `FDSTOREREMOVE=1\nFDNAME=${name}`);
  }

  stopping(): void {
    this.#send(this.#socket, 'STOPPING=1\nSTATUS=Stopping: making all changes durable');
  }
}

/**
 * Matches an autobind address (unix(7)), as the keeper uses. If the keeper has died, any process could take its address
 * and would receive the FUSE connection.
 */
const KEEPER_SOCKET = /^@[0-9a-f]{5}$/;

function isTrustedSocket(socket: string): boolean {
  if (!KEEPER_SOCKET.test(socket)) return true;
  try {
    return readFileSync(`/proc/${process.ppid}/comm`, 'latin1') === 'ostraka-keeper\n';
  } catch (thrown) {
    crashOnBug(thrown);
    return false;
  }
}

/** Returns the service manager that the environment names, or undefined if none asked for notifications. */
export function findServiceManager(
  env: NodeJS.ProcessEnv,
  pid: number,
  send: Send = (socket, text, descriptor = -1) =>
    isTrustedSocket(socket) ? nativeIo().sendDatagram(socket, text, descriptor) : -errnoNumber('ECONNREFUSED'),
): ServiceManager | undefined {
  const socket = env.NOTIFY_SOCKET ?? '';
  if (!/^[/@]./.test(socket)) return undefined;
  const microseconds = Number(env.WATCHDOG_USEC ?? '');
  const ours = env.WATCHDOG_PID === undefined || env.WATCHDOG_PID === String(pid);
  return new ServiceManager(socket, ours && microseconds > 0 ? microseconds / 1000 : undefined, send);
}
