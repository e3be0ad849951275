/** Gives the directory of a bucket, and a file that replaces another, permissions that admit no new users (I24). */
import { decodeBytes, encodeBytes } from '../../metadata/index/schema/dirent-row.js';
import { changedInode, type InodeRow } from '../../metadata/index/schema/inode-row.js';
import {
  ACCESS_ACL,
  aclWithMode,
  buildAcl,
  decodePosixAcl,
  DEFAULT_ACL,
  encodePosixAcl,
  type PosixAcl,
} from '../namespace/api/acl.js';
import { isDirectory, S_IFDIR, S_IFREG, S_ISGID } from '../namespace/api/modes.js';
import { withXattr } from '../namespace/inodes/inode-writer.js';
import type { MetadataTransaction } from '../namespace/transactions/metadata-transaction.js';
import { readStoredXattr } from '../namespace/tree/private-paths.js';
import { UNPRIVILEGED_ID } from './accounts/account-store.js';

/** The owner, mode and ACL that a new file takes over. */
export interface KeptPermissions extends Pick<InodeRow, 'uid' | 'gid' | 'mode'> {
  readonly acl: PosixAcl | undefined;
}

const stored = (acl: PosixAcl | undefined): Buffer | undefined => acl && encodeBytes(encodePosixAcl(acl));

/** Returns the permissions of a file that is replaced or copied, or undefined if every user may read it. */
export async function readKeptPermissions(
  change: MetadataTransaction,
  row: InodeRow | undefined,
): Promise<KeptPermissions | undefined> {
  if (row === undefined || isDirectory(row.mode)) return undefined;
  const value = await readStoredXattr(change, row, ACCESS_ACL);
  const acl = value && decodePosixAcl(decodeBytes(value, 'xattr'));
  const isOpen = (row.mode & 0o444) === 0o444 && (acl ?? []).every(({ permissions }) => (permissions & 4) !== 0);
  if (isOpen) return undefined;
  // The kernel ignores an ACL with an empty mask, and would count the users that it names among the others.
  const losesAcl = acl !== undefined && (row.mode & 0o060) === 0;
  // An upload must not become a program of another user.
  const mode = S_IFREG | (row.mode & (losesAcl ? 0o600 : 0o666));
  return { uid: row.uid, gid: row.gid, mode, acl: acl && aclWithMode(acl, mode) };
}

/** Returns the row of a new file with these permissions. The caller must write it. */
export function withKeptPermissions(
  change: MetadataTransaction,
  row: InodeRow,
  { acl, ...owned }: KeptPermissions,
): Promise<InodeRow> {
  return withXattr(change, changedInode(row, owned), ACCESS_ACL, stored(acl));
}

/**
 * Returns the row of a bucket's directory that admits only its owner, the user who runs the pool, and perhaps a group.
 * The caller must write it.
 */
export async function closedDirectory(
  change: MetadataTransaction,
  row: InodeRow,
  operatorUid: number,
  group: number | undefined,
): Promise<InodeRow> {
  // Unrelated services run as "nobody".
  const uid = row.uid === UNPRIVILEGED_ID ? operatorUid : row.uid;
  const needsEntry = operatorUid !== 0 && operatorUid !== uid;
  const permissions = group === undefined ? 0o700 : 0o770;
  const acl = needsEntry ? buildAcl(permissions, operatorUid) : undefined;
  const inheritsGroup = group === undefined ? 0 : S_ISGID;
  // The group's bits of the mode show the mask of an ACL.
  const mode = S_IFDIR | inheritsGroup | (needsEntry ? 0o770 : permissions);
  const owned = changedInode(row, { uid, gid: group ?? row.gid, mode });
  const closed = await withXattr(change, owned, ACCESS_ACL, stored(acl));
  return group === undefined ? closed : withXattr(change, closed, DEFAULT_ACL, stored(buildAcl(0o775)));
}
