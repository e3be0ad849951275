/**
 * One request from the kernel: its decoded header, and bounds-checked access to its body. The input is not trusted.
 * Nothing outside the message is read, and a malformed message throws DecodeError.
 */
import { DecodeError, getU32, getU64 } from '../../../base/data/bytes.js';
import { nativeIo } from '../../../base/native/native-io.js';
import type { FileCaller, Ino, SecurityContext } from '../../../engine/namespace/api/namespace.js';
import { IN_HEADER_BYTES, UNIQUE_RESENT } from './protocol.js';

const TWO_32 = 2 ** 32;
/**
 * With ALLOW_IDMAP, a request that creates no inode has this uid and gid. No file has them, so the caller has no
 * privileges.
 */
const UNKNOWN_ID = TWO_32 - 1;
const NONE: readonly SecurityContext[] = [];

/**
 * A request from the kernel. The header's fields stay valid, but the accessors for the body may be used only until the
 * batch ends.
 */
export class FuseRequest implements FileCaller {
  readonly opcode: number;
  /** The request's number in two halves: it may use all 64 bits. */
  readonly uniqueLow: number;
  readonly uniqueHigh: number;
  readonly ino: Ino;
  readonly uid: number;
  readonly gid: number;
  readonly pid: number;
  /** The length of the body, without extensions. */
  readonly bodyBytes: number;
  /** True if the request was already answered with EINTR. Its result is then discarded. */
  abandoned = false;
  /** True for a small read or a sync: the caller is blocked, and waits for at most one short round of disk I/O. */
  brief = false;
  /** The caller's umask, for operations that create an inode. */
  umask = 0;
  writesMapping = false;
  appends = false;
  writesDirectly = false;
  /** The labels that security modules assign to a new inode. */
  contexts: readonly SecurityContext[] = NONE;
  /** The length of the extensions that follow the body. */
  readonly extensionBytes: number;
  readonly #memory: Buffer;
  readonly #body: number;

  /** @throws DecodeError if the header is malformed, or states a length other than the one that was read */
  constructor(memory: Buffer, start: number, length: number) {
    if (length < IN_HEADER_BYTES || start < 0 || start + length > memory.length) {
      throw new DecodeError(`request of ${length} bytes`);
    }
    const stated = getU32(memory, start);
    if (stated !== length) throw new DecodeError(`request of ${length} bytes states a length of ${stated}`);
    this.opcode = getU32(memory, start + 4);
    this.uniqueLow = getU32(memory, start + 8);
    this.uniqueHigh = getU32(memory, start + 12);
    // A file handle (open_by_handle_at(2), an NFS client) may contain any inode number, and its request must still be
    // answered.
    this.ino = nearest(memory, start + 16);
    this.uid = getU32(memory, start + 24);
    this.gid = getU32(memory, start + 28);
    this.pid = getU32(memory, start + 32);
    const extensionBytes = (getU32(memory, start + 36) & 0xffff) * 8;
    this.extensionBytes = extensionBytes;
    this.bodyBytes = length - IN_HEADER_BYTES - extensionBytes;
    if (this.bodyBytes < 0) throw new DecodeError(`request of ${length} bytes with ${extensionBytes} of extensions`);
    this.#memory = memory;
    this.#body = start + IN_HEADER_BYTES;
  }

  /** Returns the request's number, which stays the same if it is resent. */
  number(): number {
    return requestNumber(this.uniqueLow, this.uniqueHigh);
  }

  /** True if an earlier daemon read this request and ended without answering it. */
  isResent(): boolean {
    return (this.uniqueHigh & UNIQUE_RESENT) !== 0;
  }

  /** Checks the caller's supplementary groups in /proc, because the request carries only its primary group. */
  inGroup(gid: number): boolean {
    return this.uid !== UNKNOWN_ID && nativeIo().inGroupOf(this.pid, gid);
  }

  #at(offset: number, bytes: number): number {
    if (offset + bytes > this.bodyBytes) {
      throw new DecodeError(`body of ${this.bodyBytes} bytes ends before ${offset + bytes}`);
    }
    return this.#body + offset;
  }

  u32(offset: number): number {
    return getU32(this.#memory, this.#at(offset, 4));
  }

  /** Reads an integer. @throws DecodeError if it is 2^53 or more */
  u64(offset: number): number {
    return whole(this.#memory, this.#at(offset, 8));
  }

  /**
   * Reads a file offset or length. Callers may pass any value, and a negative one arrives as a huge one. Values are
   * clamped to Number.MAX_SAFE_INTEGER, which lies beyond every file, so the namespace treats them like any other
   * offset that is too large.
   */
  place(offset: number): number {
    return nearest(this.#memory, this.#at(offset, 8));
  }

  /** Reads signed 64-bit seconds, which are negative before 1970. Values are clamped to the range of safe integers. */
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

  /** Returns the offset after the NUL of the string that starts at `offset`. */
  end(offset: number): number {
    let found = offset;
    while (found < this.bodyBytes && this.#memory[this.#body + found] !== 0) found++;
    if (found >= this.bodyBytes) throw new DecodeError(`unterminated string at ${offset}`);
    return found + 1;
  }

  /** @throws DecodeError unless the body has exactly this length */
  exactly(bytes: number): void {
    if (this.bodyBytes !== bytes) throw new DecodeError(`body of ${this.bodyBytes} bytes, expected ${bytes}`);
  }
}

/** Joins the halves of a request's number, without the bit that marks a resend. */
export function requestNumber(low: number, high: number): number {
  return (high & ~UNIQUE_RESENT) * TWO_32 + low;
}

/** Reads a u64, clamped to Number.MAX_SAFE_INTEGER. No inode has that number. */
function nearest(memory: Buffer, at: number): number {
  return Math.min(getU64(memory, at), Number.MAX_SAFE_INTEGER);
}

function whole(memory: Buffer, at: number): number {
  const value = getU64(memory, at);
  if (!Number.isSafeInteger(value)) throw new DecodeError('number beyond 2^53');
  return value;
}
