/**
 * The authorisation code flow, with which a person signs in to the console. It loads openid-client, so others import it
 * only when needed.
 *
 * The server keeps nothing between the two steps, so strangers can fill no table and a sign-in survives a change of
 * leader. The browser keeps a random text, the flow. The state, the nonce and the PKCE verifier are HMACs of it, so a
 * code is of no use in another browser.
 */
import { Buffer } from 'node:buffer';
import * as oidc from 'openid-client';
import type { Clock, Random } from '../../../base/async/clock.js';
import { OperatingError, refuse } from '../../../base/errors.js';
import type { Provider } from '../../../engine/namespace/api/accounts.js';
import type { ProviderClaims } from '../api/caller.js';
import { isPermitted, GOOGLE } from './issuers.js';
import { selectClaims } from './persons.js';
import { getProviderClient, providerFailure } from './provider-client.js';
import { ProviderError } from './provider-fetch.js';
import { derive } from './web-token.js';

/**
 * The console's requests that wait for one provider. A slow provider must leave room for those who sign in with an
 * access key.
 */
const SIGN_INS_MAX = 8;
/** The time that a person has for the provider's pages. */
const SIGN_IN_SECONDS = 15 * 60;

const waiting = new WeakMap<Provider, number>();

/** @throws OperatingError */
async function askProvider<T>(provider: Provider, work: () => Promise<T>): Promise<T> {
  const count = (change: number): void => void waiting.set(provider, (waiting.get(provider) ?? 0) + change);
  if (waiting.get(provider) === SIGN_INS_MAX) {
    refuse('EAGAIN', 'too many sign-ins are waiting for the provider', 'Try again in a moment.');
  }
  count(1);
  return work()
    .catch((thrown: unknown) => Promise.reject(providerFailure(thrown, 'the sign-in')))
    .finally(() => count(-1));
}

function secretsOf(
  provider: Provider,
  flow: string,
  redirectUri: string,
): Record<'state' | 'nonce' | 'verifier', string> {
  const of = (purpose: string): string =>
    derive(provider, `ostraka sign-in ${purpose} 1`, `${redirectUri}\n${flow}`).toString('base64url');
  return { state: of('state'), nonce: of('nonce'), verifier: of('verifier') };
}

/**
 * Returns the address of the provider's sign-in page, and the flow.
 * @param again makes the provider ask for the password although it has a session
 * @throws OperatingError
 */
export function beginCodeFlow(
  provider: Provider,
  { clock, random }: { readonly clock: Clock; readonly random: Random },
  { redirectUri, again }: { readonly redirectUri: string; readonly again: boolean },
): Promise<{ url: string; flow: string }> {
  return askProvider(provider, async () => {
    const { configuration } = await getProviderClient(provider, clock).current();
    const flow = `${clock.now().seconds + SIGN_IN_SECONDS}.${Buffer.from(random.bytes(32)).toString('base64url')}`;
    const { state, nonce, verifier } = secretsOf(provider, flow, redirectUri);
    const url = oidc.buildAuthorizationUrl(configuration, {
      redirect_uri: redirectUri,
      scope: provider.settings.scopes.join(' '),
      state,
      nonce,
      code_challenge: await oidc.calculatePKCECodeChallenge(verifier),
      code_challenge_method: 'S256',
      // Google does not offer "login".
      ...(again && { prompt: provider.settings.issuer === GOOGLE ? 'select_account' : 'login' }),
    });
    if (!isPermitted(url, provider.settings)) throw new ProviderError("the provider's sign-in page does not use https");
    return { url: url.href, flow };
  });
}

/**
 * Redeems the code, and returns the person's claims.
 * @param query what the provider has added to `redirectUri`
 * @throws OperatingError
 */
export function finishCodeFlow(
  provider: Provider,
  clock: Clock,
  { redirectUri, flow, query }: { readonly redirectUri: string; readonly flow: string; readonly query: string },
): Promise<ProviderClaims> {
  return askProvider(provider, async () => {
    const client = getProviderClient(provider, clock);
    const { clientId, groupsClaim, policyClaim } = provider.settings;
    const { state, nonce, verifier } = secretsOf(provider, flow, redirectUri);
    const url = Object.assign(new URL(redirectUri), { search: query });
    if (url.searchParams.get('state') !== state || !(clock.now().seconds < parseInt(flow))) {
      throw new OperatingError('EACCES', 'this sign-in has expired, or was begun in another browser or tab', {
        hint: 'Try again.',
      });
    }
    const { configuration } = await client.current();
    const checks = { expectedState: state, expectedNonce: nonce, pkceCodeVerifier: verifier };
    const tokens = await oidc.authorizationCodeGrant(configuration, url, checks);
    // The library relies on TLS instead of the signature, and the operator may have allowed plain HTTP.
    const payload = await client.verify(tokens.id_token ?? '', [clientId]);
    const claims = selectClaims(provider, payload);
    // Many providers leave the groups out of an ID token that comes with an access token.
    if (claims.has(groupsClaim) || configuration.serverMetadata().userinfo_endpoint === undefined) return claims;
    const more = await oidc
      .fetchUserInfo(configuration, tokens.access_token, payload.sub ?? '')
      .catch((thrown: unknown) => {
        // Entra ID and AD FS refuse an access token that is meant for another API.
        const { status } =
          thrown instanceof oidc.ClientError && thrown.cause instanceof Response
            ? thrown.cause
            : (thrown as { status?: unknown });
        if (status !== 401 && status !== 403) throw thrown;
        const [claim, option] = groupsClaim === '' ? [policyClaim, '--policy-claim'] : [groupsClaim, '--groups-claim'];
        if (claim === '' || claims.has(claim)) return {};
        return refuse(
          'EACCES',
          `the ID token lacks the claim "${claim}", and the provider refuses to tell it`,
          `Let the provider put it into the ID token, or give ${option} '' if it is not used.`,
        );
      });
    return selectClaims(provider, { ...more, ...payload });
  });
}
