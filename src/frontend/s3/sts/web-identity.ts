/** The operation AssumeRoleWithWebIdentity, which needs no signature. */
import type { Clock, Random } from '../../../base/async/clock.js';
import { asOperatingError } from '../../../base/errors.js';
import { isoTime } from '../../../base/values/moment.js';
import type { AccountView, Provider, Role } from '../../../engine/namespace/api/accounts.js';
import { ROLE_SESSION_SECONDS } from '../../../engine/namespace/limits.js';
import type { ProviderClaims } from '../api/caller.js';
import type { S3Request } from '../api/exchange.js';
import type { SharedServing } from '../api/shared-load.js';
import { NAME, roleArn, parseRoleArn, sessionArn, userArn } from '../policy/arns.js';
import { S3Error } from '../protocol/errors.js';
import { element, group } from '../protocol/xml.js';
import { providerArn, PROVIDER_ARN_PREFIX } from '../sso/issuers.js';
import { WEB_TOKEN_CHARS_MAX } from '../sso/limits.js';
import {
  selectClaims,
  hasRights,
  describePerson,
  personToUser,
  claimValues,
  listAudiences,
  foreignClient,
} from '../sso/persons.js';
import { mayAssume, type Applicant } from '../sso/trust.js';
import { issueWebToken, newTemporaryKeyId } from '../sso/web-token.js';
import { parseSessionDuration, validationError, parseSessionPolicies } from './parameters.js';

/** The longest token of a provider, as on AWS. */
const IDENTITY_TOKEN_CHARS_MAX = 20_000;
export const WEB_IDENTITY_ACTION = 'AssumeRoleWithWebIdentity';

/** MinIO's clients can add the other tokens of a sign-in, which the operation does not need. */
const UNUSED = ['WebIdentityAccessToken', 'WebIdentityRefreshToken'];
export const WEB_IDENTITY_PARAMETERS = [
  'WebIdentityToken',
  'RoleArn',
  'RoleSessionName',
  'DurationSeconds',
  'Policy',
  'PolicyArns',
  ...UNUSED,
];

const SESSION_NAME = new RegExp(`^${NAME}$`);

interface Context {
  readonly accounts: AccountView;
  readonly clock: Clock;
  readonly random: Random;
  readonly providerKeys?: SharedServing['providerKeys'] | undefined;
}

/**
 * Returns undefined for a request without a role. AWS's clients demand some ARN, so that of a provider or of MinIO
 * counts as none.
 */
function wantedRole(arn = ''): string | undefined {
  if (arn === '' || arn.startsWith(PROVIDER_ARN_PREFIX) || arn.startsWith('arn:minio:iam:')) return undefined;
  const name = parseRoleArn(arn);
  if (name === undefined) {
    throw validationError(`RoleArn must have the form ${roleArn('NAME')}, or be the ARN of a provider.`);
  }
  return name;
}

/** The client is not told why a provider fails, because that names addresses of the operator's network. */
async function verify(
  { accounts, clock, providerKeys }: Context,
  { query, notes }: S3Request,
): Promise<{ provider: Provider; claims: ProviderClaims }> {
  // A token file often ends with a line break.
  const token = query.get('WebIdentityToken')?.trim() ?? '';
  if (token.length < 4 || token.length > IDENTITY_TOKEN_CHARS_MAX) {
    throw validationError(`WebIdentityToken must have 4 to ${IDENTITY_TOKEN_CHARS_MAX} characters.`);
  }
  if (accounts.providers().length === 0) {
    throw new S3Error('InvalidIdentityToken', 'This server has no OpenID Connect provider.');
  }
  const { claimedProvider, getProviderClient } = await import('../sso/provider-client.js');
  try {
    const provider = await claimedProvider(accounts, token);
    const keys = providerKeys?.bind(undefined, provider.name);
    return {
      provider,
      claims: selectClaims(
        provider,
        await getProviderClient(provider, clock).verify(token, listAudiences(provider), keys),
      ),
    };
  } catch (error) {
    notes.refusal = asOperatingError(error).message;
    throw error instanceof S3Error ? error : new S3Error('IDPCommunicationError');
  }
}

/** The message is the same for every reason, so it does not reveal whether a role exists. */
function authorise(
  accounts: AccountView,
  { notes }: S3Request,
  name: string | undefined,
  applicant: Applicant,
): Role | undefined {
  const role = name === undefined ? undefined : accounts.role(name);
  if (
    name === undefined
      ? hasRights(accounts, applicant.user)
      : role !== undefined && mayAssume(accounts, role, applicant)
  ) {
    return role;
  }
  if (name === undefined && foreignClient(applicant.provider, applicant.claims) !== undefined) {
    notes.refusal = 'the token was issued to a client that --audience does not name';
  } else if (name === undefined) {
    notes.refusal = "the token's claims name no group and no policy of this pool, or a mapped group is missing";
  } else {
    notes.refusal = role === undefined ? 'the role does not exist' : 'the role does not trust this person';
  }
  throw new S3Error('AccessDenied', `Not authorized to perform sts:${WEB_IDENTITY_ACTION}.`);
}

/**
 * Exchanges a provider's token for temporary credentials, and returns the XML inside the result element.
 * @throws S3Error
 */
export async function assumeRoleWithWebIdentity(context: Context, request: S3Request): Promise<string> {
  const { accounts, clock, random } = context;
  const { query, notes } = request;
  const roleName = wantedRole(query.get('RoleArn'));
  const sessionName = query.get('RoleSessionName') ?? '';
  if (roleName !== undefined && !SESSION_NAME.test(sessionName)) {
    throw validationError('RoleSessionName must have 1 to 64 letters, digits and characters of +=,.@_-');
  }
  if (roleName !== undefined) notes.requested = { role: roleName, session: sessionName };
  const { provider, claims } = await verify(context, request);
  const user = personToUser(accounts, provider, claims);
  const person = describePerson(provider, claims);
  notes.tokenUser = person.shownName;
  const role = authorise(accounts, request, roleName, { provider, claims, user, sessionName });
  const max = role?.sessionSecondsMax ?? ROLE_SESSION_SECONDS.max;
  const seconds = parseSessionDuration(query, {
    min: ROLE_SESSION_SECONDS.min,
    default: Math.min(ROLE_SESSION_SECONDS.default, max),
    max,
  });
  const keyId = newTemporaryKeyId(random);
  const issuedSeconds = clock.now().seconds;
  const times = { issuedSeconds, expiresSeconds: issuedSeconds + seconds };
  const held = role
    ? { groups: [], policies: [], role: { name: role.name, id: role.id, session: sessionName } }
    : { groups: user.groups, policies: user.policies };
  const { text, secret } = issueWebToken(
    provider,
    { keyId, ...times, claims: [...claims], ...held, ...parseSessionPolicies(query, accounts) },
    random,
  );
  if (text.length > WEB_TOKEN_CHARS_MAX) {
    throw new S3Error(
      'PackedPolicyTooLarge',
      `The claims and session policies make the token longer than ${WEB_TOKEN_CHARS_MAX} characters.`,
    );
  }
  notes.requested = { ...notes.requested, keyId };
  notes.identity = { user, keyId: user.name, person };
  const credentials = [
    element('AccessKeyId', keyId),
    element('SecretAccessKey', secret),
    element('SessionToken', text),
  ];
  const [id, arn] = role
    ? [`${role.name}:${sessionName}`, sessionArn(role.name, sessionName)]
    : [user.name, userArn(user.name)];
  const audience = claimValues(claims, 'aud').find((each) => listAudiences(provider).includes(each));
  return [
    group('Credentials', ...credentials, element('Expiration', isoTime(times.expiresSeconds))),
    group('AssumedRoleUser', element('AssumedRoleId', id), element('Arn', arn)),
    element('SubjectFromWebIdentityToken', claimValues(claims, 'sub')[0]),
    element('Audience', audience),
    element('Provider', providerArn(provider)),
  ].join('');
}
