/** The limits of the policy language, each with the reason for its value. */
import { KiB } from '../../../base/limits.js';

/** The largest policy, which is the limit of a bucket policy on AWS. */
export const POLICY_BYTES_MAX = 20 * KiB;
/**
 * The work of one evaluation, in comparisons of a character. It takes a few milliseconds, and suffices to search the
 * longest key for 100 patterns such as `*.jpg`. A pattern that only has a star at its end costs no more than its own
 * length.
 */
export const EVALUATION_STEPS_MAX = 250_000;
