/** The limits and periods of the delivery of alerts. */
import { DAY_SECONDS } from '../../../base/limits.js';

/** The most receivers of a pool. Each receiver may have a process or a connection open. */
export const RECEIVERS_MAX = 16;
/** The longest address, URL or path of a receiver. */
export const TARGET_CHARACTERS_MAX = 2048;

/** A receiver that takes longer has failed. */
export const DELIVERY_TIMEOUT_MS = 30_000;
/** The pause after a failure. It doubles with each further one. */
export const BACKOFF = { firstMs: 2000, maxMs: 5 * 60_000 };
/**
 * An event that is this old is dropped at its next failure, so that it cannot block the later ones for ever. It spans a
 * weekend.
 */
export const GIVE_UP_SECONDS = 3 * DAY_SECONDS;
/** The status mentions a receiver after this many failures in a row. */
export const FAILURES_SHOWN_MIN = 3;
/** How long a stopping daemon waits for deliveries in progress. The next daemon would send them again. */
export const STOP_GRACE_MS = 2000;
/** How long the report of a crash is retried while no daemon runs. */
export const CRASH_RETRY_MS = 60 * 60_000;
/** The longest name or password of an SMTP account. Some providers use a token of several hundred characters. */
export const SMTP_SECRET_CHARACTERS_MAX = 1024;
/** How much of a mail server's refusal is kept. */
export const SMTP_REASON_CHARACTERS_MAX = 400;
