/**
 * Verifies a replica's file in short steps while it is still being written. A verification walks the keys in order and
 * keeps a tally: the number of rows up to the last key that it has seen, and the sum of their checksums. Each batch
 * that is written in the meantime corrects the tallies by what it changed up to that key. At the end a tally must equal
 * the totals in the file's meta row.
 *
 * The replica runs steps and batches one at a time.
 */
import { must } from '../../../base/assert.js';
import type { VerificationPause } from '../../quorum/api/state-machine.js';
import type { VerificationTally, VerifyStep } from './worker-jobs.js';

/** Runs a call when no other call on the file is running. */
type Exclusive = <T>(call: () => Promise<T>) => Promise<T>;

/** Returns the tally of a verification that has seen no rows. */
export const emptyTally = (): VerificationTally => ({ through: new Uint8Array(), rows: 0, sum: 0 });

export class Verifications {
  /** There is at most one for each of scrub, check and the verification after the start. */
  readonly #running = new Set<{ tally: VerificationTally }>();
  readonly #exclusive: Exclusive;

  constructor(exclusive: Exclusive) {
    this.#exclusive = exclusive;
  }

  /**
   * Resolves with a description of the damage, or undefined if the file is intact.
   * @throws what `step` or `pause` throws
   */
  async run(
    step: (tally: VerificationTally) => Promise<VerifyStep>,
    pause: VerificationPause,
  ): Promise<string | undefined> {
    const state = { tally: emptyTally() };
    this.#running.add(state);
    try {
      for (;;) {
        const answer = await this.#exclusive(async () => {
          const made = await step(state.tally);
          if (made.state === 'more') state.tally = made.tally;
          return made;
        });
        if (answer.state === 'damaged') return answer.damage;
        if (answer.state === 'intact') return undefined;
        await pause(answer.bytes);
      }
    } finally {
      this.#running.delete(state);
    }
  }

  /** Runs a write of the file, which answers with the corrected tallies. The caller has exclusive use of the file. */
  async write<T extends { readonly tallies: readonly VerificationTally[] }>(
    write: (tallies: readonly VerificationTally[]) => Promise<T>,
  ): Promise<T> {
    const running = [...this.#running];
    const answer = await write(running.map(({ tally }) => tally));
    for (const [index, state] of running.entries()) state.tally = must(answer.tallies[index], 'each tally is answered');
    return answer;
  }

  /** The file was replaced, so every verification starts again at the first key. */
  restart(): void {
    for (const state of this.#running) state.tally = emptyTally();
  }
}
