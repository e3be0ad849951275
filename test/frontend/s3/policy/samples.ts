/** Builds policies and questions for the tests of the policy language. */
import { resourceArn } from '../../../../src/frontend/s3/policy/arns.js';
import { parsePolicy, type Policy, type PolicyUse } from '../../../../src/frontend/s3/policy/document.js';
import type { PolicyQuestion } from '../../../../src/frontend/s3/policy/evaluate.js';

export const IDENTITY: PolicyUse = { kind: 'identity' };
export const BUCKET: PolicyUse = { kind: 'bucket', bucket: 'photos' };

/** The values of a request, by KEY or KEY/TAG. */
export type Values = Readonly<Record<string, string | readonly string[] | undefined>>;

/** Each statement allows everything, except for the elements that it sets. An undefined element is left out. */
export function textOf(statements: readonly object[], use = IDENTITY): string {
  const defaults = { Effect: 'Allow', Principal: use.kind === 'bucket' ? '*' : undefined, Action: '*', Resource: '*' };
  return JSON.stringify({
    Version: '2012-10-17',
    Statement: statements.map((statement) => ({ ...defaults, ...statement })),
  });
}

export function policyOf(statements: readonly object[], use = IDENTITY): Policy {
  return parsePolicy(textOf(statements, use), use);
}

/** By default, alice reads photos/a.jpg. */
export function ask(changes: Partial<PolicyQuestion> = {}, values: Values = {}): PolicyQuestion {
  const value: PolicyQuestion['value'] = (key, tag) => values[tag === '' ? key : `${key}/${tag}`];
  return {
    action: 's3:GetObject',
    resource: resourceArn('photos', 'a.jpg'),
    principal: { user: 'alice' },
    value,
    ...changes,
  };
}
