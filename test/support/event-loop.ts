/** Measures whether work on the main thread yields to the event loop. */
import type { Awaitable } from '../../src/base/async/awaitable.js';

/**
 * Counts the event-loop ticks until `work` is done. Awaiting a promise that is already resolved does not cause a tick.
 */
export async function turnsDuring(work: () => Awaitable<unknown>): Promise<number> {
  let turns = 0;
  let over = false;
  const turn = (): void => {
    turns++;
    if (!over) setImmediate(turn);
  };
  setImmediate(turn);
  try {
    await work();
  } finally {
    over = true;
  }
  return turns;
}
