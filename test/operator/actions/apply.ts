/** `ostraka apply`, which sends many operations. The checks use the users and buckets that the file describes. */
import { exitCodes } from '../../../src/cli/shared/exit-codes.js';
import type { Action } from '../action.js';
import { claim } from '../claims.js';
import { words } from '../words.js';
import { ANY } from '../world/settings.js';
import { bucketWithRule, claimExpiry, PAST } from './rules.js';
import { drawKey, newUser, saveAsEditor, watchKey } from './subjects.js';

export const applyActions: readonly Action[] = [
  {
    name: 'apply: change',
    operations: ['apply-config', 'key-secret', 'lifecycle-set'],
    async plan(world, dice) {
      const { user, key, reader } = await newUser(world, dice, ['read-only']);
      const bucket = await bucketWithRule(world, dice);
      const renewed = { id: key.id, secret: dice.secret() };
      const yaml = `
users:
  ${user}:
    gid: 2002
    keys:
      ${key.id}:
        secret-file: ${await saveAsEditor(world, dice, renewed.secret)}
buckets:
  ${bucket}:
    lifecycle:
      logs: { prefix: logs/, expire: ${PAST} }`;
      return {
        command: words`apply tank ${await saveAsEditor(world, dice, yaml)}`,
        sets: { [`user/${user}/gid`]: 2002, [`key/${key.id}/created_at`]: ANY, [`lifecycle/${bucket}/logs`]: ANY },
        hasSeveralSteps: true,
        grants: [await watchKey(world, renewed, false)],
        revokes: [reader],
        check: () => claimExpiry(world, bucket, ['tmp', 'logs']),
      };
    },
  },
  {
    name: 'apply: create',
    operations: ['apply-config', 'user-create', 'key-create', 'bucket-create'],
    async plan(world, dice) {
      const user = world.fresh('user');
      const bucket = world.fresh('bucket');
      const key = drawKey(world, dice);
      const yaml = `
users:
  ${user}:
    keys:
      ${key.id}:
        secret-file: ${await saveAsEditor(world, dice, key.secret)}
buckets:
  ${bucket}: { owner: ${user}, versioning: true, quota: { inodes: 50 } }`;
      const command = words`apply tank ${await saveAsEditor(world, dice, yaml)}`;
      await watchKey(world, key, false);
      return {
        command,
        sets: {
          [`user/${user}`]: { policies: ['own-buckets'] },
          [`key/${key.id}`]: { user },
          [`bucket/${bucket}`]: { owner: user, versioning: 'enabled' },
          [`quota/${bucket}`]: { inodes_limit: 50 },
        },
        hasSeveralSteps: true,
        async check() {
          await world.put(`${bucket}/mine`, 'mine', key);
          await world.call('key-delete', { id: key.id });
          const { code } = await world.pool.ostraka(command, { mayFail: true });
          claim('the exit code of the same file after a revocation', code, exitCodes.incomplete.code);
          claim('the revoked key is back', await world.canGet(key, `${bucket}/mine`), false);
        },
      };
    },
  },
];
