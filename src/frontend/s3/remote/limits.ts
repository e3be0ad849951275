/** The limits of the calls between a worker and the owner of the pool, each with the reason for its value. */
import { BLOB_BYTES_MAX, MiB } from '../../../base/limits.js';

/** Shared memory is mapped in pieces of this size. */
export const SLAB_BYTES = BLOB_BYTES_MAX;
/** Larger content is read in pieces of this size. */
export const PIECE_BYTES = 1 * MiB;
