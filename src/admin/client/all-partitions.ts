/** Asks a node for all partitions of its cluster. */
import { reviveError } from '../../base/serialised-error.js';
import { completeAnswers, emptyPartitionCoverage, recordOutcome } from '../api/fan-out.js';
import type { PartitionStep } from '../api/partitions-page.js';
import type { AnswerOf, DaemonClient, ControlRequest } from '../operations.js';
import { PartitionAnswers } from '../partition-answers.js';

/** @throws OperatingError the partition's error */
export function unwrapPartitionAnswer({ answer, error }: PartitionStep): unknown {
  if (error !== undefined) throw reviveError(error);
  return answer;
}

/** For an operation without steps. @throws OperatingError unless all partitions answer */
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
