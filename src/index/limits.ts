/** Bounds of the verification and the shrinking of replicas. */
import { KiB, MiB } from '../base/limits.js';

/** Rows that one query of a verification reads. The largest rows make this 32 MiB. */
export const VERIFY_QUERY_ROWS = 512;
/** One step of a verification holds the replica and its thread for about this long; batches are applied between steps. */
export const VERIFY_STEP_MS = 25;
/** One step reads this much of a durable replica's file from the media. */
export const VERIFY_READ_BYTES = 1 * MiB;
/** SQLite's check of all pages cannot be done in steps. Up to this size it takes less than half a second; of a larger file only the free list is checked that way. */
export const VERIFY_PAGES_BYTES_MAX = 64 * MiB;
/** A shrink journals the pages that it moves. On a nearly full disk it is tried with ever smaller steps, down to this one. */
export const SHRINK_BYTES_MIN = 16 * KiB;
/** The working replica frees its unused space after this long without a write. */
export const WORKING_IDLE_MS = 3000;
/** While a pool closes, a replica's thread that shows no progress for this long is left behind. Nothing is lost, because the logs hold what the replica lacks. */
export const REPLICA_STOP_STALL_MS = 20_000;
