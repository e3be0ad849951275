/**
 * Sends notifications to the kernel. The kernel may block a notification until this process has answered other
 * requests, so a helper process sends them, several at a time (native/fuse/waiter.cc). It is started for the first one.
 * `FuseChannel` owns the notifier.
 */
import { Buffer } from 'node:buffer';
import { Socket } from 'node:net';
import { errnoNumber } from '../errors.js';

/** The kernel's fuse_out_header: length, errno, number. */
const HEADER_BYTES = 16;
const ERROR_AT = 4;
const NUMBER_AT = 8;

export class FuseNotifier {
  readonly #start: () => Promise<number>;
  /** Keyed by notification number, and bounded by the requests and invalidations that send them. */
  readonly #waiting = new Map<number, (errno: number) => void>();
  #socket: Promise<Socket | undefined> | undefined;
  #last = 0;
  #closed = false;

  /** @param start starts the helper, and returns a socket to it or a negative number */
  constructor(start: () => Promise<number>) {
    this.#start = start;
  }

  /**
   * Resolves to 0 or an errno when the kernel has handled the message. ENODEV means that the channel was closed first,
   * and EAGAIN that the helper could not be started or was killed.
   */
  async notify(message: Buffer): Promise<number> {
    const socket = this.#closed ? undefined : await (this.#socket ??= this.#connect());
    // A destroyed socket accepts nothing, and may already have emitted its close event.
    if (socket === undefined || socket.destroyed || this.#closed) {
      return errnoNumber(this.#closed ? 'ENODEV' : 'EAGAIN');
    }
    const number = (this.#last + 1) % 2 ** 32;
    this.#last = number;
    const numbered = Buffer.from(message);
    numbered.writeUInt32LE(number, NUMBER_AT);
    return new Promise((resolve) => {
      this.#waiting.set(number, resolve);
      socket.write(numbered);
    });
  }

  /** Ends the helper, which fails all pending notifications. */
  close(): void {
    this.#closed = true;
    void this.#socket?.then((socket) => socket?.destroy());
  }

  async #connect(): Promise<Socket | undefined> {
    const fd = await this.#start();
    if (fd < 0) {
      this.#socket = undefined;
      return undefined;
    }
    const socket = new Socket({ fd });
    socket.unref();
    socket.on('readable', () => {
      for (;;) {
        const answer = socket.read(HEADER_BYTES) as Buffer | null;
        if (answer === null) break;
        this.#onAnswer(answer);
      }
    });
    socket.on('error', () => undefined);
    // If the helper was killed, the next notification starts a new one.
    socket.on('close', () => {
      this.#socket = undefined;
      for (const number of [...this.#waiting.keys()]) {
        this.#settle(number, errnoNumber(this.#closed ? 'ENODEV' : 'EAGAIN'));
      }
    });
    return socket;
  }

  #onAnswer(answer: Buffer): void {
    this.#settle(answer.readUInt32LE(NUMBER_AT), answer.readInt32LE(ERROR_AT));
  }

  #settle(number: number, errno: number): void {
    this.#waiting.get(number)?.(errno);
    this.#waiting.delete(number);
  }
}
