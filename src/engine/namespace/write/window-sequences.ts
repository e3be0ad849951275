/**
 * Orders the stores of full windows, so that files which are written side by side lie on the disks in long sequences
 * and can be read back with few seeks. The file that was stored last continues at once. Another file's windows are held
 * until they make a sequence, the disks run out of work, the file is committed or memory is short. Holding them
 * therefore delays no commit, and sequences are longest when the disks are the limit.
 */
import { STORES_IN_FLIGHT_MAX } from '../../../base/limits.js';
import type { WriteBuffer } from '../inodes/write-buffer.js';

/**
 * While several files are written, each is stored in sequences of this many windows. One commit interval seldom
 * collects more.
 */
export const WRITE_SEQUENCE_WINDOWS = 6;
/**
 * The windows of all files that may be held while the disks run out of work. Without this bound, files that grow at the
 * same rate would all be due at once, and the disks would be idle until then.
 */
export const WRITE_HELD_WINDOWS_MAX = 3;

/** Begins the store of a window. The promise resolves when the store has ended. */
type StartStore = () => Promise<void>;

export class WindowSequences {
  /** The held stores. The oldest file comes first. The budget bounds them. */
  readonly #held = new Map<WriteBuffer, StartStore[]>();
  /** The stores that have been started and have not ended. */
  #storing = 0;
  #last: WriteBuffer | undefined;

  /** Calls `start` when the window's store may begin. */
  add(writeBuffer: WriteBuffer, start: StartStore): void {
    const sequence = [...(this.#held.get(writeBuffer) ?? []), start];
    this.#held.set(writeBuffer, sequence);
    if (this.#last === undefined || this.#last === writeBuffer || sequence.length >= WRITE_SEQUENCE_WINDOWS) {
      this.#start(writeBuffer);
    }
    this.#keepDisksBusy();
  }

  /** Starts a sequence early if no store waits for its turn. */
  #keepDisksBusy(): void {
    if (this.#storing > STORES_IN_FLIGHT_MAX) return;
    const heldWindows = [...this.#held.values()].reduce((sum, { length }) => sum + length, 0);
    if (heldWindows > WRITE_HELD_WINDOWS_MAX) this.startLongest();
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
    this.#storing += sequence.length;
    for (const start of sequence) void start().finally(this.#storeEnded);
  }

  readonly #storeEnded = (): void => {
    this.#storing--;
    this.#keepDisksBusy();
  };
}
