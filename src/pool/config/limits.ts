/** The defaults and bounds of settings, each with the reason for its size. */
import { GiB, MiB } from '../../base/limits.js';

/**
 * The least default for dirty data that is not yet in a blob or a row. It allows three windows: the kernel writes back
 * out of order, so a file can briefly have two partly filled windows while a third is being stored.
 */
export const WRITE_BACK_BYTES_MAX = 24 * MiB;

/** The least default size of the read cache: four blobs, of which a sequential reader uses up to three. */
export const READ_CACHE_BYTES_MAX = 32 * MiB;

/** The default of the setting `audit-size`. Its share for authenticated requests holds about half a million. */
export const AUDIT_BYTES_DEFAULT = 256 * MiB;

/**
 * The least size of the audit log. With it, the smallest file of the audit log still holds the longest line.
 */
export const AUDIT_BYTES_MIN = 8 * MiB;
export const AUDIT_BYTES_MAX = 1024 * GiB;

/** The time limit of a write to etcd, which equals etcd's own at its default settings. */
export const ETCD_CALL_MS = 7000;

/** The most partitions of a cluster. */
export const PARTITIONS_MAX = 256;
