/**
 * Records control requests as `control-rules.ts` decides. A request is answered only after its line is durable. An action of many steps gets
 * two lines: one after its first step, and one when it has ended or its connection has closed.
 */
import { asOperatingError } from '../../base/errors.js';
import type { Caller } from '../../monitoring/audit/caller.js';
import type { ControlRequest } from '../control-protocol.js';
import type { Action, AdminLog } from '../../monitoring/audit/admin-log.js';
import { ruleOf, STEP, type Rule } from '../control-rules.js';
import { isStoreAddress } from '../../disk/identity/disk-opener.js';
import { isValidStoreAddress } from '../../disk/s3/address.js';

type Fields = Readonly<Record<string, unknown>>;

interface Running {
  readonly action: Action;
  readonly rule: Rule;
  /** An error's message may quote the request, so it is recorded only if every text of the request is. */
  readonly showsMessage: boolean;
}

export class ControlAudit {
  /** The action of each connection that waits for its next step. */
  readonly #unfinished = new WeakMap<AbortSignal, Running>();

  /** @param owner stands for a command of an earlier version, which does not introduce itself; only that user can connect */
  constructor(
    private readonly log: AdminLog,
    private readonly owner: Caller,
  ) {}

  /** Runs `handle`, records the outcome, and passes it on. */
  async run(
    request: ControlRequest,
    connection: AbortSignal,
    caller: Caller | undefined,
    handle: () => Promise<unknown>,
  ): Promise<unknown> {
    const rule = ruleOf(request);
    const running = rule === STEP ? this.#take(connection) : rule && this.#begin(request, rule, caller ?? this.owner);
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
    const fields = (answer ?? {}) as Fields;
    for (const name of running.rule.answer ?? []) {
      const [value, before] = [fields[name], action.details[detailName(action.operation, name)]];
      // The counts of the steps add up.
      const total = rule === STEP && typeof value === 'number' && typeof before === 'number' ? value + before : value;
      action.details[detailName(action.operation, name)] = total ?? before;
    }
    if (running.rule.hasSteps !== true || !hasNextStep(fields)) await this.log.record(action, 'ok');
    else await this.#awaitStep(connection, running, rule !== STEP);
    return answer;
  }

  #begin(request: ControlRequest, rule: Rule, caller: Caller): Running {
    const { verb, ...fields }: Fields & Pick<ControlRequest, 'verb'> = request;
    const details = Object.fromEntries(rule.fields.map((name) => [detailName(verb, name), detailValue(name, fields[name])]));
    const showsMessage = Object.entries(fields).every(([name, value]) => rule.fields.includes(name) || !holdsText(value));
    return { action: this.log.begin(caller, rule.operation?.(request) ?? verb, { path: caller.path, ...details }), rule, showsMessage };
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

/** A disk is named by its number, id or path. Numbers are never strings in JSON output. */
function detailValue(field: string, value: unknown): unknown {
  // An address that is refused may contain credentials.
  if (field === 'directory' && typeof value === 'string' && isStoreAddress(value) && !isValidStoreAddress(value))
    return 'an invalid address';
  return field === 'disk' && typeof value === 'string' && /^\d{1,9}$/.test(value) ? Number(value) : value;
}

function detailName(verb: string, field: string): string {
  return field === 'name' ? verb.replace(/-.*/, '') : field;
}

function holdsText(value: unknown): boolean {
  return (typeof value === 'string' && value !== '') || (typeof value === 'object' && value !== null);
}

function hasNextStep({ done, cursor }: Fields): boolean {
  return done === false || (Array.isArray(cursor) && cursor.length > 0);
}
