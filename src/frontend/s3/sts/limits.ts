/** The limits of the STS operations. Most are those of AWS. */

/** The duration of an AssumeRole for oneself, as in MinIO. */
export const OWN_SESSION_SECONDS = { min: 900, default: 3600, max: 365 * 24 * 3600 } as const;
export const POLICY_ARNS_MAX = 10;
export const EXTERNAL_ID_CHARS_MAX = 1224;
