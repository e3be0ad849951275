/**
 * Takes the second look at a bucket, on which "verified" rests (I15). It compares what a client sees on each side: the
 * source's plain listing with this pool's current versions. Its pages end at other keys than those of the listing that
 * the run has copied from.
 */
import { asOperatingError, refuse } from '../../base/errors.js';
import { readMigrationMark } from '../../engine/namespace/api/migration-marks.js';
import type { Bucket, ObjectStore } from '../../engine/namespace/api/object-store.js';
import type { KeyCopier } from './key-copier.js';
import { etagAtSource, pairedKeys, sourceKeys, type KeyOnBothSides, type SourceBucket } from './listings.js';
import { Refusal } from './source.js';
import type { MigrationTally } from './tally.js';

/** The listing that verifies a bucket has pages of another length, so a fault at the end of a page does not repeat. */
const SECOND_PAGE_ENTRIES = 997;

async function differenceOf(
  from: SourceBucket,
  store: ObjectStore,
  bucket: Bucket,
  key: string,
): Promise<string | undefined> {
  // A listing can be wrong or outdated too, so the objects themselves decide.
  const etag = await etagAtSource(from, key);
  const info = await store.head(bucket, key);
  if (etag === info?.etag || (etag === undefined && info !== undefined && readMigrationMark(info) === undefined)) {
    return undefined;
  }
  let what = 'its contents differ';
  if (info === undefined) what = 'this pool lacks it';
  else if (etag === undefined) what = 'the source no longer serves it';
  return `the key has changed during the run, or the source has listed it wrongly: ${what}`;
}

/** Compares the current objects of a bucket on both sides, and records the differences in `tally`. */
export async function verifyCurrent(
  from: SourceBucket,
  store: ObjectStore,
  bucket: Bucket,
  tally: MigrationTally,
  copier: KeyCopier,
): Promise<void> {
  const agrees = async ({ key, there: [theirs], here }: KeyOnBothSides): Promise<boolean> => {
    const ours = here.at(-1);
    if (ours === undefined || ours.isMarker) return theirs === undefined;
    if (theirs !== undefined) return theirs.etag === ours.etag && theirs.size === ours.size;
    const info = await store.head(bucket, key);
    return info === undefined || readMigrationMark(info) === undefined;
  };
  const listing = sourceKeys({ ...from, isVersioned: false }, { 'max-keys': String(SECOND_PAGE_ENTRIES) });
  try {
    for await (const pair of pairedKeys(listing, store, bucket)) {
      const {
        key,
        there: [theirs],
      } = pair;
      if (tally.isExplained(key) || (await agrees(pair)) || tally.takeUnnamed()) continue;
      // A newer one shows that clients still write to the source, which the operator must learn.
      if (from.isVersioned && theirs !== undefined && theirs.modifiedMs < tally.report.started_at) {
        await copier.copySkipped(theirs);
      }
      if (tally.isExplained(key)) continue;
      const reason = await differenceOf(from, store, bucket, key).catch((thrown: unknown) => {
        if (!(thrown instanceof Refusal)) throw thrown;
        return `it cannot be verified: ${thrown.message}`;
      });
      if (reason !== undefined) tally.problem({ key, version: null, reason, failed: true });
    }
  } catch (thrown) {
    const { code, message } = asOperatingError(thrown);
    refuse(code, `the copy cannot be verified: ${message}`);
  }
}
