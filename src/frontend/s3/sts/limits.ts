/** The limits of the STS operations. Most are those of AWS. */
import { KiB } from '../../../base/limits.js';

/**
 * The largest body, which is read before its signature can be verified. The longest parameters fit in any
 * percent-encoding.
 */
export const BODY_BYTES_MAX = 32 * KiB;
/** The duration of GetSessionToken. */
export const SESSION_SECONDS = { min: 900, default: 12 * 3600, max: 36 * 3600 } as const;
/** The duration of an AssumeRole for oneself, as in MinIO. */
export const OWN_SESSION_SECONDS = { min: 900, default: 3600, max: 365 * 24 * 3600 } as const;
export const POLICY_ARNS_MAX = 10;
export const EXTERNAL_ID_CHARS_MAX = 1224;
