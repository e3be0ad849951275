/**
 * What the kernel has cached of files, asked for before a mount that was taken over is served (FUSE_NOTIFY_RETRIEVE). The answers come through the connection like requests, behind all
 * that programs have asked for meanwhile, which waits here, in its order.
 *
 * Kernels before the summer of 2026 also give pages that they have yet to read. Their read is under way then, and waits here, too: what one of these covers counts as not cached.
 */
import { Buffer } from 'node:buffer';
import { limitWait, type Clock } from '../../../base/async/clock.js';
import { FUSE_IO_BYTES_MAX, MiB } from '../../../base/limits.js';
import type { Ino } from '../../../namespace/api/namespace.js';
import { decodeRead } from '../wire/decode.js';
import { encodeRetrieve } from '../wire/encode.js';
import { IN_HEADER_BYTES, Opcode, PAGE_BYTES, RETRIEVE_IN_BYTES } from '../wire/protocol.js';
import { Request } from '../wire/request.js';

/** What waits: sixteen of the kernel's own writes, and one request of each program that has come to the mount. Past this nothing more is asked for. */
const HELD_BYTES_MAX = 64 * MiB;
/** The kernel answers at once, or not at all. */
const ANSWER_LIMIT_MS = 10_000;

function opcodeOf(message: Buffer): number | undefined {
  return message.length < IN_HEADER_BYTES ? undefined : message.readUInt32LE(4);
}

export class Retrieval {
  readonly #send: (message: Buffer) => Promise<number>;
  readonly #clock: Clock;
  readonly #held: Buffer[] = [];
  #heldBytes = 0;
  #number = 0;
  #answer: (data: Buffer | undefined) => void = () => undefined;

  /** @param send a notification; resolves to an errno or 0 */
  constructor(send: (message: Buffer) => Promise<number>, clock: Clock) {
    this.#send = send;
    this.#clock = clock;
  }

  /** What came meanwhile. */
  get held(): readonly Buffer[] {
    return this.#held;
  }

  /** A message of the kernel; its memory is used again. */
  take(view: Buffer): void {
    const message = Buffer.from(view);
    if (opcodeOf(message) === Opcode.NOTIFY_REPLY) {
      // Its header has the number that was asked with.
      if (message.readUInt32LE(8) === this.#number) this.#answer(message.subarray(IN_HEADER_BYTES + RETRIEVE_IN_BYTES));
      return;
    }
    this.#held.push(message);
    this.#heldBytes += message.length;
    if (this.#heldBytes > HELD_BYTES_MAX) this.#answer(undefined);
  }

  /** Does somebody wait for some of these bytes? */
  #isBeingRead(ino: Ino, start: number, end: number): boolean {
    return this.#held.some((message) => {
      if (opcodeOf(message) !== Opcode.READ) return false;
      const request = new Request(message, 0, message.length);
      const { offset, bytes } = decodeRead(request);
      return request.ino === ino && offset < end && offset + bytes > start;
    });
  }

  /** What is cached from there on, without a gap; undefined: the kernel does not say. */
  async #ask(ino: Ino, offset: number, bytes: number): Promise<Buffer | undefined> {
    if (this.#heldBytes > HELD_BYTES_MAX) return undefined;
    const answered = new Promise<Buffer | undefined>((resolve) => {
      this.#answer = resolve;
    });
    const cancel = limitWait(this.#clock, ANSWER_LIMIT_MS, () => this.#answer(undefined));
    try {
      return (await this.#send(encodeRetrieve(++this.#number, ino, offset, bytes))) === 0 ? await answered : undefined;
    } finally {
      cancel();
    }
  }

  /** Bytes of a file as they are cached, in order; ends early where they are not. */
  async *content(ino: Ino, start: number, end: number): AsyncGenerator<Buffer> {
    for (let at = start; at < end;) {
      const from = at - (at % PAGE_BYTES);
      const data = await this.#ask(ino, from, Math.min(end - from, FUSE_IO_BYTES_MAX));
      // Asked once more: reads that were on their way when this was put together are here behind the second answer.
      if (data === undefined || data.length <= at - from || (await this.#ask(ino, from, 1)) === undefined) return;
      const to = from + data.length;
      if (this.#isBeingRead(ino, from, to)) return;
      yield data.subarray(at - from);
      at = to;
    }
  }
}
