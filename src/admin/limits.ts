/** The limits of administration, each with the reason for its size. */

/**
 * The longest message on the control socket. A longer request or answer closes the connection. The status of 256 disks
 * takes about 100 KiB.
 */
export const CONTROL_LINE_BYTES_MAX = 1024 * 1024;

/** The most connections that a daemon serves at once: enough for interactive commands and a few monitors. */
export const CONTROL_CONNECTIONS_MAX = 32;

/** The most files in one request or answer of `ostraka lost`. Their longest paths fit in a line. */
export const LOST_FILES_MAX = 100;

/** The largest uid or gid. The next value means "unchanged" to chown(2). */
export const OWNER_ID_MAX = 2 ** 32 - 2;

/** The last second of the year 9999. */
export const SECONDS_MAX = 253_402_300_799;

/** The lowest limit for a backup, in bytes for each second. A slower transfer would look like a dead link. */
export const RATE_LIMIT_MIN = 4096;
/** An archive of MinIO's accounts. In base64 it must fit into one request. It holds about 10,000 keys. */
export const IAM_ARCHIVE_BYTES_MAX = 750 * 1024;

/** The entries of one file of `ostraka apply`, which are enough for about two thousand users. */
export const FILE_ENTRIES_MAX = 10_000;
/** The JSON of those entries, with their policies. Compressed, it must fit into one request. */
export const FILE_CONTENTS_BYTES_MAX = 16 * 1024 * 1024;

/**
 * The scheduled snapshots of two partitions are up to 15 s apart. The source keeps the moved keys for this long after
 * the target's.
 */
export const SNAPSHOT_GAP_MS = 20_000;
/** The entries that `du` lists. The others are added up. */
export const SPACE_LIST_MAX = 10_000;
/** The paths that a search of the snapshots finds. They stay in memory until it ends. */
export const FOUND_PATHS_MAX = 1000;
