/** `ostraka user`: manages the users of the S3 API. */
import type { Command } from 'commander';
import type { UserReport, UserDetails } from '../../admin/accounts/reports.js';
import { plural } from '../../base/plural.js';
import type { Context } from '../shared/context.js';
import type { Output } from '../shared/output.js';
import {
  addUserOptions,
  fetchAll,
  formatNames,
  parseUserOptions,
  poolCommand,
  REUSE_NAME,
  send,
  warnOfMissing,
  type UserArguments,
} from './account-command.js';

const CREATE_HELP = `
Without --policy, --group or --admin, the user gets the policy own-buckets: it
may create buckets, and do everything in those that it owns. The user needs an
access key from "ostraka key create".

By default, the user's files belong to the owner of the pool's daemon. If that
is root, they belong to uid and gid 65534 (nobody).
`;

const SET_HELP = `
Options that are not given keep their values. "ostraka policy detach" and
"ostraka group remove" undo --policy and --group.
`;

const DELETE_HELP = `
The user's keys are deleted too, and roles no longer trust it. A user that owns
buckets cannot be deleted. The name stays reserved, because ACLs and policies
may still contain it.
`;

export function addUser(program: Command, context: Context): void {
  const { output } = context;
  const users = program.command('user').description('manage the users of the S3 API');
  users.addHelpText('after', '\nExample:\n  ostraka user create photos alice --policy read-only\n');
  addUserOptions(poolCommand(users, 'create', 'create a user', ['alice --policy read-only', 'bob --group staff --uid 1001'], CREATE_HELP))
    .argument('<USER>', 'a name of your choice; it need not be a user of this machine')
    .option(...REUSE_NAME)
    .action(async (pool: string, name: string, options: UserArguments) => {
      printUser(
        output,
        await send(context, pool, { verb: 'user-create', name, ...parseUserOptions(options), reuseName: options.reuseName }),
      );
    });
  poolCommand(users, 'list', 'list the users', ['']).action(async (pool: string) => {
    const all = await fetchAll<UserReport>(context, pool, 'user');
    output.result(all);
    if (all.length === 0) output.line('There are no users. Create one with "ostraka user create".');
    else output.table(['USER', 'STATE', 'UID:GID', 'POLICIES', 'GROUPS'], all.map(rowOf));
    for (const user of all) warnOfMissing(output, `user "${user.user}"`, user);
  });
  poolCommand(users, 'show', "show a user's policies, groups, keys, roles and buckets", ['alice'])
    .argument('<USER>', 'the user')
    .action(async (pool: string, name: string) => {
      printUser(output, await send(context, pool, { verb: 'user-show', name }));
    });
  const set = addUserOptions(poolCommand(users, 'set', 'change a user', ['alice --uid 1000 --gid 1000'], SET_HELP));
  set.argument('<USER>', 'the user').action(async (pool: string, name: string, options: UserArguments) => {
    const change = parseUserOptions(options);
    if (Object.values(change).every((value) => value === undefined)) set.error('error: give an option to change, such as --uid');
    printUser(output, await send(context, pool, { verb: 'user-set', name, ...change }));
  });
  for (const [verb, description] of [
    ['disable', "refuse all of a user's keys, session tokens and presigned URLs"],
    ['enable', 'accept the keys of a disabled user again'],
  ] as const)
    poolCommand(users, verb, description, ['alice'])
      .argument('<USER>', 'the user')
      .action(async (pool: string, name: string) => {
        const user = await send<UserDetails>(context, pool, { verb: 'user-set', name, disabled: verb === 'disable' });
        output.line(`The user "${name}" is ${stateOf(user)}.`);
      });
  poolCommand(users, 'delete', 'delete a user and its keys', ['alice'], DELETE_HELP)
    .argument('<USER>', 'the user')
    .action(async (pool: string, name: string) => {
      const { keys } = await send<UserDetails>(context, pool, { verb: 'user-delete', name });
      output.line(`Deleted the user "${name}" and ${plural(keys.length, 'access key')}.`);
    });
}

const stateOf = ({ disabled }: UserReport): string => (disabled ? 'disabled' : 'enabled');

function rowOf(user: UserReport): string[] {
  return [user.user, stateOf(user), `${user.uid}:${user.gid}`, formatNames(user.policies), formatNames(user.groups)];
}

function printUser(output: Output, user: UserDetails): void {
  output.field('user', user.user);
  output.field('arn', user.arn);
  output.field('state', stateOf(user));
  output.field('uid:gid', `${user.uid}:${user.gid}`);
  output.field('policies', formatNames(user.policies));
  output.field('groups', formatNames(user.groups));
  output.field('keys', formatNames(user.keys.map(({ access_key: id, state }) => `${id} (${state})`)));
  output.field('roles', formatNames(user.roles));
  output.field('buckets', formatNames(user.buckets));
  warnOfMissing(output, `user "${user.user}"`, user);
}
