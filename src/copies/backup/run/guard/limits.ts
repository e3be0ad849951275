/** The thresholds of the guard, each with the reason for its value. */
import { DAY_SECONDS, GiB } from '../../../../base/limits.js';

const DAY_MS = 1000 * DAY_SECONDS;

/**
 * A mass change loses more than this share of the files, or the next share of their bytes. Large files come and go more
 * often.
 */
export const LOST_FILES_SHARE = 0.5;
export const LOST_BYTES_SHARE = 0.75;
/** A whole backup seldom shrinks by this share through the loss of old files, wherever those lie. */
export const SHRUNK_BYTES_SHARE = 0.1;
/** Upgrades and builds replace the files of small directories all the time, so one below the top needs this share. */
export const DEEP_FILES_SHARE = 0.01;
/**
 * The fewest lost files that count as a mass change. A few files that all change, such as the dumps of databases, are
 * no cause for alarm.
 */
export const LOST_FILES_MIN = 50;
/**
 * The lower minimum that applies if the lost files have LARGE_BYTES_MIN together, or if a whole backup has nothing in
 * their place.
 */
export const FEW_FILES_MIN = 10;
export const LARGE_BYTES_MIN = 1 * GiB;
/** Content is old once the pool has had it for this long, which no monthly dump reaches. */
export const OLD_AFTER_MS = 35 * DAY_MS;

/** An attack that takes up to this long lies within the reach of one baseline. */
export const BASELINE_AGE_MS = 14 * DAY_MS;
/** A state becomes a baseline after this time, or once the backup has grown by this share, as during an import. */
export const BASELINE_INTERVAL_MS = DAY_MS - 3_600_000;
export const BASELINE_GROWTH_SHARE = 0.1;
/**
 * The most baselines and, below, the most top folders and deeper ones in each. With these bounds the record takes at
 * most about 100 KiB, and usually a tenth of that.
 */
export const BASELINES_MAX = 20;
export const FOLDERS_MAX = 24;
/** The top folders whose losses one run sums up separately, and as many below them. */
export const COMPARED_FOLDERS_MAX = 4096;

/** Each further change that is not confirmed keeps another snapshot of the backup, up to this number. */
export const HELD_BASES_MAX = 16;
/** Of the baselines whose losses are within this share of the largest, the alert names the newest. */
export const SAME_LOSS_SHARE = 0.02;
/** The changes that an alert names besides the first. */
export const FURTHER_CHANGES_MAX = 8;
