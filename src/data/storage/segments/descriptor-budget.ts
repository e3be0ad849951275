/**
 * Divides the process's descriptor limit between what a pool always needs, cached segment files, and segment files in
 * use.
 */
import { OperatingError } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';

/** Segment files kept open for reading on each disk. */
const OPEN_SEGMENTS_MAX = 64;
/** Node and its worker threads, the FUSE connection, the working replica, and a few control connections. */
const PROCESS_DESCRIPTORS = 48;
/** A disk's directory, its lock, its superblock and its current segment, and one more while a call runs. */
const DISK_DESCRIPTORS = 5;
/** A voter's log and mark. */
const VOTER_DESCRIPTORS = 2;
/**
 * The limit is checked before the superblocks say how many disks vote. Pools have this many voters unless m exceeds 2.
 */
const USUAL_VOTERS = 5;
/** With this many descriptors to spare, other limits bound the files in use, and calls are not counted. */
const UNCOUNTED_DESCRIPTORS_MIN = 8192;

export interface DescriptorBudget {
  /** Idle segment files that stay open on each disk. */
  readonly cachedPerDisk: number;
  /** Segment files that reads and other calls may use at one time. Infinity means that they are not counted. */
  readonly inUse: number;
}

function fixedDescriptors(disks: number): number {
  return PROCESS_DESCRIPTORS + DISK_DESCRIPTORS * disks + VOTER_DESCRIPTORS * Math.min(disks, USUAL_VOTERS);
}

export function descriptorBudget(limit: number, disks: number): DescriptorBudget {
  const spare = limit - fixedDescriptors(disks);
  const cachedPerDisk = Math.max(1, Math.min(OPEN_SEGMENTS_MAX, Math.floor(spare / 2 / disks)));
  const inUse = Math.max(1, spare - cachedPerDisk * disks);
  return { cachedPerDisk, inUse: inUse >= UNCOUNTED_DESCRIPTORS_MIN ? Infinity : inUse };
}

/**
 * Checks that the limit of open files is high enough for a pool with this many disks.
 * @throws OperatingError EMFILE if the limit does not allow one cached file and one file in use on each disk
 */
export function checkDescriptorLimit(limit: number, disks: number): void {
  const needed = fixedDescriptors(disks) + 2 * disks;
  if (limit >= needed) return;
  throw new OperatingError(
    'EMFILE',
    `the limit of open files is ${limit}, and a pool of ${plural(disks, 'disk')} needs at least ${needed}`,
    {
      hint: `Raise the hard limit: "ulimit -n ${needed}" or more in a shell, or LimitNOFILE= in the systemd unit.`,
    },
  );
}
