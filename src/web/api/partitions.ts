/** Sends a request to all partitions of a cluster, as a command with the cluster's name does. */
import type { PartitionStep } from '../../admin/api/partitions-page.js';
import type { AnswerOf, ControlRequest } from '../../admin/operations.js';
import { PartitionAnswers } from '../../admin/partition-answers.js';
import { SUBCODES } from '../../base/subcodes.js';
import { ApiError, control, type Control, hasSeveralPartitions, withTaskConnection } from './client.js';

function answerIn({ answer, error }: PartitionStep): unknown {
  if (error !== undefined) throw new ApiError(error.code, error.message, 500, error.hint, error.subcode);
  return answer;
}

/**
 * Runs `work`, which sends `request` and takes its steps, for the answer of each partition. Any other pool has one.
 * @throws Error that names the partitions that have failed, once all have answered
 */
export async function inAllPartitions<T>(
  request: ControlRequest,
  work: (control: Control, partition?: number) => Promise<T>,
): Promise<T[]> {
  if (!(await hasSeveralPartitions())) return [await withTaskConnection(work)];
  const results = new Map<number, T>();
  const failures = new Map<number, string>();
  let absence: ApiError | undefined;
  const gaps = await withTaskConnection(async (node) => {
    const answers = new PartitionAnswers({ request: node }, request);
    for await (const {
      first: { partition },
      take,
      last,
    } of answers) {
      const own = async (sent: ControlRequest): Promise<unknown> => answerIn(await (take(sent) ?? last()));
      failures.delete(partition);
      try {
        results.set(partition, await work(own as Control, partition));
      } catch (error) {
        if (error instanceof ApiError && error.subcode === SUBCODES.notHere) {
          absence = error;
        } else {
          failures.set(partition, `Partition ${partition}: ${error instanceof Error ? error.message : String(error)}`);
        }
      }
    }
    return answers.gaps;
  });
  const flaws = [...failures.values(), ...gaps].map((text) => text.replace(/\.$/, ''));
  if (flaws.length > 0) throw new Error(`It is incomplete. ${flaws.join('. ')}.`);
  if (results.size === 0 && absence !== undefined) throw absence;
  return [...results.values()];
}

/** Sends a request to all partitions, and resolves with the first answer. The operation must have no steps. */
export async function controlAll<R extends ControlRequest>(request: R): Promise<AnswerOf<R['verb']>> {
  if (!(await hasSeveralPartitions())) return control(request);
  const [first] = await inAllPartitions(request, (own) => own(request));
  return first as AnswerOf<R['verb']>;
}
