/**
 * Applies a change of a definition, such as a setting, a class or a backup, to every partition. Partition 0 comes
 * first, because a new partition copies its definitions from there. A command that has failed in some partitions can be
 * repeated.
 */
import { completeAnswers, fanOut, meaningFailure, meaningNotHere, numbersBelow } from '../../../admin/api/fan-out.js';
import type { AnyRequest, DefinitionRoute, RequestFields, Partitions } from '../../../admin/api/operation.js';

/** Sends a request that changes a definition to every partition, and returns the combined answer. */
export async function defineEverywhere(
  route: DefinitionRoute<RequestFields, unknown>,
  given: AnyRequest,
  { count, ask }: Partitions,
): Promise<unknown> {
  let request: AnyRequest = { ...given, partitions: 'all' };
  const define = async (partition: number): Promise<unknown> => {
    const asking = ask(partition, request);
    const answer = await asking.catch(route.definition === 'existing' ? meaningNotHere : meaningFailure);
    if (partition === 0) request = { ...request, ...route.others?.(answer) };
    return answer;
  };
  const partitions = (): number[] => numbersBelow(count());
  const coverage = await fanOut({ partitions, order: 'in-turn', stopsAt: (partition) => partition === 0 }, define);
  const option = route.repeatsWith === undefined ? '' : `, with ${route.repeatsWith}`;
  const answers = completeAnswers(coverage, `Repeat it for the others${option}.`);
  return route.merge === undefined ? answers[0] : route.merge(answers, request);
}
