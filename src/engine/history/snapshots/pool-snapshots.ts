/**
 * The snapshots of one pool. This file creates, holds and deletes them, and connects the other parts of this folder.
 */
import { Buffer } from 'node:buffer';
import type { Awaitable } from '../../../base/async/awaitable.js';
import type { Clock } from '../../../base/async/clock.js';
import { autoClose } from '../../../base/auto-close.js';
import { OperatingError, refuse } from '../../../base/errors.js';
import { CHANGE_STEP_ROWS, NAME_BYTES_MAX } from '../../../base/limits.js';
import type { Supervisor } from '../../../base/tasks/supervisor.js';
import type { Task } from '../../../base/tasks/task.js';
import { isoTime } from '../../../base/values/moment.js';
import type { OptionalFeature } from '../../../data/disk/identity/features.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { parseReceivedKey } from '../../../metadata/index/schema/mirror-rows.js';
import { changeRange, encodeSnapshot, snapshotKey } from '../../../metadata/index/schema/snapshot-rows.js';
import { tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import type * as api from '../../namespace/api/snapshots.js';
import type { Bucket } from '../../namespace/api/object-store.js';
import type { Undo } from '../../namespace/api/undo.js';
import type { PoolSpace } from '../../namespace/content/space.js';
import type { ActiveInodes } from '../../namespace/inodes/active-inodes.js';
import { SNAPSHOTS_MAX } from '../../namespace/limits.js';
import type { ObjectChanges } from '../../objects/object-changes.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import type { SnapshotSet } from '../../namespace/transactions/snapshot-set.js';
import type { CommitScheduler } from '../../namespace/write/scheduler.js';
import type { WriteBack } from '../../namespace/write/write-back.js';
import { differences } from './differences.js';
import { ExcludedDirectories } from './excluded-directories.js';
import { countFreedBytes } from './freed-space.js';
import { SnapshotRelease } from './release.js';
import { Restore } from './restore.js';
import type { RestoreDependencies } from './restore-run.js';
import { PRESENT } from './saved-state.js';
import { SnapshotFiles } from './snapshot-tree.js';
import { checkLive } from './snapshot-watch.js';
import { UndoSnapshot } from './undo-snapshot.js';
import { ignoreReportedElsewhere } from '../../../base/expected-errors.js';

/** If the data of a deleted snapshot cannot be released, that is tried again after this time. */
const SNAPSHOT_RETRY_MS = 60_000;

export type PoolSnapshotsOptions = RestoreDependencies & {
  readonly clock: Clock;
  readonly changes: ObjectChanges;
  readonly activeInodes: ActiveInodes;
  readonly scheduler: CommitScheduler;
  readonly writeBack: Pick<WriteBack, 'room'>;
  readonly space: Pick<PoolSpace, 'indexHasRoom' | 'makeIndexRoom'>;
  readonly tasks: Supervisor;
  /** See `NamespaceOptions`. */
  readonly nodesKnow?: ((feature: OptionalFeature) => Promise<boolean>) | undefined;
  readonly stopped: () => boolean;
};

/** A name is a directory in the mount, and a word on the command line. */
function isName(name: string): boolean {
  return /^[^\s.-]([^]*\S)?$/.test(name) && !/[/\p{Cc}\p{Cs}]/u.test(name) && Buffer.byteLength(name) <= NAME_BYTES_MAX;
}

/** @throws OperatingError EINVAL */
function checkName(name: string): void {
  if (isName(name)) return;
  throw new OperatingError('EINVAL', `"${name.slice(0, NAME_BYTES_MAX)}" is not a valid name for a snapshot`, {
    hint: `Use 1 to ${NAME_BYTES_MAX} bytes without slashes or control characters. Do not begin with a dot, a hyphen or a space.`,
  });
}

/** Abandons the transaction of a snapshot until a mirror has one state again. */
class MirrorChanging extends OperatingError {
  constructor() {
    super('EBUSY', 'a mirror is applying received changes');
  }
}

export class PoolSnapshots implements api.SnapshotStore {
  onChange: api.SnapshotStore['onChange'];
  /** Resolves when the received changes of a mirror are applied, and rejects if that is not possible now. */
  afterMirrorChange: () => Promise<void> = () => Promise.resolve();
  /** Resolves when no purge is changing the snapshots with these ids. */
  afterPurge: (ids: readonly number[]) => Promise<void> = () => Promise.resolve();
  /** Is called when the data of deleted snapshots has been released. */
  onDeleted: () => void = () => undefined;
  readonly restoring: number[] = [];
  readonly exclusions: ExcludedDirectories;
  readonly #options: PoolSnapshotsOptions;
  readonly #set: SnapshotSet;
  readonly #release: SnapshotRelease;
  readonly #releasing: Task;

  constructor(options: PoolSnapshotsOptions) {
    this.#options = options;
    this.exclusions = new ExcludedDirectories({ ...options, allowPartial: () => this.allowPartial() });
    this.#releasing = options.tasks.add({
      name: 'snapshot-release',
      what: 'release of deleted snapshots',
      effect: 'writes',
      step: async () => {
        await this.#release.run();
        this.onDeleted();
        if (this.deleting > 0) this.#releasing.wake(SNAPSHOT_RETRY_MS);
      },
    });
    this.#set = options.metadataStore.snapshots;
    this.#set.indexHasRoom = () => options.space.indexHasRoom;
    this.#set.makeIndexRoom = () => options.space.makeIndexRoom();
    this.#release = new SnapshotRelease(options.metadataStore, options.clock, options.stopped);
  }

  all(): readonly api.Snapshot[] {
    return this.#set.live;
  }

  get(name: string): api.Snapshot | undefined {
    return this.#set.live.find((snapshot) => snapshot.name === name);
  }

  inSlot(slot: number): api.Snapshot | undefined {
    return this.#set.live.find((snapshot) => snapshot.slot === slot);
  }

  get savedBytes(): number {
    return this.#set.totals.savedBytes;
  }

  get deleting(): number {
    return this.#set.deleted.length;
  }

  #existing(name: string): api.Snapshot {
    const snapshot = this.get(name);
    if (snapshot !== undefined) return snapshot;
    throw new OperatingError('ENOENT', `there is no snapshot "${name}"`, {
      hint: 'Run "ostraka snapshot list" to see the snapshots.',
    });
  }

  #put(change: MetadataTransaction, snapshot: api.Snapshot): api.Snapshot {
    change.put(snapshotKey(snapshot.id), encodeSnapshot(snapshot));
    change.onCommit(() => this.#set.set(snapshot.id, snapshot));
    return snapshot;
  }

  /** Runs a transaction, and tells the mount at its commit. */
  async #announced(
    what: 'created' | 'deleted',
    body: (change: MetadataTransaction) => Awaitable<api.Snapshot>,
    full = false,
  ): Promise<api.Snapshot> {
    let told: Promise<void> | undefined;
    // A deletion must not make a pool unreadable for the release that took the snapshot.
    const snapshot = await this.#options.changes.first(full ? 'full-snapshots' : 'snapshots', async (change) => {
      const changed = this.#put(change, await body(change));
      change.changesSnapshots = true;
      change.onCommit(() => {
        told = this.onChange?.(changed, what);
        told?.catch(ignoreReportedElsewhere);
        this.resume();
      });
      return changed;
    });
    await told;
    return snapshot;
  }

  /**
   * Lets the next snapshot hold what was written to files that are still open, because the caller may then remove
   * those.
   */
  async commitOpenFiles(): Promise<void> {
    const { activeInodes, changes, scheduler } = this.#options;
    const written = activeInodes.all().filter(({ openForWriting }) => openForWriting);
    await Promise.all(written.map(async ({ ino }) => changes.flushKernel?.(ino)));
    await scheduler.commitAll(activeInodes.all().filter(({ top }) => top !== undefined));
  }

  /**
   * The kernel sends the times of a file, and its mapped pages, after the close. A file that is still being written
   * stays as committed.
   */
  async #commitClosedFiles(): Promise<void> {
    const { activeInodes, scheduler } = this.#options;
    const closed = activeInodes.all().filter((active) => active.top !== undefined && !active.openForWriting);
    await scheduler.commitAll(closed);
  }

  async isUnchangedSince({ id, full, excluded = [] }: api.Snapshot): Promise<boolean> {
    await this.#commitClosedFiles();
    const wanted = await this.exclusions.inEffect(this.#options.metadataStore);
    const isPurged = this.#set.purgesOf(id).length > 0;
    if (isPurged || excluded.some((directory) => !wanted.includes(directory))) return false;
    // Every change begins at a row that the snapshot holds: a new file changes its directory.
    const changes = await this.#options.metadataStore.index.scan(changeRange(id, Infinity, 1));
    return full && changes.length === 0 && this.#set.upTo(id) === id;
  }

  async create(name: string, options: api.SnapshotOptions = {}): Promise<api.Snapshot> {
    const { scheduled = false, undo = false, needsRoom = 'data', needsFull = false, part } = options;
    const { writeBack, metadataStore, nodesKnow } = this.#options;
    checkName(name);
    const isPart = part !== undefined && (await this.#allow('cluster-snapshots'));
    const hasFull = (): boolean => metadataStore.features.has('full-snapshots');
    const full = needsFull || nodesKnow === undefined || hasFull() || (await nodesKnow('full-snapshots'));
    if (needsRoom === 'data' || !this.#set.indexHasRoom()) await writeBack.room();
    await (undo ? this.commitOpenFiles() : this.#commitClosedFiles());
    // The live rows of a mirror are a mixture of two states while received changes are applied.
    for (;;) {
      try {
        if (metadataStore.mirrors.changing !== undefined) await this.afterMirrorChange();
        return await this.#take(async (change) => {
          if (metadataStore.mirrors.changing !== undefined) throw new MirrorChanging();
          if (!undo && this.get(name) !== undefined) refuse('EEXIST', `the snapshot "${name}" exists`);
          if (this.#set.live.length >= SNAPSHOTS_MAX) refuse('ENOSPC', `a pool has at most ${SNAPSHOTS_MAX} snapshots`);
          const excluded = needsFull ? [] : await this.exclusions.inEffect(change);
          // Every snapshot after a full one must be full.
          const row = {
            ...this.#newRow(change, this.#freeName(name), scheduled),
            ...(undo && { undo }),
            full: full || hasFull(),
            ...(excluded.length > 0 && { excluded }),
          };
          const hadSplitBuckets = metadataStore.splitBuckets.size > 0;
          return isPart ? { ...row, part: { ...part, hadSplitBuckets } } : row;
        }, full);
      } catch (error) {
        if (!(error instanceof MirrorChanging)) throw error;
      }
    }
  }

  /** Enables a feature, and returns false instead if a node could not read it. */
  async #allow(feature: OptionalFeature): Promise<boolean> {
    const { metadataStore, changes, nodesKnow } = this.#options;
    if (metadataStore.features.has(feature)) return true;
    const mayGain = nodesKnow === undefined || (await nodesKnow(feature));
    if (mayGain) await changes.first(feature, async () => undefined);
    return mayGain;
  }

  /** Enables the feature that exclusions and purges need. @throws OperatingError ENOTSUP */
  async allowPartial(): Promise<void> {
    if (await this.#allow('partial-snapshots')) return;
    refuse('ENOTSUP', 'a node of the cluster is too old to exclude or purge a path', 'Upgrade all nodes first.');
  }

  /** Gives snapshots new slots, so that the kernel forgets what it has cached of them. */
  async renumber(ids: readonly number[]): Promise<void> {
    const told: Promise<unknown>[] = [];
    await this.#options.changes.run(async (change) => {
      for (const snapshot of this.#set.live.filter(({ id }) => ids.includes(id))) {
        const changed = this.#put(change, { ...snapshot, slot: change.newSnapshotSlot() });
        change.onCommit(() => {
          const telling = this.onChange?.(changed, 'purged');
          if (telling !== undefined) told.push(telling.catch(ignoreReportedElsewhere));
        });
      }
      change.changesSnapshots = true;
    });
    await Promise.all(told);
  }

  /**
   * Takes a snapshot for a receiver, also while its mirror changes and on a full pool. A number is appended to a name
   * that is taken.
   * @param more runs in the same transaction
   */
  createForMirror(
    wanted: string,
    more: (change: MetadataTransaction, snapshot: api.Snapshot) => void,
  ): Promise<api.Snapshot> {
    const stem = isName(`${wanted}-${SNAPSHOTS_MAX}`) && isName(wanted) ? wanted : 'received';
    return this.#take((change) => {
      const snapshot = this.#newRow(change, this.#freeName(stem), false);
      more(change, snapshot);
      return snapshot;
    });
  }

  #freeName(stem: string): string {
    const taken = new Set(this.#set.live.map(({ name }) => name));
    let name = stem;
    for (let number = 2; taken.has(name); number++) name = `${stem}-${number}`;
    return name;
  }

  async #take(body: (change: MetadataTransaction) => Awaitable<api.Snapshot>, full = true): Promise<api.Snapshot> {
    const { metadataStore, changes } = this.#options;
    if (!metadataStore.features.has('snapshots')) await changes.first('snapshots', async () => undefined);
    return this.#announced('created', body, full);
  }

  #newRow(change: MetadataTransaction, name: string, scheduled: boolean): api.Snapshot {
    const id = change.newIno();
    const slot = change.newSnapshotSlot();
    const created = this.#options.clock.now();
    return { id, slot, name, created, heldUntilSeconds: 0, scheduled, deleted: false, full: true };
  }

  /** @param byReceiver true for the receiver that uses the snapshot */
  async delete(name: string, byReceiver = false): Promise<void> {
    const { metadataStore } = this.#options;
    this.#existing(name);
    await this.#announced('deleted', async (change) => {
      const snapshot = this.#existing(name);
      if (snapshot.heldUntilSeconds * 1000 > change.clockWatch.trustedMs) {
        refuse('EPERM', `the snapshot "${name}" is held until ${isoTime(snapshot.heldUntilSeconds)}`);
      }
      const { before, reverts, work } = metadataStore.mirrors.changing?.receipt ?? {};
      if (!byReceiver && [before, reverts, work].includes(snapshot.id)) {
        refuse('EBUSY', `a mirror needs the snapshot "${name}" while it applies received changes`, 'Try again later.');
      }
      if (metadataStore.features.has('replicas')) {
        for await (const rows of pages(change, tableRange(TABLES.received, CHANGE_STEP_ROWS))) {
          for (const { key } of rows) {
            if (parseReceivedKey(key).snapshot === snapshot.id) change.delete(key);
          }
        }
      }
      return { ...snapshot, deleted: true };
    });
  }

  async hold(name: string, untilSeconds: number): Promise<api.Snapshot> {
    if (!Number.isSafeInteger(untilSeconds) || untilSeconds < 0) {
      refuse('EINVAL', 'the end of the hold is out of range');
    }
    return this.#options.changes.run(async (change) => {
      const snapshot = this.#existing(name);
      if (untilSeconds < snapshot.heldUntilSeconds) {
        refuse(
          'EPERM',
          `the snapshot "${name}" is held until ${isoTime(snapshot.heldUntilSeconds)}, and a hold cannot be shortened`,
        );
      }
      if (this.#set.runningPurge?.snapshots.includes(snapshot.id) === true) {
        refuse('EBUSY', `a purge is changing the snapshot "${name}"`, 'Try again when the purge has ended.');
      }
      return this.#put(change, { ...snapshot, heldUntilSeconds: untilSeconds });
    });
  }

  /** Starts to release the data of deleted snapshots in the background. After a failure it tries again later. */
  resume(): void {
    if (this.deleting > 0) this.#releasing.run();
  }

  async released(): Promise<void> {
    while (this.deleting > 0) {
      this.resume();
      if (this.#releasing.stopped) {
        refuse('ECANCELED', 'the pool is closing; its next start releases the rest of the deleted snapshots');
      }
      await this.#releasing.settled();
    }
  }

  tree(snapshot: api.Snapshot): api.SnapshotTree {
    return new SnapshotFiles(this.#options, snapshot);
  }

  async freedBytes(snapshot: api.Snapshot): Promise<number> {
    return countFreedBytes(this.#options.metadataStore, this.#options.clock, snapshot.id);
  }

  async *diff(from: api.Snapshot, to: api.Snapshot | undefined): AsyncGenerator<api.Difference, void, undefined> {
    const { metadataStore, clock } = this.#options;
    if (to !== undefined && to.id < from.id) {
      refuse('EINVAL', `the snapshot "${to.name}" is older than "${from.name}"; name the older one first`);
    }
    for (const snapshot of [from, to ?? from]) checkLive(metadataStore, snapshot);
    using view = autoClose(metadataStore.index.view());
    yield* differences(view, clock, from, to ?? PRESENT);
  }

  restore(
    snapshot: api.Snapshot,
    path: readonly string[],
    to: readonly string[],
    options: api.SnapshotRestoreOptions = {},
  ): Promise<api.RestoreProgress> {
    const undo = new UndoSnapshot(this.#options, this);
    const restore = new Restore(this.#options, snapshot, { from: path, to }, undo, options);
    return this.whileRestoring(snapshot, () => restore.run());
  }

  keepKey(bucket: Bucket, key: string, earlier?: string): Promise<Undo | undefined> {
    const taken = earlier === undefined ? undefined : this.get(earlier);
    return new UndoSnapshot(this.#options, this, taken).keepKey(bucket, key);
  }

  async whileRestoring<T>({ id }: api.Snapshot, work: () => Promise<T>): Promise<T> {
    this.restoring.push(id);
    try {
      return await work();
    } finally {
      this.restoring.splice(this.restoring.indexOf(id), 1);
    }
  }
}
