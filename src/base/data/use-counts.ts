/** Counts the users of each key that has any. */
export class UseCounts<Key> {
  readonly #counts = new Map<Key, number>();

  has(key: Key): boolean {
    return this.#counts.has(key);
  }

  /** Returns the function that ends this use, which the caller must call once. */
  use(key: Key): () => void {
    this.#add(key, 1);
    return () => this.#add(key, -1);
  }

  #add(key: Key, change: number): void {
    const count = (this.#counts.get(key) ?? 0) + change;
    if (count > 0) this.#counts.set(key, count);
    else this.#counts.delete(key);
  }
}
