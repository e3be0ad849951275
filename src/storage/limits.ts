/** The bounds of blob storage, each with the reason for its size. */
import { GiB, KiB, MiB } from '../base/limits.js';

/** A shard record's header takes one block: identity, lengths, the frames' CRC table. */
export const RECORD_HEADER_BYTES = 4 * KiB;
/** Frames that the CRC table of one header can hold: (4096 - 256 - 4) / 4, rounded down. */
export const RECORD_FRAMES_MAX = 512;
/** A segment file is closed once it has grown past this, in the first 128 TiB that a daemon writes (segment.ts); bounds what a scan of one file reads. */
export const SEGMENT_BYTES_MAX = 1 * GiB;
/** Segment files kept open for reading on each disk. */
export const OPEN_SEGMENTS_MAX = 64;

/** Data that may be written but unsynced before a flush is forced, unless someone asks earlier. */
export const UNSYNCED_BYTES_MAX = 256 * MiB;

/** Segments are allocated ahead in steps of this, so that appends change no allocation metadata; smaller on small disks (1/64). */
export const SEGMENT_PREALLOCATE_BYTES = 64 * MiB;
/** Space of a disk that no new blob takes: log, replica and heal need it. Large disks: 2 %, but no more than this. */
export const DISK_RESERVE_BYTES_MAX = 1 * GiB;
/** … and small disks: this much, but no more than an eighth. Two log files. */
export const DISK_RESERVE_BYTES_MIN = 64 * MiB;
/** One read of a scan over segments; freed holes are crossed in steps of this. */
export const SCAN_READ_BYTES_MAX = 1 * MiB;
/** Small records are read and verified by stretches of this, one ahead of the reader: larger ones one by one. A stretch is one step of scrub's pace. */
export const SCAN_RANGE_BYTES = 2 * MiB;
/** Records that a scan verifies at one time on its disk: enough that the next is queued when one is done. */
export const SCAN_VERIFIES_IN_FLIGHT_MAX = 4;
/** A read waits for a disk at least so long before it is made of others: above what a disk that seeks takes, below what one notices. */
export const READ_HEDGE_MS_MIN = 30;
/** The same for a write: caches of disks and of the kernel are emptied now and then, which holds one up for longer. */
export const WRITE_TIMEOUT_MS_MIN = 250;
/** A sync waits for one disk so many times as long as the others took, and at least so long, before it is on that disk's account. */
export const SYNC_TIMEOUT_FACTOR = 4;
export const SYNC_TIMEOUT_MS_MIN = 1_000;
/** Somebody who waits for several disks looks so often which are late. */
export const LATE_TICK_MS = 50;
/** A disk that the pool has waited so long for, alone, is put out: as long as a sleeping disk needs to spin up. */
export const LATE_BUDGET_MS = 10_000;
/** … and so long where other disks hold whole blobs without it, so that no redundancy is lost. */
export const LATE_SPARE_BUDGET_MS = 2_000;
/** What it is waited for at most this share of the time is forgiven: a disk that is merely busy now and then stays in. */
export const LATE_LEAK = 0.1;
/** How long statfs waits for figures of disks, before it answers with what is known. */
export const CAPACITY_TIMEOUT_MS = 500;
/** A disk that was slow is asked so often whether it still is. */
export const SLOW_PROBE_INTERVAL_MS = 2_000;
/** So many reads that fail with EIO within this time take a disk out; fewer are bad sectors, of which healthy disks have some. */
export const BAD_SECTORS_MAX = 8;
export const BAD_SECTORS_MS = 10_000;
/** Corrupt records kept for inspection on each disk; beyond either the oldest go. Some hundred frames are more than anybody looks at. */
export const DAMAGED_RECORDS_MAX = 256;
export const DAMAGED_BYTES_MAX = 64 * MiB;
/** Blobs that were given up and whose space a disk did not give back, to be tried again. More are found by the next start. */
export const DISCARDED_BLOBS_MAX = 1024;
/** (blob, shard) pairs whose damage was reported and is not reported again. A repeated report does no harm. */
export const DAMAGE_REPORTS_MAX = 16_384;
/** Blobs whose moves after failed syncs are remembered. UNSYNCED_BYTES_MAX of the smallest coded blobs is a quarter of this. */
export const MOVED_BLOBS_MAX = 16_384;
/** Blobs that are rebuilt at one time after a failed sync, each with its content in memory. */
export const MOVES_IN_FLIGHT_MAX = 2;
/** The native memory of concurrent rebuilds: four 8 MiB blobs of a 4+2 code, so that some are read while others are written. */
export const REBUILD_BYTES_MAX = 48 * MiB;
