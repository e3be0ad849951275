/**
 * Waits for the writes that the kernel has begun but not sent yet. Before Linux 6.16 the kernel writes back copies of
 * its pages, and regards the originals as clean at once. Neither an invalidation nor an unmount waits for the copies.
 *
 * The kernel holds background requests back only while the most that it allows are unanswered (`flush_bg_queue`). The
 * waiter asks for an empty range of a file (FUSE_NOTIFY_RETRIEVE), whose answer arrives behind all requests that are
 * not held back. If too few were unanswered in the meantime, the kernel holds none.
 */
import type { Buffer } from 'node:buffer';
import type { Clock } from '../../../base/async/clock.js';
import { within } from '../../../base/async/waiting.js';
import type { Ino } from '../../../engine/namespace/api/namespace.js';
import { FUSE_BACKGROUND_MAX } from '../../limits.js';
import { encodeRetrieve } from '../wire/encode.js';
import { Opcode } from '../wire/protocol.js';

/**
 * The pauses between attempts, five seconds in all. Other programs may keep the kernel's queue full for longer. But it
 * is served in order, and the kernel limits its data to about a five-hundredth of the memory.
 */
const PAUSES_MS = [5, 10, 20, 40, 80, 160, 320, 640, 1280, 2560];
/** The answer is not read while the channel is paused. */
const ANSWER_LIMIT_MS = 1000;
/** A takeover numbers its retrievals from 1, and must not mistake a late answer to this daemon for its own. */
const FIRST_NUMBER = 2 ** 40;

const mayBeBackground = (opcode: number): boolean =>
  opcode === Opcode.WRITE || opcode === Opcode.READ || opcode === Opcode.RELEASE;

export class WriteBackWaiter {
  readonly #notify: (message: Buffer) => Promise<number>;
  readonly #clock: Clock;
  /** The background requests so far. */
  #received = 0;
  #answered = 0;
  #nextNumber = FIRST_NUMBER;
  /** One for each caller of `wait`, by the number of its retrieval. */
  readonly #markers = new Map<number, PromiseWithResolvers<void>>();
  #hasEnded = false;

  /** @param notify sends a notification from another thread, and resolves to an errno or 0 */
  constructor(notify: (message: Buffer) => Promise<number>, clock: Clock) {
    this.#notify = notify;
    this.#clock = clock;
  }

  requestReceived(opcode: number): void {
    if (mayBeBackground(opcode)) this.#received++;
  }

  requestAnswered(opcode: number): void {
    if (mayBeBackground(opcode)) this.#answered++;
  }

  /** Takes the kernel's answer to a retrieval. */
  markerReceived(number: number): void {
    this.#markers.get(number)?.resolve();
  }

  /** Releases all callers, because the connection has ended. */
  end(): void {
    this.#hasEnded = true;
    for (const marker of this.#markers.values()) marker.resolve();
  }

  /** @param ino a regular file that is open */
  async wait(ino: Ino): Promise<void> {
    for (const pauseMs of PAUSES_MS) {
      if (this.#hasEnded || (await this.#holdsNothingBack(ino))) return;
      await this.#clock.sleep(pauseMs);
    }
  }

  async #holdsNothingBack(ino: Ino): Promise<boolean> {
    const answeredBefore = this.#answered;
    const number = this.#nextNumber++;
    const marker = Promise.withResolvers<void>();
    this.#markers.set(number, marker);
    try {
      const errno = await this.#notify(encodeRetrieve(number, ino, 0, 0));
      // The kernel does not forget an inode before its writes have ended.
      if (errno !== 0) return true;
      const arrival = marker.promise.then(() => this.#received - answeredBefore);
      const unanswered = await within(this.#clock, ANSWER_LIMIT_MS, arrival);
      return unanswered !== undefined && unanswered < FUSE_BACKGROUND_MAX;
    } finally {
      this.#markers.delete(number);
    }
  }
}
