/**
 * Shares a number of slots among keys. A key gets another slot only while it holds less than a fixed multiple of those
 * that are free. One key alone therefore gets its share of all slots, the next gets that share of the rest, and so on.
 */
export class Slots {
  #free: number;
  readonly #multiple: number;
  readonly #held = new Map<string, number>();
  /** The limit on requests in flight bounds these. */
  readonly #waiting = new Map<string, Set<() => void>>();

  /** @param share the part of the slots that one key can take, below 1 */
  constructor(count: number, share: number) {
    this.#free = count;
    this.#multiple = share / (1 - share);
  }

  /** Calls `granted` when the key has one more slot, which may be at once. */
  request(key: string, granted: () => void): void {
    if (this.#take(key)) granted();
    else this.#waiting.set(key, (this.#waiting.get(key) ?? new Set<() => void>()).add(granted));
  }

  /** Withdraws a request that was not granted. */
  cancel(key: string, granted: () => void): void {
    const queue = this.#waiting.get(key);
    const wasWaiting = queue?.delete(granted) === true;
    if (wasWaiting && queue.size === 0) this.#waiting.delete(key);
  }

  release(key: string): void {
    const held = (this.#held.get(key) ?? 0) - 1;
    if (held > 0) this.#held.set(key, held);
    else this.#held.delete(key);
    this.#free++;
    // A key that is inserted again moves to the end, so the keys are served in rotation.
    for (const [other, queue] of this.#waiting) {
      if (this.#free === 0) return;
      const [granted] = queue;
      if (granted === undefined || !this.#take(other)) continue;
      queue.delete(granted);
      this.#waiting.delete(other);
      if (queue.size > 0) this.#waiting.set(other, queue);
      granted();
    }
  }

  #take(key: string): boolean {
    const held = this.#held.get(key) ?? 0;
    if (held >= this.#multiple * this.#free) return false;
    this.#held.set(key, held + 1);
    this.#free--;
    return true;
  }
}
