/**
 * Knows what the kernel has cached of one partition, and makes it drop that. Attributes and names are gone when the
 * kernel has confirmed a notification, or else when their validity has passed. That covers a reply that the kernel has
 * not applied yet, and a directory that stays locked.
 *
 * An open file gets a notification only if the kernel has something of it, because each may cost the kernel the size in
 * a reply (kernel-sizes.ts).
 */
import { LRUCache } from 'lru-cache';
import type { Clock } from '../../../base/async/clock.js';
import { Semaphore } from '../../../base/async/semaphore.js';
import type { EntryName, Ino } from '../../../engine/namespace/api/namespace.js';
import { SHARED_VALIDITY_SECONDS, type KernelNotifier } from '../../../frontend/api/shared-files.js';
import { CACHED_ITEMS_MAX, KERNEL_DELAY_MS } from '../limits.js';
import { KernelSizes } from './kernel-sizes.js';

/** The notifications about names that are in flight. Each may block a thread, of which those about pages need some. */
const NAME_NOTIFICATIONS_MAX = 16;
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
  readonly sizes: KernelSizes;
  /** The time until which the kernel may use each inode's attributes and each name, the earliest first. */
  readonly #validUntil = new Map<Ino | string, number>();
  /** The cached pages of each file. Those of a file that is not listed may be outdated. */
  readonly #pages = new LRUCache<Ino, 'none' | 'current'>({ maxSize: CACHED_ITEMS_MAX, sizeCalculation: () => 1 });
  /** The inodes whose ACLs the kernel has asked for. It keeps an ACL, or the lack of one, without a time limit. */
  readonly #acls = new LRUCache<Ino, 'outdated' | 'current'>({ maxSize: CACHED_ITEMS_MAX, sizeCalculation: () => 1 });
  /** The files whose pages are being dropped. */
  readonly #dropping = new Map<Ino, Promise<unknown>>();
  readonly #nameThreads = new Semaphore(NAME_NOTIFICATIONS_MAX);
  #latestMs = -Infinity;

  constructor(private readonly options: KernelCachesOptions) {
    this.sizes = new KernelSizes(options.clock, options.kernel);
  }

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

  /** Records that the kernel has asked for an ACL. */
  grantAcl(ino: Ino): void {
    if (!this.#acls.has(ino)) this.#acls.set(ino, 'current');
  }

  /** Records that the kernel has dropped an inode's ACLs, as it does whenever it asks for the attributes alone. */
  renewAcls(ino: Ino): void {
    if (this.#acls.has(ino)) this.#acls.set(ino, 'current');
  }

  /** Returns true if a lookup must not renew the attributes, because that of a new name keeps the kernel's ACLs. */
  hasDoubtfulAcls(ino: Ino): boolean {
    return this.#acls.get(ino) === 'outdated';
  }

  /** Call this before a rename, in which the kernel moves its entries with their validity. */
  renaming(names: readonly EntryName[]): void {
    if (!names.some((name) => this.#leftMs(nameKey(name)) > 0)) return;
    for (const name of names) this.grant(name);
  }

  /**
   * Returns true if the kernel must ask for attributes before its next read through an open file. Its pages may be
   * outdated, or it has none, so that it needs no notification while it has no attributes either.
   */
  mustCheckBeforeRead(ino: Ino): boolean {
    return this.#dropping.has(ino) || (this.options.isOpen(ino) && this.#pages.peek(ino) !== 'current');
  }

  /** Records that the kernel has no page of a new file. */
  created(ino: Ino): void {
    this.#pages.set(ino, 'none');
  }

  /** Records that a read or a write leaves pages in the kernel. */
  addPages(ino: Ino): void {
    if (this.#pages.has(ino)) this.#pages.set(ino, 'current');
  }

  /** Records that the kernel's pages of a file may be wrong. They are dropped before they are next used. */
  doubtPages(ino: Ino): void {
    if (this.#pages.peek(ino) === 'current') this.#pages.delete(ino);
    this.sizes.doubt(ino);
  }

  /** Resolves when the kernel has only current pages of an open file. */
  renewPages(ino: Ino): Promise<unknown> | undefined {
    if (this.#pages.get(ino) !== undefined) return this.#dropping.get(ino);
    this.#pages.set(ino, 'none');
    const dropped = this.#dropPages(ino, this.#dropping.get(ino)).then(() => {
      if (this.#dropping.get(ino) === dropped) this.#dropping.delete(ino);
    });
    this.#dropping.set(ino, dropped);
    return dropped;
  }

  /**
   * Resolves when the kernel can no longer use the attributes, ACLs or pages that it has of an inode.
   * @param size the new size of an open file, which a mapping and sendfile(2) never ask for
   */
  async recallInode(ino: Ino, size?: number): Promise<void> {
    const { kernel, isOpen } = this.options;
    const hadAcls = this.#acls.delete(ino);
    this.doubtPages(ino);
    if (!isOpen(ino) && !this.#dropping.has(ino)) {
      const drop = (): Promise<boolean> => kernel.dropInode(ino, false);
      await Promise.all([this.#recall(ino, drop), hadAcls && drop()]);
      return;
    }
    // The attributes and the ACLs go with the pages.
    if (hadAcls || this.#leftMs(ino) > 0) this.#pages.delete(ino);
    const dropping = this.renewPages(ino);
    await (size === undefined ? dropping : this.sizes.resize(ino, size, dropping));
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
    for (const ino of inodes ?? [...this.#pages.keys()]) this.doubtPages(ino);
    for (const ino of inodes ?? [...this.#acls.keys()]) this.#doubtAcls(ino);
    const open = inodes?.filter(isOpen) ?? [...openInodes()];
    const leftMs = this.#latestMs - clock.monotonicMs();
    await Promise.all([leftMs > 0 && clock.sleep(leftMs), ...open.map(async (ino) => this.renewPages(ino))]);
  }

  #doubtAcls(ino: Ino): void {
    if (this.#acls.has(ino)) this.#acls.set(ino, 'outdated');
  }

  /** @param earlier a notification in progress, which may have passed a page before that became outdated */
  async #dropPages(ino: Ino, earlier: Promise<unknown> | undefined): Promise<void> {
    const { clock, kernel } = this.options;
    const validUntilMs = this.#validUntil.get(ino) ?? -Infinity;
    this.#validUntil.delete(ino);
    if (earlier !== undefined) await earlier;
    const wasCached = await this.sizes.notify(ino, () => kernel.dropInode(ino, true));
    const leftMs = validUntilMs - clock.monotonicMs();
    if (!wasCached && leftMs > 0) await clock.sleep(leftMs);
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
