/**
 * Lifecycle rules and what their passes do, as `--json` prints them. The field names are stable. Rules have the AWS
 * CLI's JSON.
 */
import * as v from 'valibot';
import { integer, text, count, about, type Infer, flag } from '../../base/data/schemas.js';
import { ruleSchema } from '../../frontend/s3/lifecycle/configuration.js';

/** The position from which a pass continues. */
export const cursorSchema = v.strictObject({
  prefix: integer(0),
  key: text,
  id: v.optional(integer(0)),
  noncurrent: integer(0),
  partition: v.optional(integer(0)),
});

/** The totals of a pass. */
export const lifecycleTotalsSchema = v.object({
  examined: count,
  expired: about('Current versions that were deleted, noncurrent ones and delete markers that were removed.', count),
  removed: count,
  removed_markers: count,
  transitioned: count,
  aborted: count,
  failed: count,
});
export type LifecycleTotals = v.InferOutput<typeof lifecycleTotalsSchema>;

export const lifecycleReportSchema = v.object({
  bucket: text,
  rules: v.array(ruleSchema),
  held: about('True while restored rules wait for `lifecycle-confirm`.', v.optional(flag)),
  /** The last complete pass that this daemon has made by itself. Its time is in seconds since 1970. */
  last_pass: v.nullable(v.object({ ...lifecycleTotalsSchema.entries, ended_at: count })),
});
export type LifecycleReport = Infer<typeof lifecycleReportSchema>;

export const lifecycleActionSchema = v.object({
  bucket: text,
  action: v.picklist(['expire', 'remove', 'remove-marker', 'transition', 'abort']),
  key: text,
  id: about('The id of the version or upload.', v.nullable(text)),
  size: count,
  rule: text,
  storage_class: v.nullable(text),
  error: v.nullable(text),
});
export type LifecycleAction = Infer<typeof lifecycleActionSchema>;

export const lifecycleStepSchema = v.object({
  actions: v.array(lifecycleActionSchema),
  examined: count,
  next: v.optional(cursorSchema),
  done: flag,
});
export type LifecycleStep = Infer<typeof lifecycleStepSchema>;

export const noTotals = (): LifecycleTotals => ({
  examined: 0,
  expired: 0,
  removed: 0,
  removed_markers: 0,
  transitioned: 0,
  aborted: 0,
  failed: 0,
});

const TOTAL_OF = {
  expire: 'expired',
  remove: 'removed',
  'remove-marker': 'removed_markers',
  transition: 'transitioned',
  abort: 'aborted',
} as const;

/** Adds the actions of one step to the totals of its pass. */
export function addStep(totals: LifecycleTotals, { actions, examined }: LifecycleStep): void {
  totals.examined += examined;
  for (const { action, error } of actions) totals[error === null ? TOTAL_OF[action] : 'failed']++;
}
