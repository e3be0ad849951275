/**
 * Handles the request of `ostraka policy test`: describes an imaginary request to the authoriser, and explains its
 * decision.
 */
import { isIP } from 'node:net';
import { OperatingError, refuse } from '../../base/errors.js';
import { explain, type Decision, type Wanted } from '../../frontend/s3/access/request.js';
import type { SignerIdentity } from '../../frontend/s3/api/caller.js';
import { findPolicyDocument } from '../../frontend/s3/auth/keyring.js';
import { bareBucket } from '../../frontend/s3/operations/buckets.js';
import { plainAddress } from '../../frontend/s3/overload/addresses.js';
import { actionNamed, actionResourceKind, type PolicyAction } from '../../frontend/s3/policy/actions.js';
import { NAME, resourceArn, roleArn, parseRoleArn } from '../../frontend/s3/policy/arns.js';
import { parsePolicy } from '../../frontend/s3/policy/document.js';
import { parseConditionKey } from '../../frontend/s3/policy/keys.js';
import { roleNamed, userNamed } from '../../engine/objects/accounts/references.js';
import { ACCESS_SETTINGS } from '../../engine/namespace/api/access-settings.js';
import type { User } from '../../engine/namespace/api/accounts.js';
import { parseVersionId } from '../../engine/namespace/api/version-ids.js';
import { bucketNamed } from '../../pool/lifecycle/bucket-names.js';
import type { Parsed } from '../api/operation.js';
import { decideAccess, type AccessContext } from './authoriser.js';
import type { DecisionReport, policyTestFields } from './reports.js';

type Request = Parsed<typeof policyTestFields>;

const DEFAULT_ADDRESS = '127.0.0.1';
/** The user who has assumed a role has no part in the decisions for its session. */
const ANY_USER: User = { name: '', uid: 0, gid: 0, policies: [], groups: [], disabled: false };

function identityOf(
  { store, clock }: AccessContext,
  { user, role, sessionName = 'test', sessionPolicy }: Request,
): SignerIdentity | undefined {
  if (user === undefined && role === undefined) return undefined;
  if (sessionPolicy !== undefined) parsePolicy(sessionPolicy, { kind: 'session' });
  if (!new RegExp(`^${NAME}$`).test(sessionName)) {
    refuse('EINVAL', `"${sessionName}" is not a valid name for a session`);
  }

  let assumed;
  if (role !== undefined) {
    const { name } = roleNamed(store.accounts, parseRoleArn(role) ?? role);
    assumed = { name, session: sessionName };
  }

  const policies = sessionPolicy === undefined ? [] : [sessionPolicy];
  const isSession = assumed !== undefined || sessionPolicy !== undefined;
  const session = isSession ? { keyId: '', issuedSeconds: clock.now().seconds, role: assumed, policies } : undefined;
  return { user: user === undefined ? ANY_USER : userNamed(store.accounts, user), keyId: '', session };
}

function actionOf({ action: text, versionId }: Request): PolicyAction {
  const action = actionNamed(text) ?? actionNamed(`s3:${text}`) ?? actionNamed(`sts:${text}`);
  if (action === undefined) {
    throw new OperatingError('EINVAL', `"${text}" is not an action that this server evaluates`, {
      hint: 'Give one action as a policy names it, such as s3:GetObject, s3:PutObject or s3:ListBucket.',
    });
  }
  // A request that names a version needs the action for versions, if there is one.
  if (versionId === undefined) return action;
  return actionNamed(action.replace('Object', 'ObjectVersion')) ?? action;
}

function wantedOf({ store }: AccessContext, request: Request, identity: SignerIdentity | undefined): Wanted {
  const { resource = '', versionId } = request;
  const action = actionOf(request);
  const target = actionResourceKind(action);
  if (versionId !== undefined && target !== 'object') refuse('EINVAL', `${action} does not apply to a version`);
  if (target === 'service') {
    return /^(arn:aws:s3:::)?\*?$/.test(resource) ? { action } : refuse('EINVAL', `${action} takes no resource`);
  }
  if (resource === '') {
    const resources = { role: 'a role', bucket: 'a bucket', object: 'BUCKET/KEY' };
    refuse('EINVAL', `${action} needs ${resources[target]}`);
  }
  if (target === 'role') return { action, role: roleNamed(store.accounts, parseRoleArn(resource) ?? resource) };

  const [, name = '', key = ''] = /^(?:s3:\/\/|arn:aws:s3:::)?([^/]*)\/?(.*)$/s.exec(resource) ?? [];
  if (target === 'object' && key === '') refuse('EINVAL', `${action} applies to an object, so give BUCKET/KEY`);
  if (target === 'bucket' && key !== '' && !action.startsWith('s3:ListBucket')) {
    refuse('EINVAL', `${action} applies to a bucket, so give no key`);
  }

  let version;
  if (versionId !== undefined) {
    version = parseVersionId(versionId === 'null' ? versionId : versionId.padStart(16, '0'));
    if (version === undefined) refuse('EINVAL', `"${versionId}" is not the id of a version`);
  }
  const bucket = action === 's3:CreateBucket' ? bareBucket(name, identity?.user.name ?? '') : bucketNamed(store, name);
  return { action, bucket, key: key === '' ? undefined : key, version };
}

/** Returns the values of `--context` by KEY/TAG. */
function contextOf({ context }: Request): Map<string, string[]> {
  const values = new Map<string, string[]>();
  const add = (name: string, value: string): void => {
    values.getOrInsert(name, []).push(value);
  };
  for (const [text, value] of context) {
    const { key, tag } =
      parseConditionKey(text) ?? refuse('EINVAL', `"${text}" is not a condition key that this server evaluates`);
    add(`${key}/${tag}`, value);
    if (key === 's3:requestobjecttag') add('s3:requestobjecttagkeys/', tag);
  }
  return values;
}

function statementOf(
  { store }: AccessContext,
  request: Request,
  wanted: Wanted,
  decision: Decision,
): DecisionReport['statement'] {
  const { by, name = '', statement } = decision;
  if (statement === undefined) return null;
  let document: string | undefined;
  if (by === 'bucket policy') document = wanted.bucket?.settings.get(ACCESS_SETTINGS.policy);
  else if (by === 'session policy') document = request.sessionPolicy;
  else document = findPolicyDocument(store.accounts, name);
  const { Statement } = JSON.parse(document ?? '{}') as { Statement?: unknown };
  const text = JSON.stringify([Statement].flat()[statement.number - 1] ?? {}, undefined, 2);
  return { number: statement.number, sid: statement.sid ?? null, text };
}

/** Returns the reason for which the server refuses a request before it looks at any policy. */
function refusalOf(identity: SignerIdentity | undefined, { action }: Wanted): string | undefined {
  if (identity?.user.disabled === true) return `the user "${identity.user.name}" is disabled`;
  return identity?.session !== undefined && action.startsWith('sts:')
    ? 'temporary credentials cannot obtain further ones'
    : undefined;
}

export async function testPolicy(context: AccessContext, request: Request): Promise<DecisionReport> {
  const { sourceIp = DEFAULT_ADDRESS, tls } = request;
  if (isIP(sourceIp) === 0) refuse('EINVAL', `"${sourceIp}" is not an IP address`);
  const identity = identityOf(context, request);
  const wanted = wantedOf(context, request, identity);
  const { action, bucket, key, role } = wanted;
  const values = contextOf(request);
  const notes = new Set<string>();
  const given: Wanted['given'] = (name, tag) => {
    const found = values.get(`${name}/${tag}`);
    if (name === 'aws:sourceip' && (found ?? request.sourceIp) === undefined) {
      notes.add(
        `A condition uses the client's address, which was taken to be ${DEFAULT_ADDRESS}. --source-ip gives another.`,
      );
    }
    if (name === 'aws:securetransport' && found === undefined && !tls) {
      notes.add('A condition asks for the use of TLS, which --tls switches on.');
    }
    return found?.length === 1 ? found[0] : found;
  };
  const signature =
    identity && ({ version: 'AWS4-HMAC-SHA256', type: 'REST-HEADER', seconds: context.clock.now().seconds } as const);
  const client = { address: plainAddress(sourceIp.toLowerCase()), secure: tls, tlsVersion: tls ? '1.3' : undefined };
  const decision = await decideAccess(context, { identity, signature, client }, { ...wanted, given });
  if (action === 's3:ListAllMyBuckets' && decision.allowed && decision.by === 'default') {
    notes.add("It lists only the user's own buckets.");
  }

  const ofBucket = bucket && resourceArn(bucket.name, actionResourceKind(action) === 'object' ? key : '');
  const subject = { action, resource: ofBucket ?? (role === undefined ? '*' : roleArn(role.name)) };
  const refusal = refusalOf(identity, wanted);
  const reason = explain(decision, action);
  if (refusal !== undefined) {
    return {
      allowed: false,
      ...subject,
      reason: refusal,
      decided_by: 'credentials',
      policy: null,
      statement: null,
      notes: [`Apart from that, ${reason}.`, ...notes],
    };
  }

  const policy = decision.by === 'identity policy' ? (decision.name ?? null) : null;
  const statement = statementOf(context, request, wanted, decision);
  return {
    allowed: decision.allowed,
    ...subject,
    reason,
    decided_by: decision.by,
    policy,
    statement,
    notes: [...notes],
  };
}
