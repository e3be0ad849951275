/**
 * The interface to what the live tree and all snapshots together hold at a path: its space, the versions of a file, and
 * the removal of the path from the snapshots. All of it reads the index, and no data.
 *
 * Paths are lists of names from the pool's root, and names have one character for each byte, as in `Namespace`.
 */
import type { Time } from '../../../base/async/clock.js';
import type { PurgeRow } from '../../../metadata/index/schema/purge-rows.js';
import type { Snapshot } from './snapshots.js';

type Path = readonly string[];

/** Is called now and then with the number of names that were examined. If it throws, the work ends. */
export type OnExamined = (names: number) => Promise<void> | void;

/** File data, before redundancy. Data that is shared with a copy counts in full, and that of hard links once. */
export interface SpaceSums {
  /** The live files other than directories. */
  files: number;
  liveBytes: number;
  /** What only snapshots still have. It counts at the path that the file has in the newest of them. */
  snapshotBytes: number;
  /** The older versions of S3 objects. */
  versionBytes: number;
}

/** The space that one entry of a directory takes in the live tree and in history. */
export interface EntrySpace extends SpaceSums {
  readonly name: string;
  /** True if the name is or was that of a directory. */
  isDirectory: boolean;
  /** False if only history has the name. */
  isPresent: boolean;
  isExcluded: boolean;
}

/** The space that a path takes, in total and for its largest entries. */
export interface PathSpace {
  readonly total: SpaceSums;
  /** The largest first. */
  readonly entries: readonly EntrySpace[];
  /** The sum of the smaller entries, and their number. */
  readonly rest: SpaceSums & { readonly entries: number };
  /**
   * For the root: the data at no path, such as unfinished uploads and deleted files that are still open, and the data
   * of deleted snapshots that is not released yet.
   */
  readonly unnamed: Pick<SpaceSums, 'liveBytes' | 'snapshotBytes'> | undefined;
}

/** One content that a path has had. */
export interface FileVersion {
  /** File type bits of the mode (S_IFMT). */
  readonly type: number;
  readonly size: number;
  readonly mtime: Time;
  /** Oldest first. It is empty if only the live tree has the version. */
  readonly snapshots: readonly Snapshot[];
  readonly isPresent: boolean;
  /** Some of its data is known to be unreadable. */
  readonly lacksData: boolean;
}

export interface FoundPath {
  readonly path: Path;
  readonly type: number;
  readonly isPresent: boolean;
  /** The newest snapshot that has the path. */
  readonly snapshot: Snapshot | undefined;
}

/** Decides whether a search lists a path, of which `name` is the last name. */
export type PathTest = (name: string, path: Path, isDirectory: boolean) => boolean;

export interface PathHistory {
  /** @throws OperatingError ENOENT if no state has the path */
  space(path: Path, entriesMax: number, onExamined?: OnExamined): Promise<PathSpace>;
  /** Returns the distinct versions of a file, oldest first. @throws OperatingError ENOENT, EISDIR */
  versions(path: Path): Promise<FileVersion[]>;
  /** Returns the first paths below a directory, present or not, that match. */
  find(top: Path, matches: PathTest, limit: number, onExamined?: OnExamined): Promise<FoundPath[]>;
}

export type Purge = PurgeRow;

/** What a purge would do. */
export interface PurgeSurvey {
  /** The files other than directories that would leave the snapshots. */
  readonly files: number;
  /** The file data that it would free at least. */
  readonly freedBytes: number;
  /** The files that stay in snapshots under an earlier or later path or a hard link, and one such snapshot. */
  readonly elsewhere?: { readonly files: number; readonly snapshot: Snapshot } | undefined;
}

export interface Purges {
  /** Returns the purges that have changed a snapshot, oldest first. */
  of(snapshot: Snapshot): Purge[];
  /** Returns the snapshots that have a path or one of its keys, and whether the live tree does. */
  holders(path: Path): Promise<{ snapshots: Snapshot[]; isPresent: boolean }>;
  /** Changes nothing. @throws OperatingError EINVAL (the root), EPERM (a lock), EROFS (a mirror has the path) */
  survey(path: Path, snapshots: readonly Snapshot[], onExamined?: OnExamined): Promise<PurgeSurvey>;
  /**
   * Records a purge durably in those of the snapshots that have the path. The work continues in the background, also
   * after a crash.
   * @throws OperatingError as `survey` does; ENOENT; EPERM (a hold); EBUSY (another purge is running)
   */
  begin(path: Path, snapshots: readonly Snapshot[], options?: PurgeOptions): Promise<Purge>;
  /** Repeats the purges that a recovery of the index has undone. */
  repeatOwed(): Promise<void>;
  /** The names that the running purge has removed since the daemon started it. */
  readonly removedNames: number;
  /**
   * Resolves when a purge has ended, and its data has gone to the collector.
   * @throws OperatingError if it has failed, or has ended without removing everything
   */
  ended(purge: Purge): Promise<void>;
}

export interface PurgeOptions {
  readonly onExamined?: OnExamined | undefined;
  /** Is called with the result of the survey, just before the purge is recorded, and may refuse it. */
  readonly onSurveyed?: ((survey: PurgeSurvey) => Promise<void> | void) | undefined;
}
