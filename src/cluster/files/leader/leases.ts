/**
 * Knows what each mount may have cached, and recalls it when it changes (I11). A recall ends when the mount has
 * answered, when it has dropped its whole cache, or when the lease that it had at that time has ended.
 */
import { LRUCache } from 'lru-cache';
import type { Clock } from '../../../base/async/clock.js';
import type { EntryName, Ino } from '../../../engine/namespace/api/namespace.js';
import type { InodeRow } from '../../../metadata/index/schema/inode-row.js';
import type { CallChannel } from '../call-channel.js';
import { LEASE_MS } from '../limits.js';
import type { Recall } from '../protocol.js';

/** The inodes that a leader remembers for one mount, at about 40 bytes each, and how many it recalls beyond that. */
const LEASED_INODES_MAX = 200_000;
const EVICTED_INODES = 1000;
/** A mount that leaves more recalls unanswered loses its connection. */
const RECALLS_MAX = 10_000;
/** The latest changes of inodes that a leader remembers, to find the answers that they have overtaken. */
const RECENT_CHANGES_MAX = 16_384;

/** The lease of one mount. */
export class MountLease {
  channel: CallChannel | undefined;
  /** The inodes that the mount has been shown, the least recent first. A directory stands for its names too. */
  readonly #shown = new Set<Ino>();
  /** The recalls in progress, each with the function that ends it. */
  readonly #recalls = new Map<Promise<void>, () => void>();
  /** The recalls that the mount will never answer. */
  readonly #undelivered = new Set<() => void>();
  #endMs = -Infinity;

  /** @param isOpen returns true if the mount has the inode open, and so may cache its pages at any time */
  constructor(
    private readonly clock: Clock,
    readonly isOpen: (ino: Ino) => boolean,
  ) {}

  get recalls(): Iterable<Promise<void>> {
    return this.#recalls.keys();
  }

  has(ino: Ino): boolean {
    return this.#shown.has(ino) || this.isOpen(ino);
  }

  show(ino: Ino): void {
    this.#shown.delete(ino);
    this.#shown.add(ino);
  }

  /** Recalls the oldest inodes if there are too many. */
  trim(): void {
    if (this.#shown.size <= LEASED_INODES_MAX) return;
    const evicted: Ino[] = [];
    for (const ino of this.#shown) {
      this.#shown.delete(ino);
      evicted.push(ino);
      if (evicted.length === EVICTED_INODES) break;
    }
    this.recall({ evicted });
  }

  /** Assumes that an earlier leader has just granted a lease, and may have owed the mount a recall. */
  inherit(): void {
    this.#endMs = this.clock.monotonicMs() + LEASE_MS;
    this.recall({ evicted: 'all' });
  }

  /** The mount has dropped what it had cached on earlier connections. */
  renew(isGranted: boolean): void {
    for (const end of this.#undelivered) end();
    if (isGranted) this.#endMs = this.clock.monotonicMs() + LEASE_MS;
  }

  /** The mount has ended. */
  end(): void {
    this.#endMs = -Infinity;
    for (const end of this.#recalls.values()) end();
  }

  /** Sends a recall at once, so that it precedes every later answer. */
  recall(recall: Recall): void {
    const { channel } = this;
    if (channel !== undefined && channel.unanswered >= RECALLS_MAX) channel.socket.destroy();
    const answer = channel?.call('recall', [recall]);
    const leftMs = this.#endMs - this.clock.monotonicMs();
    if (leftMs <= 0 || recall.isOwn === true) return;
    const end = this.#track(leftMs);
    if (answer === undefined) this.#undelivered.add(end);
    void answer?.then((outcome) => ('ok' in outcome ? end() : this.#undelivered.add(end)));
  }

  #track(limitMs: number): () => void {
    const { promise: ended, resolve } = Promise.withResolvers<void>();
    const end = (): void => {
      cancel();
      this.#recalls.delete(ended);
      this.#undelivered.delete(end);
      resolve();
    };
    const cancel = this.clock.after(limitMs, end);
    this.#recalls.set(ended, end);
    return end;
  }
}

export class Leases {
  readonly all = new Set<MountLease>();
  /** Counts the changes. An answer is current if none of its inodes has changed since its call has read this. */
  #count = 0;
  /** Any inode may have changed up to this count. */
  #forgottenCount = 0;
  readonly #changedAt = new LRUCache<Ino, number>({
    max: RECENT_CHANGES_MAX,
    dispose: (count, _ino, reason) => {
      if (reason === 'evict') this.#forgottenCount = Math.max(this.#forgottenCount, count);
    },
  });

  get changeCount(): number {
    return this.#count;
  }

  isUnchangedSince(count: number, ino: Ino): boolean {
    return Math.max(this.#forgottenCount, this.#changedAt.peek(ino) ?? 0) <= count;
  }

  /**
   * @param rows the changed inodes, each with its new row if that is known
   * @param origin the mount that has made the change, if one has
   */
  changed(rows: ReadonlyMap<Ino, InodeRow | undefined>, changedNames: readonly EntryName[], origin?: MountLease): void {
    const all = [...new Set([...rows.keys(), ...changedNames.map(({ parent }) => parent)])];
    this.#count++;
    for (const ino of all) this.#changedAt.set(ino, this.#count);
    for (const lease of this.all) {
      const inodes = all.filter((ino) => lease.has(ino));
      const names = changedNames.filter(({ parent }) => lease.has(parent));
      const sizes = new Map<Ino, number>();
      for (const ino of inodes) {
        const row = rows.get(ino);
        if (row !== undefined && lease.isOpen(ino)) sizes.set(ino, row.size);
      }
      if (inodes.length > 0) lease.recall({ inodes, names, sizes, isOwn: lease === origin });
    }
  }

  /** Assumes that an earlier leader has just granted a lease to a mount that the index does not know. */
  inheritUnknown(clock: Clock): void {
    const lease = new MountLease(clock, () => false);
    this.all.add(lease);
    lease.inherit();
    void Promise.all(lease.recalls).then(() => this.all.delete(lease));
  }

  recallEverything(): void {
    this.#count++;
    this.#forgottenCount = this.#count;
    for (const lease of this.all) lease.recall({ evicted: 'all' });
  }

  /**
   * Resolves when the recalls so far have ended. It is undefined if there are none.
   * @param except a mount that waits for this, and whose own kernel may be unable to take a notification meanwhile
   */
  recalled(except?: MountLease): Promise<unknown> | undefined {
    const recalls = [...this.all].flatMap((lease) => (lease === except ? [] : [...lease.recalls]));
    return recalls.length === 0 ? undefined : Promise.all(recalls);
  }
}
