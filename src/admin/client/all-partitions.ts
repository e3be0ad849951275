/** Asks a node for all partitions of its cluster. */
import { must } from '../../base/assert.js';
import { systemClock } from '../../base/async/clock.js';
import { refuse } from '../../base/errors.js';
import type { ClusterNameScope } from '../../pool/config/cluster-settings.js';
import { reviveErrorMessage } from '../../pool/process/error-message.js';
import { completeAnswers, emptyPartitionCoverage, recordOutcome } from '../api/fan-out.js';
import type { AnyRequest, Partitions } from '../api/operation.js';
import type { PartitionStep } from '../api/partitions-page.js';
import { withoutReach } from '../api/reach.js';
import type { AnswerOf, DaemonClient, ControlRequest, Requester } from '../operations.js';
import { PartitionAnswers } from '../partition-answers.js';

/** @throws OperatingError the partition's error */
export function unwrapPartitionAnswer({ answer, error }: PartitionStep): unknown {
  if (error !== undefined) throw reviveErrorMessage(error);
  return answer;
}

/** What a node has said of its cluster. */
type ClusterScope = Pick<AnswerOf<'cluster-scope'>, 'partitions' | 'fans_out'> & {
  readonly scope: ClusterNameScope | 'unknown';
};

/**
 * Runs `work` with a client that takes `all_partitions`. A node of an earlier release does not, so this process then
 * runs the same tasks in its place.
 */
export async function withFanOut<T>(
  node: DaemonClient,
  { partitions: count, scope, fans_out: fansOut }: ClusterScope,
  connect: (partition: number) => Promise<DaemonClient>,
  work: (client: Pick<DaemonClient, 'request'>) => Promise<T>,
): Promise<T> {
  if (fansOut === true) return work(node);
  const { operations } = await import('../operations.js');
  const { PartitionTasks } = await import('../api/partition-tasks.js');
  const tasks = new PartitionTasks(systemClock, () => undefined);
  const closing = new AbortController();
  const origin = { connection: closing.signal, caller: undefined };
  const clients = new Map<number, DaemonClient>();
  const ask: Partitions['ask'] = async (partition, request) => {
    if (closing.signal.aborted) refuse('ECANCELED', 'the command has ended');
    const client = clients.get(partition) ?? (await connect(partition));
    clients.set(partition, client);
    return client.request(request as ControlRequest);
  };
  const request = (sent: AnyRequest): Promise<unknown> => {
    if (sent.verb === 'partitions-more') return tasks.more(closing.signal);
    const operation = must(operations.get(sent.verb), 'the request has an operation');
    const call = { ...origin, operation, request: withoutReach(sent) };
    return tasks.begin(call, () => ({ count: () => count, ask, hasOlderNodes: true, isScopeOne: scope === 'one' }));
  };
  try {
    return await work({ request: request as Requester });
  } finally {
    closing.abort();
    for (const client of clients.values()) client.close();
  }
}

/** For an operation without steps. @throws OperatingError unless all partitions answer */
export async function allAnswers<R extends ControlRequest>(
  node: DaemonClient,
  connect: (partition: number) => Promise<DaemonClient>,
  request: R,
): Promise<AnswerOf<R['verb']>[]> {
  const coverage = emptyPartitionCoverage<unknown>();
  const scope = await node.request({ verb: 'cluster-scope' });
  await withFanOut(node, scope, connect, async (client) => {
    for await (const { first, last } of new PartitionAnswers(client, request)) {
      await recordOutcome(coverage, first.partition, last().then(unwrapPartitionAnswer));
    }
  });
  return completeAnswers(coverage) as AnswerOf<R['verb']>[];
}
