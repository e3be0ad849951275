/** Creates the components of a namespace and connects them. It starts nothing and reads nothing. */
import type { CoreDependencies } from '../namespace/inodes/core-dependencies.js';
import { Supervisor } from '../../base/tasks/supervisor.js';
import { Activity } from '../namespace/api/activity.js';
import { PoolGate } from '../namespace/gate.js';
import { PoolObjects } from '../objects/pool-objects.js';
import { AttributeChanges } from '../namespace/files/attributes.js';
import { BlobWriter } from '../namespace/content/blob-writer.js';
import { MemoryBudget } from '../namespace/inodes/budget.js';
import { BufferPool } from '../../base/data/buffers.js';
import { Pins } from '../../base/data/pins.js';
import { Committer, type CommitterOptions } from '../namespace/write/commits.js';
import { Directories } from '../namespace/tree/directories.js';
import { Fetcher } from '../namespace/read/fetcher.js';
import { PoolClasses } from '../rewriting/classes/pool-classes.js';
import { Files } from '../namespace/files/files.js';
import { RemoteFiles } from '../namespace/files/remote-files.js';
import { NamespaceTakeover } from '../namespace/files/takeover.js';
import { UnreadableData } from '../namespace/read/unreadable-data.js';
import { KeptBlobs } from '../namespace/content/kept-blobs.js';
import { LostExtents } from '../namespace/content/lost-extents.js';
import { MetadataStore } from '../namespace/transactions/metadata-store.js';
import { Manifests } from '../namespace/read/manifest.js';
import { ChunkMemory } from '../namespace/inodes/memory.js';
import { ActiveInodes } from '../namespace/inodes/active-inodes.js';
import type { NamespaceOptions } from './options.js';
import { Packer } from '../namespace/packing/packer.js';
import { Repacker, type RepackerOptions } from '../namespace/packing/repacker.js';
import { UsageMeter } from '../namespace/usage/meter.js';
import { RangeOperations } from '../namespace/files/ranges.js';
import { FileDataReader } from '../namespace/read/reader.js';
import { OwnerQuotaKeeper } from '../namespace/tree/owner-quota-keeper.js';
import { QuotaKeeper } from '../namespace/tree/quota-keeper.js';
import { Renames } from '../namespace/tree/rename.js';
import { CommitScheduler } from '../namespace/write/scheduler.js';
import { PoolSpace } from '../namespace/content/space.js';
import { PoolDedup } from '../rewriting/dedup/pool-dedup.js';
import { LockedFiles } from '../namespace/files/locked-files.js';
import { UnsavedFiles } from '../namespace/inodes/unsaved.js';
import { Locker } from '../objects/locks/locker.js';
import { OldState } from '../history/snapshots/old-state.js';
import { PoolOutbox } from '../objects/outbox/pool-outbox.js';
import { PoolPathStore } from '../history/paths/pool-paths.js';
import { PoolMirrors } from '../history/mirrors/pool-mirrors.js';
import { PoolSnapshots } from '../history/snapshots/pool-snapshots.js';
import { PoolPurges } from '../history/purge/pool-purges.js';
import { PoolHistory } from '../history/search/pool-history.js';
import { PoolRollbacks } from '../history/rollback/pool-rollbacks.js';
import { LinkedLocks } from '../namespace/transactions/linked-locks.js';
import { lockGuard } from '../namespace/transactions/lock-guard.js';
import { WriteBack } from '../namespace/write/write-back.js';
import { Xattrs } from '../namespace/tree/xattrs.js';
import { PoolLoans } from '../partitioning/loans/pool-loans.js';

/** The window buffers that stay allocated while little is written. */
const WINDOWS_KEPT = 1;

export type Components = Readonly<ReturnType<typeof createComponents>>;

/** The state of the namespace that its components ask for. */
export interface NamespaceState {
  /** Returns true once the namespace is closing. */
  readonly stopped: () => boolean;
  /** @throws OperatingError EROFS */
  readonly checkWritable: () => void;
}

export function createComponents(options: NamespaceOptions, { stopped, checkWritable }: NamespaceState) {
  const {
    index,
    storage,
    clock,
    random,
    secrets,
    log,
    settings,
    epoch,
    onInvalidate = (): void => undefined,
  } = options;
  const metadataStore = new MetadataStore(index, storage, log, clock);
  const pins = new Pins();
  const gate = new PoolGate(metadataStore, options.readOnly);
  const tasks = new Supervisor({ clock, log, gate });
  const space = new PoolSpace(index, storage, clock, metadataStore.classes, metadataStore.claims);
  const budget = new MemoryBudget(settings.writeBackBytesMax);
  const unsaved = new UnsavedFiles(options.unsaved, options.written, options.journal);
  const activeInodes = new ActiveInodes(metadataStore, epoch, unsaved, tasks);
  const windows = windowPool(options);
  const memory = new ChunkMemory(budget, windows);
  const writer = new BlobWriter(storage, metadataStore, space, windows);
  const common = { metadataStore, storage, writer, space, clock, epoch, tasks, unsaved };
  const writeBack = new WriteBack({ ...common, memory, log, onInvalidate });
  const kept = new KeptBlobs({ ...common, backedUpBelow: options.backedUpBelow ?? 0 });
  const meter = new UsageMeter({ ...common, stopped, previousEpoch: options.previousEpoch });
  const rewriting = {
    ...common,
    activeInodes,
    pins,
    kept,
    meter,
    windows,
    newWriteBackId: () => writeBack.newWriteBackId(),
  };
  const unreadable = new UnreadableData({ ...rewriting, stopped });
  const { packer, repacker } = packersOf({ ...rewriting, stopped });
  const committer = committerOf({ ...common, memory, writeBack }, { space, packer, activeInodes });
  const fetcher = new Fetcher(storage, metadataStore.locations, pins, () => settings.readCacheBytesMax, clock);
  const reader = new FileDataReader(metadataStore, new Manifests(index), fetcher, pins);
  const linkedLocks = new LinkedLocks(index, clock, metadataStore.clockWatch);
  metadataStore.hooks.guardLocks = lockGuard(metadataStore, linkedLocks);
  const lockedFiles = new LockedFiles({ metadataStore, activeInodes, committer });
  const files = new Files({
    index,
    clock,
    activeInodes,
    writeBack,
    committer,
    reader,
    lockedFiles,
    space,
    unsaved,
    checkWritable,
    settings,
  });
  const directories = new Directories(metadataStore, activeInodes, clock);
  const xattrs = new Xattrs(metadataStore, activeInodes, clock);
  const activity = new Activity(clock);
  const { beforeFeature = (): Promise<void> => Promise.resolve() } = options;
  const parts = {
    activeInodes,
    activity,
    writeBack,
    packer,
    fetcher,
    pins,
    directories,
    xattrs,
    uploadMemoryBytes: budget.bytesMax,
  };
  const outbox: PoolOutbox = new PoolOutbox({
    ...common,
    activeInodes,
    stopped,
    nodesKnow: options.nodesKnow,
    objects: () => objects,
  });
  const objects = new PoolObjects({
    ...common,
    ...parts,
    outbox,
    random,
    secrets,
    lockedFiles,
    stopped,
    checkWritable,
    beforeFeature,
    operatorUid: options.operatorUid ?? 0,
  });
  const scheduler = new CommitScheduler(writeBack, committer, budget, tasks, clock, settings);
  writeBack.commit = (active) => committer.commit(active);
  writeBack.poolRoom.commitOverwrites = () =>
    scheduler.commitOverwrites(activeInodes.all(), metadataStore.preallocations);
  writeBack.poolRoom.commitForQuota = () => scheduler.commitForQuota(activeInodes.all(), metadataStore);
  writeBack.poolRoom.commitAll = () =>
    scheduler.commitAll(activeInodes.all().filter(({ top, restoring }) => top !== undefined && !restoring));
  const { changes, buckets, keyTree } = objects;
  const locker = new Locker({ ...common, lockedFiles, linkedLocks, changes, writeBack, beforeFeature });
  const quotas = new QuotaKeeper({
    metadataStore,
    clock,
    tasks,
    stopped,
    assignParts: () => objects.uploads.assignQuotas(),
  });
  const ownerQuotas = new OwnerQuotaKeeper({
    ...common,
    stopped,
    transact: (body) => changes.first('owner-quotas', body),
  });
  const oldState = new OldState({ ...common, ...parts, files, changes }, options.inherited !== undefined);
  const editors = { changes, buckets, keyTree, locker, lockedFiles, quotas };
  const restoring = { ...common, ...parts, ...editors, scheduler, unreadable, stopped };
  const snapshots = new PoolSnapshots({ ...restoring, nodesKnow: options.nodesKnow });
  const purges = new PoolPurges({ ...restoring, snapshots });
  const classes = new PoolClasses({ ...rewriting, changes: objects.changes, stopped });
  const loans = new PoolLoans({
    ...rewriting,
    changes,
    classes,
    log,
    stopped,
    checkWritable,
    readOnly: options.readOnly,
  });
  const renames = new Renames(metadataStore, activeInodes, directories, linkedLocks, clock);
  return {
    objects,
    outbox,
    snapshots,
    mirrors: new PoolMirrors({
      ...restoring,
      snapshots,
      oldState,
      ownerQuotas,
      windows,
      checkWritable,
      hasUser: (name) => objects.accounts.user(name) !== undefined,
    }),
    paths: new PoolPathStore({
      ...objects.contentOptions,
      changes,
      directories,
      renames,
      files,
      lockedFiles,
      snapshots,
      checkWritable,
    }),
    classes,
    dedup: new PoolDedup(rewriting),
    loans,
    rangeDependencies: { ...common, ...parts, objects, outbox, loans, quotas, snapshots },
    history: new PoolHistory({ ...restoring, snapshots }),
    purges,
    rollbacks: new PoolRollbacks({ ...restoring, snapshots, purges }),
    lockedFiles,
    linkedLocks,
    locker,
    activity,
    metadataStore,
    storage,
    pins,
    kept,
    unreadable,
    lostExtents: lostExtentsOf(rewriting, objects),
    oldState,
    gate,
    tasks,
    space,
    budget,
    activeInodes,
    windows,
    writeBack,
    packer,
    repacker,
    meter,
    fetcher,
    files,
    directories,
    quotas,
    ownerQuotas,
    scheduler,
    ranges: new RangeOperations({
      ...common,
      writeBack,
      committer,
      lockedFiles,
      onPackable: (ino, bytes) => packer.noteCopied(ino, bytes),
    }),
    remoteFiles: new RemoteFiles({ ...common, writeBack, files, lockedFiles, activity, checkWritable }),
    renames,
    attributes: new AttributeChanges(metadataStore, activeInodes, files, writeBack, clock),
    xattrs,
    takeover: new NamespaceTakeover(options, { activeInodes, files, writeBack, clock }),
  };
}

function packersOf(options: RepackerOptions): { packer: Packer; repacker: Repacker } {
  const repacker = new Repacker(options);
  options.metadataStore.onUsage = (isUnmeasured) => {
    if (isUnmeasured) options.meter.wake();
    repacker.wake();
  };
  return { packer: new Packer({ ...options, repacker }), repacker };
}

function committerOf(
  options: Omit<CommitterOptions, 'onPackable' | 'onInline' | 'onSettled'>,
  { space, packer, activeInodes }: { space: PoolSpace; packer: Packer; activeInodes: ActiveInodes },
): Committer {
  return new Committer({
    ...options,
    onPackable: (bytes, file) => {
      // The packer will need the room, and must not take it from the repacker.
      space.awaitsPacking(bytes);
      packer.note(bytes, file);
    },
    onInline: (ino, offsets) => packer.noteExtents(ino, offsets),
    onSettled: (active) => activeInodes.settleLater(active),
  });
}

function windowPool({ storage, settings, clock }: NamespaceOptions): BufferPool {
  return new BufferPool(storage.blobBytesMax, {
    // The requests in flight may overdraw the budget.
    keepMax: WINDOWS_KEPT + 2 * Math.ceil(settings.writeBackBytesMax / storage.blobBytesMax),
    resting: { keepMax: WINDOWS_KEPT, clock },
  });
}

function lostExtentsOf(
  { writer, kept, activeInodes }: Pick<CoreDependencies, 'writer' | 'kept' | 'activeInodes'>,
  { changes }: PoolObjects,
): LostExtents {
  return new LostExtents({
    writer,
    kept,
    commit: (givesUp, body) => (givesUp ? changes.first('lost-data', body) : changes.run(body)),
    onReplaced: (ino) => {
      const active = activeInodes.get(ino);
      if (active !== undefined) active.contentVersion++;
    },
  });
}
