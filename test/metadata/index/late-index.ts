/** Wraps an index so that it always answers asynchronously, as an engine on another machine would. */
import type { IndexStore } from '../../../src/metadata/index/api/index-store.js';
import { over } from '../../simulation/world/override.js';

/** The same index; each answer is a promise. */
export function lateIndex(index: IndexStore): IndexStore {
  return over(index, {
    get: async (key) => index.get(key),
    scan: async (range) => index.scan(range),
    transact: async (body, onCommit) =>
      index.transact(
        (tx) => body(over(tx, { get: async (key) => tx.get(key), scan: async (range) => tx.scan(range) })),
        onCommit,
      ),
  });
}
