/**
 * The inode numbers of a mount, which may show several partitions. Those of `/.ostraka` begin at 2^52. The snapshots of
 * the further partitions have the upper half of their partition's numbers.
 */
import { refuse } from '../../../base/errors.js';
import type { Ino } from '../../../engine/namespace/api/namespace.js';
import { isControlInode } from '../../../frontend/fuse/session/control-directory.js';
import { inoInSnapshot, SLOT_INODES, snapshotSlot } from '../../../frontend/fuse/session/snapshot-directory.js';
import { SNAPSHOT_SLOTS } from '../../../metadata/index/schema/snapshot-rows.js';

/** A pool's numbers stay below 2^38, and a cluster has at most 256 partitions. */
export const PARTITION_INODES = 2 ** 44;
/** In the listing of a root, the buckets of the further partitions have the offsets above this one. */
export const BUCKETS_OFFSET = 2 ** 48;
const SNAPSHOTS_BASE = PARTITION_INODES / 2;
const SNAPSHOT_INODES = SNAPSHOTS_BASE / SNAPSHOT_SLOTS;

/** Returns the mount's number for an inode of the partition whose numbers begin at `base`. */
export function inoInMount(base: number, ino: Ino): Ino {
  if (!isControlInode(ino)) return base + ino;
  if (base === 0) return ino;
  const number = ino % SLOT_INODES;
  // The first number stands for all that are too large.
  return base + SNAPSHOTS_BASE + (number < SNAPSHOT_INODES ? snapshotSlot(ino) * SNAPSHOT_INODES + number : 0);
}

/** Returns the number that an inode of the mount has in its partition. @throws OperatingError EOVERFLOW */
export function localIno(ino: Ino): Ino {
  if (isControlInode(ino)) return ino;
  const local = ino % PARTITION_INODES;
  if (local < SNAPSHOTS_BASE) return local;
  if (local === SNAPSHOTS_BASE) refuse('EOVERFLOW', 'only the mount of its partition can show this file of a snapshot');
  const slot = Math.floor((local - SNAPSHOTS_BASE) / SNAPSHOT_INODES);
  return inoInSnapshot({ slot }, local % SNAPSHOT_INODES);
}

/** Returns the partition of an inode in the mount of a whole cluster. */
export const partitionOfInode = (ino: Ino): number => (isControlInode(ino) ? 0 : Math.floor(ino / PARTITION_INODES));
