/**
 * The status of a target, as `--json` prints it, and its wording. The console shares this file, so it needs nothing of
 * Node.
 */
import * as v from 'valibot';
import { about, count, flag, type Infer, text, texts } from '../../base/data/schemas.js';

export const targetReportSchema = v.object({
  name: text,
  arn: text,
  kind: v.picklist(['webhook', 'nats', 's3']),
  address: about("The target's address. It holds no secret, so it leaves out the path of a webhook.", text),
  buckets: about('The buckets that may use the target. An empty list allows all.', texts),
  used_by: about('The buckets whose rules name the target.', texts),
  backlog: about('The changes that wait for their delivery.', count),
  backlog_max: count,
  lag_seconds: about('The age of the oldest of those, or 0.', count),
  delivered: about('The count begins when the daemon starts.', count),
  dropped: about('The changes that have found the backlog full.', count),
  failed: about('The versions that could not be replicated.', count),
  last_refusal: about('The reason for the latest of those.', v.nullable(text)),
  lacks: about('What the target has not taken: `locks`, `tags` or `deletions`.', v.optional(texts)),
  scanning: about('The bucket is being searched for versions that lack a copy.', flag),
  is_reached: about(
    'The target has taken a change or a test since it was defined, or the daemon started.',
    v.optional(flag),
  ),
  test_failure: about('Why the last test failed, unless a change was delivered since.', v.optional(text)),
  failure: about(
    'Since when and why deliveries fail. Null unless the last delivery failed.',
    v.nullable(v.object({ since: count, message: text })),
  ),
});
export type TargetReport = Infer<typeof targetReportSchema>;

/** Combines the reports of a cluster's partitions. */
export function mergeTargetReports(reports: readonly TargetReport[]): TargetReport[] {
  const merged = new Map<string, TargetReport>();
  for (const each of reports) {
    const other = merged.get(each.name);
    const sum = (field: 'backlog' | 'delivered' | 'dropped' | 'failed'): number => each[field] + (other?.[field] ?? 0);
    merged.set(each.name, {
      ...(other ?? each),
      backlog: sum('backlog'),
      delivered: sum('delivered'),
      dropped: sum('dropped'),
      failed: sum('failed'),
      used_by: [...(other?.used_by ?? []), ...each.used_by].sort(),
      lag_seconds: Math.max(each.lag_seconds, other?.lag_seconds ?? 0),
      last_refusal: other?.last_refusal ?? each.last_refusal,
      lacks: [...new Set([...(other?.lacks ?? []), ...(each.lacks ?? [])])].sort(),
      scanning: each.scanning || other?.scanning === true,
      is_reached: each.is_reached === true || other?.is_reached === true,
      test_failure: other?.test_failure ?? each.test_failure,
      failure: other?.failure ?? each.failure,
    });
  }
  return [...merged.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
}
