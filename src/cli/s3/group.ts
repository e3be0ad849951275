/** `ostraka group`: manages groups of S3 users. */
import type { Command } from 'commander';
import type { GroupReport, GroupDetails } from '../../admin/accounts/reports.js';
import type { Context } from '../shared/context.js';
import type { Output } from '../shared/output.js';
import { fetchAll, formatNames, namesOption, poolCommand, send, warnOfMissing } from './account-command.js';

const CREATE_HELP = `
The policies of a group apply to each member, in addition to the member's own.
`;

export function addGroup(program: Command, context: Context): void {
  const { output } = context;
  const groups = program.command('group').description('manage groups of S3 users');
  groups.addHelpText('after', '\nExample:\n  ostraka group create photos staff alice bob --policy read-write\n');
  poolCommand(groups, 'create', 'create a group', ['staff alice bob --policy read-write'], CREATE_HELP)
    .argument('<GROUP>', 'a name of your choice')
    .argument('[USER...]', 'its first members')
    .addOption(namesOption('--policy <POLICY>', 'attach this policy to the group'))
    .action(async (pool: string, name: string, users: string[], options: { policy?: string[] }) => {
      printGroup(output, await send(context, pool, { verb: 'group-create', name, users, policies: options.policy }));
    });
  poolCommand(groups, 'list', 'list the groups', ['']).action(async (pool: string) => {
    const all = await fetchAll<GroupReport>(context, pool, 'group');
    const rows = all.map(({ group, member_count: members, policies }) => [group, String(members), formatNames(policies)]);
    output.result(all);
    if (all.length === 0) output.line('There are no groups. Create one with "ostraka group create".');
    else output.table(['GROUP', 'MEMBERS', 'POLICIES'], rows, [1]);
    for (const group of all) warnOfMissing(output, `group "${group.group}"`, group);
  });
  poolCommand(groups, 'show', "show a group's policies, members and roles", ['staff'])
    .argument('<GROUP>', 'the group')
    .action(async (pool: string, name: string) => {
      printGroup(output, await send(context, pool, { verb: 'group-show', name }));
    });
  poolCommand(groups, 'add', 'add users to a group', ['staff carol'])
    .argument('<GROUP>', 'the group')
    .argument('<USER...>', 'the users')
    .action(async (pool: string, name: string, users: string[]) => {
      await send(context, pool, { verb: 'group-add', name, users });
      output.line(`Added ${formatNames(users)} to the group "${name}".`);
    });
  poolCommand(groups, 'remove', 'remove users from a group', ['staff carol'])
    .argument('<GROUP>', 'the group')
    .argument('<USER...>', 'the users')
    .action(async (pool: string, name: string, users: string[]) => {
      await send(context, pool, { verb: 'group-remove', name, users });
      output.line(`Removed ${formatNames(users)} from the group "${name}".`);
    });
  poolCommand(groups, 'delete', 'delete a group that has no members, and that no role trusts', ['staff'])
    .argument('<GROUP>', 'the group')
    .action(async (pool: string, name: string) => {
      await send(context, pool, { verb: 'group-delete', name });
      output.line(`Deleted the group "${name}".`);
    });
}

function printGroup(output: Output, group: GroupDetails): void {
  output.field('group', group.group);
  output.field('policies', formatNames(group.policies));
  output.field('members', formatNames(group.members));
  output.field('roles', formatNames(group.roles));
  warnOfMissing(output, `group "${group.group}"`, group);
}
