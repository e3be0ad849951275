/**
 * The operations of STS: AssumeRole, GetSessionToken and GetCallerIdentity. web-identity.ts has
 * AssumeRoleWithWebIdentity.
 */
import type { Clock, Random } from '../../../base/async/clock.js';
import { isoTime } from '../../../base/values/moment.js';
import type { AccountView } from '../../../engine/namespace/api/accounts.js';
import { ROLE_SESSION_SECONDS } from '../../../engine/namespace/limits.js';
import type { Authoriser } from '../access/authoriser.js';
import { explain, type Decision, type Wanted } from '../access/request.js';
import type { SignerIdentity } from '../api/caller.js';
import type { S3Request, S3Response } from '../api/exchange.js';
import type { SharedServing } from '../api/shared-load.js';
import { issueToken, TOKEN_CHARS_MAX, type SessionClaims } from '../auth/session-token.js';
import { ACCOUNT, NAME, roleArn, parseRoleArn, sessionArn, userArn } from '../policy/arns.js';
import { quotePolicyText } from '../policy/errors.js';
import type { ConditionKey } from '../policy/keys.js';
import { S3Error } from '../protocol/errors.js';
import { element, group } from '../protocol/xml.js';
import { newTemporaryKeyId } from '../sso/web-token.js';
import { EXTERNAL_ID_CHARS_MAX, OWN_SESSION_SECONDS } from './limits.js';
import { parseSessionDuration, validationError, refuseOthers, parseSessionPolicies } from './parameters.js';
import { STS_VERSION } from './protocol.js';
import { assumeRoleWithWebIdentity, WEB_IDENTITY_ACTION, WEB_IDENTITY_PARAMETERS } from './web-identity.js';

/** The duration of GetSessionToken. */
const SESSION_SECONDS = { min: 900, default: 12 * 3600, max: 36 * 3600 } as const;

export interface StsContext {
  readonly accounts: AccountView;
  readonly authoriser: Authoriser;
  readonly clock: Clock;
  readonly random: Random;
  readonly providerKeys?: SharedServing['providerKeys'] | undefined;
}

interface StsCall extends StsContext {
  readonly request: S3Request;
  readonly identity: SignerIdentity;
}

const SESSION_NAME = new RegExp(`^${NAME}$`);

function arnOf({ user, session }: SignerIdentity): string {
  return session?.role === undefined ? userArn(user.name) : sessionArn(session.role.name, session.role.session);
}

/** The message is the same for every reason, so it does not reveal whether a role exists. */
function denied({ request, identity }: StsCall, action: string, reason: string): S3Error {
  request.notes.refusal = reason;
  return new S3Error('AccessDenied', `${arnOf(identity)} is not authorized to perform ${action}.`);
}

/** Temporary credentials could otherwise prolong themselves, or shed their session policies. */
function demand(call: StsCall, wanted: Wanted): Decision {
  if (call.identity.session !== undefined) {
    throw denied(call, wanted.action, 'temporary credentials cannot obtain further ones');
  }
  const decision = call.authoriser.authorise(call.request, wanted);
  if (!decision.allowed) throw denied(call, wanted.action, explain(decision, wanted.action));
  return decision;
}

/** Returns the element `Credentials`. */
function issue(
  { accounts, clock, random, request, identity }: StsCall,
  seconds: number,
  role: SessionClaims['role'],
  isMinio = false,
): string {
  const policies = parseSessionPolicies(request.query, accounts, isMinio);
  // The key may have been deleted while the request waited to be admitted.
  const key = accounts.accessKey(identity.keyId);
  if (key === undefined) throw new S3Error('InvalidAccessKeyId');
  if (key.tokenSecret === '') {
    throw validationError(
      'This access key is too old to obtain temporary credentials. The operator can replace it with "ostraka key rotate".',
    );
  }
  const issuedSeconds = clock.now().seconds;
  const expiresSeconds = Math.min(issuedSeconds + seconds, key.expiresSeconds ?? Infinity);
  const keyId = newTemporaryKeyId(random);
  const { text, secret } = issueToken(key, { keyId, issuedSeconds, expiresSeconds, role, ...policies });
  if (text.length > TOKEN_CHARS_MAX) {
    throw new S3Error(
      'PackedPolicyTooLarge',
      `The session policies make the token longer than ${TOKEN_CHARS_MAX} characters.`,
    );
  }
  request.notes.requested = { ...request.notes.requested, keyId };
  const parts = [element('AccessKeyId', keyId), element('SecretAccessKey', secret), element('SessionToken', text)];
  return group('Credentials', ...parts, element('Expiration', isoTime(expiresSeconds)));
}

/**
 * MinIO ignores the role, and gives the user's own rights. That is what GetSessionToken does, so a Deny of either
 * action refuses it.
 */
function assumeOwnRights(call: StsCall): string {
  const { authoriser, request, identity } = call;
  const decision = authoriser.authorise(request, { action: 'sts:AssumeRole' });
  if (decision.statement?.effect === 'Deny') throw denied(call, 'sts:AssumeRole', explain(decision, 'sts:AssumeRole'));
  demand(call, { action: 'sts:GetSessionToken' });
  const credentials = issue(call, parseSessionDuration(request.query, OWN_SESSION_SECONDS), undefined, true);
  return (
    credentials +
    group('AssumedRoleUser', element('AssumedRoleId', identity.user.name), element('Arn', arnOf(identity)))
  );
}

function assumeRole(call: StsCall): string {
  const { query, notes } = call.request;
  const name = parseRoleArn(query.get('RoleArn') ?? '');
  const session = query.get('RoleSessionName') ?? '';
  const externalId = query.get('ExternalId');
  // A deleted role of this pool, or a mistake in the ARN of one, must not yield the user's rights, which may be wider.
  const meansRole =
    name !== undefined || call.accounts.role(query.get('RoleArn')?.split('/').at(-1) ?? '') !== undefined;
  if (!meansRole && (call.request.compat === 'minio' || call.authoriser.cameFromMinio(call.request))) {
    return assumeOwnRights(call);
  }
  if (name === undefined) throw validationError(`RoleArn must have the form ${roleArn('NAME')}.`);
  if (!SESSION_NAME.test(session)) {
    throw validationError('RoleSessionName must have 1 to 64 letters, digits and characters of +=,.@_-');
  }
  notes.requested = { role: name, session };
  if (externalId !== undefined && (!/^[\w+=,.@:/-]+$/.test(externalId) || externalId.length > EXTERNAL_ID_CHARS_MAX)) {
    throw validationError(
      `ExternalId must have 1 to ${EXTERNAL_ID_CHARS_MAX} letters, digits and characters of +=,.@:/_-`,
    );
  }
  const role = call.accounts.role(name);
  if (role === undefined) throw denied(call, 'sts:AssumeRole', 'the role does not exist');
  const values: Partial<Record<ConditionKey, string | undefined>> = {
    'sts:rolesessionname': session,
    'sts:externalid': externalId,
  };
  const { by } = demand(call, { action: 'sts:AssumeRole', role, given: (key) => values[key] });
  const max = role.sessionSecondsMax;
  const seconds = parseSessionDuration(query, {
    min: ROLE_SESSION_SECONDS.min,
    default: Math.min(ROLE_SESSION_SECONDS.default, max),
    max,
  });
  const credentials = issue(call, seconds, { name, id: role.id, session, byTrust: by === 'role trust' });
  return (
    credentials +
    group('AssumedRoleUser', element('AssumedRoleId', `${name}:${session}`), element('Arn', sessionArn(name, session)))
  );
}

function getSessionToken(call: StsCall): string {
  demand(call, { action: 'sts:GetSessionToken' });
  return issue(call, parseSessionDuration(call.request.query, SESSION_SECONDS), undefined);
}

/** As on AWS, it needs no permission. */
function getCallerIdentity({ identity }: StsCall): string {
  const role = identity.session?.role;
  const id = role === undefined ? identity.user.name : `${role.name}:${role.session}`;
  return element('Arn', arnOf(identity)) + element('UserId', id) + element('Account', ACCOUNT);
}

const FOR_SESSIONS = ['DurationSeconds', 'Policy', 'PolicyArns'];

export const STS_OPERATIONS: ReadonlyMap<
  string,
  { readonly run: (call: StsCall) => string; readonly parameters: readonly string[] }
> = new Map([
  ['AssumeRole', { run: assumeRole, parameters: ['RoleArn', 'RoleSessionName', 'ExternalId', ...FOR_SESSIONS] }],
  ['GetSessionToken', { run: getSessionToken, parameters: FOR_SESSIONS }],
  ['GetCallerIdentity', { run: getCallerIdentity, parameters: [] }],
]);

/**
 * Runs the STS operation that a request names. Returns only the element of the result, around which `answerSts` puts
 * the document.
 * @throws S3Error
 */
export async function runSts(context: StsContext, request: S3Request): Promise<S3Response> {
  const { query, identity, notes } = request;
  const action = query.get('Action');
  const begin = (name: string, parameters: readonly string[]): void => {
    notes.operation = name;
    if ((query.get('Version') ?? STS_VERSION) !== STS_VERSION) {
      throw new S3Error('InvalidAction', `Version must be ${STS_VERSION}.`);
    }
    refuseOthers(query, parameters);
  };
  if (action === WEB_IDENTITY_ACTION) {
    begin(action, WEB_IDENTITY_PARAMETERS);
    return { xml: group(`${action}Result`, await assumeRoleWithWebIdentity(context, request)) };
  }
  if (identity === undefined) throw new S3Error('MissingAuthenticationToken');
  if (action === undefined) throw new S3Error('MissingAction');
  const operation = STS_OPERATIONS.get(action);
  if (operation === undefined) {
    const known = [...STS_OPERATIONS.keys(), WEB_IDENTITY_ACTION];
    throw new S3Error('InvalidAction', `The action ${quotePolicyText(action)} is not one of ${known.join(', ')}.`);
  }
  begin(action, operation.parameters);
  return { xml: group(`${action}Result`, operation.run({ ...context, request, identity })) };
}
