/** `ostraka role`: manages the roles that S3 users can assume through STS. */
import type { Command } from 'commander';
import type { RoleReport } from '../../admin/accounts/reports.js';
import type { ControlRequest } from '../../admin/operations.js';
import { formatDuration } from '../../base/values/duration.js';
import type { Context } from '../shared/context.js';
import type { Output } from '../shared/output.js';
import { fetchAll, formatNames, namesOption, poolCommand, send, warnOfMissing } from './account-command.js';
import { parseSeconds } from './common.js';

const CREATE_HELP = `
A trusted user calls AssumeRole with the role's ARN, and gets temporary
credentials. They have the role's policies instead of the user's.
`;

const SET_HELP = `
Options that are not given keep their values. "ostraka policy detach" undoes
--policy.
`;

interface RoleArguments {
  readonly policy?: string[];
  readonly trustUser?: string[];
  readonly trustGroup?: string[];
  readonly untrustUser?: string[];
  readonly untrustGroup?: string[];
  readonly maxSession?: string;
}

function addRoleOptions(command: Command): Command {
  return command
    .addOption(namesOption('--policy <POLICY>', 'attach this policy to the role'))
    .addOption(namesOption('--trust-user <USER>', 'let this user assume the role'))
    .addOption(namesOption('--trust-group <GROUP>', 'let the members of this group assume the role'))
    .option('--max-session <DURATION>', 'the longest session, from 15m to 12h (a new role has 1h)');
}

function parseRoleOptions({
  policy,
  trustUser,
  trustGroup,
  maxSession,
}: RoleArguments): Omit<ControlRequest<'role-create'>, 'verb' | 'name'> {
  const sessionSecondsMax = maxSession === undefined ? undefined : parseSeconds('--max-session', maxSession);
  return { policies: policy, trustUsers: trustUser, trustGroups: trustGroup, sessionSecondsMax };
}

export function addRole(program: Command, context: Context): void {
  const { output } = context;
  const roles = program.command('role').description('manage the roles that S3 users can assume');
  roles.addHelpText('after', '\nExample:\n  ostraka role create photos reader --policy read-only --trust-user alice\n');
  addRoleOptions(poolCommand(roles, 'create', 'create a role', ['reader --policy read-only --trust-user alice'], CREATE_HELP))
    .argument('<ROLE>', 'a name of your choice')
    .action(async (pool: string, name: string, options: RoleArguments) => {
      printRole(output, await send(context, pool, { verb: 'role-create', name, ...parseRoleOptions(options) }));
    });
  poolCommand(roles, 'list', 'list the roles', ['']).action(async (pool: string) => {
    const all = await fetchAll<RoleReport>(context, pool, 'role');
    output.result(all);
    if (all.length === 0) output.line('There are no roles. Create one with "ostraka role create".');
    else output.table(['ROLE', 'SESSION', 'POLICIES', 'TRUSTED USERS', 'TRUSTED GROUPS'], all.map(rowOf));
    for (const role of all) warnOfMissing(output, `role "${role.role}"`, role);
  });
  poolCommand(roles, 'show', "show a role's ARN, policies and trusted users", ['reader'])
    .argument('<ROLE>', 'the role')
    .action(async (pool: string, name: string) => {
      printRole(output, await send(context, pool, { verb: 'role-show', name }));
    });
  const set = addRoleOptions(poolCommand(roles, 'set', 'change a role', ['reader --trust-group staff --max-session 8h'], SET_HELP));
  set
    .argument('<ROLE>', 'the role')
    .addOption(namesOption('--untrust-user <USER>', 'undo --trust-user'))
    .addOption(namesOption('--untrust-group <GROUP>', 'undo --trust-group'))
    .action(async (pool: string, name: string, options: RoleArguments) => {
      const change = { ...parseRoleOptions(options), untrustUsers: options.untrustUser, untrustGroups: options.untrustGroup };
      if (Object.values(change).every((value) => value === undefined)) set.error('error: give an option to change, such as --trust-user');
      printRole(output, await send(context, pool, { verb: 'role-set', name, ...change }));
    });
  poolCommand(roles, 'delete', 'delete a role, and end its sessions', ['reader'])
    .argument('<ROLE>', 'the role')
    .action(async (pool: string, name: string) => {
      await send(context, pool, { verb: 'role-delete', name });
      output.line(`Deleted the role "${name}".`);
    });
}

function rowOf(role: RoleReport): string[] {
  return [
    role.role,
    formatDuration(role.max_session_seconds),
    ...[role.policies, role.trusted_users, role.trusted_groups].map(formatNames),
  ];
}

function printRole(output: Output, role: RoleReport): void {
  const trusted = [...role.trusted_users.map((name) => `user ${name}`), ...role.trusted_groups.map((name) => `group ${name}`)];
  output.field('role', role.role);
  output.field('arn', role.arn);
  output.field('policies', formatNames(role.policies));
  output.field('trusts', formatNames(trusted));
  output.field('session', `at most ${formatDuration(role.max_session_seconds)}`);
  warnOfMissing(output, `role "${role.role}"`, role);
}
