/**
 * The table of what differs between kernels. Every row follows from the negotiated version and flags, because
 * distributions backport changes, and the name of a release says little. No other file compares versions.
 * docs/reference/kernels.md describes the effects.
 */
import type { InitFlagName } from './protocol.js';

/** Linux 6.1.0. No older kernel is tested. */
const TESTED_MINOR_MIN = 37;

export interface KernelFeatures {
  /** Linux 6.1 or later. */
  readonly isTested: boolean;
  /** The kernel holds writes back. Only a mount that a release before 0.7.0 has made does that. */
  readonly cachesWrites: boolean;
  /** Linux 5.13: SETXATTR carries eight bytes more. */
  readonly extendsSetxattr: boolean;
  /** Linux 6.2, and later builds of 6.1: we can decode the security contexts of a new inode. */
  readonly sendsContexts: boolean;
  /**
   * Linux 6.2, and later builds of 6.1: a name can be marked as expired. Older kernels can only drop it, which unmounts
   * anything mounted below it.
   */
  readonly expiresNames: boolean;
  /** Linux 6.9: the kernel repeats the requests that a dead daemon left unanswered. */
  readonly resends: boolean;
  /**
   * Linux 6.12: FUSE_NOTIFY_STORE clears the rest of a file's last page. Some older kernels leave old memory there,
   * which becomes content when the file grows.
   */
  readonly clearsStoredPages: boolean;
  /**
   * Linux 6.16: an invalidation waits for the pages that are being written back. Older kernels send copies of them, and
   * regard the originals as clean (../cache/write-back-waiter.ts).
   */
  readonly awaitsWriteBack: boolean;
}

/**
 * Returns what the kernel can do, judged by the outcome of INIT.
 * @param minor the minor version of the protocol in use
 * @param accepted the flags that are on
 * @param declined the other flags that the kernel has offered
 */
export function deriveKernelFeatures(
  minor: number,
  accepted: readonly InitFlagName[],
  declined: readonly InitFlagName[],
): KernelFeatures {
  return {
    isTested: minor >= TESTED_MINOR_MIN,
    cachesWrites: accepted.includes('WRITEBACK_CACHE'),
    extendsSetxattr: accepted.includes('SETXATTR_EXT'),
    sendsContexts: minor >= 38,
    expiresNames: minor >= 38 || declined.includes('HAS_EXPIRE_ONLY'),
    resends: declined.includes('HAS_RESEND'),
    clearsStoredPages: minor >= 41,
    awaitsWriteBack: minor >= 44,
  };
}

/** What a connection offers before INIT. */
export const NO_KERNEL_FEATURES = deriveKernelFeatures(0, [], []);

/**
 * Linux 6.18: a mount on a block device gets SYNCFS. This alone follows from the release, because it must be known
 * before the mount. A kernel with a backport only asks twice.
 * @param release as uname(2) gives it
 */
export function sendsSyncfs(release: string): boolean {
  const [major = 0, minor = 0] = release.split('.').map((part) => Number.parseInt(part, 10));
  return major > 6 || (major === 6 && minor >= 18);
}
