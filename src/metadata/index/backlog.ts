/** Counts the bytes that were appended to the log, and how many of them the durable replicas have applied. */
import { KiB } from '../../base/limits.js';
import { majorityCount } from '../../data/disk/identity/voters.js';
import type { QuorumLog } from '../quorum/api/quorum-log.js';

/** One mark is kept for about this many bytes, which is the precision of `appliedBytes`. */
const MARK_BYTES = 64 * KiB;
/** The marks cover 256 MiB. Commits wait long before the replicas are that far behind. */
const MARKS_MAX = 4096;

/** The bytes from `startBytes` to the next mark belong to entries up to `position`. */
interface Mark {
  readonly startBytes: number;
  position: number;
}

export class Backlog {
  readonly #log: Pick<QuorumLog, 'voters'>;
  readonly #marks: Mark[] = [];
  #appendedBytes = 0;

  constructor(log: Pick<QuorumLog, 'voters'>) {
    this.#log = log;
  }

  get appendedBytes(): number {
    return this.#appendedBytes;
  }

  get appliedBytes(): number {
    const positions = this.#log.voters().map(({ replicaPosition }) => replicaPosition);
    const applied =
      positions.length === 0 ? Infinity : (positions.sort((a, b) => b - a)[majorityCount(positions.length) - 1] ?? 0);
    const first = this.#marks.findIndex(({ position }) => position > applied);
    this.#marks.splice(0, first < 0 ? this.#marks.length : first);
    return this.#marks[0]?.startBytes ?? this.#appendedBytes;
  }

  add(position: number, bytes: number): void {
    const startBytes = this.#appendedBytes;
    this.#appendedBytes += bytes;
    const last = this.#marks.at(-1);
    if (last !== undefined && startBytes - last.startBytes < MARK_BYTES) {
      last.position = position;
    } else {
      this.#marks.push({ startBytes, position });
      if (this.#marks.length > MARKS_MAX) this.#marks.shift();
    }
  }
}
