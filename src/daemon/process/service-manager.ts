/**
 * The line to systemd, by sd_notify(3): made by the daemon's process when a service manager started it. Messages are single datagrams; one that is
 * lost is a line of `systemctl status` that is missing, but for READY and what is to be kept, which are sent until they went out.
 */
import { readFileSync } from 'node:fs';
import type { Clock } from '../../base/async/clock.js';
import { crashOnBug, errnoNumber } from '../../base/errors.js';
import { nativeIo, type Status } from '../../base/native/native-io.js';
import { SERVICE_STATUS_CHARACTERS_MAX } from '../limits.js';

/** sd_notify's queue is emptied by the service manager whenever it runs; a full one is asked again. */
const FULL_RETRY_MS = 100;
const FULL_RETRIES_MAX = 50;

/** Sends one datagram, and a descriptor with it: 0 or a negative errno. */
export type Send = (socket: string, text: string, descriptor?: number) => Status;

/** One line without control characters, not too long for a datagram. */
function oneLine(text: string): string {
  // eslint-disable-next-line no-control-regex -- that is what is taken out
  return text.replace(/[\x00-\x1f\x7f]+/g, ' ').slice(0, SERVICE_STATUS_CHARACTERS_MAX);
}

export class ServiceManager {
  /** A sign of life must come this often; undefined where none is asked for. */
  readonly watchdogMs: number | undefined;
  readonly #socket: string;
  readonly #send: Send;
  #status = '';

  constructor(socket: string, watchdogMs: number | undefined, send: Send) {
    this.#socket = socket;
    this.watchdogMs = watchdogMs;
    this.#send = send;
  }

  /** The service is usable. Resolves when that was said. */
  async ready(clock: Clock, status: string): Promise<void> {
    this.#status = oneLine(status);
    await this.#sendSurely(clock, `READY=1\nSTATUS=${this.#status}`);
  }

  async #sendSurely(clock: Clock, text: string, descriptor?: number): Promise<void> {
    for (let left = FULL_RETRIES_MAX; left > 0; left--) {
      if (this.#send(this.#socket, text, descriptor) !== -errnoNumber('EAGAIN')) return;
      await clock.sleep(FULL_RETRY_MS);
    }
  }

  /** What `systemctl status` shows. */
  status(text: string): void {
    const line = oneLine(text);
    if (line === this.#status) return;
    this.#status = line;
    this.#send(this.#socket, `STATUS=${line}`);
  }

  /** A step of the start that may take longer: shows it, and asks for time. */
  starting(text: string, extendMs: number): void {
    this.#status = oneLine(text);
    this.#send(this.#socket, `STATUS=${this.#status}\nEXTEND_TIMEOUT_USEC=${extendMs * 1000}`);
  }

  /** A sign of life. */
  alive(): void {
    this.#send(this.#socket, 'WATCHDOG=1');
  }

  /** The service goes on by another process, which this one becomes, and which says `ready` again. */
  reloading(): void {
    this.#send(this.#socket, 'RELOADING=1\nSTATUS=Another daemon takes over');
  }

  /** Keeps a descriptor over the end of this process, for the next start; where the service has a store for it. Resolves when that was said. */
  async keep(clock: Clock, name: string, descriptor: number): Promise<void> {
    await this.#sendSurely(clock, `FDSTORE=1\nFDNAME=${name}`, descriptor);
  }

  /** It is not needed any more. */
  discard(name: string): void {
    this.#send(this.#socket, `FDSTOREREMOVE=1\nFDNAME=${name}`);
  }

  stopping(): void {
    this.#send(this.#socket, 'STOPPING=1\nSTATUS=Stopping: what was written is made durable');
  }
}

/** Names that the kernel chose (unix(7), autobind), as for our keeper: once that has died anybody can take its name, and would be given the connection. */
const KEEPER_SOCKET = /^@[0-9a-f]{5}$/;

function mayBeTold(socket: string): boolean {
  if (!KEEPER_SOCKET.test(socket)) return true;
  try {
    return readFileSync(`/proc/${process.ppid}/comm`, 'latin1') === 'ostraka-keeper\n';
  } catch (thrown) {
    crashOnBug(thrown);
    return false;
  }
}

/** The service manager that started this process, by its environment; undefined when none did, or it wants to hear nothing. */
export function serviceManagerOf(
  env: NodeJS.ProcessEnv,
  pid: number,
  send: Send = (socket, text, descriptor = -1) =>
    mayBeTold(socket) ? nativeIo().sendDatagram(socket, text, descriptor) : -errnoNumber('ECONNREFUSED'),
): ServiceManager | undefined {
  const socket = env.NOTIFY_SOCKET ?? '';
  if (!/^[/@]./.test(socket)) return undefined;
  const microseconds = Number(env.WATCHDOG_USEC ?? '');
  const ours = env.WATCHDOG_PID === undefined || env.WATCHDOG_PID === String(pid);
  return new ServiceManager(socket, ours && microseconds > 0 ? microseconds / 1000 : undefined, send);
}
