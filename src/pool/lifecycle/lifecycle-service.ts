/**
 * Applies each bucket's lifecycle rules once for each day in UTC, and again when they change. The same pass expires
 * idle uploads. The service also answers `ostraka lifecycle`. The buckets take their steps in rotation, so that a large
 * one delays no other. Progress is kept only in memory: a new daemon starts again.
 */
import type { Clock } from '../../base/async/clock.js';
import { Mutex } from '../../base/async/mutex.js';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import { DAY_MS } from '../../base/limits.js';
import type { Log } from '../../base/log.js';
import type { Task } from '../../base/tasks/task.js';
import type { PoolNamespace } from '../../engine/filesystem/pool-namespace.js';
import {
  LIFECYCLE_SETTING,
  changedLifecycle,
  isLifecycleHeld,
  storedLifecycleJson,
} from '../../engine/namespace/api/lifecycle.js';
import { toMs } from '../../engine/namespace/api/locks.js';
import type { Bucket, ObjectStore } from '../../engine/namespace/api/object-store.js';
import { bucketNamed } from './bucket-names.js';
import type { ClockWatch } from '../../engine/namespace/transactions/clock-watch.js';
import {
  addStep,
  noTotals,
  type LifecycleAction,
  type LifecycleReport,
  type LifecycleStep,
  type LifecycleTotals,
} from './lifecycle-report.js';
import type * as rules from './lifecycle-rules.js';

/**
 * The clock is polled, because a timer would miss its jumps and a suspended machine. This is also the time to take back
 * a wrong rule.
 */
const POLL_MS = 60_000;
/** A pass in which something failed is repeated after this time. */
export const RETRY_MS = 3_600_000;
/** While clients use the pool, a pass pauses for this multiple of each step's time, but at most PAUSE_MS_MAX. */
const BUSY_PAUSE_FACTOR = 4;
const PAUSE_MS_MAX = 500;

export interface LifecycleOptions {
  readonly store: ObjectStore;
  readonly namespace: Pick<PoolNamespace, 'activity' | 'tasks' | 'metadataStore'>;
  readonly clock: Clock;
  readonly log: Log;
  /** Returns the pool's setting `upload-expiry`, or 0. */
  readonly uploadExpiryDays: () => number;
  /** Receives each action for the audit log. */
  readonly record: (action: LifecycleAction) => void;
}

interface Progress {
  /** The bucket's directory, its rules and the pool's setting. Another value needs a new pass. */
  readonly subject: string;
  readonly startedMs: number;
  readonly totals: LifecycleTotals;
  next: LifecycleStep['next'];
  endedMs: number | undefined;
  failure: OperatingError | undefined;
}

const loadRules = (): Promise<typeof rules> => import('./lifecycle-rules.js');

export class LifecycleService {
  readonly #options: LifecycleOptions;
  /** Steps and changes of rules exclude each other, so no step acts on rules that a command has already replaced. */
  readonly #lock = new Mutex();
  readonly #passes = new Map<string, Progress>();
  readonly #lastPasses = new Map<string, Progress>();
  readonly task: Task;

  constructor(options: LifecycleOptions) {
    this.#options = options;
    this.task = options.namespace.tasks.group(options).add({
      name: 'lifecycle',
      what: 'the lifecycle of a bucket',
      effect: 'deletes-by-age',
      everyMs: POLL_MS,
      step: () => this.round(),
      undone: () => this.#undone(),
    });
  }

  get #clockWatch(): ClockWatch {
    return this.#options.namespace.metadataStore.clockWatch;
  }

  /**
   * Returns the first error in the last pass over any bucket. A passing doubt of the clock counts if it holds up a
   * rule.
   */
  #undone(): OperatingError | undefined {
    const doubt =
      this.#withRules().length > 0 && this.#clockWatch.doubt(true) === undefined ? this.#clockWatch.doubt() : undefined;
    return [...this.#lastPasses.values()].find(({ failure }) => failure !== undefined)?.failure ?? doubt;
  }

  /** Waits for the step in progress, also for an operator's. */
  async stop(): Promise<void> {
    await Promise.all([this.task.stop(), this.#lock.idle()]);
  }

  #withRules(): string[] {
    return this.#options.store.buckets
      .all()
      .flatMap(({ name, settings }) => (settings.has(LIFECYCLE_SETTING) ? name : []));
  }

  /** Returns the buckets that have rules, or an upload that was started before `cutoffMs` and can expire. */
  async #withWork(cutoffMs: number): Promise<string[]> {
    const { store, uploadExpiryDays } = this.#options;
    const uploads = uploadExpiryDays() > 0 ? await store.uploads.totals() : undefined;
    const hasWork = ({ settings, directory }: Bucket): boolean =>
      settings.has(LIFECYCLE_SETTING) || (uploads?.get(directory)?.oldestMs ?? Infinity) < cutoffMs;
    return store.buckets.all().flatMap((bucket) => (hasWork(bucket) ? bucket.name : []));
  }

  /** Completes the passes that are due. */
  async round(): Promise<void> {
    const { clock, uploadExpiryDays } = this.#options;
    const { activity } = this.#options.namespace;
    let names = await this.#withWork(toMs(clock.now()) - uploadExpiryDays() * DAY_MS).catch((thrown: unknown) => {
      this.task.fail(thrown);
      return this.#withRules();
    });
    for (const passes of [this.#passes, this.#lastPasses]) {
      for (const name of passes.keys()) {
        if (!names.includes(name)) passes.delete(name);
      }
    }
    while (names.length > 0) {
      const unfinished: string[] = [];
      for (const name of names) {
        if (this.task.stopped) return;
        const startMs = clock.monotonicMs();
        if (!(await this.#lock.enqueue(() => this.#advance(name)))) continue;
        unfinished.push(name);
        // The step's own transactions have ended, so activity from here on is that of clients.
        const endMs = clock.monotonicMs();
        await clock.yield();
        if (activity.inFlight > 0 || activity.lastMs > endMs) {
          await clock.sleep(Math.min(PAUSE_MS_MAX, BUSY_PAUSE_FACTOR * (endMs - startMs)));
        }
      }
      names = unfinished;
    }
  }

  /** Takes a step if the bucket needs one. Returns true if more follow. */
  async #advance(name: string): Promise<boolean> {
    const { store, clock, log, uploadExpiryDays } = this.#options;
    const bucket = store.buckets.get(name);
    if (bucket === undefined || this.#clockWatch.doubt() !== undefined) return false;
    const nowMs = toMs(clock.now());
    const subject = `${bucket.directory} ${uploadExpiryDays()} ${bucket.settings.get(LIFECYCLE_SETTING) ?? ''}`;
    let pass = this.#passes.get(name);
    if (pass?.subject !== subject || isOutdated(pass, nowMs)) {
      pass = { subject, totals: noTotals(), startedMs: nowMs, next: undefined, endedMs: undefined, failure: undefined };
      this.#passes.set(name, pass);
    }
    if (pass.endedMs !== undefined) return false;
    try {
      const step = await this.#step(bucket, undefined, pass.next);
      addStep(pass.totals, step);
      const error = step.actions.find((action) => action.error !== null)?.error;
      if (typeof error === 'string') pass.failure ??= new OperatingError('EIO', error);
      pass.next = step.next;
      if (!step.done) return true;
    } catch (error) {
      pass.failure ??= asOperatingError(error);
    }
    pass.endedMs = toMs(clock.now());
    this.#lastPasses.set(name, pass);
    const fields = { directory: bucket.directory, ...pass.totals, code: pass.failure?.code };
    log(
      pass.failure === undefined ? 'info' : 'error',
      `a lifecycle pass has ${pass.failure === undefined ? 'ended' : 'failed'}`,
      fields,
    );
    return false;
  }

  async #step(bucket: Bucket, dryRun: DryRun, cursor: LifecycleStep['next']): Promise<LifecycleStep> {
    const { store, clock, record } = this.#options;
    const nowMs = dryRun?.atMs ?? toMs(clock.now());
    const doubt = this.#clockWatch.doubt();
    const { startMs } = this.#clockWatch;
    if (doubt !== undefined && dryRun === undefined) throw doubt;
    const pass = { nowMs, startMs, uploadExpiryDays: this.#options.uploadExpiryDays(), dryRun };
    const { applyRules } = await loadRules();
    const step = await applyRules(store, bucket, pass, cursor);
    if (dryRun === undefined) {
      for (const action of step.actions) record(action);
    }
    return step;
  }

  /** Lists the buckets that have rules, and with `withUploads` those whose uploads can expire. */
  async buckets(withUploads: boolean): Promise<string[]> {
    return withUploads ? this.#withWork(Infinity) : this.#withRules();
  }

  /** Takes a step of a pass for the operator, by default the first. */
  step(name: string, dryRun: DryRun, cursor?: LifecycleStep['next']): Promise<LifecycleStep> {
    return this.#lock.enqueue(() => this.#step(bucketNamed(this.#options.store, name), dryRun, cursor));
  }

  /** Applies a change, if there is one, and reports the rules of a bucket. */
  async rules(name: string, change?: rules.RuleChange): Promise<LifecycleReport> {
    const { store } = this.#options;
    const { changedConfiguration, storedConfiguration } = await loadRules();
    return this.#lock.enqueue(async () => {
      const bucket = bucketNamed(store, name);
      const configuration = change ? changedConfiguration(store, bucket, change) : storedConfiguration(bucket);
      if (change) {
        await store.buckets.configure(
          bucket,
          LIFECYCLE_SETTING,
          configuration && changedLifecycle(bucket.settings, configuration),
        );
      }
      const { totals, endedMs } = this.#lastPasses.get(bucket.name) ?? {};
      const last = totals && endedMs !== undefined ? { ...totals, ended_at: Math.floor(endedMs / 1000) } : null;
      const held = configuration !== undefined && isLifecycleHeld(bucket.settings);
      return { bucket: bucket.name, rules: configuration?.Rules ?? [], ...(held && { held }), last_pass: last };
    });
  }

  /** Ends the hold on the rules of a bucket, if there is one. */
  async confirm(name: string): Promise<LifecycleReport> {
    const { store } = this.#options;
    await this.#lock.enqueue(async () => {
      const bucket = bucketNamed(store, name);
      if (isLifecycleHeld(bucket.settings)) {
        await store.buckets.configure(bucket, LIFECYCLE_SETTING, storedLifecycleJson(bucket.settings));
      }
    });
    return this.rules(name);
  }
}

/** The options of a dry run, which may try a change of the rules or another time. Undefined for a real pass. */
export type DryRun = (Omit<rules.RuleChange, 'remove'> & { readonly atMs?: number | undefined }) | undefined;

/** A pass that takes longer than a day is completed first, or it would never reach the last keys. */
function isOutdated({ startedMs, endedMs, failure }: Progress, nowMs: number): boolean {
  if (endedMs === undefined) return false;
  return (
    Math.floor(nowMs / DAY_MS) !== Math.floor(startedMs / DAY_MS) ||
    (failure !== undefined && nowMs - endedMs >= RETRY_MS)
  );
}
