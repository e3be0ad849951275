/** Handles the request of `ostraka sso test`. It asks the provider again, whatever the server has kept. */
import type { Clock } from '../../base/async/clock.js';
import { refuse } from '../../base/errors.js';
import { S3Error } from '../../frontend/s3/protocol/errors.js';
import {
  selectClaims,
  isAdministrator,
  describePerson,
  personToUser,
  listAudiences,
  foreignClient,
} from '../../frontend/s3/sso/persons.js';
import { getProviderClient } from '../../frontend/s3/sso/provider-client.js';
import type { AccountView, Provider } from '../../engine/namespace/api/accounts.js';
import type { ProviderTestReport } from './settings.js';

/**
 * Fetches a provider's configuration and keys, and reports them with warnings. With a token, it also reports the person
 * for whom that stands.
 * @throws OperatingError
 */
export async function testProvider(
  accounts: AccountView,
  clock: Clock,
  provider: Provider,
  token?: string,
): Promise<ProviderTestReport> {
  const { settings } = provider;
  const client = getProviderClient({ ...provider }, clock);
  const { configuration, keys } = await client.current();
  const { issuer, authorization_endpoint: page, scopes_supported: scopes } = configuration.serverMetadata();
  const warnings = settings.groupMap.flatMap(({ group }) =>
    accounts.group(group) ? [] : [`the mapped group "${group}" does not exist, so its persons are refused`],
  );
  for (const { value, group } of settings.groupMap) {
    if (value === '*') {
      warnings.push(`the group "${group}" goes to every account that the provider admits, which may be all the world`);
    }
  }
  if (settings.console && page === undefined) {
    warnings.push('the provider has no sign-in page; --no-console removes its button');
  } else if (settings.console && Array.isArray(scopes)) {
    for (const scope of settings.scopes) {
      if (!scopes.includes(scope)) warnings.push(`the provider does not list the scope "${scope}"`);
    }
    if (scopes.includes('groups') && !settings.scopes.includes('groups') && settings.groupsClaim !== '') {
      warnings.push('the provider may send groups only with the scope "groups", which --scope adds');
    }
  }

  const report = { provider: provider.name, issuer, key_count: keys.length, warnings, person: null };
  if (token === undefined) return report;
  const claims = await client
    .verify(token.trim(), listAudiences(provider))
    .then((payload) => selectClaims(provider, payload))
    .catch((thrown: unknown) => {
      if (thrown instanceof S3Error) refuse('EACCES', thrown.message.replace(/^The (.*)\.$/, 'the $1'));
      throw thrown;
    });
  const foreign = foreignClient(provider, claims);
  if (foreign !== undefined) {
    warnings.push(`the token gets no group and no policy, because --audience does not name its client "${foreign}"`);
  }

  const { name: user, groups, policies } = personToUser(accounts, provider, claims);
  const { shownName: name } = describePerson(provider, claims);
  return {
    ...report,
    person: {
      name,
      user,
      groups,
      policies,
      administrator: isAdministrator(provider, claims),
      claims: [...claims.keys()],
    },
  };
}
