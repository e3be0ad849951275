/** The limits of the policy language, each with the reason for its value. */
import { KiB } from '../../../base/limits.js';

/** The largest policy, which is the limit of a bucket policy on AWS. */
export const POLICY_BYTES_MAX = 20 * KiB;
/**
 * A document of MinIO may have white space and empty elements, which are dropped before its size counts. A longer one
 * is not parsed.
 */
export const MINIO_TEXT_CHARS_MAX = 4 * POLICY_BYTES_MAX;
/** The longest session policy, as on AWS. It travels in the session token of every request. */
export const SESSION_POLICY_CHARS_MAX = 2048;
/** The different action patterns with wildcards in one policy. The parser compares each with every known action. */
export const ACTION_PATTERNS_MAX = 128;
/**
 * The work of one evaluation, in comparisons of a character. It takes a few milliseconds, and suffices to search the
 * longest key for 100 patterns such as `*.jpg`. A pattern that only has a star at its end costs no more than its own
 * length.
 */
export const EVALUATION_STEPS_MAX = 250_000;
/** The longest number, date or address. Longer text is not parsed. */
export const SCALAR_CHARS_MAX = 64;
/** An error message quotes at most this much of a policy's text. */
export const QUOTED_CHARS_MAX = 120;
