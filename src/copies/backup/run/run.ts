/** What the phases of one run share. */
import type { BackupExclusions } from '../../../engine/namespace/api/exclusions.js';
import type { KeptState } from '../../../engine/namespace/api/mirrors.js';
import { type MissingFiles, NO_FILES } from '../../../engine/namespace/api/missing-files.js';
import { isPresentState } from '../../../engine/namespace/api/present-files.js';
import type { Snapshot } from '../../../engine/namespace/api/snapshots.js';
import { type Backup, type BackupRecord, backupExclusions } from '../common/definitions.js';
import type { BackupContext, BackupWork } from '../common/backup-context.js';
import type { Delivered, BackupDestination } from '../destinations/destination.js';

/** The work of one run, with how it was started. */
export interface BackupRunWork extends BackupWork {
  readonly force: boolean;
  readonly isScheduled: boolean;
}

export class BackupRun {
  /** The notes and, below, the counters for the run's result. */
  readonly notes = new Set<string>();
  expiredPoints = 0;
  repairedObjects = 0;
  bucketMap: string | undefined;

  constructor(
    readonly backupContext: BackupContext,
    readonly record: BackupRecord,
    readonly destination: BackupDestination,
    readonly work: BackupRunWork,
  ) {}

  get backup(): Backup {
    return this.record.backup;
  }

  count({ expired, notes }: Delivered): void {
    this.expiredPoints += expired;
    for (const note of notes) this.notes.add(note);
  }

  /** Returns what the destination is known to lack of a state. */
  missingOf(base: KeptState | undefined): MissingFiles {
    const { lastState, missing = NO_FILES } = this.backup;
    return base?.state.id === lastState ? missing : NO_FILES;
  }

  /** Returns what the run that has taken a snapshot leaves out. */
  exclusionsAt(snapshot: Snapshot): BackupExclusions | undefined {
    if (isPresentState(snapshot)) return backupExclusions(this.backup);
    return this.backup.snapshots.find(({ id }) => id === snapshot.id)?.exclusions;
  }
}
