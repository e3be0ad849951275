/** Finds the statement of a policy that decides a request. */
import type { Policy, PolicyStatement } from './document.js';
import { EVALUATION_STEPS_MAX } from './limits.js';
import { questionInMinio } from './minio.js';
import { namesCaller } from './principals.js';
import type { Evaluation, PolicyQuestion } from './question.js';

export type { PolicyQuestion };

/**
 * As on AWS, the account stands for all its users only in the Principal of a Deny. In an Allow it leaves the decision
 * to their identity policies, and in NotPrincipal it exempts only the root user, which a pool does not have.
 */
function concernsCaller(
  { principals, notPrincipal, effect }: PolicyStatement,
  caller: PolicyQuestion['principal'],
): boolean {
  if (principals === undefined) return true;
  if (notPrincipal) return !namesCaller(principals, caller);
  return namesCaller(principals, caller) || (principals.account && effect === 'Deny' && caller !== undefined);
}

function applies(
  statement: PolicyStatement,
  { action, resource }: Pick<PolicyQuestion, 'action' | 'resource'>,
  evaluation: Evaluation,
): boolean {
  const { principal, hidesClaims } = evaluation.question;
  if (!statement.actions.has(action) || !concernsCaller(statement, principal)) return false;
  // The claims might have made a Deny match, or an Allow fail.
  if (statement.usesClaims && hidesClaims === true) return statement.effect === 'Deny';
  if (statement.listsResource(resource, evaluation) === statement.notResource) return false;
  for (const condition of statement.conditions) {
    if (evaluation.stepsLeft < 0 || !condition.holds(evaluation)) return false;
  }
  return true;
}

/**
 * Returns the first Deny that matches, or else the first Allow. It asks for the value of a condition only if the
 * statement's principal, action and resource match. If the work exceeds its limit, the Deny that was being examined
 * counts as a match, and no Allow does.
 */
export function evaluate({ statements, isMinio }: Policy, question: PolicyQuestion): PolicyStatement | undefined {
  const isBucketPolicy = statements[0]?.principals !== undefined;
  if (isMinio && isBucketPolicy && question.principal !== undefined) return undefined;
  const asked = isMinio ? questionInMinio(question, isBucketPolicy) : question;
  const evaluation: Evaluation = { question, stepsLeft: EVALUATION_STEPS_MAX };
  for (const statement of statements) {
    if (statement.effect === 'Deny' && (applies(statement, asked, evaluation) || evaluation.stepsLeft < 0)) {
      return statement;
    }
  }
  for (const statement of statements) {
    if (statement.effect === 'Allow' && applies(statement, asked, evaluation)) {
      return evaluation.stepsLeft < 0 ? undefined : statement;
    }
  }
  return undefined;
}
