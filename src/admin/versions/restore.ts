/**
 * Makes a copy of a version the current one. With versioning enabled, the present content stays as an older version.
 * While it is suspended, the copy replaces the null version, which an undo snapshot keeps first (I23).
 */
import { ignoreInCleanup } from '../../base/expected-errors.js';
import type { Bucket, ObjectSummary, VersionId } from '../../engine/namespace/api/object-store.js';
import { overwrites, type OverwriteRule, type Undo } from '../../engine/namespace/api/undo.js';
import type { OperationContext } from '../api/operation-context.js';

const NULL_VERSION = 0;

interface VersionRestore {
  readonly key: string;
  readonly version: VersionId;
  readonly overwrite?: OverwriteRule | undefined;
  readonly dryRun?: boolean | undefined;
}

interface RestoredVersion {
  /** The new version. If none was made, it is the one that was named. */
  readonly summary: ObjectSummary;
  readonly isLatest: boolean;
  /** The rule for overwriting has left the present file. */
  readonly isSkipped: boolean;
  /** The version that was current, if it stays as an older one. */
  readonly previous: VersionId | undefined;
  readonly replacesNull: boolean;
  readonly undo?: Undo | undefined;
}

async function keep({ pool, cluster }: OperationContext, bucket: Bucket, key: string): Promise<Undo | undefined> {
  const moved = cluster?.movedBuckets();
  const isSplit = (await moved?.find(bucket.name)) !== undefined;
  return isSplit ? moved?.keep(bucket, key) : pool.namespace.snapshots.keepKey(bucket, key);
}

/** Returns undefined for a delete marker. */
export async function restoreVersion(
  context: OperationContext,
  bucket: Bucket,
  { key, version, overwrite = 'always', dryRun = false }: VersionRestore,
): Promise<RestoredVersion | undefined> {
  const { store, pool } = context;
  const source = await store.head(bucket, key, version);
  if (source === undefined) return undefined;
  const present = await store.head(bucket, key);
  const named = { summary: source, isLatest: present?.version === version };
  if (present !== undefined && !overwrites(overwrite, source.modified, present.modified)) {
    return { ...named, isSkipped: true, previous: undefined, replacesNull: false };
  }

  const isSuspended = bucket.versioning !== 'enabled';
  const mayReplaceNull = isSuspended && version !== NULL_VERSION;
  const replacesNull = mayReplaceNull && (await store.head(bucket, key, NULL_VERSION)) !== undefined;
  const previous = isSuspended && present?.version === NULL_VERSION ? undefined : present?.version;
  const outcome = { isSkipped: false, previous, replacesNull };
  if (dryRun) return { ...named, ...outcome };

  const undo = replacesNull ? await keep(context, bucket, key) : undefined;
  const summary = await store.versions.restore(bucket, key, version).catch(async (thrown: unknown) => {
    const isOwn = undo !== undefined && undo.partition === undefined;
    const isUnchanged = (await store.head(bucket, key).catch(ignoreInCleanup))?.etag === present?.etag;
    if (isOwn && isUnchanged) await pool.namespace.snapshots.delete(undo.snapshot).catch(ignoreInCleanup);
    throw thrown;
  });
  return summary && { summary, isLatest: true, ...outcome, undo };
}
