/**
 * Runs the restores, backups and checks that the operator starts in the console. A task has a control connection of its
 * own, so it needs no browser, and every session sees its progress and its outcome. The list lives in memory.
 */
import type { AnyRequest, Steps } from '../admin/api/operation.js';
import type { PartitionsPage } from '../admin/api/partitions-page.js';
import { asFields } from '../admin/monitoring/audit/filter.js';
import type { Clock } from '../base/async/clock.js';
import { asOperatingError, refuse } from '../base/errors.js';
import { reviveError, serialiseError } from '../base/serialised-error.js';
import { SUBCODES } from '../base/subcodes.js';
import type { NewTask, TaskPart, TaskReport } from '../frontend/console/api/tasks.js';

/** More tasks at a time would only share the same disks. */
const RUNNING_MAX = 8;
/** The oldest outcome gives way to a new one. */
const ENDED_MAX = 16;
/** A failure within this time is the answer to the request, so that the form can show it beside what was typed. */
const FIRST_ANSWER_MS = 2000;
/** A restore may name every file. The console shows the first of them. */
const ITEMS_MAX = 50;

type AnySteps = Steps<AnyRequest, unknown>;

/** How a task reaches the pool. */
export interface TaskChannel {
  readonly partition: number;
  readonly steps: AnySteps;
  readonly send: (message: object, connection: AbortSignal) => Promise<unknown>;
}

function joined(steps: AnySteps, total: unknown, answer: unknown): unknown {
  const all = asFields(total === undefined ? answer : steps.join(total, answer));
  return Array.isArray(all.items) ? { ...all, items: all.items.slice(0, ITEMS_MAX) } : all;
}

class Task {
  readonly connection = new AbortController();
  report: TaskReport;

  constructor(
    id: number,
    wanted: NewTask,
    private readonly channel: TaskChannel,
  ) {
    this.report = { ...wanted, id, partition: channel.partition, state: 'running', parts: [], gaps: [] };
  }

  /** Never rejects. */
  async run(): Promise<void> {
    try {
      await (this.report.everywhere ? this.#runEverywhere() : this.#runHere());
      this.#update({ state: 'ended' });
    } catch (thrown) {
      const error = serialiseError(asOperatingError(thrown));
      const others = this.report.parts.filter(({ partition }) => partition !== undefined);
      const own = this.report.parts.find(({ partition }) => partition === undefined);
      this.#update({ state: 'ended', parts: [...others, { ...own, error }] });
    }
    this.connection.abort();
  }

  stop(): void {
    this.#update({ state: 'stopped' });
    this.connection.abort();
  }

  #update(changes: Partial<TaskReport>): void {
    if (this.report.state === 'running') this.report = { ...this.report, ...changes };
  }

  #send(message: object): Promise<unknown> {
    if (this.connection.signal.aborted) refuse('ECANCELED', 'the task was stopped');
    return this.channel.send(message, this.connection.signal);
  }

  async #runHere(): Promise<void> {
    const { steps } = this.channel;
    const request = this.report.request as AnyRequest;
    const answerDespite = (thrown: unknown): Promise<unknown> => {
      const fields = steps.afterError?.(asOperatingError(thrown));
      if (fields === undefined) throw thrown;
      return this.#send({ ...fields, verb: steps.verb });
    };
    let answer = await this.#send(request);
    for (;;) {
      this.#update({ parts: [{ answer: joined(steps, this.report.parts[0]?.answer, answer) }] });
      const fields = steps.next(answer, request);
      if (fields === undefined) return;
      answer = await this.#send({ ...fields, verb: steps.verb }).catch(answerDespite);
    }
  }

  async #runEverywhere(): Promise<void> {
    const parts = new Map<number, TaskPart>();
    /** A partition that has ended may run once more, and only its last run counts. */
    const continuing = new Set<number>();
    let message: object = { ...this.report.request, all_partitions: true };
    for (let isDone = false; !isDone; message = { verb: 'partitions-more' }) {
      const page = (await this.#send(message)) as PartitionsPage;
      for (const { partition, answer, error, next } of page.items) {
        const total = continuing.has(partition) ? parts.get(partition)?.answer : undefined;
        parts.set(partition, { partition, error, answer: error ? total : joined(this.channel.steps, total, answer) });
        if (next === undefined) continuing.delete(partition);
        else continuing.add(partition);
      }
      const concerned = [...parts.values()].filter(({ error }) => error?.subcode !== SUBCODES.notHere);
      this.#update({ parts: page.done && concerned.length === 0 ? [...parts.values()] : concerned, gaps: page.gaps });
      isDone = page.done;
    }
  }
}

export class ConsoleTasks {
  readonly #tasks = new Map<number, Task>();
  #lastId = 0;

  constructor(private readonly clock: Pick<Clock, 'after'>) {}

  /** Returns the newest first. */
  list(): TaskReport[] {
    return [...this.#tasks.values()].map(({ report }) => report).reverse();
  }

  /** @throws OperatingError EAGAIN, and the error of a task that fails at once */
  async start(wanted: NewTask, channel: TaskChannel): Promise<TaskReport> {
    const ended = this.list().filter(({ state }) => state !== 'running');
    if (this.#tasks.size - ended.length >= RUNNING_MAX) {
      refuse('EAGAIN', `${RUNNING_MAX} tasks are running`, 'Try again when one has ended.');
    }
    for (const { id } of ended.slice(ENDED_MAX)) this.#tasks.delete(id);
    this.#lastId++;
    const task = new Task(this.#lastId, wanted, channel);
    this.#tasks.set(task.report.id, task);

    const late = Promise.withResolvers<void>();
    const cancel = this.clock.after(FIRST_ANSWER_MS, late.resolve);
    await Promise.race([task.run(), late.promise]);
    cancel();
    const { id, state, parts } = task.report;
    const [first] = parts;
    // A task that has replaced files stays in the list, which shows the way back.
    const hasFailed = state === 'ended' && parts.every(({ error, answer }) => error !== undefined && !hasUndo(answer));
    if (!hasFailed || first?.error === undefined) return task.report;
    this.#tasks.delete(id);
    throw reviveError(first.error);
  }

  /** Stops a running task, or forgets one that has ended. */
  end(id: number): void {
    const task = this.#tasks.get(id);
    if (task?.report.state === 'running') task.stop();
    else this.#tasks.delete(id);
  }
}

function hasUndo(answer: unknown): boolean {
  const { undo } = asFields(asFields(answer).state);
  return Array.isArray(undo) && undo.length > 0;
}
