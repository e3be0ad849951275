/**
 * Handles the requests of `ostraka snapshot`, and owns the schedule. Listing, comparing, restoring and deleting can take long. Each is a
 * task of its connection: the answer is its first page, `snapshot-more` fetches the next, and closing the connection cancels it.
 */
import { Buffer } from 'node:buffer';
import type { Clock } from '../../base/async/clock.js';
import { ignoreFailure, OperatingError, orElse } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import { decodeName, unescapeName } from '../../base/printable.js';
import { formatMoment } from '../../base/values/moment.js';
import { S_IFDIR, S_IFLNK, S_IFREG } from '../../namespace/api/modes.js';
import type { Difference, RestoreProgress, Snapshot, SnapshotStore } from '../../namespace/api/snapshots.js';
import type { ControlRequest } from '../control-protocol.js';
import { PagedTask } from '../api/paged-task.js';
import {
  snapshotReport,
  type DeletionState,
  type DifferenceReport,
  type ListedSnapshot,
  type RestoreFailure,
  type RestoreOmission,
  type ScheduleAnswer,
  type SnapshotReport,
  type SnapshotsStatus,
} from './reports.js';
import { activePeriods, timeName } from '../../pool/jobs/snapshot-schedule.js';
import { SnapshotScheduler } from '../../pool/jobs/snapshot-scheduler.js';
import type { Pool } from '../../pool/pool.js';

export type SnapshotRequest = Extract<ControlRequest, { verb: `snapshot-${string}` }>;

export function isSnapshotRequest(request: ControlRequest): request is SnapshotRequest {
  return request.verb.startsWith('snapshot-');
}

/** How often a deletion measures its progress. */
const DELETION_POLL_MS = 200;

const TYPES: Readonly<Partial<Record<number, DifferenceReport['type']>>> = {
  [S_IFREG]: 'file',
  [S_IFDIR]: 'directory',
  [S_IFLNK]: 'symlink',
};

const shownPath = (names: readonly string[]): string => `/${decodeName(Buffer.from(names.join('/'), 'latin1'))}`;
const storedPath = (names: readonly string[], escaped: boolean): string[] =>
  names.map((name) => (escaped ? unescapeName(name) : Buffer.from(name).toString('latin1')));

function differenceReport({ change, type, path, from }: Difference): DifferenceReport {
  return { change, type: TYPES[type] ?? 'special', path: shownPath(path), from: from === undefined ? null : shownPath(from) };
}

type AnyTask = Pick<PagedTask<unknown, unknown>, 'page' | 'cancel' | 'ended'>;

export interface SnapshotRequestsOptions {
  readonly pool: Pool;
  readonly clock: Clock;
  readonly log: Log;
}

export class SnapshotRequests {
  readonly scheduler: SnapshotScheduler;
  readonly #options: SnapshotRequestsOptions;
  readonly #store: SnapshotStore;
  /** The last task of each connection. */
  readonly #tasks = new WeakMap<AbortSignal, AnyTask>();
  readonly #running = new Set<AnyTask>();
  /** The default names of the snapshots that are being taken. */
  readonly #naming = new Set<string>();
  #restores = 0;

  constructor(options: SnapshotRequestsOptions) {
    const { pool, clock, log } = options;
    this.#options = options;
    this.#store = pool.namespace.snapshots;
    this.scheduler = new SnapshotScheduler({ index: pool.index, store: this.#store, keepsAll: pool.undecided, clock, log });
  }

  get isRestoring(): boolean {
    return this.#restores > 0;
  }

  async status(): Promise<SnapshotsStatus> {
    const { savedBytes: bytes, deleting } = this.#store;
    const schedule = await this.scheduler.schedule().catch(ignoreFailure);
    const isSet = schedule !== undefined && activePeriods(schedule).length > 0;
    return { count: this.#store.all().length, bytes, deleting, schedule: isSet ? schedule : null };
  }

  /** Cancels all tasks, and waits for their steps in progress. */
  async interrupt(): Promise<void> {
    const reason = new OperatingError('ECANCELED', 'the command was interrupted, because the daemon is stopping or restarting');
    for (const task of this.#running) task.cancel(reason);
    await Promise.all([...this.#running].map(({ ended }) => ended));
  }

  async stop(): Promise<void> {
    await Promise.all([this.scheduler.stop(), this.interrupt()]);
  }

  /** @param connection is aborted when the request's connection has closed */
  async handle(request: SnapshotRequest, connection: AbortSignal): Promise<unknown> {
    switch (request.verb) {
      case 'snapshot-create':
        return this.#report(await this.#create(request.name));
      case 'snapshot-hold':
        return this.#report(await this.#store.hold(this.#find(request.name).name, request.until));
      case 'snapshot-schedule':
        if (request.counts !== undefined) await this.scheduler.change(request.counts);
        return { schedule: await this.scheduler.schedule(), failure: this.scheduler.failure?.message ?? null } satisfies ScheduleAnswer;
      case 'snapshot-list':
        return this.#begin(connection, this.#list(request.sizes));
      case 'snapshot-diff':
        return this.#begin(connection, this.#diff(this.#find(request.from), request.to === undefined ? undefined : this.#find(request.to)));
      case 'snapshot-restore':
        return this.#begin(connection, this.#restore(this.#find(request.name), request));
      case 'snapshot-delete':
        return this.#begin(connection, this.#delete(this.#find(request.name)));
      case 'snapshot-more': {
        const task = this.#tasks.get(connection);
        if (task === undefined) throw new OperatingError('EINVAL', 'this connection has started no task');
        return task.page();
      }
    }
  }

  #begin(connection: AbortSignal, task: AnyTask): Promise<unknown> {
    const cancel = (): void => {
      task.cancel(new OperatingError('ECANCELED', 'the command has ended'));
    };
    this.#tasks.get(connection)?.cancel(new OperatingError('ECANCELED', 'the command has started another task'));
    this.#tasks.set(connection, task);
    this.#running.add(task);
    connection.addEventListener('abort', cancel);
    if (connection.aborted) cancel();
    void task.ended.then(() => {
      this.#running.delete(task);
      connection.removeEventListener('abort', cancel);
    });
    return task.page();
  }

  /** @throws OperatingError ENOENT */
  #find(name: string): Snapshot {
    const snapshot = this.#store.get(name);
    if (snapshot !== undefined) return snapshot;
    throw new OperatingError('ENOENT', `there is no snapshot "${name}"`, { hint: '"ostraka snapshot list POOL" shows the snapshots.' });
  }

  #report(snapshot: Snapshot): SnapshotReport {
    return snapshotReport(snapshot, this.#options.clock.now().seconds);
  }

  async #create(given: string | undefined): Promise<Snapshot> {
    if (given !== undefined) return this.#store.create(given);
    // Commands that start together get different names.
    const name = timeName(this.#options.clock.now().seconds, (each) => this.#store.get(each) !== undefined || this.#naming.has(each));
    this.#naming.add(name);
    return this.#store.create(name).finally(() => this.#naming.delete(name));
  }

  /** The state is the number of snapshots. */
  #list(sizes: boolean): PagedTask<ListedSnapshot, number> {
    const all = [...this.#store.all()];
    return new PagedTask(this.#options.clock, all.length, async (task) => {
      for (const snapshot of all) {
        // Damage must not hide the names, which are needed to restore and delete.
        const freed = sizes ? await this.#store.freedBytes(snapshot).catch(orElse(null)) : null;
        if (this.#store.get(snapshot.name)?.id === snapshot.id) task.add({ ...this.#report(snapshot), freed_bytes: freed });
        await task.pace();
      }
    });
  }

  #diff(from: Snapshot, to: Snapshot | undefined): PagedTask<DifferenceReport, null> {
    return new PagedTask(this.#options.clock, null, async (task) => {
      for await (const difference of this.#store.diff(from, to)) {
        task.add(differenceReport(difference));
        await task.pace();
      }
    });
  }

  #restore(
    snapshot: Snapshot,
    request: Extract<SnapshotRequest, { verb: 'snapshot-restore' }>,
  ): PagedTask<RestoreFailure | RestoreOmission, RestoreProgress> {
    const { path, to, escaped = false, oldPermissions, omissions } = request;
    const { clock, log } = this.#options;
    const nothing = { files: 0, bytes: 0, unchanged: 0, failed: 0, versions: 0, omitted: 0 };
    return new PagedTask<RestoreFailure | RestoreOmission, RestoreProgress>(clock, nothing, async (task) => {
      this.#restores++;
      try {
        task.state = await this.#store.restore(snapshot, storedPath(path, escaped), storedPath(to, escaped), {
          onProgress: (progress) => {
            task.state = progress;
            return task.pace();
          },
          oldPermissions,
          onOmission: (omission) => {
            if (omissions === true) task.add({ ...omission, path: shownPath(omission.path) });
          },
          onFailure: (failed, reason) => {
            task.add({ path: shownPath(failed), reason });
          },
        });
      } finally {
        this.#restores--;
        log('info', 'a restore has ended', { snapshot: snapshot.name, to: `/${to.join('/')}`, ...task.state });
      }
    });
  }

  #delete(snapshot: Snapshot): PagedTask<never, DeletionState> {
    const { pool, clock, log } = this.#options;
    const store = this.#store;
    const { name, held_until: heldUntil } = this.#report(snapshot);
    if (heldUntil !== null) throw new OperatingError('EPERM', `snapshot "${name}" is held until ${formatMoment(heldUntil * 1000)}`);
    return new PagedTask<never, DeletionState>(clock, { deleted: false, done_bytes: 0, total_bytes: null }, async (task) => {
      // A damaged snapshot must be deletable too.
      const total = await store.freedBytes(snapshot).catch(orElse(null));
      await task.pace();
      if (this.#find(name).id !== snapshot.id) throw new OperatingError('ENOENT', `another command has deleted snapshot "${name}"`);
      const before = store.savedBytes;
      await store.delete(name);
      log('info', 'a snapshot was deleted', { name });
      const released = store.released().then(() => true);
      released.catch(ignoreFailure);
      do {
        task.state = { deleted: true, done_bytes: Math.min(Math.max(0, before - store.savedBytes), total ?? Infinity), total_bytes: total };
        await task.pace();
      } while ((await Promise.race([released, clock.sleep(DELETION_POLL_MS)])) !== true);
      task.state = { ...task.state, done_bytes: total ?? task.state.done_bytes };
      await Promise.race([pool.namespace.space.reclaim(), task.cancelled]);
    });
  }
}
