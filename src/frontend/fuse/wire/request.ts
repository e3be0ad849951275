/**
 * One request of the kernel: its header, decoded, and checked access to its body. The input is not trusted: nothing is read outside the message, and
 * what is not as it says throws DecodeError.
 */
import { DecodeError, getU32, getU64 } from '../../../base/data/bytes.js';
import { nativeIo } from '../../../base/native/native-io.js';
import type { Caller, Ino, SecurityContext } from '../../../namespace/api/namespace.js';
import { IN_HEADER_BYTES, UNIQUE_RESENT } from './protocol.js';

const TWO_32 = 2 ** 32;
const NONE: readonly SecurityContext[] = [];

/** One message: its header, decoded, and where its body lies. The body's accessors are valid until the batch ends. */
export class Request implements Caller {
  readonly opcode: number;
  /** The request's number in two halves: it may use all 64 bits. */
  readonly uniqueLow: number;
  readonly uniqueHigh: number;
  readonly ino: Ino;
  readonly uid: number;
  readonly gid: number;
  readonly pid: number;
  /** Bytes of the body, extensions taken off. */
  readonly bodyBytes: number;
  /** Interrupted and answered EINTR; whatever still comes of it is dropped. */
  abandoned = false;
  /** If it has to wait, then for one short turn of disks, and its caller with it: a small read, a sync. */
  brief = false;
  /** Of the process, where the operation makes something. */
  umask = 0;
  /** With the write-back cache the kernel does, direct writes included. */
  readonly datesContent = true;
  /** What a security module wants on the thing made. */
  contexts: readonly SecurityContext[] = NONE;
  /** Bytes of extensions behind the body. */
  readonly extensionBytes: number;
  readonly #memory: Buffer;
  readonly #body: number;

  /** @throws DecodeError when the header is not one, or says another length than was read. */
  constructor(memory: Buffer, start: number, length: number) {
    if (length < IN_HEADER_BYTES || start < 0 || start + length > memory.length) throw new DecodeError(`request of ${length} bytes`);
    const stated = getU32(memory, start);
    if (stated !== length) throw new DecodeError(`request of ${length} bytes says ${stated}`);
    this.opcode = getU32(memory, start + 4);
    this.uniqueLow = getU32(memory, start + 8);
    this.uniqueHigh = getU32(memory, start + 12);
    // Whoever opens a file handle (open_by_handle_at(2), a client of an NFS server) may have put any number into it, and waits for an answer.
    this.ino = nearest(memory, start + 16);
    this.uid = getU32(memory, start + 24);
    this.gid = getU32(memory, start + 28);
    this.pid = getU32(memory, start + 32);
    const extensionBytes = (this.extensionBytes = (getU32(memory, start + 36) & 0xffff) * 8);
    this.bodyBytes = length - IN_HEADER_BYTES - extensionBytes;
    if (this.bodyBytes < 0) throw new DecodeError(`request of ${length} bytes with ${extensionBytes} of extensions`);
    this.#memory = memory;
    this.#body = start + IN_HEADER_BYTES;
  }

  /** What the kernel calls it by, also when it sends it again. */
  number(): number {
    return requestNumber(this.uniqueLow, this.uniqueHigh);
  }

  /** A process that ended before it answered had it already. */
  isResent(): boolean {
    return (this.uniqueHigh & UNIQUE_RESENT) !== 0;
  }

  /** The kernel tells one group of its caller; the others stand in /proc. */
  inGroup(gid: number): boolean {
    return nativeIo().inGroupOf(this.pid, gid);
  }

  #at(offset: number, bytes: number): number {
    if (offset + bytes > this.bodyBytes) throw new DecodeError(`body of ${this.bodyBytes} bytes ends before ${offset + bytes}`);
    return this.#body + offset;
  }

  u32(offset: number): number {
    return getU32(this.#memory, this.#at(offset, 4));
  }

  /** Whole number up to 2^53. */
  u64(offset: number): number {
    return whole(this.#memory, this.#at(offset, 8));
  }

  /**
   * A place in a file or a length of one, which callers may put as high as they like (a negative one arrives as a very high one): what no number here can say becomes
   * a number that lies beyond every file, so that the namespace answers as for any other.
   */
  place(offset: number): number {
    return nearest(this.#memory, this.#at(offset, 8));
  }

  /** Signed 64-bit seconds, as times before 1970 have. As with places, what no number here can say becomes the last one that can be said. */
  i64(offset: number): number {
    const at = this.#at(offset, 8);
    const value = getU32(this.#memory, at) + (getU32(this.#memory, at + 4) | 0) * TWO_32;
    return Math.max(Number.MIN_SAFE_INTEGER, Math.min(Number.MAX_SAFE_INTEGER, value));
  }

  /** View of `bytes` bytes. */
  view(offset: number, bytes: number): Buffer {
    const at = this.#at(offset, bytes);
    return this.#memory.subarray(at, at + bytes);
  }

  /** View of the extensions. */
  extensions(): Buffer {
    const at = this.#body + this.bodyBytes;
    return this.#memory.subarray(at, at + this.extensionBytes);
  }

  /** A NUL-terminated string that starts here; it ends at `end(offset)`. */
  text(offset: number): string {
    return this.#memory.toString('latin1', this.#body + offset, this.#body + this.end(offset) - 1);
  }

  /** Offset behind the NUL of the string that starts at `offset`. */
  end(offset: number): number {
    let found = offset;
    while (found < this.bodyBytes && this.#memory[this.#body + found] !== 0) found++;
    if (found >= this.bodyBytes) throw new DecodeError(`string without an end at ${offset}`);
    return found + 1;
  }

  /** Asserts that the body has exactly these bytes. */
  exactly(bytes: number): void {
    if (this.bodyBytes !== bytes) throw new DecodeError(`body of ${this.bodyBytes} bytes where ${bytes} belong`);
  }
}

/** A request's number, of its halves: the same when it is sent again. */
export function requestNumber(low: number, high: number): number {
  return (high & ~UNIQUE_RESENT) * TWO_32 + low;
}

/** What no number here can say becomes the last one that can be said; no inode has it. */
function nearest(memory: Buffer, at: number): number {
  return Math.min(getU64(memory, at), Number.MAX_SAFE_INTEGER);
}

function whole(memory: Buffer, at: number): number {
  const value = getU64(memory, at);
  if (!Number.isSafeInteger(value)) throw new DecodeError('number beyond 2^53');
  return value;
}
