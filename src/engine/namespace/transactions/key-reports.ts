/** What a transaction tells the outbox about the keys that it changes. */
import type { InodeRow } from '../../../metadata/index/schema/inode-row.js';
import type { Bucket, Deleted, DeleteOptions, VersionId } from '../api/object-store.js';
import type { Cause, EventName } from '../api/outbox.js';

/** One version of a key in a bucket. The key has one character for each byte. */
export interface KeyVersion {
  readonly bucket: Bucket;
  readonly key: string;
  readonly version: VersionId;
}

/** An event of one key, as a transaction reports it to the outbox. */
export interface KeyEvent extends KeyVersion {
  readonly name: EventName;
  /** The inode of the object. Undefined for a removal. */
  readonly row?: InodeRow | undefined;
  /** The file of a key that is gone because a directory above it has moved. */
  readonly moved?: InodeRow | undefined;
  readonly cause?: Cause | undefined;
  /**
   * The permanent removal of the current version, or of a delete marker, has left the key without a current version.
   */
  readonly vacates?: 'version' | 'marker' | undefined;
}

export class KeyReports {
  readonly events: KeyEvent[] = [];
  /** The versions and delete markers that are removed permanently. */
  readonly removed: KeyVersion[] = [];
  /**
   * Whether the transaction has reported all its events. If it stays false, the outbox derives the events from the
   * changed names and inodes.
   */
  isComplete = false;

  /** Reports the one change that a transaction makes. Without an argument, it reports that no key changes. */
  only(event?: KeyEvent): void {
    this.isComplete = true;
    if (event !== undefined) this.events.push(event);
  }

  /** Adds to the derived events, because no name or inode shows this. */
  markerRemoved(marker: KeyVersion): void {
    this.removed.push(marker);
    this.events.push({ ...marker, name: 'ObjectRemoved:Delete', vacates: 'marker' });
  }

  /** @param current the key's current version before and after the deletion of a version */
  deleted(
    at: Omit<KeyVersion, 'version'>,
    { version, cause }: DeleteOptions,
    { existed, marker }: Deleted,
    [old, row]: readonly (InodeRow | undefined)[],
  ): void {
    let vacates: 'version' | 'marker' | undefined;
    if (row === undefined) {
      if (old !== undefined) vacates = 'version';
      else if (marker !== undefined) vacates = 'marker';
    }
    const kind = cause?.way === 'lifecycle' ? 'LifecycleExpiration' : 'ObjectRemoved';
    if (version === undefined && marker !== undefined) {
      this.only({ ...at, name: `${kind}:DeleteMarkerCreated`, version: marker, cause });
    } else {
      this.only(existed ? { ...at, name: `${kind}:Delete`, version: version ?? 0, cause, vacates } : undefined);
    }
    if (row !== undefined && row.version !== old?.version) {
      this.only({ ...at, name: 'ObjectCreated:Put', version: row.version, row, cause });
    }
    if (version !== undefined && existed && at.bucket.versioning !== undefined) this.removed.push({ ...at, version });
  }
}
