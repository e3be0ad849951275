/**
 * Orders the stores of full windows, so that files which are written side by side lie on the disks in long sequences
 * and can be read back with few seeks. The file that was stored last continues at once. Another file's windows are held
 * until they make a sequence, or until the file is committed or memory is short, so holding them delays no commit.
 */
import type { WriteBuffer } from '../inodes/write-buffer.js';
import { WRITE_SEQUENCE_WINDOWS } from '../limits.js';

export class WindowSequences {
  /** The functions that start the held stores. The oldest file comes first. The budget bounds them. */
  readonly #held = new Map<WriteBuffer, (() => void)[]>();
  #last: WriteBuffer | undefined;

  /** Calls `start` when the window's store may begin. */
  add(writeBuffer: WriteBuffer, start: () => void): void {
    const sequence = [...(this.#held.get(writeBuffer) ?? []), start];
    this.#held.set(writeBuffer, sequence);
    if (this.#last === undefined || this.#last === writeBuffer || sequence.length >= WRITE_SEQUENCE_WINDOWS) {
      this.#start(writeBuffer);
    } else if (this.#meanLength() >= WRITE_SEQUENCE_WINDOWS / 2) {
      // Files that grow at the same rate would otherwise all be due at once, and the disks would be idle until then.
      // Taking the longest staggers them, after which each reaches about twice the mean.
      this.startLongest();
    }
  }

  #meanLength(): number {
    let windows = 0;
    for (const sequence of this.#held.values()) windows += sequence.length;
    return windows / this.#held.size;
  }

  /** Starts the windows of a buffer that is being committed or dropped, or has waited for a commit interval. */
  end(writeBuffer: WriteBuffer): void {
    if (this.#held.has(writeBuffer)) this.#start(writeBuffer);
    if (this.#last === writeBuffer) this.#last = undefined;
  }

  /** Starts the longest sequence. Returns false if nothing is held. */
  startLongest(): boolean {
    const [longest] = [...this.#held].sort(([, a], [, b]) => b.length - a.length);
    if (longest !== undefined) this.#start(longest[0]);
    return longest !== undefined;
  }

  #start(writeBuffer: WriteBuffer): void {
    const sequence = this.#held.get(writeBuffer) ?? [];
    this.#held.delete(writeBuffer);
    this.#last = writeBuffer;
    for (const start of sequence) start();
  }
}
