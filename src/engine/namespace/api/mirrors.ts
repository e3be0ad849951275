/**
 * The interface for copying trees between pools. A sender turns snapshots into changes (tree-changes.ts). A receiver
 * stores them out of sight, and then applies them to a mirror: a read-only directory that shows one complete state at a
 * time.
 *
 * Paths are lists of names from the pool's root, with one character for each byte.
 */
import type { InodeRow } from '../../../metadata/index/schema/inode-row.js';
import type { Uuid } from '../../../base/data/ids.js';
import type { MirrorRow, TreeTransfer, TreeState } from '../../../metadata/index/schema/mirror-rows.js';
import type { BackupExclusions } from './exclusions.js';
import type { Included } from './included-paths.js';
import type { FileRange, MissingFile, MissingFiles } from './missing-files.js';
import type { RestorePlan } from './restore-plan.js';
import type { Snapshot } from './snapshots.js';
import type { Change, NodeId, ChangePosition } from './tree-changes.js';

/** The sending end of a transfer. */
export interface OutgoingTransfer {
  readonly transfer: TreeTransfer;
  /** The files that the changes so far have not carried whole, if the sender can name them. */
  readonly missing?: MissingFiles | undefined;
  /**
   * Yields batches of at most about 2 MiB, and reads ahead by a bounded amount.
   * @param mayReuse the caller has copied the data of a batch when it asks for the next. Otherwise it may keep what it
   * gets.
   * @param mayShare the caller takes `share` changes
   */
  changes(
    from?: ChangePosition,
    mayReuse?: boolean,
    mayShare?: boolean,
  ): AsyncGenerator<readonly Change[], void, undefined>;
  /** Returns where the changes end, and the bytes of their data, for an estimate. It reads all their metadata. */
  measure(
    signal: AbortSignal,
    from?: ChangePosition,
    mayShare?: boolean,
  ): Promise<{ readonly count: number; readonly bytes: number }>;
  /** Tells whether the changes would have a `share`. It reads their metadata up to the first. */
  sharesData?(signal: AbortSignal): Promise<boolean>;
  /** Works like `changes`, but gives each name a `node` of its own, and leaves out older versions. */
  browse?(scope: BrowseScope): AsyncGenerator<readonly Change[], void, undefined>;
  /** Tells whether a directory may get more entries after the changes have gone on outside it. */
  revisits?(id: NodeId): boolean;
}

/** Which parts of a tree a sender lists for browsing. */
export interface BrowseScope {
  readonly withContent: boolean;
  /** Tells whether a directory's entries are wanted. Without content, the caller has had the directory's `node`. */
  readonly enters: (id: NodeId, depth: number) => boolean;
  /** The sender may leave out the names of the top directory up to this one. */
  readonly after?: string | undefined;
}

/** Reads a range of a file, which has no hole there. Resolves with undefined if the bytes cannot be read. */
export type FileRangeReader = (id: NodeId, offset: number, bytes: number) => Promise<Buffer | undefined>;

/** The sending end in a pool. A range that cannot be read becomes a `lost` change. */
export interface PoolOutgoing extends OutgoingTransfer {
  readonly missing: MissingFiles;
  readonly read: FileRangeReader;
  /** Works like `read`, for a file that is given by its name. */
  readFile(file: MissingFile): Promise<FileRange | undefined>;
}

/** The receiving end of a transfer. Calls must not overlap, and `close` must come last. */
export interface IncomingTransfer<Result> {
  /** Where the changes must begin. It is START unless an interrupted transfer continues. */
  readonly position: ChangePosition;
  /** `add` keeps no reference to the data of the changes once it has resolved. */
  readonly copiesData?: boolean | undefined;
  /** `add` takes `share` changes. */
  readonly takesShares?: boolean | undefined;
  add(changes: readonly Change[]): Promise<void>;
  /** Publishes the new state durably. The caller must have verified that it has added all changes. */
  finish(onProgress?: (fraction: number) => void): Promise<Result>;
  /** Unless the transfer was finished, it keeps what was added for a later one. It never rejects. */
  close(): Promise<void>;
}

export interface SendOptions {
  /** The id of this pool. */
  readonly pool: Uuid;
  readonly snapshot: Snapshot;
  /** The base. It may also be later than `snapshot`. */
  readonly since?: Snapshot | undefined;
  /** What the receiver lacks of the base. It is sent again. */
  readonly missing?: MissingFiles | undefined;
  /** A directory. Without a base it may be a file too, and the tree is then its directory with that entry alone. */
  readonly path: readonly string[];
  /** Only these paths below `path` are sent. Each must exist, unless `skipsAbsent` is set. */
  readonly included?: Included;
  readonly skipsAbsent?: boolean | undefined;
  /** What is left out now, and what was left out of the base. */
  readonly exclusions?: BackupExclusions | undefined;
  readonly baseExclusions?: BackupExclusions | undefined;
  /** The top goes without permissions for group and others, if a directory above it keeps others out (I24). */
  readonly staysPrivate?: boolean | undefined;
}

export interface ReceiveOptions {
  /** The id of this pool. */
  readonly pool: Uuid;
  /** The path of the receiving directory. The directory is made if it is missing, with its parents. */
  readonly path: readonly string[];
  readonly transfer: TreeTransfer;
  /**
   * Where the sender's changes begin. With `any`, an interrupted transfer continues if there is one; see
   * `IncomingTransfer.position`.
   */
  readonly from: ChangePosition | 'any';
  /** Lets a writable directory that is still in the base state become a mirror, as when changes are sent back. */
  readonly adopt?: boolean | undefined;
  /**
   * Works like `adopt`, and first returns the directory to the base if a snapshot has that. A transfer without a base
   * replaces whatever the directory holds. The present files stay in a snapshot.
   */
  readonly force?: boolean | undefined;
  /** The directory is writable afterwards, as for a restore. */
  readonly promote?: boolean | undefined;
  /** Goes with `promote`. It is called once all changes have arrived. Without it, they are applied as they are. */
  readonly plan?: (() => Promise<RestorePlan>) | undefined;
}

/** The result of receiving a transfer. */
export interface Received {
  /** The snapshot that holds the new state. */
  readonly snapshot: Snapshot;
  /** Says what the copy does not have as the sender has it, such as the name of a bucket. The list is bounded. */
  readonly notes: readonly string[];
}

/** The buckets of a promoted mirror whose lifecycle rules, and whose grants, wait for the operator. */
export interface HeldBuckets {
  readonly lifecycle: string[];
  readonly access: string[];
}

/** A mirror's row, with its path and its last failure. */
export interface Mirror extends MirrorRow {
  readonly path: readonly string[];
  /** Why the last attempt to apply its changes failed. Until one succeeds, the mirror shows the old state. */
  readonly failure: string | undefined;
}

/** A state of a directory that a snapshot of this pool holds. */
export interface KeptState {
  readonly snapshot: Snapshot;
  readonly state: TreeState;
  /** False if the state arose in this pool. */
  readonly isReceived: boolean;
}

/**
 * Sends trees, receives them into mirrors, and manages the mirrors of a pool. The methods throw an OperatingError that
 * names the cause. They refuse a transfer with EXDEV if it comes from another pool than the mirror, ESTALE if it does
 * not follow the present state, EALREADY if the mirror has its target, ENOTEMPTY if the directory holds other files,
 * EBUSY if another transfer is running, and EBADMSG if its changes contradict each other. None of these changes what
 * readers see.
 */
export interface MirrorStore {
  outgoing(options: SendOptions): Promise<PoolOutgoing>;
  /** Returns true if a file of a snapshot begins with the signature of a cache's tag. @throws OperatingError EIO */
  hasCacheSignature(snapshot: Pick<Snapshot, 'id' | 'full'>, file: InodeRow): Promise<boolean>;
  /** Returns the files below a directory whose data was given up or is known to be lost, now or in a snapshot. */
  knownMissing(path: readonly string[], snapshot?: Snapshot): Promise<MissingFiles>;
  incoming(options: ReceiveOptions): Promise<IncomingTransfer<Received>>;
  all(): Promise<Mirror[]>;
  /** Returns undefined unless the directory is a mirror, or has an interrupted restore. */
  at(path: readonly string[]): Promise<Mirror | undefined>;
  /** Returns the states of a directory, oldest first. Two pools can continue from any state whose id both list. */
  states(pool: Uuid, path: readonly string[]): Promise<KeptState[]>;
  /** Gives these users what the held buckets of a mirror grant them, because they are the sender's. */
  trust(path: readonly string[], users: ReadonlySet<string>): Promise<void>;
  /** Makes a mirror writable, and discards an interrupted transfer. */
  promote(path: readonly string[]): Promise<HeldBuckets>;
  /** Discards an interrupted transfer, and frees its space. Returns false if there is none. */
  abort(path: readonly string[]): Promise<boolean>;
  /**
   * Ends the application of changes at its next step, as before a stop or a takeover. `resume` or the next daemon
   * continues it.
   */
  pause(): Promise<void>;
  resume(): void;
}
