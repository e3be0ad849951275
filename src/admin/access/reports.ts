/** The requests for shared links and policy tests, and their answers, whose field names are stable. */
import * as v from 'valibot';
import { integer, text, about, flag, count, texts, type Infer } from '../../base/data/schemas.js';
import { PRESIGNED_SECONDS_MAX } from '../../frontend/s3/protocol/limits.js';

const optionalText = v.optional(text);

/** The fields of the request for a presigned URL. */
export const shareFields = {
  bucket: text,
  key: text,
  seconds: about('How long the URL works.', integer(1, PRESIGNED_SECONDS_MAX)),
  user: about("The user whose key signs. The default is the bucket's owner.", optionalText),
  accessKey: optionalText,
  sessionToken: about("The token of `accessKey`, if that is a person's temporary key.", optionalText),
  endpoint: about('The address at which others reach the S3 server.', optionalText),
};

export const policyTestFields = {
  user: about('Without `user` and `role`, the caller is anonymous.', optionalText),
  ...v.entriesFromList(['role', 'sessionName', 'sessionPolicy', 'resource', 'versionId', 'sourceIp'], optionalText),
  action: text,
  tls: v.optional(flag, false),
  context: about('Pairs of a condition key and a value.', v.optional(v.array(v.tuple([text, text])), [])),
};

export const shareReportSchema = v.object({
  url: text,
  bucket: text,
  key: text,
  user: about('The signer.', text),
  access_key: text,
  expires_at: about(
    'When the URL stops working, in seconds since 1970. It is earlier than was asked for if the key expires first.',
    count,
  ),
  warnings: texts,
});
export type ShareReport = Infer<typeof shareReportSchema>;

/** The answer to a policy test: whether the request is allowed, and what has decided that. */
export const decisionReportSchema = v.object({
  allowed: flag,
  action: text,
  resource: about('An ARN.', text),
  reason: text,
  decided_by: about(
    'What decided the request, such as "identity policy", "bucket policy", "object ACL" or "default".',
    text,
  ),
  policy: about('The name of the identity policy that decided.', v.nullable(text)),
  /** The statement that decided. Its number counts from 1, and its text is JSON. */
  statement: v.nullable(v.object({ number: count, sid: v.nullable(text), text: text })),
  notes: texts,
});
export type DecisionReport = Infer<typeof decisionReportSchema>;
