/**
 * The cases in which a file system deliberately differs from the suite, how they fail, and why.
 * src/frontend/fuse/README.md lists Ostraka's differences, and table.test.ts checks that both lists agree.
 */
import type { Exception } from './suite.js';

/** The suite states what ext4 does. */
export const ext4Exceptions: readonly Exception[] = [];

export const ostrakaExceptions: readonly Exception[] = [
  {
    cases:
      /^(kinds of files: open (?!O_PATH).* on a (character|block) device by .*: (ok|ENXIO)$|mknod: a device may be used)/,
    says: /got EACCES, want (ok|ENXIO)/,
    operation: 'Opening a device node',
    does: 'Fails with EACCES. Creating, moving and listing one works.',
    reason: 'Mounts are `nodev`, so that a foreign pool cannot give access to a device.',
  },
  {
    cases: /^rename: RENAME_WHITEOUT/,
    says: /got EINVAL, want 0/,
    operation: '`RENAME_WHITEOUT`',
    does: 'Fails with EINVAL.',
    reason:
      'Only overlayfs uses it, and the error makes overlayfs refuse a pool as its upper layer. On FUSE it would show stale modes after `cp -a`, and ESTALE for a file that has lost another name. Podman falls back to fuse-overlayfs, which works.',
  },
  {
    cases:
      /^access times \(relatime\): (read moves|mmap moves|execve moves|reading a directory|readlink moves|atime that is newer)/,
    says: /: atime moved$|^atime moved$/,
    operation: 'Access times',
    does: 'Reading does not update them; the mount is `noatime`.',
    reason:
      'The kernel serves cached data without telling the daemon, and times that changed only sometimes would mislead programs such as mutt and tmpreaper.',
  },
  {
    cases: /^fallocate: (COLLAPSE|INSERT)_RANGE/,
    says: /got EOPNOTSUPP, want 0/,
    operation: '`FALLOC_FL_COLLAPSE_RANGE` and `FALLOC_FL_INSERT_RANGE`',
    does: 'Fail with EOPNOTSUPP.',
    reason: 'The kernel does not pass them to a FUSE server.',
  },
];

/**
 * This case would never end in a cluster, whose leader does not look for processes that wait for each other's locks.
 */
export const ENDLESS_ON_A_NODE = /EDEADLK$/;
