/** What a policy is asked, and the state of one evaluation. */
import type { PolicyAction } from './actions.js';
import { seesExistingTags, type ConditionKey, type KeyReference } from './keys.js';

/** The request that a policy is to judge: its action, resource and caller, and the values of condition keys. */
export interface PolicyQuestion {
  readonly action: PolicyAction;
  /** An ARN. An action on the whole service uses `resourceArn('*')`, so that both `*` and `arn:aws:s3:::*` match. */
  readonly resource: string;
  /** Set if AWS needs the action only as a part of another. MinIO asks for that one alone. */
  readonly partOf?: Pick<PolicyQuestion, 'action' | 'resource'> | undefined;
  /** True if MinIO would know claims about the caller that this server does not keep. */
  readonly hidesClaims?: boolean | undefined;
  /** The user or the role's session that makes the request. Undefined for an anonymous caller. */
  readonly principal: { readonly user: string } | { readonly role: string; readonly session: string } | undefined;
  /** Times are in ISO 8601 or epoch seconds, booleans are 'true' or 'false', and addresses are IPv4 or IPv6 text. */
  value(key: ConditionKey, tag: string): string | readonly string[] | undefined;
}

/** The work that may still be done. Once it is negative, comparisons stop early and their results mean nothing. */
export interface EvaluationBudget {
  stepsLeft: number;
}

/** A question, with the work that may still be spent on it. */
export interface Evaluation extends EvaluationBudget {
  readonly question: PolicyQuestion;
}

export function conditionKeyValue(
  { question }: Evaluation,
  { key, tag }: KeyReference,
): string | readonly string[] | undefined {
  return key === 's3:existingobjecttag' && !seesExistingTags(question.action) ? undefined : question.value(key, tag);
}
