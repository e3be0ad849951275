/**
 * Keeps the kernel's size of a file right when other hosts change it. A notification can raise that size. Only a reply
 * can lower it, and the kernel ignores the size in a reply that a notification or another reply has overtaken. It then
 * pads a short read with zeros.
 *
 * A notification therefore waits for the reads in flight, and for the kernel to apply a read that shrinks the file. If
 * such a read may have been overtaken all the same, it fails, and the kernel reads the page again.
 */
import { LRUCache } from 'lru-cache';
import type { Clock } from '../../../base/async/clock.js';
import { PendingWork } from '../../../base/async/in-flight.js';
import { within } from '../../../base/async/waiting.js';
import { allSettled, refuse } from '../../../base/errors.js';
import type { Ino } from '../../../engine/namespace/api/namespace.js';
import type { KernelNotifier } from '../../../frontend/api/shared-files.js';
import { CACHED_ITEMS_MAX, KERNEL_DELAY_MS } from '../limits.js';

interface KnownSize {
  readonly latest: number;
  /** The kernel's size is not larger. */
  readonly largest: number;
  /** When the last reply with a size was sent. */
  readonly repliedAtMs: number;
}

interface Extension {
  readonly size: number;
  readonly done?: Promise<unknown>;
}

/** The reads and notifications of one file. */
class FileTraffic {
  /** The front end bounds them. */
  readonly reads = new Set<Promise<unknown>>();
  /** Each of these may still add to `overtakings`. */
  readonly overtaking = new PendingWork();
  /** Counts the notifications and replies that may have overtaken the reads of their time. */
  overtakings = 0;
  /** No notification may be sent before this time. */
  quietUntilMs = -Infinity;
}

const UNKNOWN: KnownSize = { latest: 0, largest: 0, repliedAtMs: -Infinity };
const BOUNDED = { maxSize: CACHED_ITEMS_MAX, sizeCalculation: (): number => 1 };

export class KernelSizes {
  readonly #sizes = new LRUCache<Ino, KnownSize>(BOUNDED);
  /** The files that may have grown without the kernel's knowledge, each with its last extension. */
  readonly #extensions = new LRUCache<Ino, Extension>(BOUNDED);
  readonly #traffic = new LRUCache<Ino, FileTraffic>(BOUNDED);

  constructor(
    private readonly clock: Clock,
    private readonly kernel: Pick<KernelNotifier, 'extend' | 'dropInode'>,
  ) {}

  /** Records a size that the kernel may have. */
  note(ino: Ino, size: number): void {
    const known = this.#known(ino);
    this.#sizes.set(ino, { ...known, latest: size, largest: Math.max(known.largest, size) });
  }

  /** Records a size that the kernel certainly has. */
  noteCertain(ino: Ino, size: number): void {
    this.#sizes.set(ino, { ...this.#known(ino), latest: size, largest: size });
  }

  /** Records the size in a reply. */
  noteReply(ino: Ino, size: number): void {
    const largest = Math.max(this.#known(ino).largest, size);
    this.#sizes.set(ino, { latest: size, largest, repliedAtMs: this.clock.monotonicMs() });
  }

  /**
   * Follows a change that another host has made to an open file.
   * @param dropping resolves when the kernel has dropped the pages. A dirty one would be written up to the new size.
   */
  async resize(ino: Ino, size: number, dropping: Promise<unknown> | undefined): Promise<void> {
    const { latest } = this.#known(ino);
    this.note(ino, size);
    if (size < latest) {
      const counted = this.#countLastReply(ino);
      this.#trafficOf(ino).overtaking.track(counted);
      await counted;
    }
    await dropping;
    if (size > latest) await this.extend(ino, size);
  }

  /** Records that the kernel's size may be too small. */
  doubt(ino: Ino): void {
    this.#extensions.set(ino, { size: 0 });
  }

  /** Resolves when the kernel reads a file up to `size`, even if it ignores the reply that brings this size. */
  extend(ino: Ino, size: number): Promise<unknown> | undefined {
    const last = this.#extensions.get(ino);
    if (last === undefined || size <= last.size) return last?.done;
    const done = this.notify(ino, async () => {
      this.note(ino, size);
      await this.kernel.extend(ino, size);
      // This leaves an empty page, whose read the kernel would not repeat.
      await this.kernel.dropInode(ino, true);
    });
    this.#extensions.set(ino, { size, done });
    return done;
  }

  /** Sends a notification about the pages of a file. */
  async notify<T>(ino: Ino, send: () => Promise<T>): Promise<T> {
    const { clock } = this;
    const traffic = this.#trafficOf(ino);
    if (traffic.reads.size > 0) {
      await allSettled(traffic.reads);
      // The front end sends the replies meanwhile.
      await clock.yield();
    }
    while (traffic.quietUntilMs > clock.monotonicMs()) await clock.sleep(traffic.quietUntilMs - clock.monotonicMs());
    const sending = send();
    traffic.overtaking.track(this.#countIfBlocked(traffic, sending));
    return sending;
  }

  /**
   * Runs a read.
   * @param load resolves with the number of bytes that it has found
   * @throws OperatingError EINTR if the kernel would pad them
   */
  async read(ino: Ino, offset: number, bytes: number, load: () => Promise<number>): Promise<void> {
    const traffic = this.#trafficOf(ino);
    const { overtakings } = traffic;
    const running = load().then((found) =>
      found < bytes ? this.#endFile(ino, offset + found, overtakings) : undefined,
    );
    traffic.reads.add(running);
    try {
      await running;
    } finally {
      traffic.reads.delete(running);
    }
  }

  /** Precedes the reply to a short read. @param overtakings the count when the read arrived */
  async #endFile(ino: Ino, end: number, overtakings: number): Promise<void> {
    const shrinks = (): boolean => end < this.#known(ino).largest;
    if (!shrinks()) return;
    const traffic = this.#trafficOf(ino);
    while (!traffic.overtaking.isIdle) await traffic.overtaking.idle();
    if (!shrinks()) return;
    traffic.quietUntilMs = this.clock.monotonicMs() + KERNEL_DELAY_MS;
    if (traffic.overtakings !== overtakings) refuse('EINTR', 'the file was truncated during the read');
    this.note(ino, end);
    traffic.overtaking.track(this.#countShrinkingReply(ino));
  }

  /** Other short reads wait meanwhile, because their replies could overtake this one. */
  async #countShrinkingReply(ino: Ino): Promise<void> {
    await this.clock.sleep(KERNEL_DELAY_MS);
    this.noteCertain(ino, this.#known(ino).latest);
    this.#trafficOf(ino).overtakings++;
  }

  /** The kernel may still apply a reply with the size that a file had before another host truncated it. */
  async #countLastReply(ino: Ino): Promise<void> {
    const leftMs = this.#known(ino).repliedAtMs + KERNEL_DELAY_MS - this.clock.monotonicMs();
    if (leftMs > 0) await this.clock.sleep(leftMs);
    this.#trafficOf(ino).overtakings++;
  }

  /** A notification that has overtaken a read waits for the locks of its pages. */
  async #countIfBlocked(traffic: FileTraffic, sending: Promise<unknown>): Promise<void> {
    const ended = sending.then(() => true);
    const hasEnded = await within(this.clock, KERNEL_DELAY_MS, ended);
    if (hasEnded === undefined) traffic.overtakings++;
  }

  #known(ino: Ino): KnownSize {
    return this.#sizes.get(ino) ?? UNKNOWN;
  }

  #trafficOf(ino: Ino): FileTraffic {
    const traffic = this.#traffic.get(ino) ?? new FileTraffic();
    this.#traffic.set(ino, traffic);
    return traffic;
  }
}
