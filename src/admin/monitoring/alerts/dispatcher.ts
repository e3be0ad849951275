/**
 * Delivers the events of the history to the receivers. The history is the queue: each receiver has a position in it,
 * which advances when the receiver has accepted an event. Receivers work independently, and each gets its events in
 * order.
 *
 * An event is sent again only if the process ends between the receiver's acceptance and the saving of the position.
 */
import type { Clock } from '../../../base/async/clock.js';
import { retryOnShortage } from '../../../base/async/descriptors.js';
import { asOperatingError, type OperatingError } from '../../../base/errors.js';
import { DAY_SECONDS } from '../../../base/limits.js';
import type { Log } from '../../../base/log.js';
import { backoffMs } from '../../../base/tasks/backoff.js';
import type { Folders, PoolIdentity } from '../../../pool/config/folders.js';
import type { DeliveryReport, EventReport } from '../api/event-report.js';
import { isAtLeast, type EventState, type EventStore } from '../events/event-store.js';
import { BACKOFF } from './limits.js';
import { readReceivers, shownTarget, type AlertReceiver } from './receivers.js';
import { sendAlert } from './send.js';

/**
 * An event that is this old is dropped at its next failure, so that it cannot block the later ones for ever. It spans a
 * weekend.
 */
const GIVE_UP_SECONDS = 3 * DAY_SECONDS;
/** The status mentions a receiver after this many failures in a row. */
const FAILURES_SHOWN_MIN = 3;

type Delivery = EventState['deliveries'][string];

const SHARED_KEY = 'cluster-';

/** The id alone could recur after the file of receivers was removed. */
const keyOf = ({ id, addedAt, shared }: AlertReceiver): string => `${shared ? SHARED_KEY : ''}${id}-${addedAt}`;
const nameOf = ({ id, shared }: AlertReceiver): string => `receiver ${id}${shared ? ' of the cluster' : ''}`;
const wants = ({ level }: AlertReceiver, { severity, resolves }: EventReport): boolean =>
  isAtLeast(resolves?.severity ?? severity, level);

/** Returns how far a receiver has got. A new one starts after the events from before its time. */
function deliveryOf(state: EventState, receiver: AlertReceiver): Delivery {
  const start = (): number => state.events.findLast(({ time }) => time < receiver.addedAt)?.id ?? 0;
  return (
    state.deliveries[keyOf(receiver)] ?? { after: start(), failures: 0, error: null, deliveredAt: null, dropped: 0 }
  );
}

/** Returns the events that wait for a receiver. The end of a trouble goes to those who were told of it. */
export function listPendingEvents(state: EventState, receiver: AlertReceiver): EventReport[] {
  const { after } = deliveryOf(state, receiver);
  return state.events.filter((event) => event.id > after && wants(receiver, event));
}

export function deliveryReport(state: EventState, receiver: AlertReceiver): DeliveryReport {
  const { failures, error, deliveredAt, dropped } = deliveryOf(state, receiver);
  return { pending: listPendingEvents(state, receiver).length, failures, error, delivered_at: deliveredAt, dropped };
}

/** Records the outcome of a test. While events wait for the receiver, their deliveries say whether it fails. */
export function recordTest(state: EventState, receiver: AlertReceiver, error: string | null, nowSeconds: number): void {
  const delivery = deliveryOf(state, receiver);
  state.deliveries[keyOf(receiver)] = delivery;
  if (error === null) delivery.deliveredAt = nowSeconds;
  if (listPendingEvents(state, receiver).length === 0) {
    Object.assign(delivery, { failures: error === null ? 0 : 1, error });
  }
}

/** Returns a sentence for the status about each receiver that keeps failing. */
export function failureNotes(state: EventState, receivers: readonly AlertReceiver[]): string[] {
  return receivers.flatMap((receiver) => {
    const { failures, error } = deliveryOf(state, receiver);
    return failures < FAILURES_SHOWN_MIN
      ? []
      : [`Alerts do not reach ${nameOf(receiver)} (${shownTarget(receiver)}): ${error}.`];
  });
}

export interface DispatcherOptions {
  readonly folders: Folders;
  readonly pool: PoolIdentity;
  readonly store: EventStore;
  readonly clock: Pick<Clock, 'now' | 'monotonicMs' | 'sleep'>;
  readonly log: Log;
  /**
   * Returns the receivers of the pool's cluster. Without it, their positions are left as they are.
   * @throws OperatingError
   */
  readonly shared?: (() => readonly AlertReceiver[]) | undefined;
}

export class AlertDispatcher {
  /** The receivers as they were last read. They stay in use if their file becomes unreadable. */
  receivers: readonly AlertReceiver[] = [];
  failure: OperatingError | undefined;
  readonly #options: DispatcherOptions;
  readonly #working = new Map<string, { readonly ended: Promise<void>; readonly abort: AbortController }>();
  /** When each receiver that has failed is tried again. A new process tries at once. */
  readonly #retryAtMs = new Map<string, number>();
  #stopped = false;

  constructor(options: DispatcherOptions) {
    this.#options = options;
  }

  /** The monotonic time of the next retry. */
  get dueMs(): number {
    return Math.min(...this.#retryAtMs.values());
  }

  /** Reads the receivers, and starts the deliveries that are due. It does not wait for them. */
  async dispatch(): Promise<void> {
    const { store, clock, shared } = this.#options;
    await this.#readReceivers();
    if (this.#stopped) return;
    const { state } = store;
    const isUnknown = (key: string): boolean =>
      this.failure !== undefined || (shared === undefined && key.startsWith(SHARED_KEY));
    state.deliveries = Object.fromEntries([
      ...Object.entries(state.deliveries).filter(([key]) => isUnknown(key)),
      ...this.receivers.map((each) => [keyOf(each), deliveryOf(state, each)] as const),
    ]);
    for (const [key, atMs] of this.#retryAtMs) {
      if (atMs <= clock.monotonicMs() || !(key in state.deliveries)) this.#retryAtMs.delete(key);
    }
    for (const [key, { abort }] of this.#working) {
      if (!(key in state.deliveries)) abort.abort();
    }
    for (const receiver of this.receivers) {
      const key = keyOf(receiver);
      if (this.#working.has(key) || this.#retryAtMs.has(key) || listPendingEvents(state, receiver).length === 0) {
        continue;
      }
      const abort = new AbortController();
      this.#working.set(key, {
        abort,
        ended: this.#deliver(receiver, abort.signal).finally(() => this.#working.delete(key)),
      });
    }
  }

  /** A list that cannot be read must not silence the other. */
  async #readReceivers(): Promise<void> {
    const { folders, pool, clock, log, shared } = this.#options;
    let failure: OperatingError | undefined;
    const read = async (
      isShared: true | undefined,
      list: () => Promise<readonly AlertReceiver[]>,
    ): Promise<readonly AlertReceiver[]> => {
      try {
        return await retryOnShortage(clock, list);
      } catch (thrown) {
        failure = asOperatingError(thrown);
        if (this.failure === undefined) {
          log('warn', `the alert receivers cannot be read: ${failure.message}`, { path: failure.path });
        }
        return this.receivers.filter((each) => each.shared === isShared);
      }
    };
    this.receivers = [
      ...(await read(undefined, () => readReceivers(folders, pool.name))),
      ...(await read(true, async () => shared?.() ?? [])),
    ];
    this.failure = failure;
  }

  /** Tells whether a receiver of this node takes an event to the same place as one of the cluster would. */
  #isDuplicate({ shared, target }: AlertReceiver, event: EventReport): boolean {
    return (
      shared === true &&
      this.receivers.some(
        (own) => !own.shared && own.target === target && event.time >= own.addedAt && wants(own, event),
      )
    );
  }

  /** Sends a receiver its events, until none is left or one fails. */
  async #deliver(receiver: AlertReceiver, signal: AbortSignal): Promise<void> {
    const { pool, store, clock, log } = this.#options;
    const delivery = deliveryOf(store.state, receiver);
    for (;;) {
      // An event is stored before it is sent, or a crash could give its id to another one.
      const [event] = listPendingEvents(store.state, receiver);
      if (event === undefined) return;
      if (this.#isDuplicate(receiver, event)) {
        delivery.after = event.id;
        await store.save();
        continue;
      }
      await store.save();
      const error = await sendAlert(receiver, pool, event, signal);
      if (error !== null && signal.aborted) return;
      const now = clock.now().seconds;
      if (error === null) {
        Object.assign(delivery, { after: event.id, failures: 0, error, deliveredAt: now });
      } else {
        if (delivery.failures === 0) log('warn', `alert ${nameOf(receiver)} failed and will be tried again: ${error}`);
        Object.assign(delivery, { failures: delivery.failures + 1, error });
        // A clock that was corrected makes a new event look old, so the attempts must have lasted that long too.
        if (Math.min(now - event.time, (delivery.failures * BACKOFF.maxMs) / 1000) > GIVE_UP_SECONDS) {
          Object.assign(delivery, { after: event.id, dropped: delivery.dropped + 1 });
        }
      }
      await store.save();
      if (error !== null) {
        this.#retryAtMs.set(keyOf(receiver), clock.monotonicMs() + backoffMs(BACKOFF, delivery.failures));
      }
      if (error !== null || signal.aborted) return;
    }
  }

  /** Resolves when the deliveries in progress have ended. */
  async idle(): Promise<void> {
    await Promise.all([...this.#working.values()].map(({ ended }) => ended));
  }

  /** Aborts the deliveries in progress. Their events stay pending. */
  stop(): Promise<void> {
    this.#stopped = true;
    for (const { abort } of this.#working.values()) abort.abort();
    return this.idle();
  }
}
