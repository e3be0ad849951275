/** Roles and single sign-on. Each check asks STS for temporary credentials, and reads with them. */
import { CLIENT, FakeProvider } from '../../frontend/s3/sso/fake-provider.js';
import { someOptions, type Action } from '../action.js';
import { each, words } from '../words.js';
import type { Dice } from '../dice.js';
import { elementOf, isServed, type Key } from '../world/http.js';
import type { Reader } from '../world/readers.js';
import { SECRET_OBJECT, type World } from '../world/world.js';
import { newGroup, newUser } from './subjects.js';

async function askSts(world: World, key: Key | undefined, query: Record<string, string>): Promise<Key | undefined> {
  const reply = await world.s3(key, '', { query: { Version: '2011-06-15', RoleSessionName: 'visit', ...query } });
  if (!isServed(reply)) return undefined;
  return {
    id: elementOf(reply, 'AccessKeyId'),
    secret: elementOf(reply, 'SecretAccessKey'),
    sessionToken: elementOf(reply, 'SessionToken'),
  };
}

/** The reader tries a new session, and the last one that it has got. */
function watchSessions(
  world: World,
  name: string,
  canRead: boolean,
  begin: () => Promise<Key | undefined>,
): Promise<Reader> {
  let session: Key | undefined;
  return world.readers.add(name, canRead, async () => {
    session = (await begin()) ?? session;
    return session !== undefined && world.canGet(session, SECRET_OBJECT);
  });
}

async function watchRole(world: World, role: string, key: Key, canRead: boolean): Promise<Reader> {
  const { arn } = await world.call('role-show', { name: role });
  return watchSessions(world, `${key.id} as ${role}`, canRead, () =>
    askSts(world, key, { Action: 'AssumeRole', RoleArn: arn }),
  );
}

async function newRole(world: World, dice: Dice) {
  const role = world.fresh('role');
  const { user, key } = await newUser(world, dice);
  await world.call('role-create', { name: role, policies: ['read-only'], trustUsers: [user], sessionSecondsMax: 7200 });
  return { role, user, reader: await watchRole(world, role, key, true) };
}

function watchPerson(world: World, provider: FakeProvider, team: string, canRead: boolean): Promise<Reader> {
  return watchSessions(world, `a person in ${team}`, canRead, () => {
    const WebIdentityToken = provider.token({ sub: team, teams: [team] });
    return askSts(world, undefined, { Action: 'AssumeRoleWithWebIdentity', WebIdentityToken });
  });
}

async function newProvider(world: World) {
  const name = world.fresh('provider');
  const provider = await FakeProvider.start(world);
  const group = await newGroup(world);
  const client = { issuer: provider.issuer, clientId: CLIENT, clientSecret: 'secret', label: 'Office', uid: 1500 };
  await world.call('sso-add', { name, ...client, groupsClaim: 'teams', groupMap: [{ value: 'staff', group }] });
  return { name, group, provider, reader: await watchPerson(world, provider, 'staff', true) };
}

export const roleActions: readonly Action[] = [
  {
    name: 'role create',
    operations: ['role-create'],
    async plan(world, dice) {
      const role = world.fresh('role');
      const trusted = await newUser(world, dice);
      const other = await newUser(world, dice);
      const users = dice.shuffled([trusted.user, 'admin']);
      return {
        command: words`role create tank ${role} --policy read-only ${each('--trust-user', users)}`,
        sets: { [`role/${role}`]: { trusted_users: users, policies: ['read-only'] } },
        async check() {
          await watchRole(world, role, trusted.key, true);
          await watchRole(world, role, other.key, false);
        },
      };
    },
  },
  {
    name: 'role set',
    operations: ['role-set'],
    async plan(world, dice) {
      const { role, user } = await newRole(world, dice);
      const added = await newUser(world, dice);
      return {
        command: words`role set tank ${role} --trust-user ${added.user}`,
        sets: { [`role/${role}/trusted_users`]: [user, added.user] },
        grants: [await watchRole(world, role, added.key, false)],
      };
    },
  },
  {
    name: 'role delete',
    operations: ['role-delete'],
    async plan(world, dice) {
      const { role, reader } = await newRole(world, dice);
      return { command: words`role delete tank ${role}`, sets: { [`role/${role}`]: undefined }, revokes: [reader] };
    },
  },
  {
    name: 'sso add',
    operations: ['sso-add'],
    async plan(world) {
      const name = world.fresh('provider');
      const provider = await FakeProvider.start(world);
      const group = await newGroup(world);
      const groups = words`--groups-claim teams --map-group staff=${group} --map-group board=${group}`;
      await watchPerson(world, provider, 'guests', false);
      return {
        command: words`sso add tank ${name} --issuer ${provider.issuer} --client-id ${CLIENT} ${groups}`,
        sets: { [`sso/${name}`]: { issuer: provider.issuer } },
        grants: [await watchPerson(world, provider, 'staff', false)],
      };
    },
  },
  {
    name: 'sso set',
    operations: ['sso-set'],
    async plan(world, dice) {
      const { name, group, provider, reader } = await newProvider(world);
      const { options, sets } = someOptions(dice, `sso/${name}`, [
        [words`--label Home`, { label: 'Home' }],
        [words`--audience one --audience two`, { audiences: ['one', 'two'] }],
        [words`--no-console`, { console: false }],
      ]);
      return {
        command: words`sso set tank ${name} --map-group board=${group} ${options}`,
        sets: { ...sets, [`sso/${name}/group_map`]: [{ value: 'board', group }] },
        grants: [await watchPerson(world, provider, 'board', false)],
        revokes: [reader],
      };
    },
  },
  {
    name: 'API sso-edit',
    operations: ['sso-edit'],
    routes: ['endpoint'],
    async plan(world) {
      const { name, reader } = await newProvider(world);
      return {
        command: (api) => api.call('sso-edit', { name, groupMap: [] }),
        sets: { [`sso/${name}/group_map`]: [] },
        revokes: [reader],
      };
    },
  },
  {
    name: 'sso remove',
    operations: ['sso-remove'],
    async plan(world) {
      const { name, reader } = await newProvider(world);
      return { command: words`sso remove tank ${name}`, sets: { [`sso/${name}`]: undefined }, revokes: [reader] };
    },
  },
];
