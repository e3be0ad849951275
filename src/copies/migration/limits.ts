/** The bounds of a migration. */
import { MiB } from '../../base/limits.js';

/** An object of this size holds buffers of whole blobs, so only a few are copied at a time. */
export const LARGE_BYTES_MIN = MiB;
export const LARGE_AT_A_TIME = 6;
/** The entries of one page of a listing, which is the most that S3 gives. */
export const PAGE_ENTRIES = 1000;
/**
 * The histories of the keys in progress are in memory, with about 2 KB for each version. Of a longer one, the newest
 * part is copied.
 */
export const KEY_VERSIONS_MAX = 15_000;
/** A source's own words are cut to this length. */
export const REASON_CHARACTERS_MAX = 400;
/** The runs that a daemon keeps, which is one for each bucket of a large server. */
export const RUNS_MAX = 10_000;

/** The pauses between the attempts of a request. Together they outlast a restart of the source. */
export const RETRY_PAUSES_MS = [100, 500, 2000, 5000, 10_000, 20_000] as const;
