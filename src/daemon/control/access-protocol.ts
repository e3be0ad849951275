/** The control requests of `ostraka share` and `ostraka policy test`, and their answers, whose field names are stable. */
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
