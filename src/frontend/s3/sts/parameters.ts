/** Validates the parameters of the STS operations. */
import { asOperatingError } from '../../../base/errors.js';
import { withoutByteOrderMark } from '../../../base/values/text.js';
import type { AccountView } from '../../../engine/namespace/api/accounts.js';
import { findPolicyDocument } from '../auth/keyring.js';
import type { SessionClaims } from '../auth/session-token.js';
import { ACCOUNT, NAME } from '../policy/arns.js';
import { parsePolicy } from '../policy/document.js';
import { quotePolicyText } from '../policy/errors.js';
import { asMinioPolicy } from '../policy/minio.js';
import { S3Error } from '../protocol/errors.js';
import { POLICY_ARNS_MAX } from './limits.js';

type Parameters = ReadonlyMap<string, string>;

const POLICY_MEMBER = /^PolicyArns\.member\.[1-9]\d*\.arn$/;
const POLICY_ARN = new RegExp(`^arn:aws:iam::(?:${ACCOUNT})?:policy/(${NAME})$`);

export const validationError = (message: string): S3Error => new S3Error('ValidationError', message);

/**
 * Refuses any parameter that is not among the known ones. A parameter that was ignored, such as the code of an MFA
 * device, could make the client rely on a protection that it lacks.
 */
export function refuseOthers(parameters: Parameters, known: readonly string[]): void {
  for (const name of parameters.keys()) {
    if (name !== 'Action' && name !== 'Version' && !known.includes(POLICY_MEMBER.test(name) ? 'PolicyArns' : name)) {
      throw validationError(`The parameter ${quotePolicyText(name)} is not supported.`);
    }
  }
}

export function parseSessionDuration(
  parameters: Parameters,
  range: { readonly min: number; readonly default: number; readonly max: number },
): number {
  const text = parameters.get('DurationSeconds') ?? String(range.default);
  if (/^\d+$/.test(text) && Number(text) >= range.min && Number(text) <= range.max) return Number(text);
  throw validationError(`DurationSeconds must be a number from ${range.min} to ${range.max}.`);
}

/**
 * Returns the inline policy and the names of the stored policies that are to restrict a session.
 * @param isMinio gives the parameter `Policy` the meaning that it has in MinIO
 */
export function parseSessionPolicies(
  parameters: Parameters,
  accounts: AccountView,
  isMinio = false,
): Pick<SessionClaims, 'policy' | 'policyNames'> {
  const given = parameters.get('Policy');
  let policy = given && withoutByteOrderMark(given);
  try {
    if (policy !== undefined && isMinio) policy = asMinioPolicy(policy);
    if (policy !== undefined) parsePolicy(policy, { kind: 'session' });
  } catch (error) {
    throw new S3Error('MalformedPolicyDocument', asOperatingError(error).message);
  }
  // Clients send an empty list as the bare name.
  if (parameters.get('PolicyArns')) {
    throw validationError('PolicyArns is a list, whose first item is PolicyArns.member.1.arn.');
  }
  const arns = [...parameters].filter(([name]) => POLICY_MEMBER.test(name));
  if (arns.length > POLICY_ARNS_MAX) throw validationError(`PolicyArns may name at most ${POLICY_ARNS_MAX} policies.`);
  const names = arns.map(([, arn]) => {
    const name = POLICY_ARN.exec(arn)?.[1];
    if (name === undefined) {
      throw validationError(`${quotePolicyText(arn)} does not have the form arn:aws:iam::${ACCOUNT}:policy/NAME.`);
    }
    if (findPolicyDocument(accounts, name) === undefined) {
      throw new S3Error('MalformedPolicyDocument', `The policy "${name}" does not exist.`);
    }
    return name;
  });
  return { policy, policyNames: [...new Set(names)] };
}
