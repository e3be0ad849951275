/** The bounds of the metrics and of the traffic history. */

/**
 * How long a scrape waits for a new status before it uses the last one. Prometheus gives up after ten seconds by
 * default.
 */
export const STATUS_WAIT_MS = 4000;

/** The first and last bucket of a latency histogram end at 2^4 µs and at 2^25 µs, which is about half a minute. */
export const BUCKET_EXPONENT_MIN = 4;
export const BUCKET_EXPONENT_MAX = 25;

/** The interval between two samples of the traffic history. */
export const SAMPLE_INTERVAL_MS = 2000;
/** The samples in the traffic history, which cover ten minutes. An answer with all of them takes about 100 KiB. */
export const SAMPLES_KEPT = 300;
