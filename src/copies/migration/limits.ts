/** The bounds of a migration. */
import { MiB } from '../../base/limits.js';

/**
 * The buckets that are migrated concurrently. With two, the small objects of one bucket and the large ones of another
 * fill each other's pauses.
 */
export const BUCKETS_AT_A_TIME = 2;
/** The keys of one bucket that are in progress. They hide the latency of the source. */
export const KEYS_AT_A_TIME = 32;
/** An object of this size holds buffers of whole blobs, so only a few are copied at a time. */
export const LARGE_BYTES_MIN = MiB;
export const LARGE_AT_A_TIME = 6;
/** The entries of one page of a listing, which is the most that S3 gives. */
export const PAGE_ENTRIES = 1000;
/** The listing that verifies a bucket has pages of another length, so a fault at the end of a page does not repeat. */
export const SECOND_PAGE_ENTRIES = 997;
/** A page of this length fits the limits of the XML parser, even with the longest keys. */
export const SHORT_PAGE_ENTRIES = 200;
/**
 * The histories of the keys in progress are in memory, with about 2 KB for each version. Of a longer one, the newest
 * part is copied.
 */
export const KEY_VERSIONS_MAX = 15_000;
/** A bucket that takes longer than this is counted by another listing, so that the progress has a total. */
export const COUNT_AFTER_MS = 5000;
/** The problems that a daemon keeps for all buckets together. Further ones are only counted. */
export const PROBLEMS_MAX = 20_000;
/** The keys that a run remembers as different for a listed reason. Further ones are only counted. */
export const EXPLAINED_KEYS_MAX = 200_000;
/**
 * The search for an object's parts ends after this many numbers that it lacks. The object is then read in one piece.
 */
export const MISSING_PARTS_MAX = 100;
/** A request may be sent to another endpoint, and learn only there for which region it must be signed. */
export const REDIRECTS_MAX = 3;
/** A source's own words are cut to this length. */
export const REASON_CHARACTERS_MAX = 400;
/** The runs that a daemon keeps, which is one for each bucket of a large server. */
export const RUNS_MAX = 10_000;

/** A source that is silent for this long has lost the request. */
export const SILENCE_MS = 60_000;
/** The pauses between the attempts of a request. Together they outlast a restart of the source. */
export const RETRY_PAUSES_MS = [100, 500, 2000, 5000, 10_000, 20_000] as const;
/**
 * The shorter pauses for the first requests to a source. A command waits for the first requests, and a wrong address
 * should fail soon.
 */
export const FIRST_RETRY_PAUSES_MS = [200] as const;
/** The limit on the headers of a response. An object's metadata may be far larger than Node allows by default. */
export const HEADER_BYTES_MAX = 128 * 1024;
