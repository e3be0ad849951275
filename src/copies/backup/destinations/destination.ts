/** The interface of the place that a backup goes to, which is another machine's pool or a repository. */
import type { Buffer } from 'node:buffer';
import type { Random } from '../../../base/async/clock.js';
import type { Included } from '../../../engine/namespace/api/included-paths.js';
import type { TreeTransfer } from '../../../metadata/index/schema/mirror-rows.js';
import type { FileRange, MissingFile, MissingFiles } from '../../../engine/namespace/api/missing-files.js';
import type {
  IncomingTransfer,
  KeptState,
  OutgoingTransfer,
  FileRangeReader,
} from '../../../engine/namespace/api/mirrors.js';
import type { PrivateAncestors } from '../../../engine/namespace/api/restore-plan.js';
import type { Checked, RepositoryCheckOptions, PackEvidence, RepositoryFindings } from '../repository/api.js';
import type { BackupReport } from '../common/backup-report.js';
import type { Backup } from '../common/definitions.js';
import type { PointReport } from '../common/results.js';
import type { Keep } from '../common/retention.js';
import type { BackupWork } from '../common/backup-context.js';

export interface DestinationOptions extends BackupWork {
  readonly random: Random;
  /** In bytes for each second. */
  readonly limit?: number | undefined;
  readonly parityPercent?: number | undefined;
}

/** What a run sends to a destination: the transfer of a tree, and what travels with it. */
export interface BackupDelivery {
  readonly transfer: TreeTransfer;
  /** The directories that the tree holds, if the backup has several. */
  readonly paths?: string[] | undefined;
  readonly exclusionsId?: string | undefined;
  readonly unconfirmedSince?: PointReport['unconfirmed_since'];
  readonly evidence?: PackEvidence | undefined;
  readonly accounts: Buffer | undefined;
  /** What the pool defines outside the tree's rows, such as quotas and classes. */
  readonly definitions?: Buffer | undefined;
  /** The directory was promoted after it received the base, so the destination may become its mirror. */
  readonly isReturn: boolean;
  readonly force: boolean;
  /** Which points to keep. Without it, nothing expires. */
  readonly keep: Keep | undefined;
  /** The source may be out of date (I14) or lack files, so a destination must not apply counts of its own. */
  readonly keepsAll?: boolean;
  readonly expiresOthers: boolean;
  /** The transfer did not fit, so the expiry frees all that it can. */
  readonly needsRoom?: boolean;
}

/** What a destination has told of the place where it lies. */
export interface DestinationFacts {
  readonly freeBytes?: number | undefined;
  readonly isThisMachine?: boolean | undefined;
}

/** What a destination reports after it has added or removed points. */
export interface Delivered {
  /** The number of points that have expired. */
  readonly expired: number;
  readonly notes: readonly string[];
  /** What the new state lacks, if the destination tells. */
  readonly missing?: MissingFiles | undefined;
}

/** What a check of a destination is to read. The inherited fields are explained in `RepositoryCheckOptions`. */
export interface CheckRequest extends Pick<RepositoryCheckOptions, 'known' | 'share' | 'suspects'> {
  /** The state that the backup has copied last. `latest` leaves out the points before it. */
  readonly state?: string | undefined;
  readonly latest?: boolean;
  readonly quick?: boolean;
  /** By the ids of their states. */
  readonly sources?: ReadonlyMap<string, FileRangeReader>;
}

export interface DamagedPointReport {
  readonly point: string;
  readonly missing: MissingFiles | undefined;
  /** Sending the missing ranges again would not be enough. */
  readonly needsWholeCopy: boolean;
}

/** The result of a check of a destination. */
export interface VerificationVerdict extends Omit<Checked, 'damagedPoints'> {
  readonly damaged: readonly DamagedPointReport[];
  /** The points of which this check says nothing. */
  readonly unread?: readonly string[];
  readonly risks: NonNullable<BackupReport['risks']>;
}

/** A restore point that is being read from a destination. */
export interface PointDownload {
  readonly outgoing: OutgoingTransfer;
  /** Call it after the changes have ended. */
  accounts(): Promise<Buffer | undefined>;
  /** The definitions of the `BackupDelivery`. A point of an earlier release has none. */
  readonly definitions?: Buffer | undefined;
  /** Names the accounts or the definitions if the point has them, but they cannot be read. */
  readonly damaged?: readonly string[];
  /** The private directories from the top of the point down to the path, unless they are not known. */
  readonly privateAncestors?: PrivateAncestors | undefined;
  /** A mirror does not know the size of a point, but tells whether it has no file. */
  readonly isEmpty?: boolean | undefined;
}

/** An open connection to a repository or a mirror. Calls must not overlap. */
export interface BackupDestination {
  readonly sentBytes: number;
  /**
   * True if the destination stores no data twice, so a whole copy, or one that follows an abandoned transfer, needs
   * little room.
   */
  readonly reusesData: boolean;
  /** True if the destination lets points expire by itself, whenever a new one has arrived. */
  readonly expiresOnArrival: boolean;
  /** The packs of a repository in which reads have met damage. */
  readonly suspects?: ReadonlySet<string>;
  /** Returns the points in time, oldest first. */
  points(): Promise<PointReport[]>;
  /**
   * Returns the state that the next transfer can continue from, and the transfer that was interrupted.
   * @param states the states of the sending directory
   * @param own the states that the backup's own snapshots hold
   */
  standing(
    states: readonly KeptState[],
    own: readonly KeptState[],
    force: boolean,
  ): Promise<{ readonly base: KeptState | undefined; readonly interrupted: TreeTransfer | undefined }>;
  incoming(delivery: BackupDelivery): Promise<IncomingTransfer<Delivered>>;
  /** Whether its files can have changed since its last point, as those of a mirror that was promoted. */
  isWritable?(): Promise<boolean>;
  /** Follows a transfer, also one that has found the destination full. */
  expire(delivery: BackupDelivery, standing: Pick<Backup, 'goodState' | 'damage'>): Promise<Delivered>;
  /** @param path lies within the point's tree */
  download(
    point: PointReport,
    path: readonly string[],
    withAccounts: boolean,
    included?: Included,
  ): Promise<PointDownload>;
  /** Returns undefined unless the point has the file, and can read all of the range. */
  readFile(point: PointReport, file: MissingFile): Promise<FileRange | undefined>;
  check(how: CheckRequest): Promise<VerificationVerdict>;
  /** Only a repository has this and the next two. It returns what the next check needs. */
  findings?(): Promise<RepositoryFindings | undefined>;
  /** Returns the points that `points` leaves out, because their records are damaged. */
  unreadablePoints?(): Promise<string[]>;
  /** Removes points, whatever `keep` says, and frees their space at once. */
  forget?(points: readonly string[]): Promise<Delivered>;
  /** Whether a run has work to do even if no file has changed. */
  needsUpkeep(): Promise<boolean>;
  /** A bucket tells nothing, and another pool only when it has received a state. */
  place?(): Promise<DestinationFacts | undefined>;
  /** Closes the destination. It never rejects. */
  close(): Promise<void>;
}
