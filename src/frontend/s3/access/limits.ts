/** The limits of access control. */

/**
 * How long a request authorises keys or buckets before it yields. Depending on the policies, a key takes microseconds
 * or milliseconds.
 */
export const AUTHORISING_MS_AT_A_TIME = 1;
