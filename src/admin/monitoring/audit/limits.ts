/** The limits of the audit log, each with the reason for its size. */
import { KiB } from '../../../base/limits.js';

/** The longest line. It holds a DeleteObjects of 1,000 ordinary keys. */
export const LINE_BYTES_MAX = 256 * KiB;
/**
 * The keys of a DeleteObjects, or the details of an action, may take this much of a line. The other fields take less
 * than the rest.
 */
export const DETAIL_BYTES_MAX = LINE_BYTES_MAX / 2;
/** The longest user agent or reason. */
export const TEXT_LENGTH_MAX = 400;
/** The longest name, identifier or address. */
export const NAME_LENGTH_MAX = 128;

/**
 * A page of the console's search has at most this many lines. With one more line, its bytes still fit into a control
 * message.
 */
export const PAGE_LINES_MAX = 100;
export const PAGE_BYTES_MAX = 2 * LINE_BYTES_MAX;
