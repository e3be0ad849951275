/** The control requests on shared links, policy tests and the audit log, and their answers, whose field names are stable. */
import * as v from 'valibot';
import { integer } from '../../base/data/schemas.js';
import { PRESIGNED_SECONDS_MAX } from '../../frontend/s3/protocol/limits.js';

const text = v.optional(v.string());

export const accessRequestSchemas = [
  /** Finds the bucket and key of the file `file`, which has the name `name` in the directory `ino`. → ObjectPlace */
  v.strictObject({ verb: v.literal('share-locate'), ino: integer(1), name: v.string(), file: integer(1) }),
  /** Presigns a download. → ShareReport */
  v.strictObject({
    verb: v.literal('share'),
    bucket: v.string(),
    key: v.string(),
    seconds: integer(1, PRESIGNED_SECONDS_MAX),
    user: text,
    accessKey: text,
    endpoint: text,
  }),
  /** Without `user` and `role`, the caller is anonymous. `context` has pairs of a condition key and a value. → DecisionReport */
  v.strictObject({
    verb: v.literal('policy-test'),
    user: text,
    role: text,
    sessionName: text,
    sessionPolicy: text,
    action: v.string(),
    resource: text,
    versionId: text,
    sourceIp: text,
    tls: v.boolean(),
    context: v.array(v.tuple([v.string(), v.string()])),
  }),
] as const;

export type AccessRequest<Verb extends string = string> = Extract<v.InferOutput<(typeof accessRequestSchemas)[number]>, { verb: Verb }>;

const position = v.strictObject({ file: integer(0), offset: integer(0) });

/** Searches the audit log from its end, or from the `next` of an earlier answer. → AuditPage */
export const auditSearchSchema = v.strictObject({
  verb: v.literal('audit-search'),
  filter: v.strictObject({
    sinceMs: v.optional(integer(0)),
    user: text,
    accessKey: text,
    bucket: text,
    prefix: text,
    operation: text,
    denied: v.optional(v.boolean()),
    failed: v.optional(v.boolean()),
    admin: v.optional(v.boolean()),
  }),
  from: v.optional(v.record(v.string(), position)),
});

export type AuditSearchRequest = v.InferOutput<typeof auditSearchSchema>;

/** A page may be short or empty although older lines match, because one request reads only a part of the log. */
export interface AuditPage {
  /** The newest first. docs/guides/audit.md describes the fields. A file may have been edited, so they may have any type. */
  readonly items: readonly (Readonly<Record<string, unknown>> & { readonly time: string })[];
  /** Null at the start of the log. */
  readonly next: NonNullable<AuditSearchRequest['from']> | null;
  /** Whether the part that was read has damaged lines, or reports dropped ones. */
  readonly has_gaps: boolean;
}

export interface ShareReport {
  readonly url: string;
  readonly bucket: string;
  readonly key: string;
  /** The signer. */
  readonly user: string;
  readonly access_key: string;
  /** When the URL stops working, in seconds since 1970. It is earlier than was asked for if the key expires first. */
  readonly expires_at: number;
  readonly warnings: readonly string[];
}

export interface DecisionReport {
  readonly allowed: boolean;
  readonly action: string;
  /** An ARN. */
  readonly resource: string;
  readonly reason: string;
  /** Such as "identity policy", "bucket policy", "object ACL" or "default". */
  readonly decided_by: string;
  /** The name of the identity policy that decided. */
  readonly policy: string | null;
  /** The statement that decided. Its number counts from 1, and its text is JSON. */
  readonly statement: { readonly number: number; readonly sid: string | null; readonly text: string } | null;
  readonly notes: readonly string[];
}
