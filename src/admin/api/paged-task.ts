/**
 * Long work whose results a command fetches page by page. The work waits while a page is ready, so neither side holds
 * more than that, and a slow reader slows the work down.
 */
import { ConditionVariable } from '../../base/async/waiting.js';
import type { Clock } from '../../base/async/clock.js';
import { asOperatingError, OperatingError, refuse } from '../../base/errors.js';
import { CONTROL_LINE_BYTES_MAX } from '../limits.js';

/** A page is full at this length of JSON. It leaves room for one more item, and for characters of several bytes. */
const PAGE_LENGTH = CONTROL_LINE_BYTES_MAX / 16;
/** The longest wait for a page to fill, and so the interval at which the command learns of progress. */
const PAGE_WAIT_MS = 200;

/** One page of a task's results, with the state of its work. */
export interface TaskPage<Item, State> {
  readonly items: readonly Item[];
  readonly state: State;
  /** True for the last page. */
  readonly done: boolean;
}

export class PagedTask<Item, State> {
  /** The work keeps this up to date. Each page carries its latest value. */
  state: State;
  /** Resolves when the work has ended, whatever its outcome. */
  readonly ended: Promise<void>;
  readonly #cancelled = Promise.withResolvers<void>();
  /** Resolves when the task is cancelled. */
  readonly cancelled = this.#cancelled.promise;
  readonly #clock: Pick<Clock, 'after'>;
  readonly #items: { readonly item: Item; readonly length: number }[] = [];
  #length = 0;
  #hasEnded = false;
  #failure: OperatingError | undefined;
  #cancellation: OperatingError | undefined;
  #wakeReader: () => void = () => undefined;
  readonly #room = new ConditionVariable();

  constructor(clock: Pick<Clock, 'after'>, state: State, work: (task: PagedTask<Item, State>) => Promise<void>) {
    this.#clock = clock;
    this.state = state;
    this.ended = this.#run(work);
  }

  async #run(work: (task: PagedTask<Item, State>) => Promise<void>): Promise<void> {
    try {
      await work(this);
    } catch (thrown) {
      this.#failure = asOperatingError(thrown);
    }
    this.#hasEnded = true;
    this.#wakeReader();
  }

  /** Adds a result. The work must call `pace` soon afterwards. */
  add(item: Item): void {
    const { length } = JSON.stringify(item);
    this.#items.push({ item, length });
    this.#length += length;
    if (this.#length >= PAGE_LENGTH) this.#wakeReader();
  }

  /** Makes the work wait while a full page has not been fetched. @throws the reason if the task is cancelled */
  async pace(): Promise<void> {
    while (this.#length >= PAGE_LENGTH && this.#cancellation === undefined) await this.#room.wait();
    if (this.#cancellation !== undefined) throw this.#cancellation;
  }

  /** Ends the work at its next call of `pace`. */
  cancel(reason: OperatingError): void {
    this.#cancellation ??= reason;
    this.#cancelled.resolve();
    this.#room.notify();
  }

  /** Calls must not overlap. @throws the error of the work, once all earlier results have been fetched */
  async page(): Promise<TaskPage<Item, State>> {
    if (!this.#hasEnded && this.#length < PAGE_LENGTH) {
      await new Promise<void>((resolve) => {
        const cancel = this.#clock.after(PAGE_WAIT_MS, resolve);
        this.#wakeReader = (): void => {
          cancel();
          resolve();
        };
      });
    }

    if (this.#failure !== undefined && this.#items.length === 0) throw this.#failure;
    let count = 0;
    let length = 0;
    while (count < this.#items.length && length < PAGE_LENGTH) {
      length += this.#items[count]?.length ?? 0;
      count++;
    }

    const items = this.#items.splice(0, count).map(({ item }) => item);
    this.#length -= length;
    this.#room.notify();
    return {
      items,
      state: this.state,
      done: this.#hasEnded && this.#failure === undefined && this.#items.length === 0,
    };
  }
}

type AnyTask = Pick<PagedTask<unknown, unknown>, 'page' | 'cancel' | 'ended'>;

/**
 * The tasks of a daemon. Each belongs to a connection: `snapshot-more` fetches its next page, and closing the
 * connection cancels it.
 */
export class Tasks {
  /** The last task of each connection. */
  readonly #last = new WeakMap<AbortSignal, AnyTask>();
  readonly #running = new Map<AnyTask, string>();

  /** Resolves with the first page. */
  begin<Item, State>(
    connection: AbortSignal,
    kind: string,
    task: PagedTask<Item, State>,
  ): Promise<TaskPage<Item, State>> {
    const cancel = (): void => task.cancel(new OperatingError('ECANCELED', 'the command has ended'));
    this.#last.get(connection)?.cancel(new OperatingError('ECANCELED', 'the command has started another task'));
    this.#last.set(connection, task);
    this.#running.set(task, kind);
    connection.addEventListener('abort', cancel);
    if (connection.aborted) cancel();
    void task.ended.then(() => {
      this.#running.delete(task);
      connection.removeEventListener('abort', cancel);
    });
    return task.page();
  }

  more(connection: AbortSignal): Promise<TaskPage<unknown, unknown>> {
    const task = this.#last.get(connection) ?? refuse('EINVAL', 'this connection has started no task');
    return task.page();
  }

  runs(kind: string): boolean {
    return [...this.#running.values()].includes(kind);
  }

  /** Cancels all tasks, and waits for their steps in progress. */
  async interrupt(): Promise<void> {
    const reason = new OperatingError(
      'ECANCELED',
      'the command was interrupted, because the daemon is stopping or restarting',
    );
    for (const task of this.#running.keys()) task.cancel(reason);
    await Promise.all([...this.#running.keys()].map(({ ended }) => ended));
  }
}
