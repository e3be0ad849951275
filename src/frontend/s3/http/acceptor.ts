/**
 * Accepts connections from a socket that several processes share. The kernel wakes all of them, and the fastest would
 * get most connections. Only the one with the fewest therefore accepts at once. The others do so a moment later, in
 * case that one is busy.
 */
import { Socket, type SocketConstructorOpts } from 'node:net';
import type { Clock } from '../../../base/async/clock.js';
import { closeDescriptor } from '../../../base/async/descriptors.js';
import { errnoName } from '../../../base/errors.js';
import type { Log } from '../../../base/log.js';
import { nativeIo } from '../../../base/native/native-io.js';
import type { SharedServing } from '../api/shared-load.js';

/** A worker leaves a new connection to one with fewer for this long. It is several times the usual event-loop tick. */
const ACCEPT_DEFERRAL_MS = 5;
/** The pause after accept(2) has failed, usually for lack of descriptors. */
const ACCEPT_RETRY_MS = 100;

export interface AcceptorOptions extends Pick<SharedServing, 'listener' | 'isLeastLoaded'> {
  readonly socketOptions: SocketConstructorOpts;
  readonly connect: (socket: Socket) => void;
  readonly clock: Pick<Clock, 'sleep'>;
  readonly log: Log;
}

export class Acceptor {
  #closed = false;

  constructor(private readonly options: AcceptorOptions) {}

  /** Accepts at most one connection in each event-loop tick, as Node does. It resolves after `close`. */
  async run(): Promise<void> {
    const { listener, isLeastLoaded, socketOptions, connect, clock, log } = this.options;
    const io = nativeIo();
    for (let lastFailure = ''; this.#isOpen();) {
      const failure = await io.awaitConnection(listener);
      if (this.#isOpen() && !isLeastLoaded()) await clock.sleep(ACCEPT_DEFERRAL_MS);
      if (!this.#isOpen()) return;
      const descriptor = failure ?? io.accept(listener);
      if (descriptor >= 0) {
        connect(new Socket({ ...socketOptions, fd: descriptor }).setNoDelay());
      } else if (errnoName(-descriptor) !== 'EAGAIN') {
        const code = errnoName(-descriptor);
        if (code !== lastFailure) log('warn', `the S3 server could not accept a connection: ${code}`);
        lastFailure = code;
        await clock.sleep(ACCEPT_RETRY_MS);
      }
    }
  }

  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    nativeIo().stopAwaitingConnection();
    closeDescriptor(this.options.listener);
  }

  #isOpen(): boolean {
    return !this.#closed;
  }
}
