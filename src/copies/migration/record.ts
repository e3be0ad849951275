/** Keeps what a bucket knows about its migration in one of its settings. The record holds no keys of the source. */
import * as v from 'valibot';
import { count, text, type Infer } from '../../base/data/schemas.js';
import { MIGRATION_SETTING } from '../../engine/namespace/api/migration-marks.js';
import type { Bucket, ObjectStore } from '../../engine/namespace/api/object-store.js';
import { bucketNamed } from '../../pool/lifecycle/bucket-names.js';
import { migrationSchema } from './reports.js';

const recordSchema = v.object({
  /** The digest of each setting as the source last had it. */
  seen: v.optional(v.record(text, text), {}),
  /** The report of the last run, from its start or from its end. */
  last: v.optional(migrationSchema),
  /** The start of the last run before that one which had no failures. */
  finished: v.optional(count),
  /** The end of the last run that has left nothing out. */
  completed: v.optional(count),
});
type MigrationRecord = Infer<typeof recordSchema>;

/**
 * Returns what a bucket has stored about its migration. A record that cannot be read counts as absent, after which a
 * run changes no setting that the bucket has.
 */
export function readMigrationRecord(bucket: Bucket | undefined): MigrationRecord {
  const parsed = v.safeParse(
    v.pipe(v.string(), v.parseJson(), recordSchema),
    bucket?.settings.get(MIGRATION_SETTING) ?? '{}',
  );
  return parsed.success ? parsed.output : { seen: {} };
}

/** Returns the start of the last run without failures, or 0. What the source had by then was copied or listed. */
export function finishedMs({ last, finished = 0 }: MigrationRecord): number {
  return last?.state === 'complete' || last?.state === 'incomplete' ? last.started_at : finished;
}

/** Changes some fields of a bucket's migration record. */
export function updateRecord(store: ObjectStore, name: string, fields: Partial<MigrationRecord>): Promise<void> {
  const bucket = bucketNamed(store, name);
  const success = fields.last?.state === 'complete' && { completed: fields.last.ended_at ?? undefined };
  return store.buckets.configure(
    bucket,
    MIGRATION_SETTING,
    JSON.stringify({ ...readMigrationRecord(bucket), ...fields, ...success }),
  );
}
