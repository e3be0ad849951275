/** Users, groups and policies. Each check signs a request with a key of the user. */
import { stat } from 'node:fs/promises';
import { archiveOf, policy as minioPolicy } from '../../admin/accounts/minio-archive.js';
import { someOptions, type Action } from '../action.js';
import { claim, outcomeOf } from '../claims.js';
import { each, words } from '../words.js';
import { ANY } from '../world/settings.js';
import type { World } from '../world/world.js';
import { drawKey, newGroup, newKey, newUser, readPolicy, saveAsEditor, watchKey } from './subjects.js';

async function newPolicy(world: World): Promise<string> {
  const name = world.fresh('policy');
  await world.call('policy-create', { name, document: readPolicy('vault') });
  return name;
}

export const userActions: readonly Action[] = [
  {
    name: 'user create',
    operations: ['user-create'],
    async plan(world, dice) {
      const user = world.fresh('user');
      const policies = dice.few(['read-only', 'write-only', 'own-buckets']);
      return {
        command: words`user create tank ${user} --uid 1234 ${each('--policy', policies)}`,
        sets: { [`user/${user}`]: { policies, uid: 1234 } },
        check: async () => watchKey(world, await newKey(world, dice, user), policies.includes('read-only')),
      };
    },
  },
  {
    name: 'user set',
    operations: ['user-set'],
    async plan(world, dice) {
      const { user, key } = await newUser(world, dice, ['read-only']);
      const { options, sets } = someOptions(dice, `user/${user}`, [
        [words`--uid 2001`, { uid: 2001 }],
        [words`--gid 2002`, { gid: 2002 }],
        [words`--policy own-buckets`, { policies: ['own-buckets', 'read-only', 'write-only'] }],
      ]);
      return {
        command: words`user set tank ${user} ${options}`,
        sets,
        async check() {
          await world.put(`vault/${user}`, 'mine', key);
          const file = await stat(world.pool.at('vault', user));
          const { uid, gid } = await world.call('user-show', { name: user });
          claim("the owner of the user's new file", [file.uid, file.gid], [uid, gid]);
        },
      };
    },
  },
  {
    name: 'user disable',
    operations: ['user-set'],
    async plan(world, dice) {
      const { user, key, reader } = await newUser(world, dice, ['read-only']);
      return {
        command: words`user disable tank ${user}`,
        sets: { [`user/${user}/disabled`]: true, [`key/${key.id}/state`]: 'user-disabled' },
        revokes: [reader],
      };
    },
  },
  {
    name: 'user delete',
    operations: ['user-delete'],
    async plan(world, dice) {
      const { user, key, reader } = await newUser(world, dice, ['read-only']);
      return {
        command: words`user delete tank ${user}`,
        sets: { [`user/${user}`]: undefined, [`key/${key.id}`]: undefined },
        revokes: [reader],
      };
    },
  },
  {
    name: 'user import',
    operations: ['user-import'],
    async plan(world, dice) {
      const key = drawKey(world, dice);
      const policy = world.fresh('policy');
      const status = dice.pick(['enabled', 'disabled']);
      const archive = archiveOf({
        policies: { [policy]: minioPolicy('Allow', ['s3:GetObject']) },
        users: { [key.id]: { secretKey: key.secret, status } },
        user_mappings: { [key.id]: { policy } },
        groups: {},
        group_mappings: {},
        svcaccts: {},
      });
      const file = await world.save(Buffer.from(archive, 'base64'));
      return {
        command: words`user import tank ${file}`,
        sets: { [`user/${key.id}`]: { policies: [policy] }, [`key/${key.id}`]: ANY, [`policy/${policy}`]: ANY },
        hasSeveralSteps: true,
        check: () => watchKey(world, key, status === 'enabled'),
      };
    },
  },
  {
    name: 'group create',
    operations: ['group-create'],
    async plan(world, dice) {
      const group = world.fresh('group');
      const { user, reader } = await newUser(world, dice);
      const policies = dice.shuffled(['read-only', 'own-buckets']);
      return {
        command: words`group create tank ${group} ${user} ${each('--policy', policies)}`,
        sets: { [`group/${group}`]: { policies }, [`user/${user}/groups`]: [group] },
        grants: [reader],
      };
    },
  },
  {
    name: 'group add',
    operations: ['group-add'],
    async plan(world, dice) {
      const group = await newGroup(world);
      const first = await newUser(world, dice);
      const second = await newUser(world, dice);
      return {
        command: words`group add tank ${group} ${first.user} ${second.user}`,
        sets: { [`user/${first.user}/groups`]: [group], [`user/${second.user}/groups`]: [group] },
        grants: [first.reader, second.reader],
      };
    },
  },
  {
    name: 'group remove',
    operations: ['group-remove'],
    async plan(world, dice) {
      const group = await newGroup(world);
      await newUser(world, dice, [], [group]);
      const { user, reader } = await newUser(world, dice, [], [group]);
      return {
        command: words`group remove tank ${group} ${user}`,
        sets: { [`user/${user}/groups`]: [] },
        revokes: [reader],
      };
    },
  },
  {
    name: 'group delete',
    operations: ['group-delete'],
    async plan(world) {
      const name = await newGroup(world);
      return {
        command: words`group delete tank ${name}`,
        sets: { [`group/${name}`]: undefined },
        async check() {
          claim('joining the group', await outcomeOf(world.call('group-add', { name, users: ['admin'] })), 'ENOENT');
        },
      };
    },
  },
  {
    name: 'policy create',
    operations: ['policy-create'],
    async plan(world, dice) {
      const policy = await newPolicy(world);
      const { key, reader } = await newUser(world, dice, [policy]);
      const file = await saveAsEditor(world, dice, readPolicy('live'));
      return {
        command: words`policy create tank ${policy} ${file} --replace`,
        sets: { [`policy/${policy}`]: ANY },
        revokes: [reader],
        check: async () => claim('the new policy applies', await world.canGet(key, 'live/s3-900')),
      };
    },
  },
  {
    name: 'policy attach',
    operations: ['policy-attach'],
    async plan(world, dice) {
      const policy = await newPolicy(world);
      const first = await newUser(world, dice);
      const second = await newUser(world, dice);
      const policies = [policy, 'write-only'];
      return {
        command: words`policy attach tank ${policy} --user ${first.user} --user ${second.user}`,
        sets: { [`user/${first.user}/policies`]: policies, [`user/${second.user}/policies`]: policies },
        grants: [first.reader, second.reader],
      };
    },
  },
  {
    name: 'policy detach',
    operations: ['policy-detach'],
    async plan(world, dice) {
      const policies = [await newPolicy(world), 'read-only'];
      const { user, reader } = await newUser(world, dice, policies);
      return {
        command: words`policy detach tank ${policies} --user ${user}`,
        sets: { [`user/${user}/policies`]: ['write-only'] },
        revokes: [reader],
      };
    },
  },
  {
    name: 'policy delete',
    operations: ['policy-delete'],
    async plan(world) {
      const policy = await newPolicy(world);
      return {
        command: words`policy delete tank ${policy}`,
        sets: { [`policy/${policy}`]: undefined },
        async check() {
          const attaching = world.call('user-set', { name: 'admin', policies: [policy] });
          claim('attaching the policy', await outcomeOf(attaching), 'ENOENT');
        },
      };
    },
  },
];
