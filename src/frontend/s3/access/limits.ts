/** The limits of access control. */
import { KiB, MiB } from '../../../base/limits.js';

/** The grants of one ACL, as on AWS. */
export const GRANTS_MAX = 100;
/** The body of PutBucketPolicy. The parser has a lower limit, and names it in its error. */
export const POLICY_BODY_BYTES_MAX = 64 * KiB;
/**
 * The text of the bucket settings whose parsed form is kept. A parsed policy takes about ten times the memory of its
 * text.
 */
export const BUCKET_RULES_CHARS_KEPT = 2 * MiB;
/** The text of the session policies whose parsed form is kept. */
export const SESSION_POLICY_CHARS_KEPT = 512 * KiB;
/**
 * How long a request authorises keys or buckets before it yields. Depending on the policies, a key takes microseconds
 * or milliseconds.
 */
export const AUTHORISING_MS_AT_A_TIME = 1;
