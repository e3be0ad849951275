/**
 * Records requests in the audit log, as their operations declare. A request is answered only after its line is durable.
 * An action of many steps gets two lines: one after its first step, and one when it has ended or its connection has
 * closed.
 */
import { isDeepStrictEqual } from 'node:util';
import { asOperatingError } from '../../base/errors.js';
import { isStoreAddress } from '../../data/disk/identity/disk-opener.js';
import { isValidStoreAddress } from '../../data/disk/s3/address.js';
import type { AdminAction, AdminLog } from '../monitoring/audit/admin-log.js';
import { ownCaller, TOKEN_USER } from '../monitoring/audit/caller.js';
import { asFields } from '../monitoring/audit/filter.js';
import { type OperationCall, isChange } from './operation.js';

interface Running {
  readonly action: AdminAction;
  /** The fields of the answers that are recorded. */
  readonly answer: readonly string[];
  /** An error's message may quote the request, so it is recorded only if every text of the request is. */
  readonly showsMessage: boolean;
  /** The request that continues the action. Any other gets a line of its own, or it could hide behind this one. */
  next?: unknown;
}

export class ControlAudit {
  /** The action of each connection that waits for its next step. */
  readonly #unfinished = new WeakMap<AbortSignal, Running>();

  constructor(private readonly log: AdminLog) {}

  /** Runs `handle`, records the outcome, and passes it on. */
  async run(call: OperationCall, handle: () => unknown): Promise<unknown> {
    const { operation, request, connection } = call;
    const continued = isSame(this.#unfinished.get(connection)?.next, request) ? this.#take(connection) : undefined;
    const running = continued ?? this.#begin(call);
    if (running === undefined) return handle();

    const { action, showsMessage } = running;
    let answer: unknown;
    try {
      answer = await handle();
    } catch (thrown) {
      const { code, message } = asOperatingError(thrown);
      await this.log.record(action, { code, message: showsMessage ? message : undefined });
      throw thrown;
    }

    for (const name of running.answer) {
      const value = asFields(answer)[name];
      const before = action.details[detailName(action.operation, name)];
      // The counts of the steps add up.
      const total = continued && typeof value === 'number' && typeof before === 'number' ? value + before : value;
      action.details[detailName(action.operation, name)] = total ?? before;
    }

    const next = operation.steps?.next(answer, request);
    running.next = next && { ...next, verb: operation.steps?.verb };
    if (next === undefined) await this.log.record(action, 'ok');
    else await this.#awaitStep(connection, running, continued === undefined);
    return answer;
  }

  #begin(call: OperationCall): Running | undefined {
    const { verb, on_host: host, ...fields } = call.request;
    const { fields: named = [], answer = [], as, when } = call.operation.audit ?? {};
    const isRecorded = when?.(fields) ?? isChange(call);
    if (!isRecorded) return undefined;

    // A program on the socket need not introduce itself. Only the daemon's own user can connect.
    const caller = call.caller ?? { uid: ownCaller().uid, user: ownCaller().user };
    const details: Record<string, unknown> = { path: caller.path, on_host: host };
    for (const name of named) {
      if (fields[name] !== undefined) details[detailName(verb, name)] = detailValue(name, fields[name]);
    }

    const showsMessage = Object.entries(fields).every(([name, value]) => named.includes(name) || !holdsText(value));
    // Even a read-only token could repeat such a request without end.
    const isRequest =
      caller.user?.startsWith(TOKEN_USER) === true && !isChange(call) && call.operation.discloses !== true;
    const action = this.log.begin(caller, as?.(fields) ?? verb, details);
    return { action: { ...action, isRequest }, answer, showsMessage };
  }

  #take(connection: AbortSignal): Running | undefined {
    const running = this.#unfinished.get(connection);
    this.#unfinished.delete(connection);
    return running;
  }

  async #awaitStep(connection: AbortSignal, running: Running, first: boolean): Promise<void> {
    const abort = (): void => {
      const left = this.#take(connection);
      if (left !== undefined) void this.log.record(left.action, 'aborted');
    };
    if (first) {
      abort();
      await this.log.record(running.action, 'started');
      connection.addEventListener('abort', abort);
    }
    this.#unfinished.set(connection, running);
    if (connection.aborted) abort();
  }
}

/**
 * A field that is undefined does not survive JSON. The verbs are compared first, because the bytes of a stream are
 * costly to encode.
 */
function isSame(expected: unknown, request: object): boolean {
  if (asFields(expected).verb !== asFields(request).verb) return false;
  return isDeepStrictEqual(JSON.parse(JSON.stringify(expected)), JSON.parse(JSON.stringify(request)));
}

/** A disk is named by its number, id or path. Numbers are never strings in JSON output. */
function detailValue(field: string, value: unknown): unknown {
  // An address that is refused may contain credentials.
  if (field === 'directory' && typeof value === 'string' && isStoreAddress(value) && !isValidStoreAddress(value)) {
    return 'an invalid address';
  }
  return field === 'disk' && typeof value === 'string' && /^\d{1,9}$/.test(value) ? Number(value) : value;
}

function detailName(verb: string, field: string): string {
  return field === 'name' ? verb.replace(/-.*/, '') : field;
}

function holdsText(value: unknown): boolean {
  return (typeof value === 'string' && value !== '') || (typeof value === 'object' && value !== null);
}
