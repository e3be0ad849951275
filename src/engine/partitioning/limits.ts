/** The bounds of loans and of moves between partitions, each with the reason for its size. */
import { MiB } from '../../base/limits.js';

/**
 * The blobs in one request to a lender. Each may add a location to its transaction, and the widest take about a
 * kilobyte.
 */
export const LOAN_STEP_BLOBS = 256;
/** How often a partition returns unused loans. It only delays the freeing of space. */
export const LOAN_ROUND_MS = 1000;
/** How often a borrower asks its lenders for lost blobs. Each answer takes a pass over the endangered blobs. */
export const LOAN_POLL_MS = 60_000;
/**
 * In the size of a step of a move, this much data, which has four extents, counts like a file. An upload counts like
 * many files.
 */
export const MOVE_WEIGHT_BYTES = 32 * MiB;
export const MOVE_UPLOAD_WEIGHT = 20;
/**
 * One message of a move has at most this many records, and ends after this many bytes of inline data and attributes.
 */
export const MOVE_BATCH_RECORDS = 2048;
export const MOVE_BATCH_BYTES = 1 * MiB;
/** The middle of a range is found among this many evenly spaced keys, or at least half as many. */
export const MIDDLE_SAMPLES = 1024;
/** The files that one transaction removes after they have moved. */
export const MOVE_REMOVALS = 64;
/**
 * After the other partitions had no space to reclaim, writes to a full cluster fail for this long without asking them
 * again.
 */
export const RECLAIM_ELSEWHERE_PAUSE_MS = 1000;
