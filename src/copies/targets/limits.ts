/** The limits of the delivery to targets. */
import { MiB } from '../../base/limits.js';

/**
 * The default limit of a target's backlog. It holds an hour of over 1,000 changes a second, in about 1 GiB of the
 * index.
 */
export const BACKLOG_DEFAULT = 4_000_000;
export const BACKLOG_MAX = 1_000_000_000;
/**
 * The events of a target that are in memory. One that keeps failing holds up the queue once this many have passed it.
 */
export const WINDOW_EVENTS = 4096;
/** A request to a webhook carries at most this many events. */
export const BATCH_MAX = 1000;
/**
 * The requests to a webhook, the batches of messages to NATS, and the copies to an S3 server that are in progress at a
 * time.
 */
export const PARALLEL = { webhook: 16, nats: 4, s3: 8 } as const;
/** A queue with events is read this often, so that a busy one is read in batches. */
export const TICK_MS = 25;
/**
 * Delivered events are deleted this often. A crash repeats those of this time, and a power cut those of one more
 * second.
 */
export const TRIM_MS = 250;
/** An S3 request makes its event durable itself. The events of the mount wait this long, and then ask for a sync. */
export const DURABLE_WAIT_MS = 200;
/** The pause after a failure begins with the first of these, and doubles up to the second. */
export const RETRY_MS = 500;
export const RETRY_MS_MAX = 30_000;
/**
 * Each failed event is tried again within this many pauses. A dead target therefore gets at most 256 repeated requests
 * in one.
 */
export const RETRY_ROUNDS = 16;
/** A request fails if it makes no progress for this long. A server may take long to join the parts of an upload. */
export const SILENCE_MS = 30_000;
export const COMPLETION_SILENCE_MS = 600_000;
/** A scan lists this many versions in a step, and waits while the queue is longer than this. */
export const SCAN_VERSIONS = 256;
/**
 * A copy of an older version looks at this many of the key's newest, to find the one that must stay current at the
 * target.
 */
export const NEWER_VERSIONS = 16;
/** A file that the mount has written is copied in parts of this size, or larger ones if it would have too many. */
export const PART_BYTES = 64 * MiB;
export const PARTS_MAX = 10_000;
/** A part is sent this often before the whole copy starts again. */
export const PART_ATTEMPTS_MAX = 4;
export const PART_BACKOFF = { firstMs: 500, maxMs: 1500 };
/** A stored failure is cut to this length. */
export const MESSAGE_CHARACTERS_MAX = 1500;
