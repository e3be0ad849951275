/** Looks up accounts by name, and finds the rows that refer to one. */
import { OperatingError, refuse } from '../../../base/errors.js';
import {
  BUILT_IN_POLICY_NAMES,
  type AccessKey,
  type AccountView,
  type Group,
  type Provider,
  type Role,
  type User,
} from '../../namespace/api/accounts.js';

export type AccountKind = 'user' | 'group' | 'role' | 'policy';

/** Throws ENOENT for an account that does not exist. */
export function noSuch(kind: AccountKind, name: string): never {
  throw new OperatingError('ENOENT', `there is no ${kind} "${name}"`, {
    hint: `"ostraka ${kind} list" shows the names.`,
  });
}

export const userNamed = (view: AccountView, name: string): User => view.user(name) ?? noSuch('user', name);
export const groupNamed = (view: AccountView, name: string): Group => view.group(name) ?? noSuch('group', name);
export const roleNamed = (view: AccountView, name: string): Role => view.role(name) ?? noSuch('role', name);

export function providerNamed(view: AccountView, name: string): Provider {
  return (
    view.provider(name) ?? refuse('ENOENT', `there is no provider "${name}"`, '"ostraka sso list" shows the names.')
  );
}

export function keyWithId(view: AccountView, id: string): AccessKey {
  const key = view.accessKey(id);
  // The text is not repeated, because it may be a secret that was pasted by mistake.
  if (key === undefined) throw new OperatingError('ENOENT', 'there is no such access key');
  return key;
}

export const hasPolicy = (view: Pick<AccountView, 'policy'>, name: string): boolean =>
  BUILT_IN_POLICY_NAMES.includes(name) || view.policy(name) !== undefined;

/** Returns the sorted names of the rows whose list `field` contains `name`. */
export function referrers<Field extends string>(
  all: readonly ({ readonly name: string } & Record<Field, readonly string[]>)[],
  field: Field,
  name: string,
): string[] {
  return all
    .filter((row) => row[field].includes(name))
    .map((row) => row.name)
    .sort();
}

export const keysOfUser = (view: AccountView, name: string): AccessKey[] =>
  view.accessKeys().filter(({ user }) => user === name);
