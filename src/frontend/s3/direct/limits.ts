/** The limits of direct transfers, each with the reason for its value. */
import { BLOB_BYTES_MAX, KiB, MiB } from '../../../base/limits.js';

/**
 * The smallest body that is transferred directly. A smaller body passes through the leader, which needs fewer round
 * trips and has a read cache. Every part but the last is larger.
 */
export const DIRECT_BYTES_MIN = 4 * MiB;
/** The end of an upload goes to the leader if it is shorter than this, because the index may keep it inline. */
export const SENT_BLOB_BYTES_MIN = 128 * KiB;
/**
 * A body that has to pass through the leader does so in pieces of this size, which is what it adds to the leader's
 * memory.
 */
export const RELAYED_BYTES = 1 * MiB;
/** One message can hold the answers to several calls for such pieces. */
export const MESSAGE_BYTES_MAX = BLOB_BYTES_MAX + 1 * MiB;
/**
 * A transfer that has sent nothing in an interval of this length reports its progress, which also shows that its worker
 * is alive.
 */
export const PROGRESS_MS = 1000;
/** The first line of a connection to a transfer worker holds three numbers and a word. */
export const FIRST_LINE_BYTES_MAX = 128;
