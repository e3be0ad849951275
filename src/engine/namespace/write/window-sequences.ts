/**
 * Orders the stores of full windows, so that files which are written side by side lie on the disks in long sequences
 * and can be read back with few seeks. The file that was stored last continues at once. Another file's windows are held
 * until they make a sequence, or until the file is committed or memory is short, so holding them delays no commit.
 */
import { MiB } from '../../../base/limits.js';
import type { WriteBuffer } from '../inodes/write-buffer.js';
import { DIRECT_WRITE_OFFSET_MIN, WRITE_SEQUENCE_WINDOWS } from '../limits.js';

/**
 * Whether a range is written past the disks' page cache. With several writers, one of them always keeps the disks busy.
 */
export function bypassesCache({ concurrent }: WriteBuffer, offset: number, bytes: number): boolean {
  return bytes >= MiB && (concurrent || offset >= DIRECT_WRITE_OFFSET_MIN);
}

export class WindowSequences {
  /** The functions that start the held stores. The oldest file comes first. The budget bounds them. */
  readonly #held = new Map<WriteBuffer, (() => void)[]>();
  #last: WriteBuffer | undefined;

  /** Calls `start` when the window's store may begin. */
  add(writeBuffer: WriteBuffer, start: () => void): void {
    this.#noteOthers(writeBuffer);
    const sequence = [...(this.#held.get(writeBuffer) ?? []), start];
    this.#held.set(writeBuffer, sequence);
    if (this.#last === undefined || this.#last === writeBuffer || sequence.length >= WRITE_SEQUENCE_WINDOWS) {
      this.#start(writeBuffer);
    }
  }

  /** Starts the windows of a buffer that is being committed or dropped, or has waited for a commit interval. */
  end(writeBuffer: WriteBuffer): void {
    this.#noteOthers(writeBuffer);
    if (this.#held.has(writeBuffer)) this.#start(writeBuffer);
    if (this.#last === writeBuffer) this.#last = undefined;
  }

  /** Starts the longest sequence, in order to free memory. Returns false if nothing is held. */
  startLongest(): boolean {
    const [longest] = [...this.#held].sort(([, a], [, b]) => b.length - a.length);
    if (longest !== undefined) this.#start(longest[0]);
    return longest !== undefined;
  }

  #noteOthers(writeBuffer: WriteBuffer): void {
    writeBuffer.concurrent ||= this.#held.size > 0 || (this.#last !== undefined && this.#last !== writeBuffer);
  }

  #start(writeBuffer: WriteBuffer): void {
    const sequence = this.#held.get(writeBuffer) ?? [];
    this.#held.delete(writeBuffer);
    this.#last = writeBuffer;
    for (const start of sequence) start();
  }
}
