/** Finds the backups of this partition that a move of a bucket's keys concerns. */
import type { KeySpan } from '../../../base/data/bucket-layout.js';
import { isErrno } from '../../../base/errors.js';
import { storedName } from '../../../base/printable.js';
import type { Bucket } from '../../namespace/api/object-store.js';
import { ancestry } from '../../history/mirrors/admission.js';
import { isRetained } from '../../history/mirrors/mirror-locks.js';
import { findPathRow } from '../../history/mirrors/tree-states.js';
import type { RangeDependencies } from './dependencies.js';
import { SpanRows } from './span-rows.js';

/** What a move needs to know about a backup, such as the path that it copies. */
export interface BackupScope {
  readonly name: string;
  readonly path: readonly string[];
  readonly isScheduled: boolean;
  /** True if the backup writes to a mirror in another pool, and not to a repository. */
  readonly hasReplica: boolean;
}

/** A backup that holds a bucket or lies in it. Both flags are true if the backup's directory is the bucket's. */
export interface BucketBackup extends BackupScope {
  readonly holdsBucket: boolean;
  readonly isInBucket: boolean;
}

/** Returns those that copy some of the bucket, or will once it has arrived as `/NAME`. */
export async function listBucketBackups(
  { metadataStore, objects }: RangeDependencies,
  name: string,
  all: readonly BackupScope[],
): Promise<BucketBackup[]> {
  const top = objects.buckets.get(name)?.directory;
  const relation = async (path: readonly string[]): Promise<{ holdsBucket: boolean; isInBucket: boolean }> => {
    if (top === undefined) {
      const directory = path.join('/');
      return { holdsBucket: directory === '' || directory === name, isInBucket: path[0] === name };
    }
    const row = await findPathRow(metadataStore, path.map(storedName)).catch((thrown: unknown) => {
      if (!isErrno(thrown, 'ENOTDIR')) throw thrown;
      return undefined;
    });
    if (row === undefined) return { holdsBucket: false, isInBucket: false };
    const aboveBucket = await ancestry(metadataStore, top);
    const aboveBackup = await ancestry(metadataStore, row.ino);
    return { holdsBucket: aboveBucket.includes(row.ino), isInBucket: aboveBackup.includes(top) };
  };
  const found: BucketBackup[] = [];
  for (const backup of all) {
    const { holdsBucket, isInBucket } = await relation(backup.path);
    if (holdsBucket || isInBucket) found.push({ ...backup, holdsBucket, isInBucket });
  }
  return found;
}

/**
 * Whether keys of the span may be retained in compliance mode. With Object Lock, a client can retain one at any time
 * during a move.
 */
export async function mayBeRetained(dependencies: RangeDependencies, bucket: Bucket, span: KeySpan): Promise<boolean> {
  if (bucket.objectLock) return true;
  if (!dependencies.metadataStore.features.has('locks')) return false;
  for await (const row of new SpanRows(dependencies, bucket.directory, span).files()) {
    if (isRetained(row, dependencies.metadataStore.clockWatch.trustedMs)) return true;
  }
  return false;
}
