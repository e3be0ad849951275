/**
 * One S3 worker, as the daemon sees it. The daemon serves its calls, and releases what it held once it has exited.
 * Nothing that the worker does or fails to do makes the daemon wait.
 */
import { limitWait } from '../../../base/async/clock.js';
import { closeDescriptor } from '../../../base/async/descriptors.js';
import { asOperatingError, crashOnBug, errnoName, OperatingError, refuse } from '../../../base/errors.js';
import { MiB } from '../../../base/limits.js';
import { nativeIo } from '../../../base/native/native-io.js';
import type { ObjectStore } from '../../../engine/namespace/api/object-store.js';
import type { BodyBytes } from '../api/load.js';
import type { S3ServerOptions } from '../api/server.js';
import type { TlsKeyPair, ProviderKeys } from '../api/shared-load.js';
import { WorkerChannel } from '../remote/channel.js';
import type { StoreNotices } from '../remote/protocol.js';
import { StoreServer } from '../remote/store-server.js';
import { unpackRequest } from './ended-request.js';
import { Messages } from './messages.js';
import { FileSlabs, type DaemonCalls, type WorkerCalls, type WorkerSettings } from './protocol.js';
import { type LaunchedWorker, SupervisedWorker } from './supervised-worker.js';
import { ignoreDisconnect, ignoreInCleanup } from '../../../base/expected-errors.js';

/**
 * The owner starts this many calls of a worker in one event-loop tick. They are those of eight requests, and take about
 * a millisecond.
 */
export const CALLS_PER_TICK = 16;
/** A new worker may be silent for longer, because it loads its code from a disk that may be slow. */
export const SILENT_CHECKS_AT_START = 24;
/** A worker that leaves this much unread is killed. Only events and settings reach it unasked. */
const UNREAD_BYTES_MAX = 64 * MiB;

export interface WorkerProcessOptions extends Pick<
  S3ServerOptions,
  'clock' | 'log' | 'audit' | 'partition' | 'others'
> {
  readonly store: ObjectStore;
  /** Starts a process that inherits these descriptors, after the one of its socket. */
  readonly launch: (descriptors: readonly number[]) => Promise<LaunchedWorker>;
  /** The descriptors of the listening socket and of the shared tables. */
  readonly listener: number;
  readonly tables: number;
  readonly generation: () => number;
}

/** The cause of the end of a worker that has finished its requests. */
export const CLOSED = 'it was closed';

/** Creates an anonymous file in memory, and returns its descriptor. @throws OperatingError */
export function createMemoryFile(name: string): number {
  const descriptor = nativeIo().createMemoryFile(name);
  if (descriptor >= 0) return descriptor;
  throw new OperatingError(
    errnoName(-descriptor),
    `the memory of an S3 worker cannot be created: ${errnoName(-descriptor)}`,
  );
}

export class WorkerProcess {
  bytesInFlight: BodyBytes = { bytesIn: 0, bytesOut: 0 };
  oldestWriteMs = Infinity;
  /** Resolves, with the cause, when the process has exited. */
  readonly exited: Promise<string>;
  /** Resolves after that, when the worker's last calls have ended and nothing is left open for it. */
  readonly released: Promise<void>;
  readonly #channel: WorkerChannel<WorkerCalls & StoreNotices>;
  readonly #store: StoreServer;
  /** Fails the calls that wait for a provider, which must not delay a stop. The requests in flight bound them. */
  readonly #providerWaits = new Set<(error: OperatingError) => void>();

  /** Starts the process, which serves once it is given its settings. @throws OperatingError */
  static async spawn(options: WorkerProcessOptions): Promise<WorkerProcess> {
    const slabs = createMemoryFile('ostraka-s3-content');
    try {
      const child = await options.launch([options.listener, options.tables, slabs]);
      return new WorkerProcess(options, slabs, new SupervisedWorker(child, options.clock, SILENT_CHECKS_AT_START));
    } catch (thrown) {
      closeDescriptor(slabs);
      const { code, message } = asOperatingError(thrown);
      throw new OperatingError(code, `an S3 worker cannot be started: ${message}`, { cause: thrown });
    }
  }

  private constructor(
    private readonly options: WorkerProcessOptions,
    memory: number,
    private readonly child: SupervisedWorker,
  ) {
    const { clock, partition } = options;
    const { socket } = child;
    const messages = new Messages(socket);
    const slabs = new FileSlabs(memory, false);
    const send = (message: Buffer): void => {
      if (socket.writableLength > UNREAD_BYTES_MAX) child.kill('it did not read its messages');
      else messages.send(message);
    };
    const explain = (error: OperatingError): OperatingError =>
      (error.code === 'EROFS' ? partition?.refusal?.() : undefined) ?? error;
    const channel = new WorkerChannel({ send, clock, callsPerTick: CALLS_PER_TICK, explain });
    this.#channel = channel;
    channel.serve(this.#calls());
    this.#store = new StoreServer({ ...options, channel, slabs });
    const drained = messages.listen((message) => {
      child.markAlive();
      channel.receive(message);
    });
    this.exited = child.exited;
    this.released = drained.catch(ignoreDisconnect).then(async () => {
      // A worker without its channel, or whose message cannot be decoded, is of no use.
      child.kill();
      await this.exited;
      socket.destroy();
      for (const fail of this.#providerWaits) fail(new OperatingError('ECONNRESET', 'the worker has ended'));
      await this.#store.close();
      slabs.freeAll();
      closeDescriptor(memory);
    });
  }

  get pid(): number {
    return this.child.pid;
  }

  /** Resolves when the worker accepts connections. @throws OperatingError; the worker is then killed */
  async start(settings: WorkerSettings): Promise<void> {
    try {
      await this.#channel.call('start', settings);
    } catch (thrown) {
      this.child.kill();
      const error = asOperatingError(thrown);
      if (error.code !== 'ECONNRESET') throw error;
      throw new OperatingError('ECHILD', `an S3 worker ended while it was starting (${await this.exited})`);
    }
  }

  settingsChanged(): void {
    this.#store.settingsChanged();
  }

  reserveHosts(names: readonly string[]): void {
    this.#channel.notify('reserveHosts', names);
  }

  useKeyPair(pair: TlsKeyPair): void {
    this.#channel.notify('useKeyPair', pair);
  }

  /** Resolves when the worker has applied the settings, or has ended. */
  async update(settings: WorkerSettings): Promise<void> {
    await this.#channel.call('update', settings).catch((error: unknown) => {
      crashOnBug(error);
      // Its successor starts with the new settings.
      this.child.kill();
    });
  }

  async stopListening(): Promise<void> {
    await this.#channel.call('stopListening').catch(ignoreDisconnect);
  }

  /** Resolves when the worker begins no further request. It is ended after its last one. */
  async retire(): Promise<void> {
    await this.#channel.call('retire').catch(ignoreDisconnect);
    void this.#channel.call('closed').then(() => this.child.kill(CLOSED), ignoreDisconnect);
  }

  /** Lets the worker finish its requests for at most `limitMs`, and ends it. */
  async close(lingerMs: number, limitMs: number): Promise<void> {
    const cancel = limitWait(this.options.clock, limitMs, () => this.child.kill('it did not close in time'));
    await this.#channel.call('close', lingerMs).catch(ignoreInCleanup);
    cancel();
    this.child.kill(CLOSED);
    await this.released;
  }

  #providerKeys(name: string, refetch: boolean): Promise<ProviderKeys> {
    const { store, clock } = this.options;
    const provider = store.accounts.provider(name) ?? refuse('ENOENT', `the provider "${name}" has been removed`);
    const keys = import('../sso/provider-client.js').then(({ getProviderClient }) =>
      getProviderClient(provider, clock).keys(refetch),
    );
    return new Promise((resolve, reject) => {
      this.#providerWaits.add(reject);
      void keys.then(resolve, reject).finally(() => this.#providerWaits.delete(reject));
    });
  }

  #calls(): DaemonCalls {
    const { audit, clock, log, partition } = this.options;
    return {
      ended: (request) => audit?.record(unpackRequest(request)),
      progress: (bytesIn, bytesOut, oldestWriteAgeMs) => {
        this.bytesInFlight = { bytesIn, bytesOut };
        this.oldestWriteMs = clock.monotonicMs() - oldestWriteAgeMs;
      },
      log,
      providerKeys: (name, refetch) => this.#providerKeys(name, refetch),
      prepare: async (bucket, key) => partition?.prepare(bucket, key),
      confirm: async () => partition?.confirm(),
    };
  }
}
