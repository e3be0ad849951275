/** The limits of the outbox. */

/** The most targets of a pool. Each change costs a row for every target that takes it. */
export const TARGETS_MAX = 64;
/**
 * The most notification rules of a bucket, and likewise its replication rules. Every change is matched against all
 * rules of its bucket. This is the limit of Amazon S3 for notifications.
 */
export const RULES_MAX = 100;
export const RULE_ID_CHARS_MAX = 255;
/** The most listeners for the events of a pool. Each listener holds a connection and a buffer. */
export const LISTENERS_MAX = 256;
/** A closed file gets its event within this time. Files that are closed meanwhile share one transaction. */
export const SWEEP_MS = 50;
/** A file that stays open gets its event once it has not changed for this long. */
export const QUIET_MS = 60_000;
/**
 * A transaction of the sweep raises events for this many keys, divided by the number of targets. The longest event has
 * 5 KiB.
 */
export const STEP_EVENTS = 100;
/** The most metadata that an event carries. S3 allows 2 KiB of user metadata. Only the mount can write more. */
export const EVENT_METADATA_BYTES_MAX = 3072;
/** During a rolling upgrade, a partition asks this often whether all nodes know the feature `event-metadata`. */
export const UPGRADE_POLL_MS = 60_000;
/** The moved directories whose keys still need events. The events of further moves count as dropped. */
export const WALKS_MAX = 10_000;
/** No key lies below a longer path in a bucket, not even an escaped one. It bounds the row of a walk. */
export const PATH_BYTES_MAX = 4096;
/** The files with hard links whose names one walk searches. */
export const LINKED_FILES_MAX = 1024;
