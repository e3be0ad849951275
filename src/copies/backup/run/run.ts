/** What the phases of one run share. */
import type { Exclusions } from '../../../engine/namespace/api/exclusions.js';
import type { KeptState } from '../../../engine/namespace/api/mirrors.js';
import { type MissingFiles, NO_FILES } from '../../../engine/namespace/api/missing-files.js';
import { isPresent } from '../../../engine/namespace/api/present-files.js';
import type { Snapshot } from '../../../engine/namespace/api/snapshots.js';
import { type Backup, type BackupRecord, exclusionsOf } from '../common/definitions.js';
import type { Site, Work } from '../common/site.js';
import type { Delivered, Destination } from '../destinations/destination.js';

export interface RunWork extends Work {
  readonly force: boolean;
  readonly isScheduled: boolean;
}

export class Run {
  /** The notes and, below, the counters for the run's result. */
  readonly notes = new Set<string>();
  expiredPoints = 0;
  repairedObjects = 0;
  bucketMap: string | undefined;

  constructor(
    readonly site: Site,
    readonly record: BackupRecord,
    readonly destination: Destination,
    readonly work: RunWork,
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
  exclusionsAt(snapshot: Snapshot): Exclusions | undefined {
    if (isPresent(snapshot)) return exclusionsOf(this.backup);
    return this.backup.snapshots.find(({ id }) => id === snapshot.id)?.exclusions;
  }
}
