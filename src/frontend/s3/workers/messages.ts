/**
 * The messages between the daemon and a worker. They have the format of a `MessageStream`, so that the worker of
 * another build can refuse its start. Every request passes here twice, so this class avoids that one's promises and
 * schema, which halves the processor time of a round trip.
 */
import { Buffer } from 'node:buffer';
import type { Duplex } from 'node:stream';
import { crashOnBug } from '../../../base/errors.js';
import { MiB } from '../../../base/limits.js';

/** The largest message. All settings of a pool have about 30 MiB at their limits. */
const MESSAGE_BYTES_MAX = 128 * MiB;
const HEADER = /^\{"call":0,"bytes":(\d+)\}$/;
const HEADER_BYTES_MAX = 64;
const LINE_FEED = 0x0a;

export class Messages {
  #unread: Buffer[] = [];
  #unreadBytes = 0;
  /** The bytes that complete the next message, if its header has arrived. */
  #neededBytes = 0;

  constructor(private readonly socket: Duplex) {
    socket.on('error', () => socket.destroy());
  }

  send(payload: Buffer): void {
    const header = Buffer.from(`{"call":0,"bytes":${payload.length}}\n`, 'latin1');
    if (this.socket.writable) this.socket.write(Buffer.concat([header, payload]));
  }

  /** Passes each message to `receive`, and resolves when the other side is gone. Rejects if `receive` throws. */
  listen(receive: (payload: Buffer) => void): Promise<void> {
    const { socket } = this;
    return new Promise((resolve, reject) => {
      if (socket.destroyed || socket.readableEnded) resolve();
      socket.on('end', resolve).on('close', () => resolve());
      socket.on('data', (data: Buffer) => {
        try {
          this.#take(data, receive);
        } catch (error) {
          crashOnBug(error);
          socket.destroy();
          reject(error instanceof Error ? error : new Error(String(error)));
        }
      });
    });
  }

  #take(data: Buffer, receive: (payload: Buffer) => void): void {
    this.#unread.push(data);
    this.#unreadBytes += data.length;
    if (this.#unreadBytes < this.#neededBytes) return;
    const rest = this.#deliver(this.#unread.length === 1 ? data : Buffer.concat(this.#unread), receive);
    this.#unread = rest.length === 0 ? [] : [rest];
    this.#unreadBytes = rest.length;
  }

  /** Returns the start of an incomplete message. */
  #deliver(data: Buffer, receive: (payload: Buffer) => void): Buffer {
    for (let rest = data; ; rest = rest.subarray(this.#neededBytes)) {
      const start = rest.indexOf(LINE_FEED) + 1;
      this.#neededBytes = 0;
      if (start === 0 && rest.length < HEADER_BYTES_MAX) return rest;
      const bytes = Number(HEADER.exec(rest.toString('latin1', 0, start - 1))?.[1] ?? Infinity);
      if (bytes > MESSAGE_BYTES_MAX) this.socket.destroy();
      this.#neededBytes = start + bytes;
      if (rest.length < this.#neededBytes) return rest;
      receive(rest.subarray(start, this.#neededBytes));
    }
  }
}
