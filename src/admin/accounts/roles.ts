/** The operations on the roles that S3 users can assume. */
import * as v from 'valibot';
import { text, integer } from '../../base/data/schemas.js';
import { roleNamed } from '../../namespace/accounts/references.js';
import type { AccountEdit, Role } from '../../namespace/api/accounts.js';
import { ROLE_SESSION_SECONDS } from '../../namespace/limits.js';
import { type Parsed, operation } from '../api/operation.js';
import { pageFields, pageSchema, pageOf, nameOf } from '../api/page.js';
import { alreadyExists, policyNames, without, names, changing, reading } from './names.js';
import { roleReport, roleReportSchema } from './reports.js';

const roleFields = { name: text, policies: names, trustUsers: names, trustGroups: names, sessionSecondsMax: v.optional(integer(0)) };
const changeFields = { ...roleFields, untrustUsers: names, untrustGroups: names };
const RECORDED = ['name', 'policies', 'trustUsers', 'trustGroups', 'sessionSecondsMax'] as const;

const NEW_ROLE = { policies: [], trustedUsers: [], trustedGroups: [], sessionSecondsMax: ROLE_SESSION_SECONDS.default };

function changeRole(edit: AccountEdit, before: Omit<Role, 'name' | 'id' | 'createdSeconds'>, change: Parsed<typeof changeFields>): Role {
  const { name, sessionSecondsMax = before.sessionSecondsMax } = change;
  const trusted = (kind: string, list: readonly string[], added: readonly string[] = [], removed: readonly string[] = []): string[] => {
    const absent = (other: string): string => `the ${kind} "${other}" is not among those that the role "${name}" trusts`;
    return without([...list, ...added], removed, absent, '"ostraka role show" lists them.');
  };
  return edit.putRole({
    name,
    policies: [...before.policies, ...policyNames(change.policies)],
    trustedUsers: trusted('user', before.trustedUsers, change.trustUsers, change.untrustUsers),
    trustedGroups: trusted('group', before.trustedGroups, change.trustGroups, change.untrustGroups),
    sessionSecondsMax,
  });
}

export const roleOperations = [
  operation({
    name: 'role-create',
    summary: 'Create a role',
    ...changing,
    request: roleFields,
    answer: roleReportSchema,
    audit: { fields: RECORDED },
    run: ({ store }, request) =>
      store.accounts.edit((edit) => {
        if (edit.role(request.name) !== undefined) alreadyExists('role', request.name, 'Change it with "ostraka role set".');
        return roleReport(edit, changeRole(edit, NEW_ROLE, request));
      }),
  }),
  operation({
    name: 'role-list',
    summary: 'List the roles',
    ...reading,
    request: pageFields,
    answer: pageSchema(roleReportSchema),
    run: ({ store: { accounts } }, { after }) => pageOf(accounts.roles(), nameOf, after, (role) => roleReport(accounts, role)),
  }),
  operation({
    name: 'role-show',
    summary: "Show a role's ARN, policies and trusted users",
    ...reading,
    request: { name: text },
    answer: roleReportSchema,
    run: ({ store: { accounts } }, { name }) => roleReport(accounts, roleNamed(accounts, name)),
  }),
  operation({
    name: 'role-set',
    summary: 'Change a role; the lists are added to those that it has',
    ...changing,
    request: changeFields,
    answer: roleReportSchema,
    audit: { fields: [...RECORDED, 'untrustUsers', 'untrustGroups'] },
    run: ({ store }, request) => store.accounts.edit((edit) => roleReport(edit, changeRole(edit, roleNamed(edit, request.name), request))),
  }),
  operation({
    name: 'role-delete',
    summary: 'Delete a role, and end its sessions',
    ...changing,
    request: { name: text },
    answer: roleReportSchema,
    audit: { fields: ['name'] },
    run: ({ store }, { name }) =>
      store.accounts.edit((edit) => {
        const report = roleReport(edit, roleNamed(edit, name));
        edit.deleteRole(name);
        return report;
      }),
  }),
];
