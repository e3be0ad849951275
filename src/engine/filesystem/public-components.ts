/** The components of a namespace that the layers above it use. */
import type { RangeDependencies } from '../partitioning/ranges/dependencies.js';
import type { PathHistory, Purges } from '../namespace/api/path-history.js';
import type { PathStore } from '../namespace/api/path-store.js';
import type { MirrorStore } from '../namespace/api/mirrors.js';
import type { Rollbacks } from '../namespace/api/rollback.js';
import type { SnapshotStore } from '../namespace/api/snapshots.js';
import type { Components } from './components.js';

export class PublicComponents {
  /** The durability services change rows through the store, and respect the readers' pins. */
  readonly metadataStore: Components['metadataStore'];
  readonly tasks: Components['tasks'];
  readonly gate: Components['gate'];
  readonly pins: Components['pins'];
  readonly loans: Components['loans'];
  readonly kept: Components['kept'];
  readonly unreadable: Components['unreadable'];
  readonly lostExtents: Components['lostExtents'];
  readonly oldState: Components['oldState'];
  readonly packer: Components['packer'];
  readonly repacker: Components['repacker'];
  readonly meter: Components['meter'];
  /** Callers use it to wait until quota counting has finished; `setQuota` and `clearQuota` change quotas. */
  readonly quotas: Components['quotas'];
  readonly ownerQuotas: Components['ownerQuotas'];
  /** Tells the durability services how busy the pool is. */
  readonly activity: Components['activity'];
  /** Used by a daemon that takes a mount over. */
  readonly takeover: Components['takeover'];
  /** Used for the mounts on the nodes of a cluster. */
  readonly remoteFiles: Components['remoteFiles'];
  readonly space: Components['space'];
  /** The namespace's files, addressed by bucket and key. */
  readonly objects: Components['objects'];
  readonly outbox: Components['outbox'];
  /** The namespace's files, addressed by path. */
  readonly paths: PathStore;
  readonly snapshots: SnapshotStore;
  readonly mirrors: MirrorStore;
  readonly locker: Components['locker'];
  readonly classes: Components['classes'];
  readonly dedup: Components['dedup'];
  readonly rollbacks: Rollbacks;
  readonly history: PathHistory;
  readonly purges: Purges;
  /** What moves between partitions work on. */
  readonly rangeDependencies: RangeDependencies;

  constructor(components: Components) {
    this.metadataStore = components.metadataStore;
    this.tasks = components.tasks;
    this.gate = components.gate;
    this.pins = components.pins;
    this.loans = components.loans;
    this.kept = components.kept;
    this.unreadable = components.unreadable;
    this.lostExtents = components.lostExtents;
    this.oldState = components.oldState;
    this.packer = components.packer;
    this.repacker = components.repacker;
    this.meter = components.meter;
    this.quotas = components.quotas;
    this.ownerQuotas = components.ownerQuotas;
    this.activity = components.activity;
    this.takeover = components.takeover;
    this.remoteFiles = components.remoteFiles;
    this.space = components.space;
    this.objects = components.objects;
    this.outbox = components.outbox;
    this.paths = components.paths;
    this.snapshots = components.snapshots;
    this.mirrors = components.mirrors;
    this.locker = components.locker;
    this.classes = components.classes;
    this.dedup = components.dedup;
    this.rollbacks = components.rollbacks;
    this.history = components.history;
    this.purges = components.purges;
    this.rangeDependencies = components.rangeDependencies;
  }
}
