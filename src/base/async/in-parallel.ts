/** Runs asynchronous work for each item of a list, a bounded number at a time. */
import { allSettled } from '../errors.js';

/**
 * Returns the results in the order of the items. After a failure it starts no more work, and rejects once the running
 * work has ended.
 */
export async function inParallel<Item, Result>(
  items: readonly Item[],
  width: number,
  work: (item: Item) => Promise<Result>,
): Promise<Result[]> {
  const results: Result[] = [];
  const failures: unknown[] = [];
  const queue = items.entries();
  const worker = async (): Promise<void> => {
    for (const [index, item] of queue) {
      if (failures.length > 0) return;
      try {
        results[index] = await work(item);
      } catch (thrown) {
        failures.push(thrown);
        throw thrown;
      }
    }
  };
  await allSettled(Array.from({ length: Math.min(width, items.length) }, worker));
  if (failures.length > 0) throw failures[0];
  return results;
}

/**
 * Waits until all the promises have settled, even if some of them fail.
 * @throws the first failure in the list, once all have ended
 */
export async function allEnded(work: readonly Promise<unknown>[]): Promise<void> {
  for (const result of await allSettled(work)) {
    if (result.status === 'rejected') throw result.reason;
  }
}
