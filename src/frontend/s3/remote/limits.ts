/** The limits of the calls between a worker and the owner of the pool, each with the reason for its value. */
import { BLOB_BYTES_MAX, KiB, MiB } from '../../../base/limits.js';

/**
 * The owner starts this many calls of a worker in one event-loop tick. They are those of eight requests, and take about
 * a millisecond.
 */
export const CALLS_PER_TICK = 16;
/**
 * A worker starts no request while more calls than this wait in the owner, where its keys would not be served in
 * rotation.
 */
export const UNSTARTED_CALLS_MAX = 64;
/** A new worker gets the accounts and buckets in messages of this many rows, each of which takes a few milliseconds. */
export const SETTINGS_ROWS_AT_A_TIME = 1000;
/** The attempts at a change whose permission depends on the object's ACL or tags, while others keep changing those. */
export const RECHECKS_MAX = 32;

/**
 * The answers that one worker keeps. They are about 2,500 descriptions, 700 objects of 4 KiB, or 60 of the largest
 * small ones.
 */
export const ANSWERS_BYTES_MAX = 4 * MiB;
/** What an answer, and each entry of its metadata, takes in the heap besides its texts. */
export const ANSWER_OVERHEAD_BYTES = 1536;
export const METADATA_ENTRY_OVERHEAD_BYTES = 128;

/** Shared memory is mapped in pieces of this size. */
export const SLAB_BYTES = BLOB_BYTES_MAX;
/**
 * A worker keeps its free buffers for this long. Large requests come in bursts, and both processes must fault in the
 * pages of a new buffer, which halves the rate of a short burst.
 */
export const SHARED_BUFFERS_REST_MS = 60_000;
/** The owner maps no more of one worker. The limits on requests and uploads keep a worker far below this. */
export const SLABS_MAX = 4096;
/**
 * Content up to this size passes with the call that opens or publishes its object. Only the pages that it touches take
 * memory.
 */
export const SMALL_CONTENT_BYTES = 64 * KiB;
export const SMALL_BUFFERS_KEPT = 128;
/** Larger content is read in pieces of this size. */
export const PIECE_BYTES = 1 * MiB;
/**
 * The pieces of one response that are being read or sent, so that the owner fills the next while the client takes one.
 */
export const PIECES_AHEAD = 3;
/**
 * All workers together have this many pieces, and read ahead only with the first half. Further readers get small
 * buffers.
 */
export const PIECES_MAX = 64;
/**
 * An object of this many blobs would displace all else from the read cache, and is read past it in pieces of a whole
 * blob.
 */
export const DIRECT_OBJECT_BLOBS_MIN = 4;
/** How many pieces a response that bypasses the read cache keeps until its end. */
export const DIRECT_PIECES_AHEAD = 2;
/**
 * All workers together have as many of them as `upload-memory` would hold, within these bounds. Further responses use
 * the cache.
 */
export const DIRECT_PIECES_MIN = 4;
export const DIRECT_PIECES_MAX = 12;
/** Parallel uploads are stored in runs of this many blobs, while `upload-memory` has the room. */
export const RUN_BLOBS_MAX = 4;
