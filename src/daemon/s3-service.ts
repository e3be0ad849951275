/**
 * Runs the S3 server that a pool's definition asks for. `Daemon` calls `start` once the pool is usable, and `stop` before it closes. A
 * server that cannot start is reported in the status and tried again. The server's code is loaded only when it is first needed.
 */
import { isDeepStrictEqual } from 'node:util';
import { systemClock, systemRandom, type Cancel } from '../base/async/clock.js';
import { Mutex } from '../base/async/mutex.js';
import { asOperatingError, isErrno, OperatingError } from '../base/errors.js';
import type { Log } from '../base/log.js';
import type { RequestAudit } from '../frontend/s3/api/audit.js';
import type { S3Server } from '../frontend/s3/api/server.js';
import type { ObjectStore } from '../namespace/api/object-store.js';
import type { Folders } from './config/folders.js';
import { readDefinition, storeS3Settings, type PoolDefinition } from './config/pool-definition.js';
import { checkCertificate, type S3Settings } from './config/s3-settings.js';
import { s3Report, type S3Report } from './control/s3-report.js';
import { S3Meters, type S3Counters } from './metrics/s3-meters.js';

/** At boot, the address may not be assigned yet, or the certificate's file system may not be mounted. */
const RETRY_MS = 2000;

const LISTEN_HINTS: Readonly<Partial<Record<string, string>>> = {
  EADDRINUSE: 'Stop the program that uses the port, or choose another with "ostraka s3 enable --listen".',
  EADDRNOTAVAIL: 'This machine does not have that address. Choose another with "ostraka s3 enable --listen".',
  EACCES: 'A port below 1024 needs root. Choose another with "ostraka s3 enable --listen".',
  EAFNOSUPPORT:
    'If a unit of an earlier version runs this daemon, it forbids network sockets. Run "ostraka systemd install" again, and restart the service.',
};

export interface S3ServiceOptions {
  readonly folders: Folders;
  readonly definition: PoolDefinition;
  readonly store: ObjectStore;
  readonly encrypted?: boolean;
  readonly log: Log;
  readonly audit?: RequestAudit | undefined;
}

export class S3Service {
  readonly #options: S3ServiceOptions;
  readonly #changing = new Mutex();
  readonly #meters = new S3Meters();
  #settings: S3Settings | undefined;
  /** True between `start` and `stop`. At other times a change of the settings is only stored. */
  #started = false;
  #server: S3Server | undefined;
  #failure: OperatingError | undefined;
  #cancelRetry: Cancel | undefined;

  constructor(options: S3ServiceOptions) {
    this.#options = options;
    this.#settings = options.definition.s3;
  }

  get report(): S3Report | null {
    return s3Report(this.#settings, this.#server, this.#failure?.message);
  }

  /** Undefined while S3 is not enabled. */
  get counters(): S3Counters | undefined {
    return this.#settings && this.#meters.counters(this.#server);
  }

  /** Why the server is not running although it should be. */
  get failure(): OperatingError | undefined {
    return this.#failure;
  }

  start(): Promise<void> {
    const { folders, definition, log } = this.#options;
    return this.#changing.enqueue(async () => {
      this.#started = true;
      try {
        // A command that found no daemon may have changed the definition while the pool was opening.
        this.#settings = (await readDefinition(folders, definition.name)).s3;
      } catch (error) {
        log('warn', `the pool's definition could not be read again: ${asOperatingError(error).message}`);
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
   * Applies and stores new settings. Undefined disables S3.
   * @throws OperatingError if they cannot be applied or stored; the old settings then stay in force
   */
  configure(settings: S3Settings | undefined): Promise<S3Report | null> {
    const { folders, definition, log } = this.#options;
    return this.#changing.enqueue(async () => {
      const unchanged = this.#server !== undefined && isDeepStrictEqual(settings, this.#settings);
      let next: S3Server | undefined;
      try {
        if (this.#started && settings !== undefined && !unchanged) next = await this.#listenInstead(settings);
        await storeS3Settings(folders, definition.name, settings);
      } catch (error) {
        await next?.close();
        await this.#ensureRunning();
        throw error;
      }
      if (unchanged) return this.report;
      await this.#close();
      [this.#settings, this.#server] = [settings, next];
      if (this.#started) log('info', next === undefined ? 'S3 is disabled' : `S3 is served at ${next.url}`);
      return this.report;
    });
  }

  /** Starts a second server. The current one is closed first only if it may hold the port. */
  async #listenInstead(settings: S3Settings): Promise<S3Server> {
    try {
      return await this.#listen(settings);
    } catch (error) {
      const [port, samePort] = [String(settings.port), settings.port === this.#settings?.port];
      if (!isErrno(error, 'EADDRINUSE') || !(samePort || this.#server?.url.endsWith(`:${port}`) === true)) throw error;
    }
    await this.#close();
    return this.#listen(settings);
  }

  async #listen(settings: S3Settings): Promise<S3Server> {
    const { store, encrypted, log } = this.#options;
    const audit: RequestAudit = {
      record: (request) => {
        this.#meters.record(request);
        this.#options.audit?.record(request);
      },
    };
    await checkCertificate(settings);
    const { startS3Server } = await import('../frontend/s3/server.js');
    try {
      return await startS3Server({ ...settings, store, encrypted, clock: systemClock, random: systemRandom, log, audit });
    } catch (thrown) {
      const { code: errno, message, path, hint } = asOperatingError(thrown);
      // A name that does not resolve has no errno, and EIO would point to the disks.
      const code = errno === 'EIO' && path === undefined ? 'EADDRNOTAVAIL' : errno;
      throw new OperatingError(code, message, { path, hint: LISTEN_HINTS[code] ?? hint });
    }
  }

  /** The caller holds the lock. */
  async #ensureRunning(): Promise<void> {
    const { log } = this.#options;
    this.#cancelRetry?.();
    if (!this.#started || this.#settings === undefined || this.#server !== undefined) return;
    try {
      this.#server = await this.#listen(this.#settings);
      this.#failure = undefined;
      log('info', `S3 is served at ${this.#server.url}`);
    } catch (thrown) {
      const error = asOperatingError(thrown);
      if (error.message !== this.#failure?.message) log('error', `S3 is not served: ${error.message}`, { hint: error.hint });
      this.#failure = error;
      this.#cancelRetry = systemClock.after(RETRY_MS, () => void this.#changing.enqueue(() => this.#ensureRunning()));
    }
  }

  /** The caller holds the lock. */
  async #close(): Promise<void> {
    this.#cancelRetry?.();
    await this.#server?.close();
    [this.#server, this.#failure] = [undefined, undefined];
  }
}
