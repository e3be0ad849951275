/** The limits of mounts on nodes, with the reasons for their values. */
import { FUSE_IO_BYTES_MAX, KiB } from '../../base/limits.js';

/** The calls that one mount has in flight. Each holds at most one kernel request's data on both sides. */
export const FILE_CALLS_MAX = 32;
/** The largest message between a mount and its leader, which is a full read or write. */
export const FILE_MESSAGE_BYTES_MAX = FUSE_IO_BYTES_MAX + 256 * KiB;
/** The entries in one answer to a listing. The kernel usually asks for a page, which holds at most 128. */
export const LISTED_ENTRIES_MAX = 128;
/** The files that one mount may have open. Each costs the leader a few hundred bytes. */
export const OPEN_FILES_MAX = 100_000;
/**
 * How long a call waits for a leader. Few programs repeat a call that has failed, so this is much longer than the wait
 * of an S3 request.
 */
export const LEADER_WAIT_MS = 120_000;
