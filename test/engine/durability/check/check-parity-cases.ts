/** Defines the cases of check.test.ts for the parity rules. parity.test.ts tests those rules with real shards. */
import type { Case } from './check-pool.js';

const nothing = async (): Promise<void> => undefined;

export const parityCases: readonly Case[] = [
  {
    code: 'parity',
    name: 'a shard that disagrees with the others',
    break: nothing,
    verdict: { kind: 'decided', complete: true, digests: [1, 2, 3, 4, 5, 6], wrong: [5] },
  },
  {
    code: 'blob-inconsistent',
    name: 'shards that disagree beyond repair',
    break: nothing,
    verdict: { kind: 'inconsistent', complete: true },
    stays: true,
  },
  {
    code: 'parity-unchecked',
    name: 'shards that cannot be compared',
    break: nothing,
    verdict: { kind: 'unreadable' },
    stays: true,
  },
];
