/**
 * What a file may hold. While nothing fails, that is exactly its latest version. After a failure, each byte may come
 * from any version since the last successful fsync.
 */

export class FileModel {
  /** The synced version first, and the latest one last. */
  #versions: Buffer[] = [Buffer.alloc(0)];

  get latest(): Buffer {
    return this.#versions.at(-1) as Buffer;
  }

  get size(): number {
    return this.latest.length;
  }

  get unsyncedChanges(): number {
    return this.#versions.length - 1;
  }

  /** Records that the file certainly holds this content. */
  settle(content = this.latest): void {
    this.#versions = [content];
  }

  resize(size: number): void {
    const next = Buffer.alloc(size);
    this.latest.copy(next);
    this.#versions.push(next);
  }

  write(offset: number, data: Buffer): void {
    this.resize(Math.max(this.size, offset + data.length));
    data.copy(this.latest, offset);
  }

  /** Returns whether a read of `bytes` bytes at `offset` has returned those of the latest version. */
  isLatest(offset: number, bytes: number, found: Buffer): boolean {
    return found.equals(this.latest.subarray(offset, offset + bytes));
  }

  /** Returns whether a failure can have left the file with this size. A large write may have arrived in part. */
  allowsSize(size: number): boolean {
    const sizes = this.#versions.map(({ length }) => length);
    return size >= Math.min(...sizes) && size <= Math.max(...sizes);
  }

  /**
   * Describes the first of these bytes that is in no version, or returns undefined. A write past the end that is lost
   * leaves a hole if a later one has reached the disk first.
   */
  findInvented(offset: number, found: Buffer): string | undefined {
    for (const [index, byte] of found.entries()) {
      const at = offset + index;
      const isKnown = this.#versions.some((version) => (version[at] ?? 0) === byte);
      if (!isKnown) return `byte ${at} is ${byte}, which nobody wrote there`;
    }
    return undefined;
  }
}
