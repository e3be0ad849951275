/** Reads a socket in the pieces of a `ChunkQueue`. */
import type { Buffer } from 'node:buffer';
import type { Socket } from 'node:net';
import { KiB } from '../limits.js';
import { ChunkQueue } from './chunk-queue.js';

/** The socket is paused when this much waits for the reader. */
const QUEUE_BYTES_MAX = 512 * KiB;

export class SocketReader {
  readonly queue = new ChunkQueue(() => this.#notify());
  #wake: (() => void) | undefined;

  /** @param unexpected is called when anything arrives, or the socket ends, while nobody waits */
  constructor(
    private readonly socket: Socket,
    private readonly unexpected?: () => void,
  ) {
    socket.on('data', (data: Buffer) => {
      this.queue.push(data);
      if (this.queue.bytes >= QUEUE_BYTES_MAX) socket.pause();
    });
    socket.on('end', () => this.#notify()).on('close', () => this.#notify());
    socket.resume();
  }

  /** Waits for the next byte. Resolves with false if the socket has ended or was closed. */
  async hasMore(): Promise<boolean> {
    while (this.queue.length === 0) {
      if (this.socket.destroyed || this.socket.readableEnded) return false;
      await new Promise<void>((resolve) => (this.#wake = resolve));
    }
    return true;
  }

  /** Resolves with undefined if the socket has ended or was closed. */
  async read(bytesMax = Infinity): Promise<Buffer | undefined> {
    if (this.queue.length === 0) await this.hasMore();
    const piece = this.queue.shift(bytesMax);
    if (this.queue.bytes < QUEUE_BYTES_MAX / 2) this.socket.resume();
    return piece;
  }

  #notify(): void {
    const wake = this.#wake ?? this.unexpected;
    this.#wake = undefined;
    wake?.();
  }
}
