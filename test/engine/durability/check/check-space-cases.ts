/** Defines the cases of check.test.ts for the accounting of space. */
import { spaceTotalsKey, sparseBlobKey } from '../../../../src/metadata/index/schema/usage-rows.js';
import { encodeNumber } from '../../../../src/metadata/index/schema/work-rows.js';
import { blob, type Case } from './check-pool.js';

export const spaceCases: readonly Case[] = [
  {
    code: 'space-total',
    name: 'totals that are lost',
    break: async (tx) => {
      tx.delete(spaceTotalsKey(0));
    },
  },
  {
    code: 'space-usage',
    name: 'a sparse blob that does not exist',
    break: async (tx) => {
      tx.put(sparseBlobKey({ storageClass: 0, rank: 3, blob: blob + 1000 }), encodeNumber(0));
    },
  },
];
