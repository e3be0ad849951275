/**
 * Keeps one of the daemon's HTTP servers running with the settings in the pool's definition. A server that cannot start
 * is reported and tried again, and does not keep the pool from being used.
 */
import { isDeepStrictEqual } from 'node:util';
import { systemClock, type Cancel } from '../../base/async/clock.js';
import { Mutex } from '../../base/async/mutex.js';
import { asOperatingError, isErrno, OperatingError } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import { checkCertificate, type Listening } from '../config/s3-settings.js';
import { SUBCODES } from '../../base/subcodes.js';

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

interface RunningServer {
  readonly url: string;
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
  readonly listen: (settings: Settings) => Promise<Server>;
  /** Returns the part of the settings whose change needs a new server. The default is all of them. */
  readonly fixedPart?: (settings: Settings) => unknown;
}

export class ServerRunner<Settings extends Listening, Server extends RunningServer> {
  readonly #options: ServerRunnerOptions<Settings, Server>;
  readonly #changing = new Mutex();
  #settings: Settings | undefined;
  /** True between `start` and `stop`. At other times a change of the settings is only stored. */
  #started = false;
  #server: Server | undefined;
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
    const { name, log, store, fixedPart = (all) => all } = this.#options;
    return this.#changing.enqueue(async () => {
      const [wanted, present] = [settings, this.#settings].map((each) => each && fixedPart(each));
      const keepsServer = this.#server !== undefined && isDeepStrictEqual(wanted, present);
      let next: Server | undefined;
      try {
        if (this.#started && settings !== undefined && !keepsServer) next = await this.#listenInstead(settings);
        await store(settings);
      } catch (error) {
        await next?.close();
        await this.#ensureRunning();
        throw error;
      }
      if (keepsServer) {
        this.#settings = settings;
        return;
      }
      await this.#close();
      this.#settings = settings;
      this.#server = next;
      if (this.#started) log('info', next === undefined ? `${name} is disabled` : `${name} is served at ${next.url}`);
    });
  }

  /**
   * Applies settings that have changed elsewhere, if they differ. A failure is logged, and leaves the old settings in
   * force.
   */
  async follow(current: () => Settings): Promise<void> {
    try {
      const wanted = current();
      if (!isDeepStrictEqual(wanted, this.#settings)) await this.configure(wanted);
    } catch (error) {
      this.#options.log(
        'warn',
        `the new settings of ${this.#options.name} cannot be applied: ${asOperatingError(error).message}`,
      );
    }
  }

  /** Starts a second server. The current one is closed first only if it may hold the port. */
  async #listenInstead(settings: Settings): Promise<Server> {
    try {
      return await this.#listen(settings);
    } catch (error) {
      const port = String(settings.port);
      const samePort = settings.port === this.#settings?.port;
      if (!isErrno(error, 'EADDRINUSE') || !(samePort || this.#server?.url.endsWith(`:${port}`) === true)) throw error;
    }
    await this.#close();
    return this.#listen(settings);
  }

  async #listen(settings: Settings): Promise<Server> {
    await checkCertificate(settings);
    try {
      return await this.#options.listen(settings);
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

  /** The caller holds the lock. */
  async #ensureRunning(): Promise<void> {
    const { name, log } = this.#options;
    this.#cancelRetry?.();
    if (!this.#started || this.#settings === undefined || this.#server !== undefined) return;
    try {
      this.#server = await this.#listen(this.#settings);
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

  /** The caller holds the lock. */
  async #close(): Promise<void> {
    this.#cancelRetry?.();
    await this.#server?.close();
    this.#server = undefined;
    this.#failure = undefined;
  }
}
