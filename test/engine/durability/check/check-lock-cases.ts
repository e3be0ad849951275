/** Defines the cases of check.test.ts for the table of locked entries. */
import t from 'tap';
import { lockedEntryKey, NO_DIRECTORY } from '../../../../src/metadata/index/schema/lock-rows.js';
import { encodeSetting, featureKey } from '../../../../src/metadata/index/schema/pool-rows.js';
import { encodeNumber } from '../../../../src/metadata/index/schema/work-rows.js';
import { lockedBelowUntilMs } from '../../../../src/engine/namespace/transactions/locked-entries.js';
import { inos, putInode, type Case } from './check-pool.js';

const untilMs = 4_000_000_000_000;

export const lockCases: readonly Case[] = [
  {
    code: 'lock-missing',
    name: 'a locked file that its directories do not record',
    break: async (tx) => {
      tx.put(featureKey('locks'), encodeSetting('yes'));
      await putInode(inos.small, { lockedUntilMs: untilMs })(tx);
    },
    then: async (index) => {
      t.equal(await lockedBelowUntilMs(index, NO_DIRECTORY), untilMs);
    },
  },
  {
    code: 'lock-stray',
    name: 'a record of a lock that the file does not have',
    break: async (tx) => {
      tx.put(lockedEntryKey({ directory: inos.inner, untilMs, ino: inos.small }), encodeNumber(0));
    },
  },
];
