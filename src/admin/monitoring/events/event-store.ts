/**
 * The event history of a pool, with everything that must agree with it after a crash: the open troubles, and how far
 * each receiver of alerts has got. All of it is one file in the state directory, which is replaced atomically, so it
 * needs neither the disks nor a majority.
 *
 * Any process may read the file. Only the holder of the directory's lock writes it: the daemon, or the command that
 * reports its crash. The file is not encrypted, so no name from the pool may enter it (I13).
 */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import * as v from 'valibot';
import { systemClock } from '../../../base/async/clock.js';
import { retryOnShortage } from '../../../base/async/descriptors.js';
import { Mutex } from '../../../base/async/mutex.js';
import { integer } from '../../../base/data/schemas.js';
import { asOperatingError, crashOnBug, isErrno, OperatingError } from '../../../base/errors.js';
import type { Log } from '../../../base/log.js';
import { prepareFile } from '../../../base/owned-files.js';
import { printable } from '../../../base/printable.js';
import {
  replacePrivateFile,
  type Folders,
  type PoolIdentity,
  ensureStateFolder,
} from '../../../pool/config/folders.js';
import { openNativeDirectory, type NativeDirectory, LOCK_FILE } from '../../../data/disk/device/native-disk.js';
import { SEVERITIES, type EventReport, type EventSeverity } from '../api/event-report.js';
import { diskHardwareSchema } from '../api/status-report.js';
import { EVENTS_MAX } from './limits.js';
import { ignoreInCleanup } from '../../../base/expected-errors.js';

/**
 * The longest message of an event. This keeps a message within the 4096 bytes that ntfy accepts, and a page of events
 * within one control message.
 */
const MESSAGE_CHARACTERS_MAX = 1000;

const severity = v.picklist(SEVERITIES);
const count = integer(0);
/** Up to the year 9999. */
const time = integer(0, 253_402_300_799);
const text = v.nullable(v.string());
const word = v.pipe(v.string(), v.regex(/^[\w-]+$/));
const line = v.pipe(v.string(), v.transform(printable));
const about = { severity, message: line, disk: v.nullable(count) };

const stateSchema = v.object({
  version: v.literal(1),
  /** When the history began. */
  since: time,
  /** A daemon has started to serve the pool and has not stopped. */
  running: v.boolean(),
  health: word,
  scrubbedAt: v.nullable(time),
  events: v.array(
    v.object({
      id: count,
      time,
      kind: word,
      ...about,
      health: word,
      resolves: v.nullable(v.object({ id: count, severity })),
    }),
  ),
  /** The troubles that were reported and are not over. `kinds` lists the forms that each has taken. */
  troubles: v.record(v.string(), v.object({ id: count, kinds: v.array(word), amount: v.optional(count), ...about })),
  /** The latest start and end that were seen of each kind of job. */
  jobs: v.record(v.string(), v.object({ startedAt: time, finishedAt: time })),
  /** By disk id. `identity` tells whether the device is still the same one. */
  hardware: v.record(v.string(), v.object({ identity: v.string(), ...diskHardwareSchema.entries })),
  /** The daily use of the pool and of its backups' destinations (filling.ts). Earlier releases have not kept it. */
  use: v.optional(v.record(v.string(), v.array(v.object({ day: count, bytes: v.number() }))), () => ({})),
  /** By receiver. It has had all events up to the id `after`. */
  deliveries: v.record(
    v.string(),
    v.object({ after: count, failures: count, error: text, deliveredAt: v.nullable(time), dropped: count }),
  ),
});

/** The contents of the history's file: the events, the open troubles, and how far each receiver has got. */
export type EventState = v.InferOutput<typeof stateSchema>;

/** An event that has not been added to the history yet. */
export interface NewEvent {
  readonly kind: string;
  readonly severity: EventSeverity;
  readonly message: string;
  readonly disk?: number | null;
  /** The size of a trouble that can grow, such as a number of bad sectors. */
  readonly amount?: number;
}

export function eventFolder({ state }: Folders, { name, poolId }: PoolIdentity): string {
  return join(state, `${name}-${poolId.slice(0, 8)}.events`);
}

/** Matches the names of the files in the directory of the event history. */
export const EVENT_FILE_NAME = /^(state\.json(\.new)?|ostraka\.lock)$/;

export function eventFile(folders: Folders, pool: PoolIdentity): string {
  return join(eventFolder(folders, pool), 'state.json');
}

export function emptyState(since: number): EventState {
  const tables = { events: [], troubles: {}, jobs: {}, hardware: {}, use: {}, deliveries: {} };
  return { version: 1, since, running: false, health: 'unknown', scrubbedAt: null, ...tables };
}

/**
 * Reads the event history of a pool. Without a file, it is empty.
 * @throws OperatingError if the file exists and cannot be read
 */
export async function readEventState(folders: Folders, pool: PoolIdentity): Promise<EventState> {
  const path = eventFile(folders, pool);
  try {
    const parsed = v.safeParse(stateSchema, JSON.parse(await readFile(path, 'utf8')));
    if (parsed.success) return parsed.output;
  } catch (thrown) {
    const error = asOperatingError(thrown, { path });
    if (error.code === 'ENOENT') return emptyState(systemClock.now().seconds);
    if (!(thrown instanceof SyntaxError)) throw error;
  }
  throw new OperatingError('EBADMSG', 'the event history is damaged', {
    path,
    hint: 'The next daemon starts a new one.',
  });
}

export function lastEventId({ events }: EventState): number {
  return events.at(-1)?.id ?? 0;
}

/** Returns the events that follow the id `after`, or without it the newest ones. */
export function eventsAfter({ events }: EventState, after: number | undefined, limit: number): EventReport[] {
  return after === undefined ? events.slice(-limit) : events.filter(({ id }) => id > after).slice(0, limit);
}

export function isAtLeast(level: EventSeverity, least: EventSeverity): boolean {
  return SEVERITIES.indexOf(level) >= SEVERITIES.indexOf(least);
}

export function addEvent(
  state: EventState,
  time: number,
  event: NewEvent,
  resolves: EventReport['resolves'] = null,
): EventReport {
  const whole = printable(event.message);
  const message =
    whole.length > MESSAGE_CHARACTERS_MAX ? `${printable(whole.slice(0, MESSAGE_CHARACTERS_MAX))}…` : whole;
  const { kind, severity, disk = null } = event;
  const added = { id: lastEventId(state) + 1, time, kind, severity, message, health: state.health, disk, resolves };
  state.events = [...state.events.slice(1 - EVENTS_MAX), added];
  return added;
}

/**
 * Tells whether an event would repeat what was reported. Only a new form of a trouble, a higher severity or twice the
 * amount is news.
 */
export function isReported(state: EventState, key: string, { kind, severity, amount = 0 }: NewEvent): boolean {
  const open = state.troubles[key];
  if (amount >= 2 * (open?.amount ?? Infinity)) return false;
  return open !== undefined && isAtLeast(open.severity, severity) && (severity === 'info' || open.kinds.includes(kind));
}

/** Records the start of a trouble, unless it is reported already. */
export function openTrouble(state: EventState, time: number, key: string, event: NewEvent): void {
  if (isReported(state, key, event)) return;
  const open = state.troubles[key];
  const { id, kind, severity, message, disk } = addEvent(state, time, event);
  const worst = open !== undefined && isAtLeast(open.severity, severity) ? open.severity : severity;
  state.troubles[key] = {
    id,
    kinds: [...new Set([...(open?.kinds ?? []), kind])],
    severity: worst,
    message,
    disk,
    ...(event.amount && { amount: event.amount }),
  };
}

/** Records the end of a trouble, if it is open. */
export function closeTrouble(
  state: EventState,
  time: number,
  key: string,
  { kind, message }: Pick<NewEvent, 'kind' | 'message'>,
): void {
  const open = state.troubles[key];
  if (open === undefined) return;
  Reflect.deleteProperty(state.troubles, key);
  addEvent(state, time, { kind, severity: 'info', message, disk: open.disk }, { id: open.id, severity: open.severity });
}

export class EventStore {
  /**
   * Why the last save failed. The state in memory stays in use, because a full system disk must not silence the alerts.
   */
  failure: OperatingError | undefined;
  readonly #saving = new Mutex();
  #saved: string;
  #closed = false;

  private constructor(
    readonly state: EventState,
    private readonly folders: Folders,
    private readonly pool: PoolIdentity,
    private readonly lock: NativeDirectory | undefined,
    private readonly log: Log,
  ) {
    this.#saved = JSON.stringify(state);
  }

  /** Resolves with undefined if another process holds the lock. It never rejects. */
  static async open(folders: Folders, pool: PoolIdentity, log: Log): Promise<EventStore | undefined> {
    const folder = eventFolder(folders, pool);
    let lock: NativeDirectory | undefined;
    try {
      await ensureStateFolder(folder);
      await prepareFile(join(folder, LOCK_FILE));
      lock = await openNativeDirectory(folder);
      await lock.lock();
    } catch (error) {
      crashOnBug(error);
      await lock?.close().catch(ignoreInCleanup);
      lock = undefined;
      if (isErrno(error, 'EBUSY')) return undefined;
    }
    const state = await readEventState(folders, pool).catch((error: unknown) => {
      log('warn', `a new event history begins: ${asOperatingError(error).message}`);
      return emptyState(systemClock.now().seconds);
    });
    return new EventStore(state, folders, pool, lock, log);
  }

  /** Makes the state durable if it has changed. It never rejects. */
  save(): Promise<void> {
    return this.#saving.enqueue(async () => {
      const json = JSON.stringify(this.state);
      if (this.#closed || json === this.#saved) return;
      try {
        await ensureStateFolder(eventFolder(this.folders, this.pool));
        await retryOnShortage(systemClock, () => replacePrivateFile(eventFile(this.folders, this.pool), json));
        this.#saved = json;
        this.failure = undefined;
      } catch (thrown) {
        const error = asOperatingError(thrown);
        if (this.failure === undefined) {
          this.log('warn', `the event history cannot be saved: ${error.message}`, { code: error.code });
        }
        this.failure = error;
      }
    });
  }

  async close(): Promise<void> {
    await this.save();
    await this.#saving.enqueue(async () => {
      this.#closed = true;
    });
    await this.lock?.close().catch(ignoreInCleanup);
  }
}
