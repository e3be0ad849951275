/**
 * Finds the identity behind a person's session token. Every request does so, and sees any change of the accounts at
 * once.
 */
import { hasPolicy } from '../../../engine/objects/accounts/references.js';
import type { AccountView, Provider } from '../../../engine/namespace/api/accounts.js';
import type { SignerIdentity } from '../api/caller.js';
import { hasRights, describePerson, personToUser } from './persons.js';
import { mayAssume } from './trust.js';
import type { WebToken } from './web-token.js';

/** The lookups of accounts that a person's session needs. */
export type WebDirectory = Pick<AccountView, 'provider' | 'group' | 'policy' | 'role' | 'trustPolicy'>;

/** Returns the token's provider as it is now. A new provider with the name of a removed one does not count. */
export function presentProvider(accounts: Pick<AccountView, 'provider'>, { provider }: WebToken): Provider | undefined {
  const present = accounts.provider(provider.name);
  return present?.secrets?.tokenSecret === provider.secrets?.tokenSecret ? present : undefined;
}

/**
 * Returns the identity that a person's session token stands for. Returns undefined if the provider, the role, its
 * trust, or one of the person's groups and policies is gone. Checks no times.
 * @param policies the documents of the session policies
 */
export function webIdentity(
  accounts: WebDirectory,
  token: WebToken,
  policies: readonly string[],
): SignerIdentity | undefined {
  const { keyId, issuedSeconds, role, ...held } = token.claims;
  const provider = presentProvider(accounts, token);
  if (provider === undefined) return undefined;
  if (!held.groups.every((name) => accounts.group(name)) || !held.policies.every((name) => hasPolicy(accounts, name))) {
    return undefined;
  }
  const claims = new Map(held.claims);
  const user = personToUser(accounts, provider, claims);
  if (role !== undefined) {
    const stored = accounts.role(role.name);
    if (stored?.id !== role.id || !mayAssume(accounts, stored, { provider, claims, user, sessionName: role.session })) {
      return undefined;
    }
  } else if (!hasRights(accounts, user)) {
    return undefined;
  }
  return {
    user,
    keyId: user.name,
    person: describePerson(provider, claims),
    session: { keyId, issuedSeconds, role, policies },
  };
}
