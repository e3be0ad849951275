/**
 * Delivers the queue of one target. It holds a window of durable events, and sends those of different keys at the same
 * time. An event waits until the one before it with its key has arrived. A row is deleted once it and all before it
 * have arrived, so a crash only repeats events. Events that have failed are repeated one at a time, with growing
 * pauses. The others do not wait for them, because the target may refuse only those. The window bounds the first
 * attempts that a dead target gets.
 */
import type { Clock } from '../../base/async/clock.js';
import { asOperatingError } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import { backoffMs } from '../../base/tasks/backoff.js';
import type { Supervisor } from '../../base/tasks/supervisor.js';
import type { Task } from '../../base/tasks/task.js';
import type { IndexStore } from '../../metadata/index/api/index-store.js';
import type { EventRow } from '../../engine/namespace/api/outbox.js';
import type { TargetQueues } from '../../engine/objects/outbox/target-queues.js';
import { MESSAGE_CHARACTERS_MAX } from './limits.js';
import type { EventSender } from './sender.js';
import { ignoreUntilRetry } from '../../base/expected-errors.js';

/**
 * The events of a target that are in memory. One that keeps failing holds up the queue once this many have passed it.
 */
const WINDOW_EVENTS = 4096;
/** A queue with events is read this often, so that a busy one is read in batches. */
export const TICK_MS = 25;
/**
 * Delivered events are deleted this often. A crash repeats those of this time, and a power cut those of one more
 * second.
 */
export const TRIM_MS = 250;
/** An S3 request makes its event durable itself. The events of the mount wait this long, and then ask for a sync. */
const DURABLE_WAIT_MS = 200;
/** The pause after a failure begins with the first of these, and doubles up to the second. */
const RETRY_MS = 500;
export const RETRY_MS_MAX = 30_000;
/**
 * Each failed event is tried again within this many pauses. A dead target therefore gets at most 256 repeated requests
 * in one.
 */
const RETRY_ROUNDS = 16;
/** One step reads this many rows, which take about a millisecond. */
const READ_ROWS = 512;
const RETRY = { firstMs: RETRY_MS, maxMs: RETRY_MS_MAX };

export interface DeliveryOptions {
  readonly name: string;
  readonly queues: TargetQueues;
  readonly index: Pick<IndexStore, 'durable' | 'durablePosition' | 'headPosition'>;
  readonly tasks: Supervisor;
  readonly clock: Clock;
  readonly log: Log;
  /** The most calls of `EventSender.send` in progress. */
  readonly parallel: number;
  /** Connects to the target. It is called again after a failure. */
  readonly connect: () => Promise<EventSender>;
  /** Takes the next step of the target's scan. */
  readonly scan: () => Promise<void>;
  readonly onDelivered: (events: number) => void;
}

interface Entry {
  readonly number: number;
  readonly event: EventRow;
  isDone: boolean;
  /**
   * Set once sending the event has failed. It is then sent by itself, in case the target refuses only one event of a
   * batch.
   */
  hasFailed?: true;
  /** The next event of its key. */
  successor?: Entry;
}

const keyOf = ({ directory, key }: EventRow): string => `${directory}/${key}`;

export class TargetDelivery {
  /** The present failure of the delivery. It is set from a failure until a repetition succeeds. */
  failure: { readonly since: number; readonly message: string } | undefined;
  readonly #options: DeliveryOptions;
  readonly #task: Task;
  readonly #window: Entry[] = [];
  readonly #ready: Entry[] = [];
  /** The events that have failed in a request of their own. */
  readonly #refused: Entry[] = [];
  readonly #lastOfKey = new Map<string, Entry>();
  readonly #sending = new Set<Promise<void>>();
  #sender: EventSender | undefined;
  /** The number of the first row that is not in the window yet. */
  #unread = 0;
  #trimmedMs = -Infinity;
  #retry = { failures: 0, atMs: 0 };
  /** The repetitions in progress, and those that may still begin before the next pause. */
  #repeating = 0;
  #roundLeft = 0;

  constructor(options: DeliveryOptions) {
    this.#options = options;
    this.#task = options.tasks.add({
      name: `target/${options.name}`,
      what: `the delivery to the target "${options.name}"`,
      effect: 'sends',
      retry: RETRY,
      step: () =>
        this.#step().catch((thrown: unknown) => {
          this.#recordFailure(thrown);
          throw thrown;
        }),
      obstacle: () => this.failure?.message,
    });
    this.wake();
  }

  /** Tells the delivery that its queue has changed. */
  wake(): void {
    const waitMs = this.#retry.atMs - this.#options.clock.monotonicMs();
    this.#task.wake(waitMs > 0 ? Math.min(waitMs, TRIM_MS) : TICK_MS);
  }

  /** Abandons the requests in progress, and records what has arrived. What cannot be recorded is sent again. */
  async stop(): Promise<void> {
    await this.#task.stop();
    this.#sender?.close();
    await Promise.all(this.#sending);
    await this.#trim().catch(ignoreUntilRetry);
    this.#options.tasks.remove(this.#task);
  }

  async #step(): Promise<void> {
    const { clock, queues, name, connect, scan } = this.#options;
    if (queues.get(name)?.target.scan !== undefined) await scan();
    await this.#load();
    if (this.#ready.length > 0) this.#sender ??= await connect();
    this.#send();
    const isUrgent = this.#window.length > WINDOW_EVENTS / 2 || this.#lastOfKey.size === 0;
    if (isUrgent || clock.monotonicMs() - this.#trimmedMs >= TRIM_MS) await this.#trim();
    if (this.#lastOfKey.size === 0) this.#clearFailure();
    const queue = queues.get(name);
    if (queue !== undefined && (queue.first !== queue.next || queue.target.scan !== undefined)) this.wake();
  }

  async #load(): Promise<void> {
    const { queues, name, clock, index } = this.#options;
    const { first, next } = queues.get(name) ?? { first: 0, next: 0 };
    const position = index.headPosition;
    this.#unread = Math.max(this.#unread, first);
    if (this.#unread >= next || this.#window.length >= WINDOW_EVENTS) return;
    // An event that a power cut could undo must not leave the pool.
    const untilMs = clock.monotonicMs() + DURABLE_WAIT_MS;
    while (index.durablePosition < position && clock.monotonicMs() < untilMs) {
      if (this.#task.stopped) return;
      await clock.sleep(TICK_MS);
    }
    await index.durable(position);
    while (this.#unread < next && this.#window.length < WINDOW_EVENTS) {
      const rows = (await queues.read(name, this.#unread, READ_ROWS)).filter(({ number }) => number < next);
      this.#unread = rows.length < READ_ROWS ? next : (rows.at(-1)?.number ?? next) + 1;
      for (const { number, event } of rows) {
        if (event !== undefined) this.#add({ number, event, isDone: false });
      }
      const damaged = rows.filter(({ event }) => event === undefined);
      if (damaged.length > 0) await queues.change(name, (change) => damaged.forEach(() => change.drop(name)));
      if (this.#unread < next) await clock.yield();
    }
  }

  #add(entry: Entry): void {
    const key = keyOf(entry.event);
    const last = this.#lastOfKey.get(key);
    this.#window.push(entry);
    this.#lastOfKey.set(key, entry);
    if (last === undefined) this.#ready.push(entry);
    else last.successor = entry;
  }

  #nextRepetition(): Entry | undefined {
    const { failures, atMs } = this.#retry;
    if (failures > 0) {
      if (this.#repeating > 0) return undefined;
      if (this.#options.clock.monotonicMs() >= atMs) this.#roundLeft = Math.ceil(this.#refused.length / RETRY_ROUNDS);
      if (this.#roundLeft === 0) return undefined;
      this.#roundLeft--;
    }
    return this.#refused.shift();
  }

  #nextBatch(size: number): Entry[] {
    const failedAt = this.#ready.slice(0, size).findIndex(({ hasFailed }) => hasFailed);
    return this.#ready.splice(0, failedAt < 0 ? size : Math.max(1, failedAt));
  }

  #send(): void {
    const sender = this.#sender;
    if (sender === undefined || this.#task.stopped) return;
    while (this.#sending.size < this.#options.parallel) {
      const repeated = this.#nextRepetition();
      const entries = repeated === undefined ? this.#nextBatch(sender.batch) : [repeated];
      if (entries.length === 0) return;
      if (repeated !== undefined) this.#repeating++;
      const sent: Promise<void> = sender
        .send(entries.map(({ event }) => event))
        .then(
          () => {
            this.#markDelivered(entries);
            if (repeated !== undefined || this.#refused.length + this.#repeating === 0) this.#clearFailure();
          },
          (error: unknown) => {
            for (const entry of entries) {
              (entries.length > 1 ? this.#ready : this.#refused).push(Object.assign(entry, { hasFailed: true }));
            }
            this.#recordFailure(error);
          },
        )
        .then(() => {
          if (repeated !== undefined) this.#repeating--;
          this.#sending.delete(sent);
          this.#send();
        });
      this.#sending.add(sent);
    }
  }

  #markDelivered(entries: readonly Entry[]): void {
    for (const entry of entries) {
      entry.isDone = true;
      if (entry.successor === undefined) this.#lastOfKey.delete(keyOf(entry.event));
      else this.#ready.push(entry.successor);
    }
    this.#options.onDelivered(entries.length);
  }

  #clearFailure(): void {
    const { log, name } = this.#options;
    if (this.failure === undefined) return;
    log('info', 'a target takes changes again', { id: name });
    this.failure = undefined;
    this.#retry = { failures: 0, atMs: 0 };
    this.#roundLeft = 0;
  }

  #recordFailure(thrown: unknown): void {
    const { clock, log, name } = this.#options;
    const { code, message } = asOperatingError(thrown);
    if (this.#task.stopped) return;
    if (this.failure === undefined) log('warn', `the delivery to a target has failed: ${message}`, { id: name, code });
    this.failure = {
      since: this.failure?.since ?? clock.now().seconds,
      message: message.slice(0, MESSAGE_CHARACTERS_MAX),
    };
    // The requests that were in progress together count as one failure.
    if (clock.monotonicMs() < this.#retry.atMs) return;
    const failures = this.#retry.failures + 1;
    this.#retry = { failures, atMs: clock.monotonicMs() + backoffMs(RETRY, failures) };
  }

  async #trim(): Promise<void> {
    const { queues, name, clock } = this.#options;
    const waiting = this.#window.findIndex(({ isDone }) => !isDone);
    const end = this.#window[waiting]?.number ?? this.#unread;
    if (end <= (queues.get(name)?.first ?? end)) return;
    this.#window.splice(0, waiting < 0 ? Infinity : waiting);
    this.#trimmedMs = clock.monotonicMs();
    await queues.trim(name, end);
  }
}
