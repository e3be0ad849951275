/**
 * An S3 server that consists of worker processes. It runs in the daemon, and replaces a worker that ends. README.md has
 * the design.
 *
 * This file and what it imports must not load the HTTP layer, which the daemon does not need.
 */
import type { Cancel } from '../../../base/async/clock.js';
import { PendingWork } from '../../../base/async/in-flight.js';
import { closeDescriptor } from '../../../base/async/descriptors.js';
import { allSettled, asOperatingError, type OperatingError } from '../../../base/errors.js';
import { nativeIo } from '../../../base/native/native-io.js';
import { ignoreAbsent } from '../../../base/expected-errors.js';
import { ownBuild, readInstalledBuild, refuseOtherBuild } from '../../../base/own-build.js';
import { backoffMs } from '../../../base/tasks/backoff.js';
import type { ObjectStore } from '../../../engine/namespace/api/object-store.js';
import type { BodyBytes, S3Limits, ServerLoad } from '../api/load.js';
import {
  listenerUrl,
  withSettings,
  type ChangeableSettings,
  type S3Server,
  type S3ServerOptions,
  type WorkersState,
} from '../api/server.js';
import type { TlsKeyPair } from '../api/shared-load.js';
import type { ServerCertificate } from '../http/certificates.js';
import { limitsWithinDescriptors } from '../overload/descriptors.js';
import { SharedTables, sharedTablesBytes } from '../overload/shared-tables.js';
import { CLOSE_GRACE_MS, DRAIN_GRACE_MS, FAREWELL_MS, LINGER_MS } from '../protocol/limits.js';
import { ListeningSocket, type ListenerKeeper } from './listening-socket.js';
import { mapMemory, type WorkerSettings } from './protocol.js';
import { CLOSED, createMemoryFile, WorkerProcess, type WorkerProcessOptions } from './worker-process.js';

/**
 * A worker that has died is replaced at once. If that one ends within STEADY_MS too, the pause doubles from the first
 * to the longest.
 */
const REPLACE_BACKOFF = { firstMs: 100, maxMs: 2000 } as const;
/** A worker that has run for this long counts as having started well. */
const STEADY_MS = 10_000;
/** The time beyond its grace that a closing worker gets before it is killed. It includes the lingering. */
const CLOSE_MARGIN_MS = 5000;
const SEED_BYTES = 32;
/** As `tls.createServer` takes them. */
const TICKET_KEYS_BYTES = 48;

export interface WorkerServerOptions extends Omit<S3ServerOptions, 'store' | 'application' | 'shared'> {
  readonly store: ObjectStore;
  readonly workers: number;
  readonly launch: WorkerProcessOptions['launch'];
  readonly keeper?: ListenerKeeper | undefined;
}

class WorkerServer implements S3Server {
  readonly url: string;
  limits: S3Limits;
  readonly ended: Promise<void>;
  readonly #tablesFile = createMemoryFile('ostraka-s3-load');
  readonly #tables: SharedTables;
  readonly #ticketKeys: Uint8Array;
  /** By their numbers. A process is here from its start to its exit, and in `#serving` once it accepts connections. */
  readonly #processes = new Map<number, WorkerProcess>();
  readonly #serving = new Set<WorkerProcess>();
  readonly #pending = new PendingWork();
  readonly #pauses = new Map<number, Cancel>();
  readonly #watches: readonly Cancel[];
  /** What the requests of dead workers had transferred. It keeps the counters of bytes from falling. */
  readonly #lost = { bytesIn: 0, bytesOut: 0 };
  /** The last valid certificate. A new worker gets it even if the files are broken by then. */
  #keyPair: TlsKeyPair | undefined;
  #certificate: ServerCertificate | undefined;
  #replaced = 0;
  #failure: OperatingError | undefined;
  /** While this is true, the server holds its socket and replaces a worker that ends. */
  #isListening = true;
  #closed: Promise<void> | undefined;
  #markEnded: () => void = () => undefined;

  constructor(
    private options: WorkerServerOptions,
    private readonly socket: ListeningSocket,
  ) {
    const { workers, random, store } = options;
    this.ended = new Promise((resolve) => (this.#markEnded = resolve));
    this.url = listenerUrl(options, nativeIo().adoptListener(socket.descriptor));
    this.limits = limitsWithinDescriptors(options.limits);
    this.#tables = new SharedTables(mapMemory(this.#tablesFile, 0, sharedTablesBytes(workers), true), workers);
    this.#tables.setSeed(random.bytes(SEED_BYTES));
    this.#ticketKeys = random.bytes(TICKET_KEYS_BYTES);
    this.#watches = [
      store.watch('commits', () => this.#tables.countCommit()),
      store.watch('settings', () => {
        this.#tables.raiseGeneration();
        for (const each of this.#processes.values()) each.settingsChanged();
      }),
    ];
  }

  get load(): ServerLoad {
    const tables = this.#tables;
    return {
      connections: tables.total('connections'),
      requests: tables.total('requests'),
      refusals: tables.allRefusals(),
    };
  }

  get bytesInFlight(): BodyBytes {
    const sum = { ...this.#lost };
    for (const { bytesInFlight } of this.#processes.values()) addBytes(sum, bytesInFlight);
    return sum;
  }

  get oldestWriteMs(): number {
    return Math.min(...[...this.#processes.values()].map(({ oldestWriteMs }) => oldestWriteMs));
  }

  get workers(): WorkersState {
    const pids = [...this.#serving].map(({ pid }) => pid);
    return {
      wanted: this.options.workers,
      pids,
      replaced: this.#replaced,
      failure: pids.length === 0 ? this.#failure : undefined,
    };
  }

  hostsChanged(): void {
    const reserved = this.options.websites?.reserved();
    if (reserved !== undefined) {
      for (const each of this.#processes.values()) each.reserveHosts(reserved);
    }
  }

  /** @throws OperatingError after closing the server */
  async start(): Promise<void> {
    try {
      await this.#followCertificate(this.options.tls);
      const results = await allSettled(
        Array.from({ length: this.options.workers }, (_, number) => this.#startWorker(number, 0)),
      );
      for (const result of results) {
        if (result.status === 'rejected') throw result.reason;
      }
    } catch (error) {
      await this.close();
      throw error;
    }
  }

  async #followCertificate(tls: S3ServerOptions['tls']): Promise<void> {
    if (tls === undefined || this.options.partition !== undefined) return;
    const certificates = await import('../http/certificates.js');
    this.#certificate ??= new certificates.ServerCertificate(this.options, (pair) => {
      this.#keyPair = pair;
      for (const each of this.#processes.values()) each.useKeyPair(pair);
    });
    await this.#certificate.follow(tls);
  }

  async update(settings: ChangeableSettings): Promise<void> {
    await this.#followCertificate(settings.tls);
    this.options = withSettings(this.options, settings);
    this.limits = limitsWithinDescriptors(settings.limits);
    await Promise.all([...this.#processes].map(([number, each]) => each.update(this.#settings(number))));
  }

  /** Returns the socket for the next server at this address, unless this one has given it up. */
  shareSocket(): ListeningSocket | undefined {
    return this.#isListening ? this.socket.share() : undefined;
  }

  async stopListening(): Promise<void> {
    this.#releaseSocket();
    await Promise.all(
      [...this.#processes.values()].map((each) => (this.#serving.has(each) ? each.stopListening() : each.close(0, 0))),
    );
  }

  async retire(): Promise<void> {
    await this.stopListening();
    await Promise.all([...this.#processes.values()].map((each) => each.retire()));
    void this.#pending.idle().then(() => this.close());
  }

  /** Returns true if the socket stays open for another server. */
  #releaseSocket(): boolean {
    if (!this.#isListening) return false;
    this.#isListening = false;
    for (const cancel of this.#pauses.values()) cancel();
    return this.socket.release();
  }

  close(): Promise<void> {
    this.#closed ??= this.#close();
    return this.#closed;
  }

  async #close(): Promise<void> {
    const { partition } = this.options;
    this.#certificate?.close();
    const isKept = this.#releaseSocket();
    const limitMs = (partition === undefined ? CLOSE_GRACE_MS : DRAIN_GRACE_MS + FAREWELL_MS) + CLOSE_MARGIN_MS;
    await Promise.all(
      [...this.#processes.values()].map((each) =>
        each.close(isKept ? LINGER_MS : 0, this.#serving.has(each) ? limitMs : 0),
      ),
    );
    await this.#pending.idle();
    for (const cancel of this.#watches) cancel();
    closeDescriptor(this.#tablesFile);
    this.#markEnded();
  }

  /** @param failures how many workers with this number have ended early in a row @throws OperatingError */
  async #startWorker(number: number, failures: number): Promise<void> {
    const { options } = this;
    const startedMs = options.clock.monotonicMs();
    const worker = await WorkerProcess.spawn({
      ...options,
      listener: this.socket.descriptor,
      tables: this.#tablesFile,
      generation: () => this.#tables.generation,
    });
    this.#processes.set(number, worker);
    this.#pending.track(worker.released);
    const ended = worker.exited.then((cause) => {
      this.#processes.delete(number);
      this.#tables.clear(number);
      addBytes(this.#lost, worker.bytesInFlight);
      const wasServing = this.#serving.delete(worker);
      if (!wasServing || this.#closed !== undefined || cause === CLOSED) return;
      if (!this.#isListening) {
        options.log('error', `an S3 worker has ended (${cause}) before its last requests`, { pid: worker.pid });
        return;
      }
      options.log('error', `an S3 worker has ended (${cause}): its requests have failed, and another takes its place`, {
        pid: worker.pid,
      });
      this.#replaced++;
      this.#replace(
        number,
        options.clock.monotonicMs() - startedMs < STEADY_MS && this.#replaced > 1 ? failures + 1 : 0,
      );
    });
    try {
      if (this.#isListening) await worker.start(this.#settings(number));
      else await worker.close(0, 0);
    } catch (error) {
      await ended;
      throw error;
    }
    // The worker may have died right after its answer.
    if (this.#processes.get(number) === worker) this.#serving.add(worker);
    else if (this.#isListening) this.#replace(number, failures + 1);
    this.#failure = undefined;
  }

  #replace(number: number, failures: number): void {
    const { clock, log } = this.options;
    const failed = (thrown: unknown): void => {
      const error = asOperatingError(thrown);
      if (!this.#isListening) return;
      if (error.message !== this.#failure?.message) {
        log('error', `an S3 worker could not be replaced: ${error.message}`, { hint: error.hint });
      }
      this.#failure = error;
      this.#replace(number, failures + 1);
    };
    this.#pauses.set(
      number,
      clock.after(failures && backoffMs(REPLACE_BACKOFF, failures), () =>
        this.#pending.track(this.#startWorker(number, failures).catch(failed)),
      ),
    );
  }

  #settings(worker: number): WorkerSettings {
    const {
      encrypted,
      host,
      port,
      tls,
      domain,
      region,
      signatureV2,
      compat,
      blockPublicAccess,
      publicAcls,
      trustedProxies,
      workers,
      ...rest
    } = this.options;
    const { store, websites, partition, others } = rest;
    return {
      build: ownBuild,
      worker,
      workers,
      limits: this.limits,
      ticketKeys: this.#ticketKeys,
      sizes: { blobBytesMax: store.blobBytesMax, uploadMemoryBytes: store.uploadMemoryBytes },
      encrypted,
      host,
      port,
      tls,
      domain,
      region,
      signatureV2,
      compat,
      blockPublicAccess,
      publicAcls,
      trustedProxies,
      keyPair: this.#keyPair,
      websites: websites && { domain: websites.domain, reserved: websites.reserved() },
      partition: partition && { socket: partition.socket, url: partition.url, hasOthers: others !== undefined },
    };
  }
}

function addBytes(sum: { bytesIn: number; bytesOut: number }, { bytesIn, bytesOut }: BodyBytes): void {
  sum.bytesIn += bytesIn;
  sum.bytesOut += bytesOut;
}

/**
 * Resolves when all workers accept connections.
 * @param predecessor a server at the same address, whose socket the new one shares
 * @throws OperatingError if the address or the certificate cannot be used
 */
export async function startWorkerServer(options: WorkerServerOptions, predecessor?: S3Server): Promise<S3Server> {
  // This comes before the port is tried, because the caller would retire a working server to free it.
  refuseOtherBuild(await readInstalledBuild().catch(ignoreAbsent));
  const shared = predecessor instanceof WorkerServer ? predecessor.shareSocket() : undefined;
  const socket = shared ?? (await ListeningSocket.open(options, options.keeper));
  let server: WorkerServer;
  try {
    server = new WorkerServer(options, socket);
  } catch (error) {
    socket.release();
    throw error;
  }
  await server.start();
  return server;
}
