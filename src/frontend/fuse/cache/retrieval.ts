/**
 * Reads file content back from the kernel's page cache (FUSE_NOTIFY_RETRIEVE) during a takeover, before the mount is
 * served. The answers arrive on the connection like requests, behind any that programs have sent in the meantime. Those
 * requests are held here in order.
 *
 * Kernels released before mid-2026 also return pages that they have not read yet, or that a write has filled only in
 * part. A page that a held READ or such a WRITE covers therefore counts as not cached.
 */
import { Buffer } from 'node:buffer';
import { limitWait, type Clock } from '../../../base/async/clock.js';
import { FUSE_IO_BYTES_MAX, MiB } from '../../../base/limits.js';
import type { Ino } from '../../../engine/namespace/api/namespace.js';
import { decodeRead, decodeWrite } from '../wire/decode.js';
import { encodeRetrieve } from '../wire/encode.js';
import { IN_HEADER_BYTES, Opcode, PAGE_BYTES, RETRIEVE_IN_BYTES } from '../wire/protocol.js';
import { FuseRequest } from '../wire/request.js';

/**
 * Room for the kernel's sixteen background writes and one request from each program on the mount. Beyond it, retrieval
 * stops.
 */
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

  /** @param send sends a notification, and resolves to 0 or an errno */
  constructor(send: (message: Buffer) => Promise<number>, clock: Clock) {
    this.#send = send;
    this.#clock = clock;
  }

  /** The requests that arrived during retrieval, in order. */
  get held(): readonly Buffer[] {
    return this.#held;
  }

  /** Takes a message from the kernel. It is copied, because the channel reuses its memory. */
  take(view: Buffer): void {
    const message = Buffer.from(view);
    if (opcodeOf(message) === Opcode.NOTIFY_REPLY) {
      // The header repeats the number from the notification.
      if (message.readUInt32LE(8) === this.#number) this.#answer(message.subarray(IN_HEADER_BYTES + RETRIEVE_IN_BYTES));
      return;
    }
    this.#held.push(message);
    this.#heldBytes += message.length;
    if (this.#heldBytes > HELD_BYTES_MAX) this.#answer(undefined);
  }

  /** True if a held request may have left a page with any of these bytes incomplete. */
  #isBeingFilled(ino: Ino, start: number, end: number): boolean {
    const overlaps = (offset: number, bytes: number): boolean => offset < end && offset + bytes > start;
    const splitsPage = (offset: number): boolean =>
      offset % PAGE_BYTES !== 0 && overlaps(offset - (offset % PAGE_BYTES), PAGE_BYTES);
    return this.#held.some((message) => {
      const opcode = opcodeOf(message);
      if (opcode !== Opcode.READ && opcode !== Opcode.WRITE) return false;
      const request = new FuseRequest(message, 0, message.length);
      if (request.ino !== ino) return false;
      if (opcode === Opcode.READ) {
        const { offset, bytes } = decodeRead(request);
        return overlaps(offset, bytes);
      }
      const { offset, data } = decodeWrite(request);
      return splitsPage(offset) || splitsPage(offset + data.length);
    });
  }

  /** Returns the contiguous cached bytes from `offset`, or undefined if the kernel does not answer. */
  async #ask(ino: Ino, offset: number, bytes: number): Promise<Buffer | undefined> {
    if (this.#heldBytes > HELD_BYTES_MAX) return undefined;
    const answered = new Promise<Buffer | undefined>((resolve) => {
      this.#answer = resolve;
    });
    const cancel = limitWait(this.#clock, ANSWER_LIMIT_MS, () => this.#answer(undefined));
    try {
      this.#number++;
      return (await this.#send(encodeRetrieve(this.#number, ino, offset, bytes))) === 0 ? await answered : undefined;
    } finally {
      cancel();
    }
  }

  /** Yields a file's cached bytes in order, and stops at the first gap. */
  async *content(ino: Ino, start: number, end: number): AsyncGenerator<Buffer> {
    for (let at = start; at < end;) {
      const from = at - (at % PAGE_BYTES);
      const data = await this.#ask(ino, from, Math.min(end - from, FUSE_IO_BYTES_MAX));
      // Ask a second time: any READ that was in flight during the first answer has arrived before the second one.
      if (data === undefined || data.length <= at - from || (await this.#ask(ino, from, 1)) === undefined) return;
      const to = from + data.length;
      if (this.#isBeingFilled(ino, from, to)) return;
      yield data.subarray(at - from);
      at = to;
    }
  }
}
