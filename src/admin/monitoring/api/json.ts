/** Gives the fields of a `--json` document their snake_case names. */
import { snakeCase } from '../../../base/values/snake-case.js';

/**
 * The camelCase fields that earlier releases printed in the history and the results of jobs. Programs may read them, so
 * they stay beside their snake_case twins. Never add a name here.
 */
export const RELEASED_JOB_FIELDS: ReadonlySet<string> = new Set([
  'startedAt',
  'finishedAt',
  'doneBytes',
  'doneItems',
  'badRecords',
  'missingRecords',
  'strayBytes',
  'unreferencedRecords',
  'repairedRecords',
  'damagedRows',
  'skippedDisks',
  'endangeredBlobs',
  'outBlobs',
  'unreadableBlobs',
  'healedBlobs',
  'healedBytes',
  'countedAt',
  'emptyDisks',
  'movedShards',
  'movedBytes',
  'leftShards',
  'damagedBlobs',
]);

/**
 * The field whose keys are not converted. It holds a document in the JSON of the AWS CLI, which a user can edit and
 * pass back.
 */
const VERBATIM_FIELD = 'website';

/**
 * Returns a copy of `value` with snake_case field names at every depth. A field in `kept` also stays under its present
 * name.
 */
export function withSnakeCase(value: unknown, kept?: ReadonlySet<string>): unknown {
  if (Array.isArray(value)) return value.map((each) => withSnakeCase(each, kept));
  if (typeof value !== 'object' || value === null) return value;
  const fields = Object.entries(value as Record<string, unknown>).map(
    ([name, each]) => [name, name === VERBATIM_FIELD ? each : withSnakeCase(each, kept)] as const,
  );
  const renamed = fields.map(([name, each]) => [snakeCase(name), each] as const);
  return Object.fromEntries([...renamed, ...fields.filter(([name]) => kept?.has(name) === true)]);
}
