/** Asks a node for all partitions of its cluster. */
import { reviveError } from '../../base/serialised-error.js';
import { completeAnswers, emptyPartitionCoverage, recordOutcome } from '../api/fan-out.js';
import type { PartitionStep } from '../api/partitions-page.js';
import type { AnswerOf, DaemonClient, ControlRequest } from '../operations.js';
import { PartitionAnswers } from '../partition-answers.js';

/** Returns the answer of a partition. @throws OperatingError the partition's error */
export function unwrapPartitionAnswer({ answer, error }: PartitionStep): unknown {
  if (error !== undefined) throw reviveError(error);
  return answer;
}

/**
 * Sends a request to all partitions, and returns their answers. The operation must have no steps.
 * @throws OperatingError unless all partitions answer
 */
export async function allAnswers<R extends ControlRequest>(
  node: DaemonClient,
  request: R,
): Promise<AnswerOf<R['verb']>[]> {
  const coverage = emptyPartitionCoverage<unknown>();
  for await (const { first, last } of new PartitionAnswers(node, request)) {
    await recordOutcome(coverage, first.partition, last().then(unwrapPartitionAnswer));
  }
  return completeAnswers(coverage) as AnswerOf<R['verb']>[];
}
