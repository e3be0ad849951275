/**
 * Discovers a provider, keeps its keys, and verifies its tokens. It loads openid-client and jose, so others import it
 * only when needed.
 *
 * Nothing in a token chooses an address: `iss` only selects among the operator's providers, and `kid` among the keys
 * that the provider publishes. The libraries throw a TypeError for some bad input, so none of their errors counts as a
 * programmer error.
 */
import * as jose from 'jose';
import * as oidc from 'openid-client';
import * as v from 'valibot';
import type { Clock } from '../../../base/async/clock.js';
import { OperatingError } from '../../../base/errors.js';
import { printable } from '../../../base/printable.js';
import type { AccountView, Provider } from '../../../engine/namespace/api/accounts.js';
import type { ProviderKeys } from '../api/shared-load.js';
import { S3Error } from '../protocol/errors.js';
import { DISCOVERY_PATH, issuerName, GOOGLE } from './issuers.js';
import { KEYS_FRESH_MS, KEYS_USABLE_MS, REFETCH_MS_MIN } from './limits.js';
import { ProviderError, providerFetch } from './provider-fetch.js';
import { ignoreUntilRetry } from '../../../base/expected-errors.js';

/** The clocks of the provider and of this server may differ by this much. */
const CLOCK_TOLERANCE_SECONDS = 60;

/**
 * The algorithms with a public key. With any other, a holder of the client secret, or anyone at all, could make a
 * token.
 */
const ALGORITHMS = [
  'RS256',
  'RS384',
  'RS512',
  'PS256',
  'PS384',
  'PS512',
  'ES256',
  'ES384',
  'ES512',
  'EdDSA',
  'Ed25519',
];
/** A token without `kid` is tried with at most this many keys. */
const KEYS_TRIED_MAX = 8;
/** A provider's error description can be of any length. */
const REASON_CHARS_MAX = 200;

const CLIENT_HINT = 'The client id or the client secret may be wrong, or the provider may need another --client-auth.';

const keySetSchema = v.pipe(
  v.string(),
  v.parseJson(),
  v.object({ keys: v.pipe(v.array(v.looseObject({ kty: v.string() })), v.minLength(1)) }),
);

/** A provider's configuration and keys, as OpenID Connect discovery has found them. */
export interface Discovered extends ProviderKeys {
  readonly configuration: oidc.Configuration;
}

const invalid = (problem: string): S3Error => new S3Error('InvalidIdentityToken', `The web identity token ${problem}.`);

/** Describes what openid-client has thrown. */
export function providerFailure(thrown: unknown, step: string): OperatingError {
  const { cause, message } = thrown instanceof Error ? thrown : new Error(String(thrown));
  for (const each of [thrown, cause]) {
    if (each instanceof OperatingError) return each;
  }
  if (thrown instanceof oidc.ResponseBodyError || thrown instanceof oidc.AuthorizationResponseError) {
    const reason = printable(
      [thrown.error, thrown.error_description].filter(Boolean).join(': ').slice(0, REASON_CHARS_MAX),
    );
    return new OperatingError('EACCES', `the provider has refused ${step} (${reason})`, {
      hint: thrown.error === 'invalid_client' ? CLIENT_HINT : undefined,
    });
  }
  if (thrown instanceof oidc.WWWAuthenticateChallengeError) {
    return new OperatingError('EACCES', `the provider has refused ${step}`, { hint: CLIENT_HINT });
  }
  let detail = message;
  if (cause instanceof Error) detail = cause.message;
  else if (cause instanceof Response) detail = `the status is ${cause.status}`;
  return new ProviderError(`${step} has failed: ${detail.slice(0, REASON_CHARS_MAX)}`);
}

/**
 * The library also encodes "-", ".", "_" and "~", and Google decodes nothing. A provider that does decode reads both
 * forms alike.
 */
function basicAuthentication(secret: string): oidc.ClientAuth {
  return (_server, { client_id: id }, _body, headers) =>
    headers.set('authorization', `Basic ${btoa(`${encodeURIComponent(id)}:${encodeURIComponent(secret)}`)}`);
}

function refusalOf(thrown: unknown): S3Error {
  const { errors } = jose;
  if (thrown instanceof errors.JWTExpired) return new S3Error('ExpiredTokenException');
  if (thrown instanceof errors.JWTClaimValidationFailed) {
    return invalid(thrown.claim === 'nbf' ? 'is not valid yet' : `has a wrong or missing claim "${thrown.claim}"`);
  }
  if (thrown instanceof errors.JOSEAlgNotAllowed) return invalid(`must be signed with one of ${ALGORITHMS.join(', ')}`);
  return invalid('has no valid signature of its issuer');
}

export class ProviderClient {
  #known: Discovered | undefined;
  /** The latest attempt, whatever its outcome. `endedMs` is Infinity while it runs. */
  #attempt: { readonly result: Promise<Discovered>; endedMs: number } | undefined;

  constructor(
    private readonly provider: Provider,
    private readonly clock: Clock,
  ) {}

  /** Returns what the provider has published lately. @throws OperatingError */
  async current(): Promise<Discovered> {
    const known = this.#known;
    const ageMs = this.clock.monotonicMs() - (known?.fetchedMs ?? 0);
    if (known === undefined || ageMs >= KEYS_USABLE_MS) return this.#refresh();
    if (ageMs >= KEYS_FRESH_MS) this.#refresh().catch(ignoreUntilRetry);
    return known;
  }

  /** @param refetch asks the provider again, unless that has just been done @throws OperatingError */
  async keys(refetch: boolean): Promise<ProviderKeys> {
    const { issuer, keys, fetchedMs } = refetch ? await this.#refresh() : await this.current();
    return { issuer, keys, fetchedMs };
  }

  #refresh(): Promise<Discovered> {
    if (this.#attempt !== undefined && this.clock.monotonicMs() - this.#attempt.endedMs < REFETCH_MS_MIN) {
      return this.#attempt.result;
    }
    const result = this.#discover()
      .then(
        (found) => (this.#known = found),
        (thrown: unknown) => Promise.reject(providerFailure(thrown, 'the discovery')),
      )
      .finally(() => (attempt.endedMs = this.clock.monotonicMs()));
    const attempt = { result, endedMs: Infinity };
    this.#attempt = attempt;
    return result;
  }

  async #discover(): Promise<Discovered> {
    const { provider, clock } = this;
    const { issuer, clientId, clientAuth } = provider.settings;
    const secret = provider.secrets?.clientSecret ?? '';
    const authentication =
      secret === '' ? oidc.None() : (clientAuth === 'post' ? oidc.ClientSecretPost : basicAuthentication)(secret);
    const client = { [oidc.clockTolerance]: CLOCK_TOLERANCE_SECONDS };
    const configuration = await oidc.discovery(new URL(issuer + DISCOVERY_PATH), clientId, client, authentication, {
      [oidc.customFetch]: (url, request) => providerFetch(provider, clock, url, request),

      execute: [oidc.allowInsecureRequests],
    });
    const { issuer: named, jwks_uri: keysUrl } = configuration.serverMetadata();
    if (named.includes('{tenantid}')) {
      throw new ProviderError('this address stands for all tenants of Entra ID', "Put your tenant's id into it.");
    }
    if (named !== issuer && named !== `${issuer}/`) {
      throw new ProviderError(
        `the provider calls itself ${named.slice(0, REASON_CHARS_MAX)}, not ${issuer}`,
        'Add it under that address.',
      );
    }
    if (typeof keysUrl !== 'string') throw new ProviderError('the provider does not say where its keys are');
    const response = await providerFetch(provider, clock, keysUrl, {
      method: 'GET',
      headers: { accept: 'application/jwk-set+json, application/json' },
    });
    const parsed = v.safeParse(keySetSchema, await response.text());
    if (!response.ok) throw new ProviderError(`the provider publishes no keys: the status is ${response.status}`);
    if (!parsed.success) throw new ProviderError('the provider publishes no keys');
    return {
      configuration,
      issuer: named,
      keys: parsed.output.keys,
      fetchedMs: clock.monotonicMs(),
    };
  }

  /**
   * Returns the payload of a token that the provider has issued for one of the audiences, and that is valid now.
   * @param keys a worker gets them from the daemon, so that they outlive it
   * @throws S3Error InvalidIdentityToken, ExpiredTokenException; OperatingError if the keys cannot be fetched
   */
  async verify(token: string, audience: string[], keys = this.keys.bind(this)): Promise<jose.JWTPayload> {
    const known = await keys(false);
    const payload = await this.#verifyWith(known, token, audience)
      .catch(async (thrown: unknown) => {
        // The provider may have a new key, even under the id of the old one.
        const lacksKey =
          thrown instanceof jose.errors.JWKSNoMatchingKey ||
          thrown instanceof jose.errors.JWSSignatureVerificationFailed;
        const latest = lacksKey ? await keys(true) : known;
        return latest.fetchedMs === known.fetchedMs
          ? Promise.reject(refusalOf(thrown))
          : this.#verifyWith(latest, token, audience);
      })
      .catch((thrown: unknown) => Promise.reject(thrown instanceof OperatingError ? thrown : refusalOf(thrown)));
    if (typeof payload.sub !== 'string' || payload.sub === '') throw invalid('has no subject');
    if ((payload.iat ?? 0) > this.clock.now().seconds + CLOCK_TOLERANCE_SECONDS) throw invalid('is not valid yet');
    if ('events' in payload) throw invalid('announces an event, such as a logout');
    return payload;
  }

  async #verifyWith({ issuer, keys }: ProviderKeys, token: string, audience: string[]): Promise<jose.JWTPayload> {
    const options = {
      algorithms: ALGORITHMS,
      // Google also names itself without the scheme.
      issuer: issuer === GOOGLE ? [issuer, issuerName(issuer)] : issuer,
      audience,
      requiredClaims: ['exp'],
      clockTolerance: CLOCK_TOLERANCE_SECONDS,
      currentDate: new Date(this.clock.now().seconds * 1000),
    };
    const verified = await jose
      .jwtVerify(token, jose.createLocalJWKSet({ keys }), options)
      .catch(async (thrown: unknown) => {
        if (!(thrown instanceof jose.errors.JWKSMultipleMatchingKeys)) throw thrown;
        let left = KEYS_TRIED_MAX;
        for await (const key of thrown) {
          // eslint-disable-next-line local/keep-bugs -- jose throws a TypeError for an unsuitable key.
          const isSigner = await jose.compactVerify(token, key, options).then(Boolean, () => false);
          if (isSigner) return jose.jwtVerify(token, key, options);
          left--;
          if (left === 0) break;
        }
        throw new jose.errors.JWSSignatureVerificationFailed();
      });
    return verified.payload;
  }
}

/** Any change of a provider replaces its object, and so its client. */
const clients = new WeakMap<Provider, ProviderClient>();

/** Returns the client of a provider, and creates it on first use. @throws OperatingError ENOKEY */
export function getProviderClient(provider: Provider, clock: Clock): ProviderClient {
  if (provider.secrets === undefined) {
    throw new OperatingError('ENOKEY', `the secrets of the provider "${provider.name}" cannot be read`, {
      hint: 'Remove it and add it again.',
    });
  }
  const client = clients.getOrInsertComputed(provider, () => new ProviderClient(provider, clock));
  return client;
}

/**
 * Returns the provider that a token names as its issuer. Nothing is verified yet.
 * @throws S3Error InvalidIdentityToken
 */
export async function claimedProvider(accounts: Pick<AccountView, 'providers'>, token: string): Promise<Provider> {
  const { iss } = await Promise.resolve(token)
    .then(jose.decodeJwt)
    // eslint-disable-next-line local/keep-bugs -- Only the library runs here, on a stranger's text.
    .catch(() => Promise.reject(invalid('is not a signed JSON Web Token')));
  const provider =
    typeof iss === 'string' &&
    accounts.providers().find(({ settings }) => issuerName(settings.issuer) === issuerName(iss));
  return provider || Promise.reject(invalid('is not from a provider that this server knows'));
}
