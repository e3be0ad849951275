/** Finds the buckets that are more open than new ones, and those whose users a hold may lock out. */
import { withholdsAccess } from '../../engine/namespace/api/held-access.js';
import type { OperationContext } from '../api/operation-context.js';
import { listMissingProtections } from '../buckets/protections.js';
import type { AccessProtection } from '../buckets/reports.js';
import type { DoctorEvidence } from './examine.js';

export async function bucketEvidence(
  context: OperationContext,
): Promise<Pick<DoctorEvidence, 'unprotectedBuckets' | 'heldBuckets'>> {
  const { pool, store, cluster, clock } = context;
  const { splitBuckets, mirrors } = pool.namespace.metadataStore;
  const unprotectedBuckets = new Map<AccessProtection, string[]>();
  const heldBuckets: string[] = [];
  for (const bucket of store.buckets.all()) {
    await clock.yield();
    // The primary partition answers for a split bucket.
    const primary = splitBuckets.get(bucket.directory)?.primary;
    if (primary !== undefined && primary !== cluster?.partition) continue;
    for (const protection of await listMissingProtections(context, bucket)) {
      const names = unprotectedBuckets.getOrInsert(protection, []);
      names.push(bucket.name);
    }
    // A hold is the usual state of a mirror.
    if (withholdsAccess(bucket) && (await mirrors.around(bucket.directory)) === undefined) {
      heldBuckets.push(bucket.name);
    }
  }
  return { unprotectedBuckets, heldBuckets };
}
