/** The limits of the log on etcd and of its checkpoints, with the reasons for their values. */
import { MiB } from '../../base/limits.js';

/** The most entries in a batch. A reader therefore knows in which range of keys an entry is. */
export const BATCH_ENTRIES_MAX = 1024;
/** What etcd stores for a batch besides its entries: two keys, the head's value, and their revisions. */
export const BATCH_OVERHEAD_BYTES = 400;

/** The logs of all partitions together stay below this size, which is a quarter of etcd's default quota. */
export const LOGS_BYTES_MAX = 512 * MiB;
/** The pause after a failed or incomplete checkpoint. It doubles with each one in a row. */
export const CHECKPOINT_BACKOFF = { firstMs: 1000, maxMs: 30_000 } as const;
