/**
 * Long work whose results a command fetches page by page. The work waits while a page is ready, so neither side holds more than that, and a
 * slow reader slows the work down.
 */
import type { Clock } from '../../base/async/clock.js';
import { asOperatingError, type OperatingError } from '../../base/errors.js';
import { CONTROL_LINE_BYTES_MAX } from '../control-protocol.js';

/** A page is full at this length of JSON. It leaves room for one more item, and for characters of several bytes. */
const PAGE_LENGTH = CONTROL_LINE_BYTES_MAX / 16;
/** The longest wait for a page to fill, and so the interval at which the command learns of progress. */
const PAGE_WAIT_MS = 200;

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
  /** Resolves when the task is cancelled. */
  readonly cancelled: Promise<void>;
  readonly #clock: Pick<Clock, 'after'>;
  readonly #items: { readonly item: Item; readonly length: number }[] = [];
  #length = 0;
  #hasEnded = false;
  #failure: OperatingError | undefined;
  #cancellation: OperatingError | undefined;
  #onCancel: () => void = () => undefined;
  #wakeReader: () => void = () => undefined;
  #wakeWork: () => void = () => undefined;

  constructor(clock: Pick<Clock, 'after'>, state: State, work: (task: PagedTask<Item, State>) => Promise<void>) {
    this.#clock = clock;
    this.state = state;
    this.cancelled = new Promise((resolve) => {
      this.#onCancel = resolve;
    });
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
    while (this.#length >= PAGE_LENGTH && this.#cancellation === undefined)
      await new Promise<void>((resolve) => {
        this.#wakeWork = resolve;
      });
    if (this.#cancellation !== undefined) throw this.#cancellation;
  }

  /** Ends the work at its next call of `pace`. */
  cancel(reason: OperatingError): void {
    this.#cancellation ??= reason;
    this.#onCancel();
    this.#wakeWork();
  }

  /** Calls must not overlap. @throws the error of the work, once all earlier results have been fetched */
  async page(): Promise<TaskPage<Item, State>> {
    if (!this.#hasEnded && this.#length < PAGE_LENGTH)
      await new Promise<void>((resolve) => {
        const cancel = this.#clock.after(PAGE_WAIT_MS, resolve);
        this.#wakeReader = (): void => {
          cancel();
          resolve();
        };
      });
    if (this.#failure !== undefined && this.#items.length === 0) throw this.#failure;
    let [count, length] = [0, 0];
    for (; count < this.#items.length && length < PAGE_LENGTH; count++) length += this.#items[count]?.length ?? 0;
    const items = this.#items.splice(0, count).map(({ item }) => item);
    this.#length -= length;
    this.#wakeWork();
    return { items, state: this.state, done: this.#hasEnded && this.#failure === undefined && this.#items.length === 0 };
  }
}
