/**
 * The cases that a mount with the fuse-native binding fails, and why. src/frontend/fuse-native/README.md lists the same
 * differences, and table.test.ts checks that both lists agree. The suite mounts with `allow_other` to admit its test
 * users.
 */
import { ostrakaExceptions } from './exceptions.js';
import type { Exception } from './suite.js';

/** Differences that both bindings have. */
const shared = new Set(['Opening a device node', 'Access times']);

export const fuseNativeExceptions: readonly Exception[] = [
  ...ostrakaExceptions.filter(({ operation }) => shared.has(operation)),
  {
    cases: new RegExp(
      [
        /^sticky directories: another user makes/,
        /^rights at the time of open: (a descriptor keeps its rights when the mode goes|O_NOATIME is for)/,
        /^chmod: fchmod (\d+ on a descriptor|by alice of alice's file: ok)/,
        /^owner and group of what is made: .* by (alice|bob) in/,
        /^mknod: .* by a user: ok$/,
        /^utimensat: permissions: (?!OMIT and OMIT).* by alice, alice's file with mode 400: ok$/,
        /^open O_CREAT: (mode \d|of what is there: content)/,
        /^setxattr: kinds, namespaces, users: (user\.\* needs reading and writing as the content does: alice, mode [246]|trusted\.\* is read)/,
        /^ACLs: permissions: the owner changes it/,
      ]
        .map(({ source }) => source)
        .join('|'),
    ),
    says: /: got (EPERM, want (0|ok)|EACCES, want (0|3|ok)|\[\d+,0,|\[0,)/,
    operation: 'Ownership of new files',
    does: "They belong to the user who mounted the pool, and to that user's group unless the directory is set-gid. Another user who creates a file may be unable to change it.",
    reason: 'The package does not identify the caller.',
  },
  {
    cases: /^umask: open with set-id with umask/,
    says: /^the mode: got "\d+", want "6\d+"/,
    operation: 'Creating a set-id file with `-o allow_other`',
    does: 'The bits are dropped; `chmod` can set them.',
    reason: "Otherwise any user could run a program as the mount's owner.",
  },
  {
    cases:
      /^utimensat: (of a |times at (a nanosecond|the latest of 32|after 2038)|through a descriptor|times that were set survive|a write after)|^access times \(relatime\): (O_NOATIME leaves|a read of nothing|writing does not)/,
    says: /: got .*000000"|^mtime alone moved/,
    operation: 'Time resolution',
    does: 'Times are truncated to milliseconds.',
    reason: 'The package has no finer unit.',
  },
  {
    cases: /^utimensat: times at (before 1970|the earliest of 32 bits)/,
    says: /got \["0","0"\]/,
    operation: 'Times before 1970',
    does: 'They are stored, but shown as 1970.',
    reason: "The package's times are unsigned.",
  },
  {
    cases: /^utimensat: UTIME_(OMIT leaves|NOW is now)/,
    says: /^the times: got|^atime and ctime are of now/,
    operation: '`utimensat` with one `UTIME_OMIT` (`touch -m`, `touch -a`)',
    does: 'Succeeds and does nothing.',
    reason: 'The package does not declare support for it, so libfuse drops the call.',
  },
  {
    cases: /^times that a call moves: chown to nobody new/,
    says: /got "-", want "c"/,
    operation: '`chown` with neither a user nor a group',
    does: 'Does not update ctime.',
    reason: 'libfuse drops the call.',
  },
  {
    cases: new RegExp(
      [
        /^kinds of files: open O_TMPFILE on .*: ok$/,
        /^permission bits of a directory: make a file without a name in it .*: ok$/,
        /^(umask|owner and group of what is made): O_TMPFILE/,
        /^times that a call moves: open O_TMPFILE/,
        /^open O_TMPFILE: (?!O_RDONLY: EINVAL)/,
      ]
        .map(({ source }) => source)
        .join('|'),
    ),
    says: /openat\(.*\): got EOPNOTSUPP, want ok/,
    operation: '`O_TMPFILE`',
    does: 'Fails with EOPNOTSUPP, and programs fall back to a named file.',
    reason: 'libfuse 2 lacks it.',
  },
  {
    cases:
      /^kinds of files: renameat2 RENAME_EXCHANGE .*: ok$|^sticky directories: exchange .*: ok$|^rename of kinds: RENAME_EXCHANGE|^rename: (RENAME_NOREPLACE to a new name|RENAME_WHITEOUT|a directory exchanged)/,
    says: /renameat2\(.*\): got EINVAL, want (ok|0)/,
    operation: '`renameat2` with flags',
    does: 'Fails with EINVAL; `mv -n` works without them.',
    reason: 'libfuse 2 lacks the flags.',
  },
  {
    cases:
      /^fallocate: (?!.*: E[A-Z]+$)|^set-id bits: fallocate|^times that a call moves: fallocate|^what a descriptor is good for: fallocate by O_(WRONLY|RDWR): ok|^mmap: a punched hole|^long files: fallocate to 8 EiB/,
    says: /fallocate\(.*\): got EOPNOTSUPP, want /,
    operation: '`fallocate`',
    does: 'Fails with EOPNOTSUPP, so posix_fallocate(3) writes instead.',
    reason: 'The package does not pass it on.',
  },
  {
    cases: /^holes: SEEK_DATA and SEEK_HOLE of a closed file/,
    says: /^a hole begins at/,
    operation: '`SEEK_DATA` and `SEEK_HOLE`',
    does: 'The whole file counts as data.',
    reason: 'libfuse 2 lacks them.',
  },
  {
    cases:
      /^ACLs: permissions: (?!the owner changes)|^ACLs: modes, defaults, mistakes: (chmod \d|an ACL (that says|of one)|a default ACL of one|a default ACL gives|a symbolic link inherits|O_TMPFILE inherits|removing the default)/,
    says: /setxattr\(.*\): got EOPNOTSUPP, want 0/,
    operation: 'POSIX ACLs',
    does: 'Reading or setting one fails with EOPNOTSUPP. Existing ACLs are ignored, and only the mode bits count.',
    reason: 'The kernel does not enforce ACLs for libfuse 2.',
  },
  {
    cases:
      /^(symlink and readlink: a target that is|names: a (file|directory) with) a name (of 255 bytes that are no UTF-8|of bytes that are no UTF-8|with an overlong encoding|of every byte)|^extended attributes: values and limits: a name of bytes/,
    says: /: got EILSEQ, want (ok|0)/,
    operation: 'Names and link targets that are not UTF-8',
    does: 'Creating one fails with EILSEQ. Existing names are listed with U+FFFD, and cannot be opened, renamed or removed.',
    reason: 'The package passes strings, not bytes.',
  },
  {
    cases: /^unlink: an open directory that was removed/,
    says: /statx\(.*\): got ENOENT, want ok/,
    operation: 'A directory that is removed while open, and deleted open files in it',
    does: 'Every call on their descriptors except `close` fails with ENOENT.',
    reason: 'libfuse has no path for them.',
  },
];
