/**
 * The work of a worker process: it serves S3 from the inherited socket, over the store of the daemon that started it.
 */
import { Buffer } from 'node:buffer';
import { Socket } from 'node:net';
import { commonClock, systemClock, systemRandom } from '../../../base/async/clock.js';
import { repeatEvery } from '../../../base/async/repeat-every.js';
import type { Log } from '../../../base/log.js';
import { nativeIo } from '../../../base/native/native-io.js';
import { refuseOtherBuild } from '../../../base/own-build.js';
import type { S3Server, S3ServerOptions, WebsiteHosts } from '../api/server.js';
import type { TlsKeyPair } from '../api/shared-load.js';
import { sharedTablesBytes, WorkerTables } from '../overload/shared-tables.js';
import { WorkerChannel } from '../remote/channel.js';
import type { StoreCalls } from '../remote/protocol.js';
import { RemoteStore } from '../remote/remote-store.js';
import { startS3Server } from '../server.js';
import { packRequest } from './ended-request.js';
import { HEARTBEAT_MS } from './limits.js';
import { Messages } from './messages.js';
import {
  DESCRIPTORS,
  FileSlabs,
  mapMemory,
  type DaemonCalls,
  type WorkerCalls,
  type WorkerSettings,
} from './protocol.js';

/** A worker reports the progress of its requests this often. */
const PROGRESS_MS = 1000;

export class S3Worker {
  readonly #messages = new Messages(new Socket({ fd: DESCRIPTORS.channel }));
  readonly #clock = commonClock();
  readonly #channel = new WorkerChannel<StoreCalls & DaemonCalls>({
    send: (message) => this.#messages.send(message),
    clock: systemClock,
  });
  #tables: WorkerTables | undefined;
  #starting: Promise<void> | undefined;
  #server: S3Server | undefined;
  #reserved: readonly string[] = [];
  #keyPair: TlsKeyPair | undefined;
  #useKeyPair: ((pair: TlsKeyPair) => void) | undefined;
  /** The last progress that was sent. */
  #progress: string | undefined;

  readonly log: Log = (level, message, detail) => this.#channel.notify('log', level, message, detail);

  /** Resolves when the daemon is gone. */
  run(): Promise<void> {
    this.#channel.serve<WorkerCalls>({
      start: (settings) => (this.#starting = this.#start(settings)),
      reserveHosts: (names) => void (this.#reserved = names),
      useKeyPair: (pair) => {
        this.#keyPair = pair;
        this.#useKeyPair?.(pair);
      },
      update: async (settings) => {
        await this.#starting;
        await this.#server?.update({ ...settings, websites: this.#websiteHosts(settings.websites) });
      },
      stopListening: async () => this.#server?.stopListening(),
      retire: async () => this.#server?.retire(),
      closed: async () => this.#server?.ended,
      close: async (lingerMs) => {
        if (this.#tables !== undefined) this.#tables.serves = false;
        await this.#server?.close(lingerMs);
      },
    });
    this.#channel.beforeSending = () => this.#reportProgress();
    repeatEvery(systemClock, HEARTBEAT_MS, () => this.#channel.sendSoon());
    repeatEvery(systemClock, PROGRESS_MS, () => {
      if (this.#server?.load.requests !== 0) this.#channel.sendSoon();
    });
    return this.#messages.listen((message) => this.#channel.receive(message));
  }

  /** Sends what is waiting for the end of this tick, because the process is about to exit. */
  flush(): void {
    this.#channel.sendNow();
  }

  async #start({
    build,
    worker,
    workers,
    sizes,
    ticketKeys,
    websites,
    partition,
    ...settings
  }: WorkerSettings): Promise<void> {
    refuseOtherBuild(build);
    const channel = this.#channel;
    const clock = this.#clock;
    // A core dump would hold the names, the content and the access keys of the pool (I13).
    if (settings.encrypted === true) nativeIo().forbidCoreDumps();
    const tables = new WorkerTables(
      mapMemory(DESCRIPTORS.tables, 0, sharedTablesBytes(workers), false),
      workers,
      worker,
    );
    // The settings follow this call at once, so the store must exist before anything is awaited.
    const slabs = new FileSlabs(DESCRIPTORS.slabs, true);
    const store = new RemoteStore({
      channel,
      slabs,
      ...sizes,
      isPartition: partition !== undefined,
      clock,
      counts: (kind) => tables.counts(kind),
      generation: () => tables.generation,
      // The answers of a partition also depend on its leadership and on keys that move, which change without a commit.
      commits: partition === undefined ? () => tables.commits : undefined,
    });
    this.#reserved = websites?.reserved ?? [];
    this.#keyPair = settings.keyPair;
    await store.refresh();
    const options: S3ServerOptions = {
      ...settings,
      store,
      clock,
      random: systemRandom,
      log: this.log,
      audit: { record: (request) => channel.notify('ended', packRequest(request)) },
      websites: this.#websiteHosts(websites),
      partition: partition && {
        ...partition,
        prepare: (bucket, key) => channel.call('prepare', bucket, key),
        confirm: () => channel.call('confirm'),
      },
      others: partition?.hasOthers === true ? store.others : undefined,
      shared: {
        listener: DESCRIPTORS.listener,
        tables,
        isLeastLoaded: () => tables.isLeastLoaded(),
        caughtUp: () => channel.caughtUp(),
        ticketKeys: Buffer.from(ticketKeys),
        followKeyPair: (use) => {
          this.#useKeyPair = use;
          if (this.#keyPair !== undefined) use(this.#keyPair);
          return () => (this.#useKeyPair = undefined);
        },
        providerKeys: (provider, refetch) => channel.call('providerKeys', provider, refetch),
      },
    };
    this.#server = await startS3Server(options);
    (this.#tables = tables).serves = true;
  }

  #websiteHosts(websites: WorkerSettings['websites']): WebsiteHosts | undefined {
    return websites && { domain: websites.domain, reserved: () => this.#reserved };
  }

  /** The progress travels with the ended requests, so the daemon never counts the bytes of one twice. */
  #reportProgress(): void {
    const server = this.#server;
    if (server === undefined) return;
    const { bytesIn, bytesOut } = server.bytesInFlight;
    const { oldestWriteMs } = server;
    const progress = `${bytesIn} ${bytesOut} ${oldestWriteMs}`;
    if (progress !== this.#progress) {
      this.#channel.notify('progress', bytesIn, bytesOut, this.#clock.monotonicMs() - oldestWriteMs);
    }
    this.#progress = progress;
  }
}
