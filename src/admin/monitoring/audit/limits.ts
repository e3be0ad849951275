/** The limits of the audit log, each with the reason for its size. */
import { KiB, MiB } from '../../../base/limits.js';

/** The longest line. It holds a DeleteObjects of 1,000 ordinary keys. */
export const LINE_BYTES_MAX = 256 * KiB;
/**
 * The keys of a DeleteObjects, or the details of an action, may take this much of a line. The other fields take less
 * than the rest.
 */
export const DETAIL_BYTES_MAX = LINE_BYTES_MAX / 2;
/** The longest key or path. It holds a copy's source: a bucket, a key of 1,024 bytes and a version. */
export const PATH_LENGTH_MAX = 1200;
/** The longest user agent or reason. */
export const TEXT_LENGTH_MAX = 400;
/** The longest name, identifier or address. */
export const NAME_LENGTH_MAX = 128;
/** The longest text among the details of an action. It holds a policy. */
export const DETAIL_LENGTH_MAX = 20 * KiB;

/** A kind's budget is divided into this many files, so a rotation deletes an eighth of its history. */
export const FILES_PER_KIND = 8;
/** The budget for administrative actions: about 100,000 of them. */
export const ADMIN_BYTES = 32 * MiB;
/** The share of the setting `audit-size` that anonymous and refused requests get. */
export const UNTRUSTED_SHARE = 1 / 4;
/** Lines of requests leave this much free on the system disk, for the working replica and for administrative lines. */
export const SPARE_BYTES = 64 * MiB;

/** A request's line waits this long for others to join its write. */
export const BATCH_WAIT_MS = 100;
/** A write starts at once when this many bytes wait. */
export const BATCH_BYTES = 128 * KiB;
/** The most bytes of one kind that wait for a write: about 10,000 lines. */
export const QUEUE_BYTES_MAX = 4 * MiB;
/** A queue's buffer that a burst has grown beyond this is not used again. */
export const KEPT_BYTES_MAX = 4 * BATCH_BYTES;
/** The interval between attempts to record a loss of lines while the disk fails. */
export const RETRY_MS = 5000;
/** A command, or the daemon's exit, waits this long for a system disk that does not answer. */
export const SYNC_WAIT_MS = 20_000;

/** The size of one read of a search. It exceeds the longest line. */
export const READ_BYTES = 2 * LINE_BYTES_MAX;
/**
 * A page of the console's search has at most this many lines. With one more line, its bytes still fit into a control
 * message.
 */
export const PAGE_LINES_MAX = 100;
export const PAGE_BYTES_MAX = 2 * LINE_BYTES_MAX;
/** The most rounds of reads for one page, so that a search without matches answers in about a second. */
export const PAGE_READS_MAX = 32;
/** How often a search that follows the log checks for new lines. */
export const FOLLOW_POLL_MS = 200;
