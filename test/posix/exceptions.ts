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
    cases: /^times that a call moves: truncate to the same/,
    says: /times of the file that moved: got "-", want "mc"/,
    operation: 'Truncating to the current size',
    does: 'Changes neither mtime nor ctime.',
    reason: 'With the write-back cache the kernel owns these times, and it leaves them unchanged.',
  },
  {
    cases: /^fallocate: (COLLAPSE|INSERT)_RANGE/,
    says: /got EOPNOTSUPP, want 0/,
    operation: '`FALLOC_FL_COLLAPSE_RANGE` and `FALLOC_FL_INSERT_RANGE`',
    does: 'Fail with EOPNOTSUPP.',
    reason: 'The kernel does not pass them to a FUSE server.',
  },
  {
    cases: /^fallocate: a punched hole frees its space/,
    says: /\d+ blocks became/,
    dependsOnKernel: true,
    operation: '`st_blocks` of a file that is open for writing',
    does: 'Is never 0, and may be inexact until the close.',
    reason: 'Most kernels keep the last value that they received until then.',
  },
  {
    cases: /^long files: pwrite at 1 EiB/,
    says: /got \["ok","EFBIG"\]/,
    operation: 'Writing beyond 4 PiB',
    does: '`fsync` or `close` fails with EFBIG; `truncate`, `fallocate` and `O_DIRECT` writes fail at once.',
    reason:
      'JavaScript numbers are exact up to 8 PiB, which leaves room for sums. The kernel accepts cached writes without asking, and FUSE cannot declare a size limit.',
  },
];

/** With the option writethrough, the daemon keeps a file's size and times instead of the kernel. */
export const writeThroughExceptions: readonly Exception[] = [
  ...ostrakaExceptions.filter(({ says }) => !/blocks became|EFBIG/.test(says.source)),
  {
    cases: /^times that a call moves: chown to nobody new/,
    says: /got "-", want "c"/,
    operation: '`chown(-1, -1)`',
    does: 'Leaves the ctime unchanged, as POSIX allows.',
    reason: 'The kernel sends a request that changes nothing.',
  },
];
