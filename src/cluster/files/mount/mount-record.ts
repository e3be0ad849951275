/**
 * The identity of a mount, and the numbers that it must not use twice. They lie in shared memory, where the process
 * that takes over the mount after a crash finds them. README.md has the layout.
 */
import type { Random } from '../../../base/async/clock.js';
import { PARTITIONS_MAX } from '../../../pool/config/limits.js';

const VERSION = 1;
const MOUNT_IDS = 2 ** 47;
/** The front end has no more requests in flight. */
const NOTED_REQUESTS = 1024;
const Word = { VERSION: 0, ID: 1, LAST_NUMBER: 2, DOUBTS: 3, NOTES: 4, GENERATIONS: 8 } as const;
const FIRST_NOTE = Word.GENERATIONS + PARTITIONS_MAX;
export const MOUNT_RECORD_BYTES = 8 * (FIRST_NOTE + NOTED_REQUESTS);

export class MountRecord {
  /** An earlier process has served the mount. */
  readonly isInherited: boolean;
  readonly #words: Float64Array;

  /** @param memory holds only zeros for a new mount */
  constructor(random: Random, memory = new ArrayBuffer(MOUNT_RECORD_BYTES)) {
    this.#words = new Float64Array(memory);
    this.isInherited = this.#word(Word.VERSION) === VERSION;
    if (this.isInherited) return;
    this.#words[Word.ID] = random.below(MOUNT_IDS);
    this.#words[Word.VERSION] = VERSION;
  }

  get id(): number {
    return this.#word(Word.ID);
  }

  /** The partitions in which the mount has a session. */
  get partitions(): number[] {
    const all = Array.from({ length: PARTITIONS_MAX }, (_, partition) => partition);
    return all.filter((partition) => this.generationOf(partition) !== undefined);
  }

  /** Counts the batches and losses that the journal lacks. */
  get doubts(): number {
    return this.#word(Word.DOUBTS);
  }

  set doubts(count: number) {
    this.#words[Word.DOUBTS] = count;
  }

  /** Returns a number for a handle or a change. */
  nextNumber(): number {
    const number = this.#word(Word.LAST_NUMBER) + 1;
    this.#words[Word.LAST_NUMBER] = number;
    return number;
  }

  /** Returns the last known generation of the session in a partition. */
  generationOf(partition: number): number | undefined {
    const stored = this.#word(Word.GENERATIONS + partition);
    return stored === 0 ? undefined : stored - 1;
  }

  setGeneration(partition: number, generation: number): void {
    this.#words[Word.GENERATIONS + partition] = generation + 1;
  }

  /** Records a write that is accepted, and whose reply may wait until its batch has left the journal. */
  noteRequest(request: number): void {
    const count = this.#word(Word.NOTES);
    this.#words[FIRST_NOTE + (count % NOTED_REQUESTS)] = request;
    this.#words[Word.NOTES] = count + 1;
  }

  get notedRequests(): number[] {
    return [...this.#words.subarray(FIRST_NOTE)].filter((request) => request > 0);
  }

  #word(at: number): number {
    return this.#words[at] ?? 0;
  }
}
