/** The bounds of loans and of moves between partitions, each with the reason for its size. */
import { MiB } from '../../base/limits.js';

/**
 * The blobs in one request to a lender. Each may add a location to its transaction, and the widest take about a
 * kilobyte.
 */
export const LOAN_STEP_BLOBS = 256;
/** How often a borrower asks its lenders for lost blobs. Each answer takes a pass over the endangered blobs. */
export const LOAN_POLL_MS = 60_000;
/**
 * One message of a move has at most this many records, and ends after this many bytes of inline data and attributes.
 */
export const MOVE_BATCH_RECORDS = 2048;
export const MOVE_BATCH_BYTES = 1 * MiB;
