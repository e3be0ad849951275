/** Gives the fields of a `--json` document their snake_case names. */
import { snakeCase } from '../../../base/values/snake-case.js';

/**
 * The field whose keys are not converted. It holds a document in the JSON of the AWS CLI, which a user can edit and
 * pass back.
 */
const VERBATIM_FIELD = 'website';

/** Returns a copy of `value` with snake_case field names at every depth. */
export function withSnakeCase(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(withSnakeCase);
  if (typeof value !== 'object' || value === null) return value;
  const fields = Object.entries(value as Record<string, unknown>);
  return Object.fromEntries(
    fields.map(([name, each]) => [snakeCase(name), name === VERBATIM_FIELD ? each : withSnakeCase(each)]),
  );
}
