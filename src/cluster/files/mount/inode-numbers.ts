/** The inode numbers of a mount, which may show several partitions. Those of `/.ostraka` begin at 2^52. */
import type { Ino } from '../../../engine/namespace/api/namespace.js';
import { isControlInode } from '../../../frontend/fuse/session/control-directory.js';

/** A pool's numbers stay below 2^38, and a cluster has at most 256 partitions. */
export const PARTITION_INODES = 2 ** 44;

/** Returns the number that an inode of the mount has in its partition. */
export const localIno = (ino: Ino): Ino => (isControlInode(ino) ? ino : ino % PARTITION_INODES);

/** Returns the partition of an inode in the mount of a whole cluster. */
export const partitionOfInode = (ino: Ino): number => (isControlInode(ino) ? 0 : Math.floor(ino / PARTITION_INODES));
