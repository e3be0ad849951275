/** Parses and evaluates the trust policy of a role, which says who may assume it with a provider's token. */
import { asOperatingError } from '../../../base/errors.js';
import type { AccountView, Provider, Role, TrustPolicy, User } from '../../../engine/namespace/api/accounts.js';
import type { ProviderClaims } from '../api/caller.js';
import { trusts } from '../api/role-trust.js';
import { roleArn } from '../policy/arns.js';
import { parseConditions, type PolicyCondition } from '../policy/conditions.js';
import { PolicyError, quotePolicyText, type Refuse } from '../policy/errors.js';
import { asJsonList, readJsonMembers, parseJson, readJsonStrings } from '../policy/json.js';
import type { ConditionKey, KeyReference } from '../policy/keys.js';
import { EVALUATION_STEPS_MAX } from '../policy/limits.js';
import type { Evaluation, PolicyQuestion } from '../policy/question.js';
import { issuerName, PROVIDER_ARN_PREFIX } from './issuers.js';
import { foreignClient } from './persons.js';

interface TrustStatement {
  readonly effect: 'Allow' | 'Deny';
  /** The name of the provider's issuer. */
  readonly issuer: string;
  readonly conditions: readonly PolicyCondition[];
  /** A condition tests a claim that the asking client cannot choose. */
  readonly testsToken: boolean;
}

const ACTION = 'sts:AssumeRoleWithWebIdentity';
const COVERING = /^(\*|sts:\*|sts:AssumeRole\*|sts:AssumeRoleWithWebIdentity)$/i;
/** Policies for AWS often list these too. They allow nothing here. */
const HARMLESS = /^sts:(TagSession|SetSourceIdentity)$/i;
/** The tag of ISSUER:aud, which on AWS is the claim azp if the token has one. */
const AUTHORISED_PARTY = '';

function issuerOf(principal: unknown, refuse: Refuse): string {
  const advice = `write {"Federated": "${PROVIDER_ARN_PREFIX}ISSUER"} as "ostraka sso list" shows it; "--trust-user" trusts a user`;
  const wrong = (): never => refuse(`Principal must name one provider; ${advice}`);
  const [arn = '', ...more] = readJsonStrings(readJsonMembers(principal, wrong, ['Federated']).get('Federated'), wrong);
  const full = arn.replace('arn:aws:iam:::', PROVIDER_ARN_PREFIX.replace('oidc-provider/', ''));
  if (more.length > 0 || (arn.startsWith('arn:') && !full.startsWith(PROVIDER_ARN_PREFIX))) wrong();
  return issuerName(full.replace(PROVIDER_ARN_PREFIX, ''));
}

function tagOfClaim(prefix: string, claim: string): string {
  if (prefix === 'jwt:') return claim;
  if (claim === 'aud') return AUTHORISED_PARTY;
  return claim === 'oaud' ? 'aud' : claim;
}

/** The policy is evaluated again with each request of a session, so it can test only what the session's token holds. */
function keyOf(text: string, issuer: string, refuse: Refuse): KeyReference {
  const lower = text.toLowerCase();
  if (lower === 'sts:rolesessionname') return { key: lower, tag: '' };
  const prefix = [`${issuer}:`, `${issuer}/:`, 'jwt:'].find(
    (each) => lower.startsWith(each.toLowerCase()) && text.length > each.length,
  );
  if (prefix === undefined) {
    refuse(`the condition key ${quotePolicyText(text)} is not supported; write ${issuer}:CLAIM or sts:RoleSessionName`);
  }
  const claim = text.slice(prefix.length);
  return {
    key: 'jwt:',
    tag: tagOfClaim(prefix, claim),
  };
}

function parseStatement(json: unknown, refuse: Refuse): TrustStatement {
  const members = readJsonMembers(json, refuse, ['Sid', 'Effect', 'Principal', 'Action', 'Condition']);
  const effect = members.get('Effect');
  if (effect !== 'Allow' && effect !== 'Deny') refuse('Effect must be "Allow" or "Deny"');
  const issuer = issuerOf(members.get('Principal'), refuse);
  const actions = readJsonStrings(members.get('Action') ?? refuse('Action is missing'), refuse).filter(
    (action) => !HARMLESS.test(action),
  );
  if (actions.length === 0 || !actions.every((action) => COVERING.test(action))) refuse(`Action must be "${ACTION}"`);
  let testsToken = false;
  const noted = (text: string): KeyReference => {
    const found = keyOf(text, issuer, refuse);
    testsToken ||= found.key === 'jwt:' && found.tag !== 'aud';
    return found;
  };
  const scope = { hasVariables: true, usedKeys: new Set<ConditionKey>(), refuse, keyOf: noted };
  const conditions = members.has('Condition') ? parseConditions(members.get('Condition'), scope) : [];
  return { effect, issuer, conditions, testsToken };
}

/** Parses the JSON of a role's trust policy into its statements. @throws PolicyError */
export function parseTrustPolicy(text: string): TrustStatement[] {
  const refuser =
    (place: string): Refuse =>
    (problem) => {
      throw new PolicyError(`${place}: ${problem}`);
    };
  const refuse: Refuse = refuser('the trust policy');
  const members = readJsonMembers(parseJson(text), refuse, ['Version', 'Id', 'Statement']);
  if ((members.get('Version') ?? '2012-10-17') !== '2012-10-17') refuse('Version must be "2012-10-17"');
  const statements = asJsonList(members.get('Statement') ?? refuse('Statement is missing'), refuse);
  return statements.map((statement, i) => parseStatement(statement, refuser(`statement ${i + 1}`)));
}

const parsed = new WeakMap<TrustPolicy, readonly TrustStatement[] | undefined>();

/** Returns undefined if the policy cannot be read. */
function statementsOf(policy: TrustPolicy): readonly TrustStatement[] | undefined {
  try {
    if (!parsed.has(policy)) parsed.set(policy, parseTrustPolicy(policy.document));
  } catch (error) {
    asOperatingError(error);
    parsed.set(policy, undefined);
  }
  return parsed.get(policy);
}

/** A person who asks to assume a role. */
export interface Applicant {
  readonly provider: Provider;
  readonly claims: ProviderClaims;
  readonly user: User;
  readonly sessionName: string;
}

/**
 * Returns true if the trust policy allows the person, or the role trusts one of the person's groups, and no statement
 * denies it.
 */
export function mayAssume(accounts: Pick<AccountView, 'trustPolicy'>, role: Role, applicant: Applicant): boolean {
  const { provider, claims, user, sessionName } = applicant;
  const policy = accounts.trustPolicy(role.name);
  const statements = policy === undefined ? [] : statementsOf(policy);
  if (statements === undefined) return false;
  const value: PolicyQuestion['value'] = (key, tag) => {
    if (key !== 'jwt:') return sessionName;
    if (tag === AUTHORISED_PARTY) return claims.get('azp') ?? claims.get('aud');
    return claims.get(tag);
  };
  const question: PolicyQuestion = {
    action: 'sts:AssumeRole',
    resource: roleArn(role.name),
    principal: undefined,
    value,
  };
  const evaluation: Evaluation = { question, stepsLeft: EVALUATION_STEPS_MAX };
  // Only a statement that tests the token can admit one of another client.
  const isOwn = foreignClient(provider, claims) === undefined;
  const effects = statements
    .filter(({ effect, testsToken }) => isOwn || testsToken || effect === 'Deny')
    .filter(
      ({ issuer, conditions }) =>
        issuer === issuerName(provider.settings.issuer) && conditions.every(({ holds }) => holds(evaluation)),
    )
    .map(({ effect }) => effect);
  return evaluation.stepsLeft >= 0 && !effects.includes('Deny') && (effects.length > 0 || trusts(role, user));
}
