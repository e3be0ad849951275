/** The trust of a role, which is checked when a session begins and again with each of its requests. */
import type { Role, User } from '../../../engine/namespace/api/accounts.js';

/** Whether a role trusts a user, by name or through one of the user's groups. */
export function trusts({ trustedUsers, trustedGroups }: Role, { name, groups }: User): boolean {
  return trustedUsers.includes(name) || groups.some((group) => trustedGroups.includes(group));
}
