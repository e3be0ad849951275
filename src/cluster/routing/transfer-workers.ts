/**
 * Runs the transfer workers of a node. One starts when all others are busy, and ends when it has long been idle.
 */
import { connect, type Socket } from 'node:net';
import type { Clock } from '../../base/async/clock.js';
import { closeDescriptor } from '../../base/async/descriptors.js';
import { repeatEvery } from '../../base/async/repeat-every.js';
import { asOperatingError, refuse } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import { DIRECT_VERSION } from '../../frontend/s3/api/direct.js';
import { channelOver } from '../../frontend/s3/direct/protocol.js';
import { SILENCE_CHECK_MS } from '../../frontend/s3/workers/limits.js';
import { openListener } from '../../frontend/s3/workers/listening-socket.js';
import { type LaunchedWorker, SupervisedWorker } from '../../frontend/s3/workers/supervised-worker.js';
import type { DirectTransfers, TransferSockets } from './direct-link.js';
import { ignoreReportedElsewhere } from '../../base/expected-errors.js';

/**
 * Each transfer holds at least 1 MiB in its worker, which has buffers for this many. Further requests pass through the
 * leader.
 */
const TRANSFERS_PER_WORKER_MAX = 128;
/**
 * No direct transfer is offered for this long after a transfer worker has failed, so one that cannot start costs
 * little.
 */
export const TRANSFER_PAUSE_MS = 10_000;
/** An idle transfer worker ends after this time. The next one takes about a second to start, and longer to warm up. */
export const TRANSFER_WORKER_IDLE_MS = 300_000;

/** What a transfer worker tells its node. */
export interface NodeCalls {
  log: Log;
  alive: () => void;
}

export interface TransferWorkersOptions {
  readonly workersMax: number;
  /** Returns true if this node leads the partition, so that its bytes are here anyway. */
  readonly leads: (partition: number) => boolean;
  readonly socketOf: (worker: number) => string;
  /** Starts a process that accepts from this listening socket. */
  readonly launch: (listener: number) => Promise<LaunchedWorker>;
  readonly clock: Clock;
  readonly log: Log;
}

interface Worker {
  readonly process: Promise<SupervisedWorker>;
  transfers: number;
  usedMs: number;
}

/** Opens the two connections of a transfer. An error closes them. */
export function connectTransfer(path: string, id: number, skipBytes: number): TransferSockets {
  const open = (kind: keyof TransferSockets): Socket => {
    const socket = connect(path);
    socket.on('error', () => socket.destroy()).write(`${DIRECT_VERSION} ${id} ${skipBytes} ${kind}\n`);
    return socket;
  };
  const control = open('control');
  const body = open('body');
  // The worker would wait for the other connection for ever.
  for (const socket of [control, body]) {
    socket.on('error', ({ syscall }: NodeJS.ErrnoException) => {
      if (syscall === 'connect') {
        for (const each of [control, body]) each.destroy();
      }
    });
  }
  return { control, body };
}

export class TransferWorkers implements DirectTransfers {
  readonly #workers = new Map<number, Worker>();
  #transfers = 0;
  #lastId = 0;
  /** The monotonic time until which no transfer is accepted. Infinite after `close`. */
  #pausedUntilMs = -Infinity;

  constructor(private readonly options: TransferWorkersOptions) {}

  offers(partition: number): boolean {
    return !this.options.leads(partition) && this.#hasRoom;
  }

  async open(skipBytes: number): Promise<TransferSockets> {
    if (!this.#hasRoom) refuse('EAGAIN', 'no transfer worker is available');
    const loads = Array.from(
      { length: this.options.workersMax },
      (_, number) => this.#workers.get(number)?.transfers ?? 0,
    );
    const number = loads.indexOf(Math.min(...loads));
    const worker = this.#workers.getOrInsertComputed(number, () => ({
      process: this.#start(number),
      transfers: 0,
      usedMs: 0,
    }));
    const count = (change: number): void => {
      worker.transfers += change;
      worker.usedMs = this.options.clock.monotonicMs();
      this.#transfers += change;
    };
    count(1);
    try {
      await worker.process;
    } catch (error) {
      count(-1);
      throw error;
    }
    this.#lastId++;
    const sockets = connectTransfer(this.options.socketOf(number), this.#lastId, skipBytes);
    sockets.control.on('close', () => count(-1));
    return sockets;
  }

  async close(): Promise<void> {
    this.#pausedUntilMs = Infinity;
    for (const { process } of this.#workers.values()) {
      const child = await process.catch(ignoreReportedElsewhere);
      child?.kill();
      await child?.exited;
    }
  }

  get #hasRoom(): boolean {
    const { clock, workersMax } = this.options;
    return clock.monotonicMs() >= this.#pausedUntilMs && this.#transfers < workersMax * TRANSFERS_PER_WORKER_MAX;
  }

  /**
   * Connections wait in the kernel until the worker has loaded its code. Only it keeps the socket, so they fail if it
   * ends.
   */
  async #start(number: number): Promise<SupervisedWorker> {
    const { socketOf, launch, clock, log } = this.options;
    try {
      const listener = await openListener({ host: '', port: 0, partition: { socket: socketOf(number), url: '' } });
      const launched = await launch(listener).finally(() => closeDescriptor(listener));
      const child = new SupervisedWorker(launched, clock);
      child.socket.on('error', () => child.kill());
      channelOver(child.socket, clock).serve<NodeCalls>({ log, alive: () => child.markAlive() });
      let isDismissed = false;
      const stopWatching = repeatEvery(clock, SILENCE_CHECK_MS, () => {
        isDismissed ||= this.#dismissIfIdle(number);
        if (isDismissed) child.kill();
      });
      void child.exited.then((cause) => {
        stopWatching();
        if (!isDismissed) this.#lost(number, cause);
      });
      return child;
    } catch (thrown) {
      const error = asOperatingError(thrown);
      this.#lost(number, error.message);
      throw error;
    }
  }

  /** Returns true if the worker gets no more transfers. */
  #dismissIfIdle(number: number): boolean {
    const worker = this.#workers.get(number);
    const isIdle =
      worker?.transfers === 0 && this.options.clock.monotonicMs() - worker.usedMs >= TRANSFER_WORKER_IDLE_MS;
    if (isIdle) this.#workers.delete(number);
    return isIdle;
  }

  #lost(number: number, cause: string): void {
    const { clock, log } = this.options;
    this.#workers.delete(number);
    if (this.#pausedUntilMs === Infinity) return;
    this.#pausedUntilMs = clock.monotonicMs() + TRANSFER_PAUSE_MS;
    log(
      'error',
      `a transfer worker has failed (${cause}): large requests pass through the leaders for ${TRANSFER_PAUSE_MS / 1000} s`,
    );
  }
}
