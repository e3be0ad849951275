/** The limits of an open pool and its jobs, each with the reason for its size. */

/**
 * How long an unmount waits for a backup that is due. systemd allows five minutes for all of it. The next daemon writes
 * what is cut short.
 */
export const BACKUP_STOP_MS = 60_000;

/** The most snapshots that a schedule may keep. It leaves some of SNAPSHOTS_MAX for the operator's own. */
export const SCHEDULE_COUNT_MAX = 4000;

/** The most backups of a pool. Each backup is a row of the table of settings, which may have SETTING_ROWS_MAX. */
export const BACKUPS_MAX = 64;

/**
 * The share of each disk's size that the rebuild of a dead disk leaves free beyond the reserve, so that users can go on
 * writing. Ceph leaves as much between its ratios `backfillfull` and `full`.
 */
export const REBUILD_HEADROOM_SHARE = 0.05;
