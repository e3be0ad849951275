/** The operations on groups of S3 users. */
import * as v from 'valibot';
import { about, text, texts } from '../../base/data/schemas.js';
import { userNamed, groupNamed } from '../../engine/objects/accounts/references.js';
import type { AccountEdit, Group } from '../../engine/namespace/api/accounts.js';
import { operation } from '../api/operation.js';
import { pageFields, pageSchema, buildPage, getName } from '../api/page.js';
import { rowsToChange, removeNames, changing, names, alreadyExists, policyNames, reading, tally } from './names.js';
import { type GroupDetails, groupDetails, groupDetailsSchema, groupReportSchema, groupReport } from './reports.js';

function addMembers(edit: AccountEdit, group: Group, users: readonly string[] | undefined): GroupDetails {
  for (const name of rowsToChange(users)) {
    const user = userNamed(edit, name);
    edit.putUser({ ...user, groups: [...user.groups, group.name] });
  }
  return groupDetails(edit, group);
}

/** The group need not exist, because its row may have been lost. */
function removeMembers(edit: AccountEdit, group: string, users: readonly string[]): readonly string[] {
  for (const name of users) {
    const user = userNamed(edit, name);
    const absent = (): string => `the user "${name}" is not in the group "${group}"`;
    edit.putUser({
      ...user,
      groups: removeNames(user.groups, [group], absent, '"ostraka user show" lists the groups of a user.'),
    });
  }
  return users;
}

export const groupOperations = [
  operation({
    name: 'group-create',
    summary: 'Create a group of S3 users',
    ...changing,
    request: {
      name: text,
      policies: about('The policies to attach.', names),
      users: about('Its first members.', names),
    },
    answer: groupDetailsSchema,
    audit: { fields: ['name', 'policies', 'users'] },
    run: ({ store }, { name, policies, users }) =>
      store.accounts.edit((edit) => {
        if (edit.group(name) !== undefined) {
          alreadyExists('group', name, 'Change it with "ostraka group add" or "ostraka policy attach".');
        }
        return addMembers(edit, edit.putGroup({ name, policies: policyNames(policies) }), users);
      }),
  }),
  operation({
    name: 'group-list',
    summary: 'List the groups',
    ...reading,
    request: pageFields,
    answer: pageSchema(groupReportSchema),
    run({ store: { accounts } }, { after }) {
      const members = tally(accounts.users().map(({ groups }) => groups));
      return buildPage(accounts.groups(), getName, after, (group) =>
        groupReport(accounts, group, members.get(group.name) ?? 0),
      );
    },
  }),
  operation({
    name: 'group-show',
    summary: "Show a group's policies, members and roles",
    ...reading,
    request: { name: text },
    answer: groupDetailsSchema,
    run: ({ store: { accounts } }, { name }) => groupDetails(accounts, groupNamed(accounts, name)),
  }),
  operation({
    name: 'group-add',
    summary: 'Add users to a group',
    ...changing,
    request: { name: text, users: names },
    answer: groupDetailsSchema,
    audit: { fields: ['name', 'users'] },
    run: ({ store }, { name, users }) => store.accounts.edit((edit) => addMembers(edit, groupNamed(edit, name), users)),
  }),
  operation({
    name: 'group-remove',
    summary: 'Remove users from a group',
    ...changing,
    request: { name: text, users: names },
    answer: v.object({ removed: texts }),
    audit: { fields: ['name', 'users'] },
    run: ({ store }, { name, users }) =>
      store.accounts.edit((edit) => ({ removed: removeMembers(edit, name, rowsToChange(users)) })),
  }),
  operation({
    name: 'group-delete',
    summary: 'Delete a group that has no members, and that no role trusts',
    ...changing,
    request: { name: text },
    answer: groupDetailsSchema,
    audit: { fields: ['name'] },
    run: ({ store }, { name }) =>
      store.accounts.edit((edit) => {
        const report = groupDetails(edit, groupNamed(edit, name));
        edit.deleteGroup(name);
        return report;
      }),
  }),
];
