/** The snapshots of one pool. This file creates, holds and deletes them, and connects the other parts of this folder. */
import { Buffer } from 'node:buffer';
import type { Clock } from '../../base/async/clock.js';
import { ignoreFailure, OperatingError, refuse } from '../../base/errors.js';
import type { Background } from '../../base/async/background.js';
import { NAME_BYTES_MAX } from '../../base/limits.js';
import { isoTime } from '../../base/values/moment.js';
import { encodeSnapshot, snapshotKey } from '../../index/schema/snapshot-rows.js';
import type * as api from '../api/snapshots.js';
import type { Space } from '../content/space.js';
import type { ActiveInodes } from '../inodes/active-inodes.js';
import { SNAPSHOT_RETRY_MS, SNAPSHOTS_MAX } from '../limits.js';
import type { ObjectChanges } from '../objects/object-changes.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';
import type { SnapshotSet } from '../transactions/snapshot-set.js';
import type { CommitScheduler } from '../write/scheduler.js';
import type { WriteBack } from '../write/write-back.js';
import { differences } from './differences.js';
import { freedBytesOf } from './freed-space.js';
import { SnapshotRelease } from './release.js';
import { Restore } from './restore.js';
import type { RestoreParts } from './restore-run.js';
import { SnapshotFiles, checkLive } from './snapshot-tree.js';

export type PoolSnapshotsOptions = RestoreParts & {
  readonly clock: Clock;
  readonly changes: ObjectChanges;
  readonly activeInodes: ActiveInodes;
  readonly scheduler: CommitScheduler;
  readonly writeBack: Pick<WriteBack, 'room'>;
  readonly space: Pick<Space, 'indexHasRoom'>;
  readonly background: Background;
  readonly stopped: () => boolean;
};

/** A name is a directory in the mount, and a word on the command line. @throws OperatingError EINVAL */
function checkName(name: string): void {
  if (/^[^\s.-]([^]*\S)?$/.test(name) && !/[/\p{Cc}\p{Cs}]/u.test(name) && Buffer.byteLength(name) <= NAME_BYTES_MAX) return;
  throw new OperatingError('EINVAL', `"${name.slice(0, NAME_BYTES_MAX)}" is not a valid name for a snapshot`, {
    hint: `Use 1 to ${NAME_BYTES_MAX} bytes without slashes or control characters. Do not begin with a dot, a hyphen or a space.`,
  });
}

export class PoolSnapshots implements api.SnapshotStore {
  onChange: api.SnapshotStore['onChange'];
  readonly #options: PoolSnapshotsOptions;
  readonly #set: SnapshotSet;
  readonly #release: SnapshotRelease;
  #releasing: Promise<void> | undefined;
  #cancelRetry: (() => void) | undefined;

  constructor(options: PoolSnapshotsOptions) {
    this.#options = options;
    this.#set = options.metadataStore.snapshots;
    this.#set.indexHasRoom = () => options.space.indexHasRoom;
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
    throw new OperatingError('ENOENT', `there is no snapshot "${name}"`, { hint: 'Run "ostraka snapshot list" to see the snapshots.' });
  }

  #put(change: MetadataTransaction, snapshot: api.Snapshot): api.Snapshot {
    change.put(snapshotKey(snapshot.id), encodeSnapshot(snapshot));
    change.onCommit(() => this.#set.set(snapshot.id, snapshot));
    return snapshot;
  }

  /** Runs a transaction, and tells the mount at its commit. */
  async #announced(what: 'created' | 'deleted', body: (change: MetadataTransaction) => api.Snapshot): Promise<api.Snapshot> {
    let told: Promise<void> | undefined;
    // A deletion must not make a pool unreadable for the release that took the snapshot.
    const snapshot = await this.#options.changes.first(what === 'created' ? 'full-snapshots' : 'snapshots', async (change) => {
      const changed = this.#put(change, body(change));
      change.changesSnapshots = true;
      change.onCommit(() => {
        told = this.onChange?.(changed, what);
        told?.catch(ignoreFailure);
        this.resume();
      });
      return changed;
    });
    await told;
    return snapshot;
  }

  async create(name: string, scheduled = false): Promise<api.Snapshot> {
    const { activeInodes, scheduler, writeBack, clock, metadataStore, changes } = this.#options;
    checkName(name);
    await writeBack.room();
    // The kernel sends the times of a file, and its mapped pages, after the close. A file that is still being written stays as committed.
    await scheduler.commitAll(activeInodes.all().filter((active) => active.top !== undefined && !active.openForWriting));
    if (!metadataStore.features.has('snapshots')) await changes.first('snapshots', async () => undefined);
    return this.#announced('created', (change) => {
      if (this.get(name) !== undefined) refuse('EEXIST', `the snapshot "${name}" exists`);
      if (this.#set.live.length >= SNAPSHOTS_MAX) refuse('ENOSPC', `a pool has at most ${SNAPSHOTS_MAX} snapshots`);
      return {
        id: change.newIno(),
        slot: change.newSnapshotSlot(),
        name,
        created: clock.now(),
        heldUntilSeconds: 0,
        scheduled,
        deleted: false,
        full: true,
      };
    });
  }

  async delete(name: string): Promise<void> {
    this.#existing(name);
    await this.#announced('deleted', () => {
      const snapshot = this.#existing(name);
      if (snapshot.heldUntilSeconds > this.#options.clock.now().seconds)
        refuse('EPERM', `the snapshot "${name}" is held until ${isoTime(snapshot.heldUntilSeconds)}`);
      return { ...snapshot, deleted: true };
    });
  }

  async hold(name: string, untilSeconds: number): Promise<api.Snapshot> {
    if (!Number.isSafeInteger(untilSeconds) || untilSeconds < 0) refuse('EINVAL', 'the end of the hold is out of range');
    return this.#options.changes.run(async (change) => {
      const snapshot = this.#existing(name);
      if (untilSeconds < snapshot.heldUntilSeconds)
        refuse('EPERM', `the snapshot "${name}" is held until ${isoTime(snapshot.heldUntilSeconds)}, and a hold cannot be shortened`);
      return this.#put(change, { ...snapshot, heldUntilSeconds: untilSeconds });
    });
  }

  /** Starts to release the data of deleted snapshots in the background. After a failure it tries again later. */
  resume(): void {
    const { background, clock, stopped } = this.#options;
    if (this.#releasing !== undefined || this.deleting === 0 || stopped()) return;
    this.close();
    // The caller may be an effect of a commit, which holds the lock.
    const running = Promise.resolve().then(() => this.#release.run());
    this.#releasing = running.finally(() => {
      this.#releasing = undefined;
      if (this.deleting > 0 && !stopped()) this.#cancelRetry = clock.after(SNAPSHOT_RETRY_MS, () => this.resume());
    });
    background.run('release of deleted snapshots', this.#releasing);
  }

  async released(): Promise<void> {
    while (this.deleting > 0) {
      this.resume();
      await (this.#releasing ?? refuse('ECANCELED', 'the pool is closing; its next start releases the rest of the deleted snapshots'));
    }
  }

  close(): void {
    this.#cancelRetry?.();
  }

  tree(snapshot: api.Snapshot): api.SnapshotTree {
    return new SnapshotFiles(this.#options, snapshot);
  }

  async freedBytes(snapshot: api.Snapshot): Promise<number> {
    return freedBytesOf(this.#options.metadataStore, this.#options.clock, snapshot.id);
  }

  async *diff(from: api.Snapshot, to: api.Snapshot | undefined): AsyncGenerator<api.Difference, void, undefined> {
    const { metadataStore, clock } = this.#options;
    if (to !== undefined && to.id < from.id)
      refuse('EINVAL', `the snapshot "${to.name}" is older than "${from.name}"; name the older one first`);
    for (const snapshot of [from, to ?? from]) checkLive(metadataStore, snapshot);
    const view = metadataStore.index.view();
    try {
      yield* differences(view, clock, from.id, to?.id ?? Infinity);
    } finally {
      view.close();
    }
  }

  restore(
    snapshot: api.Snapshot,
    path: readonly string[],
    to: readonly string[],
    options: api.RestoreOptions = {},
  ): Promise<api.RestoreProgress> {
    return new Restore(this.#options, snapshot, { from: path, to }, options).run();
  }
}
