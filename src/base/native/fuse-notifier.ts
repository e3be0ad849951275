/**
 * Notifications to the kernel, which may wait there for this very process to answer other requests. So a process of its own sends them (native/fuse/waiter.cc), several at a time; it is
 * started for the first one. Made and closed by the channel (native-fuse.ts).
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
  /** By the number of the notification; as many as the requests and invalidations that send them. */
  readonly #waiting = new Map<number, (errno: number) => void>();
  #socket: Promise<Socket | undefined> | undefined;
  #last = 0;
  #closed = false;

  /** @param start starts the process: a socket to it, or a negative number */
  constructor(start: () => Promise<number>) {
    this.#start = start;
  }

  /** Resolves to an errno or 0 when the kernel has taken it; to ENODEV when the channel was closed before. */
  async notify(message: Buffer): Promise<number> {
    const socket = this.#closed ? undefined : await (this.#socket ??= this.#connect());
    // A destroyed one takes no more, and may have said so already.
    if (socket === undefined || socket.destroyed || this.#closed) return errnoNumber(this.#closed ? 'ENODEV' : 'EAGAIN');
    const number = (this.#last = (this.#last + 1) % 2 ** 32);
    const numbered = Buffer.from(message);
    numbered.writeUInt32LE(number, NUMBER_AT);
    return new Promise((resolve) => {
      this.#waiting.set(number, resolve);
      socket.write(numbered);
    });
  }

  /** Nobody waits any more. */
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
      for (let answer; (answer = socket.read(HEADER_BYTES) as Buffer | null) !== null;) this.#answered(answer);
    });
    socket.on('error', () => undefined);
    // It was killed, and another one is started when there is need.
    socket.on('close', () => {
      this.#socket = undefined;
      for (const number of [...this.#waiting.keys()]) this.#settle(number, errnoNumber('ENODEV'));
    });
    return socket;
  }

  #answered(answer: Buffer): void {
    this.#settle(answer.readUInt32LE(NUMBER_AT), answer.readInt32LE(ERROR_AT));
  }

  #settle(number: number, errno: number): void {
    this.#waiting.get(number)?.(errno);
    this.#waiting.delete(number);
  }
}
