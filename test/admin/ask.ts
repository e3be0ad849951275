/** Runs an operation without a daemon, and checks that the answer has the form that the table declares. */
import { must } from '../../src/base/assert.js';
import * as v from 'valibot';
import type { AuditCaller } from '../../src/admin/monitoring/audit/caller.js';
import type { OperationCall } from '../../src/admin/api/operation.js';
import { operations, type ControlRequest, type AnswerOf } from '../../src/admin/operations.js';
import type { OperationContext } from '../../src/admin/api/operation-context.js';
import { systemClock } from '../../src/base/async/clock.js';
import { checkNewDisk } from '../../src/admin/disks/new-disk.js';
import type { Pool } from '../../src/pool/pool.js';

/** Returns the call that a daemon would make of a request. */
export function callOf(
  request: object,
  caller?: AuditCaller,
  connection = new AbortController().signal,
): OperationCall {
  return { ...operations.parse(request), caller, connection };
}

/** @param parts those that the operation needs */
export async function askHost<R extends ControlRequest>(
  parts: Partial<OperationContext>,
  request: R,
): Promise<AnswerOf<R['verb']>> {
  const call = callOf(request);
  const operation = must(call.operation.on === 'pool' ? call.operation : undefined, 'the operation needs no daemon');
  const answer = await operation.run(
    { clock: systemClock, server: null, checkNewDisk, ...parts } as OperationContext,
    call.request,
    call,
  );
  v.parse(operation.answer, answer);
  return answer as AnswerOf<R['verb']>;
}

export function ask<R extends ControlRequest>(
  pool: Pool,
  request: R,
  parts: Partial<OperationContext> = {},
): Promise<AnswerOf<R['verb']>> {
  return askHost({ pool, store: pool.namespace.objects, ...parts }, request);
}
