/**
 * Knows what the kernel has cached of one partition, and makes it drop that. Attributes and names are gone when the
 * kernel has confirmed a notification, or else when their validity has passed. That covers a reply that the kernel has
 * not applied yet, and a directory that stays locked.
 */
import { LRUCache } from 'lru-cache';
import type { Clock } from '../../../base/async/clock.js';
import { Semaphore } from '../../../base/async/semaphore.js';
import type { EntryName, Ino } from '../../../engine/namespace/api/namespace.js';
import { SHARED_VALIDITY_SECONDS, type KernelNotifier } from '../../../frontend/api/shared-files.js';
import { CACHED_ITEMS_MAX, KERNEL_DELAY_MS, NAME_NOTIFICATIONS_MAX } from '../limits.js';

/** How long the kernel may use what a reply has brought. */
export const KERNEL_VALIDITY_MS = 1000 * SHARED_VALIDITY_SECONDS + KERNEL_DELAY_MS;

const nameKey = ({ parent, name }: EntryName): string => `${parent}/${name}`;

export interface KernelCachesOptions {
  readonly clock: Clock;
  readonly kernel: KernelNotifier;
  /** An open file may be read at any time, also through a mapping. */
  readonly isOpen: (ino: Ino) => boolean;
  readonly openInodes: () => Iterable<Ino>;
}

export class KernelCaches {
  /** The time until which the kernel may use each inode's attributes and each name, the earliest first. */
  readonly #validUntil = new Map<Ino | string, number>();
  /** The files whose cached pages are all current. */
  readonly #currentPages = new LRUCache<Ino, true>({ maxSize: CACHED_ITEMS_MAX, sizeCalculation: () => 1 });
  /** The files whose pages are being dropped. */
  readonly #dropping = new Map<Ino, Promise<unknown>>();
  readonly #nameThreads = new Semaphore(NAME_NOTIFICATIONS_MAX);
  #latestMs = -Infinity;

  constructor(private readonly options: KernelCachesOptions) {}

  /** Records that a reply lets the kernel cache an inode's attributes, or a name. */
  grant(item: Ino | EntryName): void {
    const key = typeof item === 'number' ? item : nameKey(item);
    const nowMs = this.options.clock.monotonicMs();
    for (const [oldest, untilMs] of this.#validUntil) {
      if (untilMs > nowMs) break;
      this.#validUntil.delete(oldest);
    }
    this.#latestMs = nowMs + KERNEL_VALIDITY_MS;
    this.#validUntil.delete(key);
    this.#validUntil.set(key, this.#latestMs);
  }

  /** Call this before a rename, in which the kernel moves its entries with their validity. */
  renaming(names: readonly EntryName[]): void {
    if (!names.some((name) => this.#leftMs(nameKey(name)) > 0)) return;
    for (const name of names) this.grant(name);
  }

  /** Returns true if a read through an open file could find outdated pages. It must ask for attributes first then. */
  hasDoubtfulPages(ino: Ino): boolean {
    return this.#dropping.has(ino) || (this.options.isOpen(ino) && !this.#currentPages.has(ino));
  }

  /** Records that the kernel has no page of a new file. */
  created(ino: Ino): void {
    this.#currentPages.set(ino, true);
  }

  /** Records that the kernel's pages of a file may be wrong. They are dropped before they are next used. */
  doubtPages(ino: Ino): void {
    this.#currentPages.delete(ino);
  }

  /** Resolves when the kernel has only current pages of an open file. */
  renewPages(ino: Ino): Promise<unknown> | undefined {
    if (this.#currentPages.get(ino) === true) return this.#dropping.get(ino);
    this.#currentPages.set(ino, true);
    // A notification in progress may have passed a page before that became outdated.
    const earlier = this.#dropping.get(ino);
    const drop = (): Promise<boolean> => this.options.kernel.dropInode(ino, true);
    const dropped = (earlier?.then(drop) ?? drop()).then(() => {
      if (this.#dropping.get(ino) === dropped) this.#dropping.delete(ino);
    });
    this.#dropping.set(ino, dropped);
    return dropped;
  }

  /** Resolves when the kernel can no longer use the attributes or pages that it has of an inode. */
  async recallInode(ino: Ino): Promise<void> {
    const { kernel, isOpen } = this.options;
    this.doubtPages(ino);
    const pages = isOpen(ino) ? this.renewPages(ino) : undefined;
    await Promise.all([pages, this.#recall(ino, () => kernel.dropInode(ino, false))]);
  }

  recallName(entry: EntryName): Promise<void> {
    const drop = (): Promise<boolean> => this.options.kernel.dropName(entry.parent, entry.name);
    return this.#recall(nameKey(entry), () => this.#nameThreads.run(drop));
  }

  /**
   * Recalls inodes that have not changed, by default all. No name is dropped, because that would detach the mounts and
   * the working directories below it.
   */
  async evict(inodes?: readonly Ino[]): Promise<void> {
    const { clock, isOpen, openInodes } = this.options;
    if (inodes === undefined) this.#currentPages.clear();
    for (const ino of inodes ?? []) this.doubtPages(ino);
    const open = inodes?.filter(isOpen) ?? [...openInodes()];
    const leftMs = this.#latestMs - clock.monotonicMs();
    await Promise.all([leftMs > 0 && clock.sleep(leftMs), ...open.map(async (ino) => this.renewPages(ino))]);
  }

  #leftMs(key: Ino | string): number {
    return (this.#validUntil.get(key) ?? -Infinity) - this.options.clock.monotonicMs();
  }

  #recall(key: Ino | string, drop: () => Promise<boolean>): Promise<void> {
    const leftMs = this.#leftMs(key);
    if (leftMs <= 0) return Promise.resolve();
    return new Promise((resolve) => {
      const cancel = this.options.clock.after(leftMs, resolve);
      void drop().then((wasCached) => {
        if (!wasCached) return;
        cancel();
        resolve();
      });
    });
  }
}
