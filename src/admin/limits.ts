/** The limits of administration, each with the reason for its size. */

/**
 * The longest message on the control socket. A longer request or answer closes the connection. The status of 256 disks
 * takes about 100 KiB.
 */
export const CONTROL_LINE_BYTES_MAX = 1024 * 1024;

/** The most connections that a daemon serves at once: enough for interactive commands and a few monitors. */
export const CONTROL_CONNECTIONS_MAX = 32;

/**
 * The requests of the HTTP API that run at once. Further ones wait. In a cluster each takes a control connection, and
 * commands need some of those too.
 */
export const API_REQUESTS_MAX = CONTROL_CONNECTIONS_MAX / 2;

/** The most items in one page of a list. The path of a bucket, or a role with its lists, may take several KiB. */
export const PAGE_ITEMS = 100;

/** The most files in one request or answer of `ostraka lost`. Their longest paths fit in a line. */
export const LOST_FILES_MAX = 100;

/**
 * The most names in the path to which a restore writes, and whose directories it creates. No path that the kernel
 * accepts has more.
 */
export const RESTORE_DEPTH_MAX = 2048;

/** The largest uid or gid. The next value means "unchanged" to chown(2). */
export const OWNER_ID_MAX = 2 ** 32 - 2;

/** The last second of the year 9999. */
export const SECONDS_MAX = 253_402_300_799;

/**
 * The size of all tokens together. They are in one row of the index, which every request of the HTTP API reads. This is
 * room for about 200.
 */
export const TOKENS_BYTES_MAX = 48 * 1024;

/** The most items that the HTTP API gathers from the steps of one request. They take a few MiB. */
export const GATHERED_ITEMS_MAX = 10_000;

/** The lowest limit for a backup, in bytes for each second. A slower transfer would look like a dead link. */
export const RATE_LIMIT_MIN = 4096;
/** An archive of MinIO's accounts. In base64 it must fit into one request. It holds about 10,000 keys. */
export const IAM_ARCHIVE_BYTES_MAX = 750 * 1024;
/** The files of an archive of MinIO's accounts, once they are unpacked. */
export const IAM_FILES_BYTES_MAX = 32 * 1024 * 1024;
/** The items of all lists and objects in those files. A key has about 30, and parsing so many takes about 0.1 s. */
export const IAM_ITEMS_MAX = 600_000;
/**
 * The deepest nesting in a JSON file of MinIO's accounts. A valid file has 8 levels. JSON.stringify exhausts the stack
 * at a few thousand.
 */
export const IAM_NESTING_MAX = 32;
/** The sentences in the report of an import, which must fit into one answer. */
export const IMPORT_NOTES_BYTES_MAX = 256 * 1024;

/** The length of the operator's password, which is that of an S3 secret. */
export const PASSWORD_BYTES = { min: 8, max: 256 } as const;
/** The sign-ins that wait for the hash of their password. They take a second together. */
export const PASSWORD_CHECKS_MAX = 8;

/** The entries of one file of `ostraka apply`, which are enough for about two thousand users. */
export const FILE_ENTRIES_MAX = 10_000;
/** The JSON of those entries, with their policies. Compressed, it must fit into one request. */
export const FILE_CONTENTS_BYTES_MAX = 16 * 1024 * 1024;
/** The items of all lists and objects in that JSON. An entry has about 7, and a lifecycle rule up to 30 more. */
export const FILE_ITEMS_MAX = 50 * FILE_ENTRIES_MAX;
/** The size of that JSON after gzip. */
export const PACKED_CONTENTS_BYTES_MAX = 750 * 1024;
/** The subjects that the pool's health names when a start has not applied its whole file. */
export const UNAPPLIED_NAMES_MAX = 5;

/** Each of the two digests in a fact of `ostraka apply` of release 0.5 has 48 bits, in base64url. */
export const FACT_HALF_CHARACTERS = 8;

/**
 * The scheduled snapshots of two partitions are up to 15 s apart. The source keeps the moved keys for this long after
 * the target's.
 */
export const SNAPSHOT_GAP_MS = 20_000;
/** The entries that `du` lists. The others are added up. */
export const SPACE_LIST_MAX = 10_000;
/** The paths that a search of the snapshots finds. They stay in memory until it ends. */
export const FOUND_PATHS_MAX = 1000;
/** The names in a path whose history is asked for. No path of PATH_MAX has more. */
export const HISTORY_PATH_DEPTH_MAX = 2048;

/**
 * The search for what the patterns of a backup match. The operator waits for it, and it holds the directories of one
 * level in memory. A page is matched against every pattern before the event loop gets its turn.
 */
export const PATTERN_SEARCH = { names: 200_000, timeMs: 3000, pageRows: 128, examples: 3 } as const;
