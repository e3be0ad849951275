/** What a migration is given, and what it reports. */
import * as v from 'valibot';
import { about, count, flag, text, type Infer } from '../../base/data/schemas.js';
import { refuse } from '../../base/errors.js';

const URL_CHARACTERS_MAX = 2048;

/** Returns what is wrong with the URL of a source. The text never repeats the URL, which may contain a secret. */
export function faultOfSource(url: string): string | undefined {
  if (url.includes('@')) return 'must not contain credentials';
  if (url.length > URL_CHARACTERS_MAX || !/^https?:\/\/[^?#]+$/i.test(url) || !URL.canParse(url)) {
    return 'must be a URL such as https://minio.example.com:9000';
  }
  return /^\/*$/.test(new URL(url).pathname) ? undefined : 'must be the URL of a server, without a bucket or a path';
}

/** Checks the URL of a source, and returns its origin. @throws OperatingError EINVAL */
export function normaliseSource(url: string): string {
  const fault = faultOfSource(url);
  const hint =
    'Name buckets with --bucket. Give the keys with --profile, or in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.';
  return fault === undefined ? new URL(url).origin : refuse('EINVAL', `the source ${fault}`, hint);
}

export const problemSchema = v.object({
  key: about('The key of the object. Null for a setting of the bucket.', v.nullable(text)),
  version: about('The id of the version at the source.', v.nullable(text)),
  reason: text,
  failed: about('Another run may succeed. Otherwise the item is left out by design.', flag),
});
export type MigrationProblem = Infer<typeof problemSchema>;

export const migrationSchema = v.object({
  id: about('Names this run of this bucket.', text),
  bucket: text,
  from: text,
  from_minio: about(
    'MinIO does not list a key such as `a/b` while it has an object `a`, so the run can have missed such keys.',
    flag,
  ),
  dry_run: flag,
  state: about(
    '`incomplete` means that something was left out by design. Another run continues after `failed` and `interrupted`.',
    v.picklist(['waiting', 'copying', 'verifying', 'complete', 'incomplete', 'failed', 'interrupted']),
  ),
  error: about('Why the run ended early.', v.nullable(text)),
  started_at: about('Milliseconds since 1970.', count),
  ended_at: v.nullable(count),
  total_versions: about(
    'The versions and delete markers of the source. It is null until they are counted.',
    v.nullable(count),
  ),
  total_bytes: v.nullable(count),
  done_versions: about('The versions that the run has dealt with.', count),
  done_bytes: count,
  copied_versions: about('In a dry run, these figures show what a run would do.', count),
  copied_bytes: count,
  updated_versions: about('The versions whose tags or locks had changed.', count),
  removed_versions: count,
  changed_settings: count,
  unverified_versions: about(
    'The source has neither an MD5 nor a checksum of them, so only their length was checked.',
    count,
  ),
  left_out: count,
  failures: count,
});
/** The status of one run of one bucket, as `--json` prints it. */
export type Migration = Infer<typeof migrationSchema>;
