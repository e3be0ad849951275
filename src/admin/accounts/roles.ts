/** Handles the requests of `ostraka role`. */
import { roleNamed } from '../../namespace/accounts/references.js';
import type { AccountEdit, Accounts, Role } from '../../namespace/api/accounts.js';
import { ROLE_SESSION_SECONDS } from '../../namespace/limits.js';
import type { AccountRequest } from './account-protocol.js';
import { pageOf } from '../../monitoring/api/server-report.js';
import { alreadyExists, policyNames, without } from './names.js';
import { roleReport } from './reports.js';

const NEW_ROLE = { policies: [], trustedUsers: [], trustedGroups: [], sessionSecondsMax: ROLE_SESSION_SECONDS.default };

function changeRole(
  edit: AccountEdit,
  before: Omit<Role, 'name' | 'id' | 'createdSeconds'>,
  change: Omit<AccountRequest<'role-set'>, 'verb'>,
): Role {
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

export function handleRoleRequest(accounts: Accounts, request: AccountRequest<`role-${string}`>): unknown {
  switch (request.verb) {
    case 'role-create':
      return accounts.edit((edit) => {
        if (edit.role(request.name) !== undefined) alreadyExists('role', request.name, 'Change it with "ostraka role set".');
        return roleReport(edit, changeRole(edit, NEW_ROLE, request));
      });
    case 'role-list': {
      const { items, next } = pageOf(accounts.roles(), ({ name }) => name, request.after);
      return { items: items.map((role) => roleReport(accounts, role)), next };
    }
    case 'role-show':
      return roleReport(accounts, roleNamed(accounts, request.name));
    case 'role-set':
      return accounts.edit((edit) => roleReport(edit, changeRole(edit, roleNamed(edit, request.name), request)));
    case 'role-delete':
      return accounts.edit((edit) => {
        const report = roleReport(edit, roleNamed(edit, request.name));
        edit.deleteRole(request.name);
        return report;
      });
  }
}
