/** The limits and periods of the event history. */
import { DAY_SECONDS } from '../../../base/limits.js';

/** The history keeps this many events. It is rewritten as a whole, and is about 400 KB when full. */
export const EVENTS_MAX = 1000;
/** Keeps a message within the 4096 bytes that ntfy accepts, and a page of events within one control message. */
export const MESSAGE_CHARACTERS_MAX = 1000;

/** How often the daemon looks for a sign of change. This costs no I/O. */
export const WATCH_INTERVAL_MS = 1000;
/** How often the daemon reads the full status without a sign of change. That probes every disk. */
export const STATUS_INTERVAL_MS = 30_000;

/** A problem is reported once it has lasted this long, because a dying disk passes through several states. */
export const SETTLE_MS = 5000;
/** The same for problems that usually pass by themselves, such as a voter that is catching up. */
export const SLOW_SETTLE_MS = 60_000;
/** A trouble is over once it has been absent this long. The time doubles whenever the trouble soon returns. */
export const CLEAR_MS = 2000;
export const CLEAR_MS_MAX = 15 * 60_000;

/** Space is low below the first share of the usable space, and stays low until the second is free. */
export const SPACE_LOW_SHARE = 0.1;
export const SPACE_ENOUGH_SHARE = 0.15;

/** A monthly scrub may start late and take days. */
export const SCRUB_OVERDUE_SECONDS = 40 * DAY_SECONDS;

/** smartd(8) uses the same interval. */
export const SMART_INTERVAL_MS = 30 * 60_000;
export const SMART_TIMEOUT_MS = 30_000;
/** Most hard disks are rated for 60 °C, and most SSDs for 70 °C. */
export const HARD_DISK_CELSIUS_WARNED = 55;
export const SSD_CELSIUS_WARNED = 70;

/** How often sysfs is asked whether the disks' devices still exist. */
export const PRESENCE_INTERVAL_MS = 5000;
