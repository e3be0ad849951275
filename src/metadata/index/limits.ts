/** The bounds of the index and its replicas, each with the reason for its size. */
import { KiB, MiB } from '../../base/limits.js';

/**
 * The maximum length of a key. An S3 key with every byte escaped twice, as in a snapshot's saved row of a version,
 * still fits.
 */
export const INDEX_KEY_BYTES_MAX = 3 * KiB + 128;

/** The most calls that may wait for one replica. The log awaits each call, so more would be a bug. */
export const REPLICA_CALLS_MAX = 16;
/**
 * A replica up to this size is verified when it is opened, which takes 10 ms. A larger one is verified in the
 * background after the start, and when it is copied.
 */
export const REPLICA_CHECK_BYTES_MAX = 1 * MiB;
