/**
 * Puts a small file's content into the kernel's page cache just before the reply to its first OPEN (FUSE_NOTIFY_STORE),
 * if the content is already in memory. That saves the READ, and also the GETATTR that a later stat(2) would cause
 * because a READ invalidates the access time. If the kernel rejects the notification, the only cost is that READ. The
 * pages are charged to the daemon's control group, not the reader's.
 *
 * Unlike other notifications, this one is written by the event loop, so the kernel must not wait for us while it
 * processes it. The kernel locks the file's pages. Only a process with the file open can keep a page locked or dirty,
 * and `Namespace.contentAtHand` returns nothing if another handle is open.
 */
import { opensForWrite, truncatesOnOpen } from '../../../engine/namespace/api/modes.js';
import type { OpenHandle, Ino, Namespace } from '../../../engine/namespace/api/namespace.js';
import { FUSE_OUTBOX_BYTES } from '../../limits.js';
import type { RequestMeters } from '../session/meters.js';
import type { ReplyOutbox } from '../session/outbox.js';

/** The largest file whose content is put into the page cache when it is opened. */
export const PRIMED_BYTES_MAX = FUSE_OUTBOX_BYTES / 2;
/**
 * The size of the bitmap. Inodes this far apart share a bit, which at worst costs a READ or a needless notification.
 */
const INODE_BITS = 2 ** 20;

export class Priming {
  readonly #namespace: Namespace;
  readonly #outbox: ReplyOutbox;
  readonly #meters: RequestMeters;
  /** Inodes that have been opened since the kernel learned of them. It probably has their pages. */
  readonly #cached = new Uint8Array(INODE_BITS / 8);

  constructor(namespace: Namespace, outbox: ReplyOutbox, meters: RequestMeters) {
    this.#meters = meters;
    this.#namespace = namespace;
    this.#outbox = outbox;
  }

  /**
   * Call this before answering the OPEN, while the inode cannot go away and the handle is unused.
   * @param flags as for open(2)
   */
  opened(ino: Ino, handle: OpenHandle, flags: number): void {
    if (this.#mark(ino, true) || opensForWrite(flags) || truncatesOnOpen(flags)) return;
    const content = this.#namespace.contentAtHand(ino, handle, PRIMED_BYTES_MAX);
    if (content === undefined) return;
    this.#outbox.store(ino, content);
    this.#meters.primedFiles++;
    for (const piece of content) this.#meters.readBytes += piece.length;
  }

  /** Marks a new file as cached, since all of its content will pass through the kernel. */
  created(ino: Ino): void {
    this.#mark(ino, true);
  }

  /** Records that the kernel has dropped the inode and its pages. */
  forgotten(ino: Ino): void {
    this.#mark(ino, false);
  }

  /** Returns the bit's previous value. */
  #mark(ino: Ino, cached: boolean): boolean {
    const place = ino % INODE_BITS;
    const bit = 1 << (place & 7);
    const before = this.#cached[place >>> 3] as number;
    this.#cached[place >>> 3] = cached ? before | bit : before & ~bit;
    return (before & bit) !== 0;
  }
}
