/**
 * One piece of background work. The task decides when a step runs, repeats a failed one, and keeps the last error (I8).
 * Steps never overlap.
 *
 *   idle ──timer, run──▶ running ──returns──▶ idle
 *     │                     └──────throws───▶ failing ──backoff, run──▶ running
 *     └─the gate refuses─▶ held                                any state ──stop──▶ stopped ──start──▶ idle
 */
import { type Cancel, type Clock, repeatingPause } from '../async/clock.js';
import type { PendingWork } from '../async/in-flight.js';
import { asOperatingError, type OperatingError } from '../errors.js';
import { TASK_RETRY } from '../limits.js';
import type { Log } from '../log.js';
import { type Backoff, backoffMs } from './backoff.js';

/** The strongest thing that work does without asking the gate again. */
export type Effect = 'reads' | 'writes' | 'sends' | 'deletes' | 'deletes-by-age';

/** Decides whether background work may run now. */
export interface TaskGate {
  /** Returns why work with this effect has to wait, if it has to. */
  refusal(effect: Effect): OperatingError | undefined;
}

export interface TaskContext {
  readonly clock: Pick<Clock, 'after' | 'now' | 'monotonicMs'>;
  readonly log: Log;
  readonly gate?: TaskGate | undefined;
}

export interface TaskSpec {
  /** Identifies the task in `ostraka tasks` and in the metrics. */
  readonly name: string;
  /** Describes the work in messages. */
  readonly what: string;
  readonly effect: Effect;
  /** The pause between steps. Without it, a step runs only when one is asked for. */
  readonly everyMs?: number;
  readonly retry?: Backoff;
  /** A long step should test `Task.stopped`. @param isRetry the last step failed, so this one must not skip its work */
  step(isRetry: boolean): Promise<unknown>;
  /** Returns the error of an item that the steps have had to leave undone (I16). */
  readonly undone?: () => OperatingError | undefined;
  /** Returns why another server does not take the work. That says nothing about the health of this pool. */
  readonly obstacle?: () => string | undefined;
}

export interface TaskStatus extends Pick<TaskSpec, 'name' | 'what'> {
  readonly state: 'idle' | 'running' | 'failing' | 'held' | 'stopped';
  /** In seconds since 1970. */
  readonly succeededAt: number | undefined;
  /** Why the work fails or is held. */
  readonly reason: string | undefined;
}

export class Task {
  stopped = false;
  #error: OperatingError | undefined;
  #failures = 0;
  #succeededAt: number | undefined;
  #timer: { readonly dueMs: number; readonly cancel: Cancel } | undefined;
  #running: Promise<void> | undefined;
  #isWanted = false;

  constructor(
    readonly spec: TaskSpec,
    private readonly context: TaskContext,
    private readonly inFlight?: PendingWork,
  ) {}

  get isRunning(): boolean {
    return this.#running !== undefined;
  }

  get failure(): OperatingError | undefined {
    return this.#error ?? this.spec.undone?.();
  }

  get #problem(): string | undefined {
    return this.failure?.message ?? this.spec.obstacle?.();
  }

  status(): TaskStatus {
    const { name, what, effect, everyMs } = this.spec;
    const refusal = this.context.gate?.refusal(effect);
    const isOff = this.stopped || (everyMs !== undefined && this.#timer === undefined);
    let state: TaskStatus['state'] = 'idle';
    if (refusal) state = 'held';
    else if (this.#problem !== undefined) state = 'failing';
    else if (this.#running) state = 'running';
    else if (isOff) state = 'stopped';
    return { name, what, state, succeededAt: this.#succeededAt, reason: refusal?.message ?? this.#problem };
  }

  /** Begins the steps, also after `stop`. */
  start(afterMs = this.spec.everyMs ?? 0): void {
    this.stopped = false;
    if (afterMs === 0) this.run();
    else this.#arm(afterMs);
  }

  /** Asks for a step within this time. A task that has failed keeps its pause. */
  wake(withinMs: number): void {
    if (this.#error === undefined || this.#running !== undefined) this.#arm(withinMs);
  }

  /**
   * Asks for a step at once, or directly after the one in progress. It never begins within this call, so the caller may
   * hold a lock.
   */
  run(): void {
    if (this.stopped) return;
    this.#isWanted = true;
    if (this.#running !== undefined) return;
    this.#running = Promise.resolve().then(() => this.#steps());
    this.inFlight?.track(this.#running);
  }

  /** Ends the pause after a failure, because its cause may be gone. */
  retry(): void {
    if (this.#error !== undefined) this.run();
  }

  /**
   * Resolves when the steps that `run` has asked for have ended.
   * @throws OperatingError if the last one failed or was refused
   */
  async settled(): Promise<void> {
    await this.#running;
    const error = this.#error ?? (this.#timer && this.context.gate?.refusal(this.spec.effect));
    if (error !== undefined) throw error;
  }

  /** Records a failure of the task's work, also outside a step, and plans the next attempt. */
  fail(thrown: unknown): void {
    const error = asOperatingError(thrown);
    if (this.stopped) return;
    const { what, effect, everyMs = 0, retry: ownRetry = TASK_RETRY } = this.spec;
    // If the gate has closed under the step, a long pause would keep the pool degraded after the outage.
    const retry = this.context.gate?.refusal(effect) === undefined ? ownRetry : TASK_RETRY;
    if (error.code !== this.#error?.code) {
      this.context.log('warn', `${what} failed: ${error.message}`, { code: error.code });
    }
    // Further failures must not put off an attempt that is planned.
    if (this.#error === undefined || this.#running !== undefined) this.#disarm();
    this.#error = error;
    this.#failures++;
    this.#arm(Math.max(everyMs, backoffMs(retry, this.#failures)));
  }

  /** Waits for the step in progress. */
  async stop(): Promise<void> {
    this.stopped = true;
    this.#disarm();
    await this.#running;
  }

  async #steps(): Promise<void> {
    try {
      while (this.#isWanted && !this.stopped) {
        this.#isWanted = false;
        this.#disarm();
        await this.#step();
      }
    } finally {
      this.#running = undefined;
    }
  }

  async #step(): Promise<void> {
    const { effect, everyMs } = this.spec;
    const failures = this.#failures;
    if (this.context.gate?.refusal(effect) !== undefined) return this.#arm(everyMs ?? TASK_RETRY.firstMs);
    try {
      await this.spec.step(this.#error !== undefined);
    } catch (thrown) {
      return this.fail(thrown);
    }
    // A step that was cut short, or during which `fail` was called, is no success.
    if (this.stopped || this.#failures !== failures) return;
    this.#error = undefined;
    this.#failures = 0;
    if (this.#problem === undefined) this.#succeededAt = this.context.clock.now().seconds;
    if (everyMs !== undefined) this.#arm(repeatingPause(this.context.clock, everyMs));
  }

  #arm(delayMs: number): void {
    const { clock } = this.context;
    const dueMs = clock.monotonicMs() + delayMs;
    if (this.stopped || dueMs >= (this.#timer?.dueMs ?? Infinity)) return;
    this.#disarm();
    this.#timer = { dueMs, cancel: clock.after(delayMs, () => this.run()) };
  }

  #disarm(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }
}
