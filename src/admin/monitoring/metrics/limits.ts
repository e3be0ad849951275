/** The bounds of the metrics and of the traffic history. */

/**
 * How long a scrape waits for a new status before it uses the last one. Prometheus gives up after ten seconds by
 * default.
 */
export const STATUS_WAIT_MS = 4000;
