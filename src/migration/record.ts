/** Keeps what a bucket knows about its migration in one of its settings. The record holds no keys of the source. */
import * as v from 'valibot';
import { text, type Infer } from '../base/data/schemas.js';
import type { Bucket, ObjectStore } from '../namespace/api/object-store.js';
import { bucketNamed } from '../pool/lifecycle/bucket-names.js';
import { migrationSchema } from './reports.js';

const SETTING = 'migration';

const recordSchema = v.object({
  /** The digest of each setting as the source last had it. */
  seen: v.optional(v.record(text, text), {}),
  /** The report of the last run, from its start or from its end. */
  last: v.optional(migrationSchema),
});
type MigrationRecord = Infer<typeof recordSchema>;

/** A record that cannot be read counts as absent, after which a run changes no setting that the bucket has. */
export function recordOf(bucket: Bucket | undefined): MigrationRecord {
  const parsed = v.safeParse(v.pipe(v.string(), v.parseJson(), recordSchema), bucket?.settings.get(SETTING) ?? '{}');
  return parsed.success ? parsed.output : { seen: {} };
}

export function updateRecord(store: ObjectStore, name: string, fields: Partial<MigrationRecord>): Promise<void> {
  const bucket = bucketNamed(store, name);
  return store.buckets.configure(bucket, SETTING, JSON.stringify({ ...recordOf(bucket), ...fields }));
}
