/** Handles the requests of `ostraka user` and `ostraka group`. */
import { UNPRIVILEGED_ID } from '../../namespace/accounts/account-store.js';
import { groupNamed, userNamed } from '../../namespace/accounts/references.js';
import type { AccountEdit, Accounts, User } from '../../namespace/api/accounts.js';
import type { ObjectStore, Owner } from '../../namespace/api/object-store.js';
import { ownUid } from '../../config/folders.js';
import type { AccountRequest, UserChange } from './account-protocol.js';
import type { UserDetails } from './account-report.js';
import { pageOf } from '../../monitoring/api/server-report.js';
import { alreadyExists, policyNames, rowsToChange, tally, without } from './names.js';
import { groupDetails, groupReport, userDetails, userReport } from './reports.js';

/** A remote client must not create files that belong to root unless the operator asks for that. */
export function defaultOwner(): Owner {
  return ownUid() === 0 ? { uid: UNPRIVILEGED_ID, gid: UNPRIVILEGED_ID } : { uid: ownUid(), gid: process.getegid?.() ?? UNPRIVILEGED_ID };
}

/** Creates or changes a user. A user who is new, or who loses `admin`, gets own-buckets unless it has another policy or a group. */
export function changeUser(edit: AccountEdit, name: string, change: UserChange & { reuseName?: boolean | undefined }): User {
  const found = edit.user(name);
  const before = found ?? { ...defaultOwner(), policies: [], groups: [], disabled: false };
  const { admin, uid = before.uid, gid = before.gid, disabled = before.disabled } = change;
  const wanted = [...before.policies, ...policyNames(change.policies), ...(admin === true ? ['admin'] : [])];
  const policies = wanted.filter((policy) => admin !== false || policy !== 'admin');
  const groups = [...before.groups, ...(change.groups ?? [])];
  if (policies.length + groups.length === 0 && (found === undefined || wanted.length > 0)) policies.push('own-buckets');
  return edit.putUser({ name, uid, gid, policies, groups, disabled }, change.reuseName);
}

export function handleUserRequest(
  { accounts, buckets }: Pick<ObjectStore, 'accounts' | 'buckets'>,
  nowSeconds: number,
  request: AccountRequest<`user-${string}`>,
): unknown {
  const details = (view: AccountEdit, user: User): UserDetails => userDetails({ view, nowSeconds: view.nowSeconds }, buckets, user);
  switch (request.verb) {
    case 'user-create':
      return accounts.edit((edit) => {
        if (edit.user(request.name) !== undefined) alreadyExists('user', request.name, 'Change it with "ostraka user set".');
        return details(edit, changeUser(edit, request.name, request));
      });
    case 'user-list': {
      const { items, next } = pageOf(accounts.users(), ({ name }) => name, request.after);
      return { items: items.map((user) => userReport(accounts, user)), next };
    }
    case 'user-show':
      return userDetails({ view: accounts, nowSeconds }, buckets, userNamed(accounts, request.name));
    case 'user-set':
      return accounts.edit((edit) => details(edit, changeUser(edit, userNamed(edit, request.name).name, request)));
    case 'user-delete':
      return accounts.edit((edit) => {
        const report = details(edit, userNamed(edit, request.name));
        edit.deleteUser(request.name);
        return report;
      });
  }
}

function addMembers(edit: AccountEdit, group: string, users: readonly string[] | undefined): void {
  for (const name of rowsToChange(users)) {
    const user = userNamed(edit, name);
    edit.putUser({ ...user, groups: [...user.groups, group] });
  }
}

function removeMembers(edit: AccountEdit, group: string, users: readonly string[]): void {
  for (const name of users) {
    const user = userNamed(edit, name);
    const absent = (): string => `the user "${name}" is not in the group "${group}"`;
    edit.putUser({ ...user, groups: without(user.groups, [group], absent, '"ostraka user show" lists the groups of a user.') });
  }
}

export function handleGroupRequest(accounts: Accounts, request: AccountRequest<`group-${string}`>): unknown {
  switch (request.verb) {
    case 'group-create':
      return accounts.edit((edit) => {
        const { name } = request;
        if (edit.group(name) !== undefined) alreadyExists('group', name, 'Change it with "ostraka group add" or "ostraka policy attach".');
        const group = edit.putGroup({ name, policies: policyNames(request.policies) });
        addMembers(edit, name, request.users);
        return groupDetails(edit, group);
      });
    case 'group-list': {
      const members = tally(accounts.users().map(({ groups }) => groups));
      const { items, next } = pageOf(accounts.groups(), ({ name }) => name, request.after);
      return { items: items.map((group) => groupReport(accounts, group, members.get(group.name) ?? 0)), next };
    }
    case 'group-show':
      return groupDetails(accounts, groupNamed(accounts, request.name));
    case 'group-delete':
      return accounts.edit((edit) => {
        const report = groupDetails(edit, groupNamed(edit, request.name));
        edit.deleteGroup(request.name);
        return report;
      });
    case 'group-add':
      return accounts.edit((edit) => {
        const group = groupNamed(edit, request.name);
        addMembers(edit, group.name, request.users);
        return groupDetails(edit, group);
      });
    case 'group-remove':
      return accounts.edit((edit) => {
        const removed = rowsToChange(request.users);
        removeMembers(edit, request.name, removed);
        return { removed };
      });
  }
}
