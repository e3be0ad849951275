/**
 * Knows all background work of a pool. The health, the metrics and `ostraka tasks` read it, so no task can fail unseen
 * (I8).
 */
import { PendingWork } from '../async/in-flight.js';
import { asOperatingError, type OperatingError } from '../errors.js';
import { LEFTOVERS_MAX } from '../limits.js';
import { Task, type TaskContext, type TaskSpec, type TaskStatus } from './task.js';

type Source = () => Promise<readonly TaskStatus[]>;

export class Supervisor extends PendingWork {
  readonly #own = new Map<string, Task>();
  readonly #leftovers = new Set<() => Promise<unknown>>();

  constructor(
    private readonly context: TaskContext,
    private readonly registry = { tasks: new Map<string, Task>(), sources: [] as Source[] },
  ) {
    super();
  }

  /**
   * Returns a supervisor with the same list and gate, whose `stop` and `idle` concern only the tasks that are added to
   * it.
   */
  group({ clock, log }: TaskContext): Supervisor {
    return new Supervisor({ clock, log, gate: this.context.gate }, this.registry);
  }

  /** A task with `everyMs` must then be started. */
  add(spec: TaskSpec): Task {
    const task = new Task(spec, this.context, this);
    for (const tasks of [this.#own, this.registry.tasks]) tasks.set(spec.name, task);
    return task;
  }

  remove({ spec }: Task): void {
    for (const tasks of [this.#own, this.registry.tasks]) tasks.delete(spec.name);
  }

  /**
   * Lists work that an operator has started or defined, and whose failures the status reports by rules of their own.
   */
  include(source: Source): void {
    this.registry.sources.push(source);
  }

  /**
   * Does a small piece of work that a request has left behind. If that fails, a task repeats it. The result never
   * fails.
   */
  finish(work: () => Promise<unknown>): Promise<unknown> {
    const attempt = work().catch((thrown: unknown) => {
      if (this.#leftovers.size < LEFTOVERS_MAX) this.#leftovers.add(work);
      const name = 'leftovers';
      const step = (): Promise<void> => tryEach(this.#leftovers, (each) => each());
      (this.#own.get(name) ?? this.add({ name, what: 'the cleanup after a request', effect: 'writes', step })).fail(
        thrown,
      );
    });
    this.track(attempt);
    return attempt;
  }

  all(): Task[] {
    return [...this.registry.tasks.values()];
  }

  failing(): { service: string; error: OperatingError }[] {
    return this.all().flatMap(({ spec, failure }) =>
      failure === undefined ? [] : { service: spec.what, error: failure },
    );
  }

  async statuses(): Promise<TaskStatus[]> {
    const included = await Promise.all(this.registry.sources.map((source) => source()));
    return [...this.all().map((task) => task.status()), ...included.flat()].sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  /** Waits for the steps in progress. */
  async stop(): Promise<void> {
    await Promise.all([...this.#own.values()].map((task) => task.stop()));
  }
}

/** Tries every item once, and leaves those that fail in the set (I16). @throws OperatingError the first failure */
export async function tryEach<T>(items: Set<T>, work: (item: T) => Promise<unknown> | undefined): Promise<void> {
  const errors: OperatingError[] = [];
  for (const item of [...items]) {
    try {
      await work(item);
      items.delete(item);
    } catch (thrown) {
      errors.push(asOperatingError(thrown));
    }
  }
  if (errors[0] !== undefined) throw errors[0];
}
