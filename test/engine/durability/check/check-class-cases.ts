/** Defines the cases of check.test.ts for storage classes. */
import { INODE_CLASS_SHIFT } from '../../../../src/metadata/index/schema/inode-row.js';
import { encodeSetting, featureKey } from '../../../../src/metadata/index/schema/pool-rows.js';
import { inos, putInode, type Case } from './check-pool.js';

export const classCases: readonly Case[] = [
  {
    code: 'class-missing',
    name: 'a file of a class that is not defined',
    break: async (tx) => {
      tx.put(featureKey('classes'), encodeSetting('yes'));
      await putInode(inos.small, { flags: 7 << INODE_CLASS_SHIFT })(tx);
    },
  },
];
