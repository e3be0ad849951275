/**
 * Keeps one of the daemon's HTTP servers running with the settings in the pool's definition. A server that cannot start
 * is reported and tried again, and does not keep the pool from being used.
 *
 * A change of the settings interrupts no transfer. The running server applies it in place if it can. Otherwise a new
 * server starts, and the old one retires: it begins no further request, and closes after its last one.
 */
import { isDeepStrictEqual } from 'node:util';
import { must } from '../../base/assert.js';
import { systemClock, type Cancel } from '../../base/async/clock.js';
import { Mutex } from '../../base/async/mutex.js';
import { asOperatingError, crashOnBug, isErrno, OperatingError } from '../../base/errors.js';
import { ignoreInCleanup } from '../../base/expected-errors.js';
import type { Log } from '../../base/log.js';
import { checkCertificate, type Listening } from '../config/s3-settings.js';
import { SUBCODES } from '../../base/subcodes.js';

/**
 * The replaced servers of one kind that may still finish their transfers. Each can keep all of its worker processes. A
 * further replacement closes the oldest.
 */
export const RETIRING_SERVERS_MAX = 3;
/** At boot, the address may not be assigned yet, or the certificate's file system may not be mounted. */
const RETRY_MS = 2000;

/**
 * Returns the advice for a server that cannot listen, or undefined if there is none for this errno.
 * @param option how the operator chooses the address
 */
export function listenHint(code: string, option: string): string | undefined {
  const hints: Readonly<Partial<Record<string, string>>> = {
    EADDRINUSE: `Stop the program that uses the port, or choose another with ${option}.`,
    EADDRNOTAVAIL: `This machine does not have that address. Choose another with ${option}.`,
    EACCES: `A port below 1024 needs root. Choose another with ${option}.`,
    EAFNOSUPPORT:
      'If a unit of an earlier version runs this daemon, it forbids network sockets. Run "ostraka systemd install" again, and restart the service.',
  };
  return hints[code];
}

/** `S3Server` describes the members. */
export interface RunningServer {
  readonly url: string;
  readonly ended: Promise<void>;
  stopListening(): Promise<void>;
  retire(): Promise<void>;
  close(): Promise<void>;
}

export interface ServerRunnerOptions<Settings, Server> {
  /** The server's name in messages, and the verb that configures it. */
  readonly name: string;
  readonly verb: string;
  readonly log: Log;
  readonly settings: Settings | undefined;
  readonly read: () => Promise<Settings | undefined>;
  readonly store: (settings: Settings | undefined) => Promise<void>;
  /** @param predecessor the running server, if it has the same address; the new one may share its socket */
  readonly listen: (settings: Settings, predecessor: Server | undefined) => Promise<Server>;
  /** Applies settings to a running server. If it fails, it has changed nothing. */
  readonly update: (server: Server, settings: Settings) => Promise<void>;
  /** Returns what else needs a new server when it changes, besides the address and the choice of HTTP or HTTPS. */
  readonly fixedPart?: ((settings: Settings) => unknown) | undefined;
}

export class ServerRunner<Settings extends Listening, Server extends RunningServer> {
  readonly #options: ServerRunnerOptions<Settings, Server>;
  readonly #changing = new Mutex();
  #settings: Settings | undefined;
  /** True between `start` and `stop`. At other times a change of the settings is only stored. */
  #started = false;
  #server: Server | undefined;
  /** What `#server` was started with and cannot change. */
  #fixed: unknown;
  /** Oldest first. */
  readonly #retiring = new Set<Server>();
  #failure: OperatingError | undefined;
  #cancelRetry: Cancel | undefined;

  constructor(options: ServerRunnerOptions<Settings, Server>) {
    this.#options = options;
    this.#settings = options.settings;
  }

  /** Undefined while the server is disabled. */
  get settings(): Settings | undefined {
    return this.#settings;
  }

  get server(): Server | undefined {
    return this.#server;
  }

  /** The replaced servers that still finish requests. */
  get retiring(): Server[] {
    return [...this.#retiring];
  }

  /** Why the server is not running although it should be. */
  get failure(): OperatingError | undefined {
    return this.#failure;
  }

  start(): Promise<void> {
    return this.#changing.enqueue(async () => {
      this.#started = true;
      try {
        // A command that found no daemon may have changed the definition while the pool was opening.
        this.#settings = await this.#options.read();
      } catch (error) {
        this.#options.log('warn', `the pool's definition could not be read again: ${asOperatingError(error).message}`);
      }
      await this.#ensureRunning();
    });
  }

  /** When this resolves, no request uses the pool. */
  stop(): Promise<void> {
    return this.#changing.enqueue(async () => {
      this.#started = false;
      await this.#close();
    });
  }

  /**
   * Applies and stores new settings. Undefined disables the server.
   * @throws OperatingError if they cannot be applied or stored; the old settings then stay in force
   */
  configure(settings: Settings | undefined): Promise<void> {
    return this.#changing.enqueue(() => this.#apply(settings, () => this.#options.store(settings)));
  }

  /**
   * Applies the present settings again, after something else has changed that `listen` and `update` read. A server that
   * cannot follow is closed, reported and tried again.
   */
  reapply(): Promise<void> {
    return this.#changing.enqueue(async () => {
      if (this.#server === undefined) return;
      try {
        await this.#apply(this.#settings, () => Promise.resolve());
      } catch (error) {
        crashOnBug(error);
        await this.#retire();
        await this.#ensureRunning();
      }
    });
  }

  /**
   * Applies settings that have changed elsewhere, if they differ. A failure leaves the old settings in force, and is
   * logged and returned.
   */
  async follow(current: () => Settings): Promise<OperatingError | undefined> {
    try {
      const wanted = current();
      if (!isDeepStrictEqual(wanted, this.#settings)) await this.configure(wanted);
      return undefined;
    } catch (thrown) {
      const error = asOperatingError(thrown);
      this.#options.log('warn', `the new settings of ${this.#options.name} cannot be applied: ${error.message}`);
      return error;
    }
  }

  /** The caller holds the lock, as for all methods below. */
  async #apply(settings: Settings | undefined, store: () => Promise<void>): Promise<void> {
    const server = this.#server;
    const keepsServer = settings !== undefined && isDeepStrictEqual(this.#fixedPart(settings), this.#fixed);
    if (server !== undefined && keepsServer) await this.#update(server, settings, store);
    else await this.#replace(settings, store);
  }

  #fixedPart(settings: Settings): unknown {
    const { host, port, tls } = settings;
    return [host, port, tls !== undefined, this.#options.fixedPart?.(settings)];
  }

  async #update(server: Server, settings: Settings, store: () => Promise<void>): Promise<void> {
    const { update } = this.#options;
    await update(server, settings);
    try {
      await store();
    } catch (error) {
      await update(server, must(this.#settings, 'a server runs')).catch(ignoreInCleanup);
      throw error;
    }
    this.#settings = settings;
  }

  async #replace(settings: Settings | undefined, store: () => Promise<void>): Promise<void> {
    const { name, log } = this.#options;
    const fixed = settings && this.#fixedPart(settings);
    let next: Server | undefined;
    try {
      if (this.#started && settings !== undefined) next = await this.#listenInstead(settings);
      await store();
    } catch (error) {
      await next?.close();
      await this.#ensureRunning();
      throw error;
    }
    this.#settings = settings;
    this.#fixed = fixed;
    if (next === undefined) await this.#close();
    else await this.#retire(next);
    if (this.#started) log('info', next === undefined ? `${name} is disabled` : `${name} is served at ${next.url}`);
  }

  /** Starts a second server. The current one stops listening first only if it may hold the port. */
  async #listenInstead(settings: Settings): Promise<Server> {
    const samePort = settings.port === this.#settings?.port;
    const sameAddress = samePort && settings.host === this.#settings?.host;
    try {
      return await this.#listen(settings, sameAddress ? this.#server : undefined);
    } catch (error) {
      const port = String(settings.port);
      if (!isErrno(error, 'EADDRINUSE') || !(samePort || this.#server?.url.endsWith(`:${port}`) === true)) throw error;
    }
    await this.#server?.stopListening();
    // The address must not stay closed while the old server lingers.
    const retired = this.#retire();
    return this.#listen(settings).finally(() => retired);
  }

  async #listen(settings: Settings, predecessor?: Server): Promise<Server> {
    await checkCertificate(settings);
    try {
      return await this.#options.listen(settings, predecessor);
    } catch (thrown) {
      const { code: errno, message, path, hint } = asOperatingError(thrown);
      // A name that does not resolve has no errno, and EIO would point to the disks.
      const code = errno === 'EIO' && path === undefined ? 'EADDRNOTAVAIL' : errno;
      const { verb } = this.#options;
      const option = `--listen of "ostraka ${verb} ${verb === 'website' ? 'set-server' : 'set'}" or "enable"`;
      throw new OperatingError(code, message, {
        path,
        hint: listenHint(code, option) ?? hint,
        subcode: SUBCODES.cannotListen,
      });
    }
  }

  async #ensureRunning(): Promise<void> {
    const { name, log } = this.#options;
    this.#cancelRetry?.();
    if (!this.#started || this.#settings === undefined || this.#server !== undefined) return;
    try {
      const fixed = this.#fixedPart(this.#settings);
      this.#server = await this.#listen(this.#settings);
      this.#fixed = fixed;
      this.#failure = undefined;
      log('info', `${name} is served at ${this.#server.url}`);
    } catch (thrown) {
      const error = asOperatingError(thrown);
      if (error.message !== this.#failure?.message) {
        log('error', `${name} is not served: ${error.message}`, { hint: error.hint });
      }
      this.#failure = error;
      this.#cancelRetry = systemClock.after(RETRY_MS, () => void this.#changing.enqueue(() => this.#ensureRunning()));
    }
  }

  /** Retires the running server, if there is one. Resolves when that begins no further request. */
  async #retire(successor?: Server): Promise<void> {
    const { name, log } = this.#options;
    const server = this.#server;
    this.#cancelRetry?.();
    this.#server = successor;
    this.#failure = undefined;
    if (server === undefined) return;
    this.#retiring.add(server);
    void server.ended.then(() => this.#retiring.delete(server));
    await server.retire();
    if (this.#retiring.size <= RETIRING_SERVERS_MAX) return;
    const [oldest = server] = this.#retiring;
    log('warn', `${name} was replaced too often during a transfer: the oldest transfers are cut off`);
    await oldest.close();
  }

  async #close(): Promise<void> {
    this.#cancelRetry?.();
    await Promise.all([this.#server, ...this.#retiring].map(async (each) => each?.close()));
    this.#server = undefined;
    this.#failure = undefined;
  }
}
