/**
 * Records administrative actions. The daemon and the commands that need no daemon both use it, and append to the same
 * files.
 */
import { Buffer } from 'node:buffer';
import { within } from '../../../base/async/waiting.js';
import { limitWait, systemRandom, type Clock } from '../../../base/async/clock.js';
import type { MessageCipher } from '../../../base/crypto/message-cipher.js';
import { randomIdText } from '../../../base/data/ids.js';
import type { OperatingError } from '../../../base/errors.js';
import { KiB, MiB } from '../../../base/limits.js';
import { printableJson } from '../../../base/printable.js';
import { snakeCase } from '../../../base/values/snake-case.js';
import type { AuditCaller } from './caller.js';
import { FileWriter } from './file-writer.js';
import { DETAIL_BYTES_MAX, NAME_LENGTH_MAX, TEXT_LENGTH_MAX } from './limits.js';
import { LineQueue } from './line-queue.js';
import { bounded, lineText, timeText, type AuditResult } from './line.js';

/** The longest text among the details of an action. It holds a policy. */
const DETAIL_LENGTH_MAX = 20 * KiB;
/** The budget for administrative actions: about 100,000 of them. */
const ADMIN_BYTES = 32 * MiB;
/** A command, or the daemon's exit, waits this long for a system disk that does not answer. */
const SYNC_WAIT_MS = 20_000;
/** The limits on depth and items bound the work on a request's details, which may be nested to any depth. */
const DEPTH_MAX = 8;
const ITEMS_MAX = 256;

/** An administrative action that has begun, and that the audit log will record. */
export interface AdminAction {
  readonly id: string;
  readonly startedMs: number;
  readonly caller: AuditCaller;
  readonly operation: string;
  /** The caller makes sure that these hold no secret. */
  readonly details: Record<string, unknown>;
  /** True if the action is recorded among the requests, so that its caller cannot displace administrative lines. */
  readonly isRequest?: boolean;
}

/** What the audit log records of an error. */
export interface AuditedFailure {
  readonly code: string;
  readonly message?: string | undefined;
}

/** Gives an action its id. Nothing is written yet. */
export function beginAdminAction(
  clock: Clock,
  caller: AuditCaller,
  operation: string,
  details: Readonly<Record<string, unknown>>,
): AdminAction {
  const id = randomIdText(systemRandom, 8);
  return { id, startedMs: clock.monotonicMs(), caller, operation, details: { ...details } };
}

function resultOfOutcome(outcome: AuditResult | AuditedFailure): AuditResult {
  if (typeof outcome === 'string') return outcome;
  return ['EPERM', 'EACCES'].includes(outcome.code) ? 'denied' : 'failed';
}

export class AdminLog {
  readonly queue: LineQueue;
  /** Takes the line of an action that counts as a request. */
  addRequest: (text: string) => void = (text) => this.queue.add(text);

  /** @param failed is called when writes begin to fail */
  constructor(
    folder: string,
    private readonly clock: Clock,
    failed: (failure: OperatingError) => void,
    cipher?: MessageCipher,
  ) {
    const limits = { budgetBytes: ADMIN_BYTES, spareBytes: 0 };
    this.queue = new LineQueue({
      kind: 'admin',
      writer: new FileWriter(folder, 'admin'),
      clock,
      cipher,
      limits: () => limits,
      failed,
    });
  }

  begin(caller: AuditCaller, operation: string, details: Readonly<Record<string, unknown>> = {}): AdminAction {
    return beginAdminAction(this.clock, caller, operation, details);
  }

  /** Resolves when the line is durable or dropped, or when the system disk has not answered in time. */
  record(
    { id, startedMs, caller, operation, details, isRequest = false }: AdminAction,
    outcome: AuditResult | AuditedFailure,
  ): Promise<void> {
    const failure = typeof outcome === 'string' ? undefined : outcome;
    const text = lineText({
      time: timeText(this.clock.now()),
      kind: isRequest ? 'authenticated' : 'admin',
      request_id: id,
      address: caller.address,
      user: bounded(caller.user, NAME_LENGTH_MAX),
      uid: caller.uid,
      sudo_user: bounded(caller.sudoUser, NAME_LENGTH_MAX),
      pid: caller.pid,
      operation,
      result: resultOfOutcome(outcome),
      error: failure?.code,
      reason: bounded(failure?.message, TEXT_LENGTH_MAX),
      duration_ms: Math.round(this.clock.monotonicMs() - startedMs),
      details: boundedDetails(details),
    });
    if (isRequest) this.addRequest(text);
    else this.queue.add(text);
    return flushInTime(this.clock, [this.queue]);
  }
}

/** Makes the queued lines durable, but waits only a limited time for that. */
export async function flushInTime(clock: Clock, queues: readonly LineQueue[]): Promise<void> {
  await within(clock, SYNC_WAIT_MS, Promise.all(queues.map((queue) => queue.flush())), limitWait);
}

/** A field that no longer fits into the line is replaced with a mark. */
function boundedDetails(details: Readonly<Record<string, unknown>>): unknown {
  let roomBytes = DETAIL_BYTES_MAX;
  const fields = Object.entries(plain(details, 0) as object).map(([name, value]: [string, unknown]) => {
    const bytes = Buffer.byteLength(printableJson(JSON.stringify(value)));
    if (bytes > roomBytes) return [name, '…'] as const;
    roomBytes -= bytes;
    return [name, value] as const;
  });
  return fields.length === 0 ? undefined : Object.fromEntries(fields);
}

/** Returns a copy of limited size, with snake_case field names. */
function plain(value: unknown, depth: number): unknown {
  if (typeof value === 'string') return bounded(value, DETAIL_LENGTH_MAX) ?? '';
  if (typeof value !== 'object' || value === null) return value;
  if (depth === DEPTH_MAX) return '…';
  if (Array.isArray(value)) {
    return value
      .slice(0, ITEMS_MAX + 1)
      .map((each: unknown, place) => (place < ITEMS_MAX ? plain(each, depth + 1) : '…'));
  }
  const fields = Object.entries(value).filter(([, each]) => each !== undefined);
  return Object.fromEntries(
    fields.slice(0, ITEMS_MAX).map(([name, each]) => [snakeCase(name), plain(each, depth + 1)]),
  );
}
