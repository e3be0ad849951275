/** Tells how full a quota is. The browser uses this file too, so it imports nothing. */

/** A quota is reported as nearly full from this share of a limit on. */
export const NEARLY_FULL_SHARE = 0.9;

/** The usage and the limits of a quota. A limit of null means none. */
export interface QuotaFigures {
  readonly bytes_used: number;
  readonly bytes_limit: number | null;
  readonly inodes_used: number;
  readonly inodes_limit: number | null;
}

/** Returns the share of the limit that is closest to being reached. It is 0 without limits. */
export function quotaUsedShare(quota: QuotaFigures): number {
  const share = (used: number, max: number | null): number => {
    if (max === null) return 0;
    return max === 0 ? 1 : used / max;
  };
  return Math.max(share(quota.bytes_used, quota.bytes_limit), share(quota.inodes_used, quota.inodes_limit));
}

export const isNearlyFull = (quota: QuotaFigures): boolean => quotaUsedShare(quota) >= NEARLY_FULL_SHARE;
