/**
 * Gives an extracted file its owner, extended attributes, mode and times. Where the owner, the group or the ACL cannot
 * be set, it reduces the permissions so that they admit nobody new (I17).
 */
import type { Buffer } from 'node:buffer';
import { crashOnBug } from '../../../../base/errors.js';
import { nativeIo } from '../../../../base/native/native-io.js';
import { nameFromStored } from '../../../../base/printable.js';
import {
  ACCESS_ACL,
  aclWithin,
  decodePosixAcl,
  DEFAULT_ACL,
  encodePosixAcl,
  modeWithAcl,
} from '../../../../engine/namespace/api/acl.js';
import { fileType, S_IFLNK, S_ISGID, S_ISUID } from '../../../../engine/namespace/api/modes.js';
import { S3_ACL_XATTR } from '../../../../engine/namespace/api/object-store.js';
import type { NodeAttributes } from '../../../../engine/namespace/api/tree-changes.js';
import { describeStatus, type DescriptorEntry, hasErrno } from './entries.js';
import type { ExtractionTally } from './tally.js';

/** The permission bits of the group and of others. */
export const OTHERS_BITS = 0o077;
const UNCHANGED = -1;
/** chown takes this id for "unchanged", and succeeds. */
const NO_ID = 2 ** 32 - 1;

/** An extracted entry, with the attributes that it is to get. */
export interface Described {
  /** The entry's path. It has one character for each byte, and is empty for the top. */
  readonly path: string;
  attributes: Pick<NodeAttributes, 'mode' | 'uid' | 'gid' | 'size' | 'atime' | 'mtime'>;
  xattrs?: Map<string, Buffer>;
}

interface Permissions {
  readonly mode: number;
  readonly acl: Buffer | undefined;
}

export const formatExtractedPath = ({ path }: Pick<Described, 'path'>): string => nameFromStored(path) || '/';

/**
 * Removes both ACLs of an open directory. New entries would inherit them. An ACL without entries removes the attribute.
 */
export function removeAcls(fd: number): void {
  for (const key of [DEFAULT_ACL, ACCESS_ACL]) nativeIo().setEntryXattr(fd, '', key, encodePosixAcl([]));
}

function forOtherGroup({ mode, acl }: Permissions, gid: number): Permissions {
  try {
    const original = { mode, gid, acl: acl && decodePosixAcl(acl) };
    const reduced = aclWithin({ ...original, gid: UNCHANGED }, original);
    return { mode: modeWithAcl(mode, reduced) & ~S_ISGID, acl: acl && encodePosixAcl(reduced) };
  } catch (thrown) {
    crashOnBug(thrown);
    return { mode: mode & ~(OTHERS_BITS | S_ISGID), acl: undefined };
  }
}

export class AttributeWriter {
  readonly #io = nativeIo();
  readonly #uid = process.geteuid?.();

  constructor(private readonly tally: ExtractionTally) {}

  /** A change of the owner clears capabilities and set-id bits, and a mode may forbid attributes, hence the order. */
  apply(entry: DescriptorEntry, file: Described): void {
    const { fd, name } = entry;
    const { atime, mtime, mode } = file.attributes;
    const permissions = this.#setOwner(entry, file);
    for (const [key, value] of file.xattrs ?? []) {
      // In the mount of a pool, an S3 ACL would admit the users of that pool.
      if (key === ACCESS_ACL || key === S3_ACL_XATTR) continue;
      if (key.includes('\0')) {
        this.tally.problem(formatExtractedPath(file), 'an extended attribute has an invalid name');
      } else {
        this.#check(this.#io.setEntryXattr(fd, name, key, value), 'An extended attribute', file);
      }
    }
    if (fileType(mode) !== S_IFLNK) this.#setPermissions(entry, permissions, file);
    const status = this.#io.setEntryTimes(fd, name, atime.seconds, atime.nanoseconds, mtime.seconds, mtime.nanoseconds);
    this.#check(status, 'The times', file);
  }

  /** Returns the permissions that suit the owner and the group which the file has got. */
  #setOwner({ fd, name }: DescriptorEntry, file: Described): Permissions {
    const { uid, gid, mode } = file.attributes;
    const acl = file.xattrs?.get(ACCESS_ACL);
    const chown = (user: number): boolean =>
      user !== NO_ID && gid !== NO_ID && this.#io.setEntryOwner(fd, name, user, gid) === 0;
    const hasBoth = chown(uid);
    if (hasBoth) return { mode, acl };

    const cause = this.#uid === 0 ? 'the file system refuses' : 'needs root';
    this.tally.omit(`The owner or the group could not be set, which ${cause}`, () => formatExtractedPath(file));
    const hasGroup = chown(UNCHANGED);
    const own = { mode: uid === this.#uid ? mode : mode & ~S_ISUID, acl };
    const permissions = hasGroup ? own : forOtherGroup(own, gid);
    if (permissions.mode !== mode) {
      this.tally.omit('The permissions are reduced, because the owner or the group differs', () =>
        formatExtractedPath(file),
      );
    }
    return permissions;
  }

  #setPermissions({ fd, name }: DescriptorEntry, { mode, acl }: Permissions, file: Described): void {
    const aclStatus = acl === undefined ? 0 : this.#io.setEntryXattr(fd, name, ACCESS_ACL, acl);
    this.#check(aclStatus, 'Only the owner has access, because the ACL', file);
    const status = this.#io.setEntryMode(fd, name, aclStatus === 0 ? mode : mode & ~OTHERS_BITS);
    this.#check(status, 'The mode', file);
  }

  /** What the user or the file system can never do gets one note for all files. */
  #check(status: number, what: string, file: Described): void {
    if (status === 0) return;
    const sentence = `${what} could not be set: ${describeStatus(status).replace(' on socket', '')}`;
    if (hasErrno(status, 'EPERM', 'EACCES', 'ENOTSUP', 'EOPNOTSUPP', 'ENOSYS')) {
      this.tally.omit(sentence, () => formatExtractedPath(file));
    } else {
      this.tally.problem(formatExtractedPath(file), sentence.charAt(0).toLowerCase() + sentence.slice(1));
    }
  }
}
