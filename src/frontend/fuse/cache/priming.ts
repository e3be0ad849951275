/**
 * Gives the kernel the content of a small file with the answer to its first OPEN (FUSE_NOTIFY_STORE), where memory has it. Its reader then needs no READ, nor the GETATTR with which the
 * kernel follows one when somebody looks at the file.
 *
 * Unlike other notifications this one is written by the event loop, so the kernel must not wait for us while it takes it. It locks the file's pages; who holds one of them while it waits for an
 * answer, or has made one dirty, has the file open, and `Namespace.contentAtHand` gives nothing then.
 */
import { opensForWrite, truncatesOnOpen } from '../../../namespace/api/modes.js';
import type { Handle, Ino, Namespace } from '../../../namespace/api/namespace.js';
import { FUSE_OUTBOX_BYTES } from '../../limits.js';
import type { Outbox } from '../session/outbox.js';

/** Files up to this size. */
export const PRIMED_BYTES_MAX = FUSE_OUTBOX_BYTES / 2;
/** Inodes so far apart share a bit: one of them is then read by READ, or given once too often. */
const INODE_BITS = 2 ** 20;

export class Priming {
  readonly #namespace: Namespace;
  readonly #outbox: Outbox;
  /** Inodes that were open since the kernel got to know them: it is likely to have their pages. */
  readonly #cached = new Uint8Array(INODE_BITS / 8);

  constructor(namespace: Namespace, outbox: Outbox) {
    this.#namespace = namespace;
    this.#outbox = outbox;
  }

  /** Call it before the OPEN is answered: until then the inode stays, and nothing is done by this handle. @param flags as open(2) */
  opened(ino: Ino, handle: Handle, flags: number): void {
    if (this.#mark(ino, true) || opensForWrite(flags) || truncatesOnOpen(flags)) return;
    const content = this.#namespace.contentAtHand(ino, handle, PRIMED_BYTES_MAX);
    if (content !== undefined) this.#outbox.store(ino, content);
  }

  /** All that it will hold passes through the kernel. */
  created(ino: Ino): void {
    this.#mark(ino, true);
  }

  /** The kernel has let go of it, and of its pages. */
  forgotten(ino: Ino): void {
    this.#mark(ino, false);
  }

  /** Returns what it was before. */
  #mark(ino: Ino, cached: boolean): boolean {
    const place = ino % INODE_BITS;
    const bit = 1 << (place & 7);
    const before = this.#cached[place >>> 3] as number;
    this.#cached[place >>> 3] = cached ? before | bit : before & ~bit;
    return (before & bit) !== 0;
  }
}
