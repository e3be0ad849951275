/** Searches a replicated bucket for versions that lack a copy, and queues their keys. It reads only this pool. */
import { objectTags } from '../../frontend/s3/protocol/tags.js';
import type { Bucket, ListedVersion, ObjectStore } from '../../engine/namespace/api/object-store.js';
import { findReplicationRule, readOutboxRules, type TargetRow } from '../../engine/namespace/api/outbox.js';
import { admits, rulesForScan } from '../../engine/objects/outbox/rules.js';
import type { TargetQueues, VersionName } from '../../engine/objects/outbox/target-queues.js';
import { SCAN_VERSIONS } from './limits.js';
import { ignoreReportedElsewhere } from '../../base/expected-errors.js';

/**
 * Returns whether a version still has to be copied to a target. `unmarked` means that the version lacks a copy, but
 * that its row does not say so yet.
 */
export async function lacksCopy(
  { store, queues }: { readonly store: ObjectStore; readonly queues: TargetQueues },
  target: Pick<TargetRow, 'name' | 'generation' | 'refillBelow'>,
  bucket: Bucket,
  { key, version, isMarker }: ListedVersion,
): Promise<boolean | 'unmarked'> {
  const { copies, isReplica } = await queues.replicationOf({ bucket, key, version });
  const copy = copies.find((each) => each.target === target.name);
  if (copy !== undefined) {
    return copy.generation !== target.generation || copy.state !== 'completed' || copy.lacks !== undefined;
  }
  const rules = rulesForScan(target, { bucket, key, version }, isReplica);
  const info =
    !isMarker && rules.some(({ tags }) => tags.length > 0) ? await store.head(bucket, key, version) : undefined;
  const tags = isMarker ? undefined : new Map(info && objectTags(info.metadata));
  return findReplicationRule(rules, target.name, key, tags) !== undefined && 'unmarked';
}

/** Examines the next versions of a target's scan, unless the target's queue is long. */
export async function scanStep(store: ObjectStore, queues: TargetQueues, name: string): Promise<void> {
  const queue = queues.get(name);
  const scan = queue?.target.scan;
  if (queue === undefined || scan === undefined) return;
  const room = Math.min(queue.target.backlogMax, 2 * SCAN_VERSIONS) - (queue.next - queue.first);
  if (room < Math.min(queue.target.backlogMax, SCAN_VERSIONS)) return;
  const bucket = store.buckets
    .all()
    .find(
      (each) => admits(queue.target, each) && readOutboxRules(each).replication.some(({ target }) => target === name),
    );
  const { after, afterVersion, ofRemovals = false } = scan;
  const limit = Math.min(room, SCAN_VERSIONS);
  const listing =
    bucket && !ofRemovals
      ? await store.versions.list(bucket, { prefix: '', delimiter: '', after, afterVersion, limit })
      : undefined;
  // No listing shows a key that is gone, so a second pass reads the replication rows.
  const removals = bucket && ofRemovals ? await queues.removals(bucket, after, afterVersion ?? 0, limit) : undefined;
  const keys = new Set(removals?.keys);
  const unmarked: VersionName[] = [];
  if (bucket !== undefined) {
    for (const listed of listing?.versions ?? []) {
      // The delivery of its key reports a version that cannot be read.
      const verdict = await lacksCopy({ store, queues }, queue.target, bucket, listed).catch(ignoreReportedElsewhere);
      if (verdict !== false) keys.add(listed.key);
      if (verdict === 'unmarked') unmarked.push({ bucket, key: listed.key, version: listed.version });
    }
  }
  await queues.change(name, async (change, { target, first, next }) => {
    // Another scan has begun meanwhile, or the queue has filled up.
    if (target.scan?.serial !== scan.serial || next - first + keys.size > target.backlogMax) return;
    if (bucket !== undefined) {
      for (const key of keys) queues.ask(change, name, bucket, key);
    }
    // The mark keeps lifecycle rules from a version after the scan has ended.
    const pending = { target: name, generation: target.generation, state: 'pending', revision: 0 } as const;
    for (const version of unmarked) await queues.updateCopy(change, version, name, (old) => old ?? pending);
    const rest = (listing ?? removals)?.next;
    const position = rest
      ? { ...scan, after: rest.key, afterVersion: rest.version }
      : listing && { serial: scan.serial, after: '', ofRemovals: true };
    change.update(name, position === undefined ? { scan: undefined, dropped: 0 } : { scan: position });
  });
}
