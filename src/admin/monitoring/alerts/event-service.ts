/**
 * Keeps the event history of an open pool and delivers its alerts. Every second it looks for a sign of change, and
 * reads the full status only if there is one, if the tracker waits for one, or after STATUS_INTERVAL_MS. Nothing in the
 * pool waits for this service.
 */
import { crc32 } from 'node:zlib';
import { systemClock, type Cancel } from '../../../base/async/clock.js';
import { repeatEvery } from '../../../base/async/repeat-every.js';
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import type { Log } from '../../../base/log.js';
import type { PoolMember } from '../../../data/disk/identity/membership.js';
import type { Folders, PoolIdentity } from '../../../pool/config/folders.js';
import type { Pool } from '../../../pool/pool.js';
import type { AlertTest, DeliveryReport, EventReport, ReceiverReport } from '../api/event-report.js';
import { smartFindings } from '../api/smart-text.js';
import type { DiskHardware, StatusReport } from '../api/status-report.js';
import type { ClusterProblem } from '../api/whole-cluster.js';
import { clusterConditions, smartWarnings, type ClusterOutages } from '../events/conditions.js';
import {
  addEvent,
  closeTrouble,
  eventsAfter,
  EventStore,
  readEventState,
  type EventState,
  type NewEvent,
} from '../events/event-store.js';
import { withFilling } from '../events/filling.js';
import { HardwareWatch } from '../events/hardware-watch.js';
import { describeHardware, withHardware } from '../events/hardware.js';
import { skipEarlierJobs } from '../events/job-events.js';
import { SETTLE_MS } from '../events/limits.js';
import { readSmartTypes, storeSmartType } from '../events/smart-types.js';
import { DAEMON_TROUBLE, EventTracker, type DamageCounts } from '../events/tracker.js';
import { deliveryReport, AlertDispatcher, failureNotes, recordTest } from './dispatcher.js';
import { STOP_GRACE_MS } from './limits.js';
import { chooseReceivers, readReceivers, receiverReport, type AlertReceiver } from './receivers.js';
import { sendTest } from './send.js';

/** How often the daemon looks for a sign of change. This costs no I/O. */
const WATCH_INTERVAL_MS = 1000;
/** How often the daemon reads the full status without a sign of change. That probes every disk. */
const STATUS_INTERVAL_MS = 30_000;

/** What the daemon of a partition knows of its cluster. */
export interface ClusterAlerts {
  /** @throws OperatingError */
  readonly receivers: () => readonly AlertReceiver[];
  readonly outages: () => ClusterOutages;
  /** Looks at the machines again. */
  readonly problems: () => Promise<readonly ClusterProblem[]>;
}

export interface EventServiceOptions {
  readonly cluster?: ClusterAlerts | undefined;
  readonly folders: Folders;
  readonly definition: PoolIdentity;
  readonly pool: Pool;
  /** The status, which has passed through `annotate`. */
  readonly status: () => Promise<StatusReport>;
  readonly log: Log;
}

/** The parts that exist once this process holds the store's lock. */
interface Components {
  readonly store: EventStore;
  readonly tracker: EventTracker;
  readonly hardware: HardwareWatch;
  readonly dispatcher: AlertDispatcher;
}

const UNCLEAN_STOP =
  'The last daemon did not stop cleanly: it crashed or was killed, or the machine went down. The pool has been recovered.';

export class EventService {
  readonly #options: EventServiceOptions;
  readonly #stopping = new AbortController();
  #lasting = false;
  #parts: Components | undefined;
  #opening: Promise<void> | undefined;
  #observing: Promise<void> | undefined;
  #stopped: Promise<void> | undefined;
  readonly #loops: Cancel[] = [];
  #signs = '';
  /** The health in the last status, or why there was none. */
  #observed = '';
  #statusAtMs = -Infinity;

  constructor(options: EventServiceOptions) {
    this.#options = options;
  }

  /** @param lasting the pool is mounted or served, and not only open for one command */
  async start(lasting: boolean): Promise<void> {
    if (this.#stopped !== undefined) return;
    this.#lasting = lasting;
    this.#loops.push(
      repeatEvery(systemClock, WATCH_INTERVAL_MS, () => (this.#observing = this.#watch())),
      // Retries have their own loop, because a disk that hangs delays the status.
      repeatEvery(systemClock, WATCH_INTERVAL_MS, () => this.#retry()),
    );
    this.#opening = this.#open();
    await this.#opening;
  }

  /** The report of a crash may hold the lock for a while. `#watch` then tries again. */
  async #open(): Promise<void> {
    const { folders, definition, pool, log } = this.#options;
    const types = await readSmartTypes(pool.index).catch((thrown: unknown) => {
      log('warn', `the device types for SMART cannot be read: ${asOperatingError(thrown).message}`);
      return new Map<string, string>();
    });
    const store = await EventStore.open(folders, definition, log);
    if (store === undefined) return;
    const { state } = store;
    const now = systemClock.now().seconds;
    if (state.running) addEvent(state, now, { kind: 'unclean-stop', severity: 'warning', message: UNCLEAN_STOP });
    if (this.#lasting) {
      closeTrouble(state, now, DAEMON_TROUBLE, { kind: 'daemon-running', message: 'The pool runs again.' });
    }
    // After a crash of its own, this node may have missed the end of a job.
    if (this.#options.cluster !== undefined && !state.running) skipEarlierJobs(state, pool.jobs.all());
    state.running = this.#lasting;
    const hardware = new HardwareWatch({
      state,
      diskSet: pool.diskSet,
      asksSmart: this.#lasting,
      types,
      signal: this.#stopping.signal,
    });
    const dispatcher = new AlertDispatcher({
      folders,
      pool: definition,
      store,
      clock: systemClock,
      log,
      shared: this.#options.cluster?.receivers,
    });
    this.#parts = { store, tracker: new EventTracker(state, systemClock), hardware, dispatcher };
    this.#signs = this.#signsNow(this.#parts);
    hardware.refresh();
    await store.save();
  }

  get #damage(): DamageCounts {
    return this.#options.pool.services?.badShards ?? new Map();
  }

  /** Returns a text that changes when the status is likely to have changed. */
  #signsNow({ store }: Components): string {
    const { diskSet, jobs, readOnlyReason } = this.#options.pool;
    return JSON.stringify([
      diskSet.members().map(({ member, state, readOnly }) => [member.id, member.state, state === 'offline', readOnly]),
      jobs.all().map(({ startedAt, finishedAt }) => [startedAt, finishedAt]),
      [...this.#damage],
      readOnlyReason,
      this.#options.cluster?.outages(),
      Object.values(store.state.hardware).flatMap((each) => [
        ...(each.smart === 'failing' ? [each.smart] : []),
        ...smartFindings(each),
      ]),
    ]);
  }

  /** Changes whenever the status is likely to have changed. It is null while nothing watches the pool. */
  get statusStamp(): string | null {
    if (this.#parts === undefined) return null;
    const { position } = this.#options.pool.log.head;
    return String(crc32(`${this.#signsNow(this.#parts)} ${this.#observed} ${position} ${process.pid}`));
  }

  async #watch(): Promise<void> {
    // On a slow system disk the first attempt may still be running.
    await this.#opening;
    if (this.#parts === undefined) {
      this.#opening = this.#open();
      await this.#opening;
    }
    const parts = this.#parts;
    if (parts === undefined || this.#stopped !== undefined) return;
    parts.hardware.refresh();
    const isDue = systemClock.monotonicMs() >= Math.min(this.#statusAtMs, parts.tracker.dueMs);
    if (isDue || this.#signsNow(parts) !== this.#signs) await this.#observe(parts, false);
  }

  async #retry(): Promise<void> {
    const dispatcher = this.#parts?.dispatcher;
    if (dispatcher !== undefined && systemClock.monotonicMs() >= dispatcher.dueMs) await dispatcher.dispatch();
  }

  async #observe(parts: Components, last: boolean): Promise<void> {
    this.#signs = this.#signsNow(parts);
    const status = await this.#options.status().catch((thrown: unknown) => asOperatingError(thrown));
    this.#statusAtMs = systemClock.monotonicMs() + STATUS_INTERVAL_MS;
    this.#observed = status instanceof OperatingError ? status.code : status.health;
    if (status instanceof OperatingError) parts.tracker.observeFailure(status.code);
    else parts.tracker.observe(status, this.#damage, last, clusterConditions(this.#options.cluster?.outages()));
    await parts.dispatcher.dispatch();
    await parts.store.save();
  }

  /** Records an event that no status shows. It is delivered with the next status, within seconds. */
  record(event: NewEvent): boolean {
    if (this.#parts === undefined || this.#stopped !== undefined) return false;
    const { store } = this.#parts;
    addEvent(store.state, systemClock.now().seconds, event);
    void store.save();
    this.#statusAtMs = Math.min(this.#statusAtMs, systemClock.monotonicMs() + SETTLE_MS);
    return true;
  }

  /** Adds the disks' devices to a status, and notes on what the operator may otherwise miss. */
  annotate(status: StatusReport): StatusReport {
    if (this.#parts === undefined) return status;
    const { store, dispatcher } = this.#parts;
    const disks = status.disks.map((disk) => withHardware(disk, store.state.hardware[disk.id]));
    const notes = [
      ...disks.flatMap(smartWarnings),
      ...failureNotes(store.state, dispatcher.receivers),
      ...(dispatcher.failure === undefined
        ? []
        : [`The alert receivers cannot be read: ${dispatcher.failure.message}.`]),
      ...(store.failure === undefined ? [] : [`The event history cannot be saved: ${store.failure.message}.`]),
    ];
    const annotated = { ...status, disks, messages: [...status.messages, ...notes] };
    return withFilling(annotated, store.state, systemClock.now().seconds);
  }

  /** Stores a disk's device type, and resolves with what the device answers with it. @throws OperatingError */
  async setSmartType({ id, number }: PoolMember, type: string | undefined): Promise<DiskHardware | null> {
    const { index, diskSet } = this.#options.pool;
    const memberIds = diskSet.members().map(({ member }) => member.id);
    const types = await storeSmartType(index, memberIds, id, type);
    await this.#opening;
    if (this.#parts === undefined) return null;
    const { hardware, store } = this.#parts;
    await hardware.useTypes(types, id);
    await store.save();
    return describeHardware(store.state.hardware[id], diskSet.disk(number) !== undefined);
  }

  async #state(): Promise<EventState> {
    return this.#parts?.store.state ?? readEventState(this.#options.folders, this.#options.definition);
  }

  /** Returns the events that follow the id `after`, or without it the newest ones. */
  async events(after: number | undefined, limit: number): Promise<EventReport[]> {
    return eventsAfter(await this.#state(), after, limit);
  }

  /** Sends a test message to one receiver, or to all. */
  async test(id: number | undefined): Promise<AlertTest[]> {
    const { folders, definition } = this.#options;
    const receivers = chooseReceivers(await readReceivers(folders, definition.name), id);
    const results = await sendTest(receivers, definition, (await this.#state()).health, this.#stopping.signal);
    const store = this.#stopped === undefined ? this.#parts?.store : undefined;
    for (const [at, receiver] of receivers.entries()) {
      if (store !== undefined) recordTest(store.state, receiver, results[at]?.error ?? null, systemClock.now().seconds);
    }
    await store?.save();
    return results;
  }

  /** Returns the receivers of this machine, and then those of a cluster. @throws OperatingError */
  async receivers(): Promise<(ReceiverReport & DeliveryReport)[]> {
    const state = await this.#state();
    const all = await this.allReceivers();
    return all.map((receiver) => ({ ...receiverReport(receiver), ...deliveryReport(state, receiver) }));
  }

  /** The result has secrets. */
  async allReceivers(): Promise<AlertReceiver[]> {
    const { folders, definition, cluster } = this.#options;
    return [...(await readReceivers(folders, definition.name)), ...(cluster?.receivers() ?? [])];
  }

  /**
   * The pool must stay open until this resolves. What is not delivered within STOP_GRACE_MS is left to the next daemon.
   */
  stop(): Promise<void> {
    this.#stopped ??= this.#stop();
    return this.#stopped;
  }

  async #stop(): Promise<void> {
    for (const cancel of this.#loops) cancel();
    await this.#opening;
    // A status must not run on while the index closes.
    await this.#observing;
    const parts = this.#parts;
    if (parts !== undefined) await this.#finish(parts);
    this.#stopping.abort();
    if (parts === undefined) return;
    await parts.dispatcher.stop();
    parts.store.state.running = false;
    await parts.store.close();
  }

  /**
   * A command may close the pool as soon as its job has ended, so the outcome is recorded here, unless a slow disk
   * would delay that.
   */
  async #finish(parts: Components): Promise<void> {
    const isSlow = this.#options.pool.diskSet.members().some(({ state }) => state === 'suspect');
    if (!isSlow && (this.#signsNow(parts) !== this.#signs || parts.tracker.dueMs < Infinity)) {
      await this.#observe(parts, true);
    }
    await new Promise<void>((resolve) => {
      const cancel = systemClock.after(STOP_GRACE_MS, resolve);
      void parts.dispatcher.idle().then(cancel).then(resolve);
    });
  }
}
