/**
 * The control requests of `ostraka lifecycle` and `ostraka upload`, and their answers, whose field names are stable. Rules travel as the AWS
 * CLI's JSON, and times are seconds since 1970.
 */
import * as v from 'valibot';
import { integer } from '../../base/data/schemas.js';
import type { Rule } from '../../frontend/s3/lifecycle/configuration.js';
import type { Action } from '../../frontend/s3/lifecycle/pass.js';

const bucket = v.string();
const cursor = v.strictObject({ prefix: integer(0), key: v.string(), id: v.optional(integer(0)), noncurrent: integer(0) });
/** With `merge`, the rules of `document` replace those with their IDs, and the others stay. */
const change = { document: v.optional(v.string()), merge: v.optional(v.boolean()) };
/** A dry run may try a change of the rules, or another time. */
const run = { bucket, dryRun: v.optional(v.strictObject({ ...change, atMs: v.optional(integer(0)) })) };

export const lifecycleRequestSchemas = [
  /** Returns the names of the buckets that have rules, and with `withUploads` of those whose uploads can expire. → string[] */
  v.strictObject({ verb: v.literal('lifecycle-list'), withUploads: v.optional(v.literal(true)) }),
  /** → LifecycleReport */
  v.strictObject({ verb: v.literal('lifecycle-show'), bucket }),
  /** Stores `document`, or removes the rule `remove`. With neither, it removes all rules. → LifecycleReport */
  v.strictObject({ verb: v.literal('lifecycle-set'), bucket, ...change, remove: v.optional(v.string()) }),
  /** Takes the first step of a pass. → LifecycleStep */
  v.strictObject({ verb: v.literal('lifecycle-run'), ...run }),
  /** Takes the next one. → LifecycleStep */
  v.strictObject({ verb: v.literal('lifecycle-step'), ...run, next: cursor }),
] as const;

export type LifecycleRequest = v.InferOutput<(typeof lifecycleRequestSchemas)[number]>;

export function isLifecycleRequest(request: { readonly verb: string }): request is LifecycleRequest {
  return request.verb.startsWith('lifecycle-');
}

/** The totals of a pass. */
export interface LifecycleTotals {
  examined: number;
  /** Current versions that were deleted, noncurrent ones and delete markers that were removed. */
  expired: number;
  removed: number;
  removed_markers: number;
  transitioned: number;
  aborted: number;
  failed: number;
}

export interface LifecycleReport {
  readonly bucket: string;
  readonly rules: readonly Rule[];
  /** The last complete pass that this daemon has made by itself. Its time is in seconds since 1970. */
  readonly last_pass: (LifecycleTotals & { readonly ended_at: number }) | null;
}

export interface LifecycleAction {
  readonly bucket: string;
  readonly action: Action['action'];
  readonly key: string;
  /** The id of the version or upload. */
  readonly id: string | null;
  readonly size: number;
  readonly rule: string;
  readonly storage_class: string | null;
  readonly error: string | null;
}

export interface LifecycleStep {
  readonly actions: readonly LifecycleAction[];
  readonly examined: number;
  readonly next?: v.InferOutput<typeof cursor> | undefined;
  readonly done: boolean;
}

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

export function addStep(totals: LifecycleTotals, { actions, examined }: LifecycleStep): void {
  totals.examined += examined;
  for (const { action, error } of actions) totals[error === null ? TOTAL_OF[action] : 'failed']++;
}

const uploadCursor = v.strictObject({ key: v.string(), id: v.optional(integer(0)) });

export const uploadRequestSchemas = [
  /** Lists the unfinished multipart uploads of a bucket. → UploadPage */
  v.strictObject({ verb: v.literal('upload-list'), bucket, prefix: v.string(), from: v.optional(uploadCursor) }),
  /** Aborts one, unless it has been active within `idleMs`, which gives EBUSY. → UploadReport */
  v.strictObject({ verb: v.literal('upload-abort'), bucket, key: v.string(), id: v.string(), idleMs: v.optional(integer(0)) }),
] as const;

export type UploadRequest = v.InferOutput<(typeof uploadRequestSchemas)[number]>;

export interface UploadReport {
  readonly bucket: string;
  readonly key: string;
  readonly id: string;
  /** The user who started it, or null for an anonymous request. */
  readonly initiator: string | null;
  readonly started_at: number;
  /** When it was started or last received a part. While a part is arriving, that is now. */
  readonly active_at: number;
  readonly parts: number;
  readonly bytes: number;
}

export interface UploadPage {
  readonly items: readonly UploadReport[];
  /** The value of `from` for the next page, or null after the last page. */
  readonly next: v.InferOutput<typeof uploadCursor> | null;
}
