/** Finds the operation that a message names, and validates the message. */
import * as v from 'valibot';
import { assert } from '../../base/assert.js';
import { describeIssue } from '../../base/data/schemas.js';
import { OperatingError, refuse } from '../../base/errors.js';
import { abridged } from '../../base/printable.js';
import { asFields } from '../monitoring/audit/filter.js';
import type { AdminOperation, ParsedRequest } from './operation.js';
import { listReachFields } from './reach.js';

/** The parts of a declaration that the table needs. */
export type TableOperation = Pick<AdminOperation, 'name' | 'request' | 'route' | 'onStore'>;

export class OperationTable<Op extends TableOperation = AdminOperation> {
  readonly #byName: ReadonlyMap<unknown, Op>;

  constructor(readonly all: readonly Op[]) {
    this.#byName = new Map(all.map((operation) => [operation.name, operation]));
    assert(this.#byName.size === all.length, 'each operation has a name of its own');
  }

  get(name: unknown): Op | undefined {
    return this.#byName.get(name);
  }

  /**
   * Validates a request, and fills in the defaults.
   * @throws OperatingError EINVAL
   */
  parse(message: unknown): ParsedRequest<Op> {
    const { verb, ...fields } = asFields(message);
    const operation =
      this.get(verb) ?? refuse('EINVAL', 'the request is not valid at "verb": there is no such operation');
    const schema = v.strictObject({ ...operation.request, ...listReachFields(operation) });
    const { success, output, issues } = v.safeParse(schema, fields);
    if (success) return { operation, request: { verb: operation.name, ...output } };
    const field = abridged(v.getDotPath(issues[0]) ?? '');
    const brief = abridged(describeIssue(issues[0]));
    throw new OperatingError('EINVAL', abridged(`the request is not valid at "${field}": ${brief}`), { field, brief });
  }
}
