/**
 * Applies a change of a definition, such as a setting, a class or a backup, to every partition. Partition 0 comes
 * first, because a new partition copies its definitions from there. A command that has failed in some partitions can be
 * repeated.
 */
import type { AnyRequest, DefinitionRoute, Fields } from '../../../admin/api/operation.js';
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';

export interface Partitions {
  /** It grows when a partition is added. */
  readonly count: () => number;
  /** Asks one partition to answer by itself. */
  readonly ask: (partition: number, request: AnyRequest) => Promise<unknown>;
}

export async function defineEverywhere(
  route: DefinitionRoute<Fields, unknown>,
  given: AnyRequest,
  { count, ask }: Partitions,
): Promise<unknown> {
  const answers: unknown[] = [];
  const absent: OperatingError[] = [];
  const failed = new Map<number, OperatingError>();
  let request: AnyRequest = { ...given, partitions: 'all' };
  for (let partition = 0; partition < count(); partition++) {
    try {
      answers.push(await ask(partition, request));
      if (partition === 0) request = { ...request, ...route.others?.(answers[0]) };
    } catch (thrown) {
      const error = asOperatingError(thrown);
      if (route.definition === 'existing' && error.code === 'ENOENT') absent.push(error);
      else if (partition === 0) throw error;
      else failed.set(partition, error);
    }
  }

  const [firstFailure] = failed;
  if (firstFailure !== undefined) {
    const [partition, { code, message, hint }] = firstFailure;
    const more = failed.size > 1 ? ` and ${plural(failed.size - 1, 'more partition')}` : '';
    const option = route.repeatsWith === undefined ? '' : `, with ${route.repeatsWith}`;
    const advice = `It has succeeded in ${plural(answers.length, 'partition')}. Repeat it for the others${option}.`;
    throw new OperatingError(code, `the request has failed in partition ${partition}${more}: ${message}`, {
      hint: `${hint ?? ''} ${advice}`.trim(),
    });
  }
  if (answers.length === 0 && absent[0] !== undefined) throw absent[0];
  return route.merge === undefined ? answers[0] : route.merge(answers, request);
}
