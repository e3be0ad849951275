/** The limits and periods of the event history. */
import { DAY_SECONDS } from '../../../base/limits.js';

/** The history keeps this many events. It is rewritten as a whole, and is about 400 KB when full. */
export const EVENTS_MAX = 1000;

/** A problem is reported once it has lasted this long, because a dying disk passes through several states. */
export const SETTLE_MS = 5000;

/** A warning lasts while the forecast is within this multiple of its limit, by the peak of this many days. */
export const GROWTH_WARNED_FACTOR = 1.5;
export const GROWTH_CLEAR_DAYS = 2;

/** The time without a scrub after which one is reported as overdue. A monthly scrub may start late and take days. */
export const SCRUB_OVERDUE_SECONDS = 40 * DAY_SECONDS;

/** How often the SMART state of a device is read. smartd(8) uses the same interval. */
export const SMART_INTERVAL_MS = 30 * 60_000;
export const SMART_TIMEOUT_MS = 30_000;
