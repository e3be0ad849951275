/** The limits and periods of the event history. */
import { DAY_SECONDS } from '../../../base/limits.js';

/** The history keeps this many events. It is rewritten as a whole, and is about 400 KB when full. */
export const EVENTS_MAX = 1000;
/**
 * The longest message of an event. This keeps a message within the 4096 bytes that ntfy accepts, and a page of events
 * within one control message.
 */
export const MESSAGE_CHARACTERS_MAX = 1000;

/** How often the daemon looks for a sign of change. This costs no I/O. */
export const WATCH_INTERVAL_MS = 1000;
/** How often the daemon reads the full status without a sign of change. That probes every disk. */
export const STATUS_INTERVAL_MS = 30_000;

/** A problem is reported once it has lasted this long, because a dying disk passes through several states. */
export const SETTLE_MS = 5000;
/** The time after which problems are reported that usually pass by themselves, such as a voter that is catching up. */
export const SLOW_SETTLE_MS = 60_000;
/** A trouble is over once it has been absent this long. The time doubles whenever the trouble soon returns. */
export const CLEAR_MS = 2000;
/** The limit of that doubling. */
export const CLEAR_MS_MAX = 15 * 60_000;

/** Space that was low stays so until this share of the usable space is free. */
export const SPACE_ENOUGH_SHARE = 0.15;

/**
 * Growth is measured over days, weeks and months, because it may come in bursts. The longer it has lasted, the further
 * ahead it is trusted.
 */
export const GROWTH_SCALES = [
  { spanDays: 1, warnedDays: 7 },
  { spanDays: 7, warnedDays: 30 },
  { spanDays: 31, warnedDays: 60 },
] as const;
/** The number of consecutive spans over which growth is measured. One large copy may touch two of them. */
export const GROWTH_SPANS = 3;
/** Growth is the rise of the peak of this many days, so that a monthly clean-up is no part of it. */
export const GROWTH_PEAK_DAYS = 31;
/** A new pool or backup gets this long for its first copy. */
export const GROWTH_FIRST_DAYS = 14;
/** A change below this share of the free space is not recorded. The slowest growth that matters is 1.7 % a day. */
export const GROWTH_STEP_SHARE = 0.002;
/** A warning lasts while the forecast is within this multiple of its limit, by the peak of this many days. */
export const GROWTH_WARNED_FACTOR = 1.5;
export const GROWTH_CLEAR_DAYS = 2;

/** The time without a scrub after which one is reported as overdue. A monthly scrub may start late and take days. */
export const SCRUB_OVERDUE_SECONDS = 40 * DAY_SECONDS;

/** How often the SMART state of a device is read. smartd(8) uses the same interval. */
export const SMART_INTERVAL_MS = 30 * 60_000;
export const SMART_TIMEOUT_MS = 30_000;
/**
 * The temperatures from which a hard disk and an SSD get a warning. Most hard disks are rated for 60 °C, and most SSDs
 * for 70 °C.
 */
export const HARD_DISK_CELSIUS_WARNED = 55;
export const SSD_CELSIUS_WARNED = 70;

/** How often sysfs is asked whether the disks' devices still exist. */
export const PRESENCE_INTERVAL_MS = 5000;
