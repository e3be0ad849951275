/** The bounds of blob storage, each with the reason for its size. */
import { BLOB_BYTES_MAX, FRAME_BYTES, GiB, KiB, MiB } from '../../base/limits.js';

/** A shard record's header takes one block: identity, lengths, the frames' CRC table. */
export const RECORD_HEADER_BYTES = 4 * KiB;
/**
 * Encryption adds at most this much to a blob: a tag for each chunk, the trailer, and zeros up to the end of a block.
 */
export const ENCODING_OVERHEAD_BYTES_MAX = 64 * KiB;
/** The frames of one record. With a 1+m code, a record holds the largest blob and what encryption adds to it. */
export const RECORD_FRAMES_MAX = (BLOB_BYTES_MAX + ENCODING_OVERHEAD_BYTES_MAX) / FRAME_BYTES;
/**
 * A segment is closed once it exceeds this size, which bounds the scan of one file. It grows after 128 TiB in one epoch
 * (segment.ts).
 */
export const SEGMENT_BYTES_MAX = 1 * GiB;
/** Segment files kept open for reading on each disk. */
export const OPEN_SEGMENTS_MAX = 64;

/** A store waits for a sync when this much data is written but not yet synced. */
export const UNSYNCED_BYTES_MAX = 256 * MiB;
/**
 * The share of its size with which a record counts toward that bound if it was written past the page cache. Its device
 * has it already, so it adds little to the time of a sync, whereas each forced sync stops a stream for 100 ms.
 */
export const UNSYNCED_DIRECT_WEIGHT = 1 / 8;

/**
 * The largest step in which a segment is preallocated, so that appends change no allocation metadata. A step is at most
 * 1/64 of the disk.
 */
export const SEGMENT_PREALLOCATE_BYTES = 64 * MiB;
/** New blobs leave 2 % of each disk for the log, the replica and heal, but no more than this. */
export const DISK_RESERVE_BYTES_MAX = 1 * GiB;
/** The smallest reserve, which holds two log files. A very small disk reserves an eighth of its size instead. */
export const DISK_RESERVE_BYTES_MIN = 64 * MiB;

/** Returns the space on a disk of this size that new blobs may not use. */
export function reserveBytes(totalBytes: number): number {
  const small = Math.min(DISK_RESERVE_BYTES_MIN, totalBytes / 8);
  return Math.floor(Math.min(DISK_RESERVE_BYTES_MAX, Math.max(totalBytes / 50, small)));
}

/**
 * The fractions of the reserve that an overwrite leaves, and that a page of a mapping leaves. Both keep clear of the
 * half that the index needs for deletions.
 */
export const OVERWRITE_RESERVE_LEFT = 0.8125;
export const MAPPING_RESERVE_LEFT = 0.625;
/** The fraction that a write into preallocated space leaves, whose room the index may have taken since. */
export const PROMISED_RESERVE_LEFT = 0.375;
/** The fraction of the reserve that a repack leaves for the log, the replica and an index backup. */
export const REPACK_RESERVE_LEFT = 0.25;
/**
 * Where holes cannot be punched, a segment is no larger than this fraction of the reserve. Heal and the repacker leave
 * that much more, because such a disk gains space only if compaction has room for the rest of a segment.
 */
export const SEGMENT_RESERVE_SHARE = 0.25;
/** The fraction of the reserve that compaction leaves there. An index backup may have taken an eighth. */
export const COMPACT_RESERVE_LEFT = 0.125;
/** The largest read of a segment scan. The scan crosses runs of zeros in steps of this size. */
export const SCAN_READ_BYTES_MAX = 1 * MiB;
/**
 * A scan verifies small records in ranges of this size, one range ahead of its caller. Scrub paces itself in such
 * steps.
 */
export const SCAN_RANGE_BYTES = 2 * MiB;
/** A record of this size is verified by itself. */
export const SCAN_LARGE_BYTES = SCAN_RANGE_BYTES / 4;
/**
 * A scan returns to ranges after this many smaller records in a row. Single packs lie between large records everywhere.
 */
export const SCAN_SMALL_IN_ROW = 4;
/** The number of large records that a scan verifies at once: enough to keep the disk's queue from running empty. */
export const SCAN_VERIFIES_IN_FLIGHT_MAX = 4;
/** The shortest wait before a read is hedged. It is longer than a disk seek, and too short for a user to notice. */
export const READ_HEDGE_MS_MIN = 30;
/**
 * A read that has waited this long is hedged even if too many others were. Its disk may hang, and would be waited for
 * until it is offline.
 */
export const READ_HEDGE_ALWAYS_MS = 2_000;
/**
 * The shortest wait before a write counts as late. It is longer than for reads, because cache flushes delay writes now
 * and then.
 */
export const WRITE_TIMEOUT_MS_MIN = 250;
/**
 * Replaces WRITE_TIMEOUT_MS_MIN for a store, which may be much farther away than the other disks and may have to repeat
 * a request.
 */
export const STORE_TIMEOUT_MS_MIN = 2_000;
/**
 * A store is not late before this multiple of the time that the other disks took. On a shared link, uploads end one
 * after another.
 */
export const STORE_TIMEOUT_FACTOR = 3;
/** A disk is late with a sync after this multiple of the time that the other disks took. */
export const SYNC_TIMEOUT_FACTOR = 4;
/** A disk is never late with a sync before this time. */
export const SYNC_TIMEOUT_MS_MIN = 1_000;
/** The interval at which an operation that waits for several disks checks which of them are late. */
export const LATE_TICK_MS = 50;
/**
 * A disk is taken offline after the pool has waited this long for it alone. A sleeping disk can spin up in this time.
 */
export const LATE_BUDGET_MS = 10_000;
/** Replaces LATE_BUDGET_MS if the other disks can hold all shards of a blob, so that new data loses no redundancy. */
export const LATE_SPARE_BUDGET_MS = 2_000;
/**
 * The fraction of the time for which a disk may delay the pool indefinitely, so that an occasionally busy disk stays
 * online.
 */
export const LATE_LEAK = 0.1;
/** How long statfs waits for the disks' figures before it answers with the last known ones. */
export const CAPACITY_TIMEOUT_MS = 500;
/** The interval at which a suspect disk is probed. */
export const SLOW_PROBE_INTERVAL_MS = 2_000;
/**
 * The number of reads failing with EIO within BAD_SECTORS_MS that takes a disk offline. Fewer are bad sectors, which
 * healthy disks also have.
 */
export const BAD_SECTORS_MAX = 8;
export const BAD_SECTORS_MS = 10_000;
/**
 * Bounds, with DAMAGED_BYTES_MAX, the corrupt records that each disk keeps. This is more than an operator would
 * inspect.
 */
export const DAMAGED_RECORDS_MAX = 256;
export const DAMAGED_BYTES_MAX = 64 * MiB;
/**
 * The largest share of a disk that the kept corrupt records take, so that they do not use up a small disk's reserve.
 */
export const DAMAGED_DISK_SHARE = 1 / 64;
/**
 * The number of discarded records that are remembered for a retry after a disk refused to free them. The next start
 * finds any others.
 */
export const DISCARDED_RECORDS_MAX = 1024;
/**
 * The records that are remembered until they can be freed: terabytes, in 80 MiB. The next start finds any others.
 */
export const POSTPONED_FREES_MAX = 2 ** 21;
/**
 * A clean stop syncs so many of the segments in which a disk has freed records, the latest ones. The journal of the
 * file system commits the earlier holes with them.
 */
export const SYNCED_FREES_MAX = 32;
/** The number of damaged shards that are remembered so as not to report them again. A repeated report does no harm. */
export const DAMAGE_REPORTS_MAX = 16_384;
/**
 * The badly damaged blobs of which storage remembers whether they can be read. One that it has forgotten is read again.
 */
export const READABILITY_VERDICTS_MAX = 16_384;
/** The ranges of one such blob that are remembered. A pack of typical small files has this many. */
export const READABILITY_RANGES_MAX = 256;
/** How long a badly damaged blob counts as readable after a read. Its disks may be failing. */
export const READABLE_MS = 600_000;
/**
 * Blobs whose moves after failed syncs are remembered. UNSYNCED_BYTES_MAX of the smallest coded blobs is a quarter of
 * this.
 */
export const MOVED_BLOBS_MAX = 16_384;
/** The number of blobs that are rewritten at once after a failed sync. Each has its content in memory. */
export const MOVES_IN_FLIGHT_MAX = 2;
/**
 * The native memory of concurrent rebuilds: four 8 MiB blobs of a 4+2 code, so that some are read while others are
 * written.
 */
export const REBUILD_BYTES_MAX = 48 * MiB;

/**
 * The chunks of a compressed blob. Larger ones would compress a few percent better, but each small read decompresses a
 * whole chunk.
 */
export const COMPRESSED_CHUNK_BYTES = 32 * KiB;
/**
 * The chunks of a blob that is only encrypted. Their tags take 0.2 % of the space, and half of all chunks lie within
 * one frame.
 */
export const ENCRYPTED_CHUNK_BYTES = 8 * KiB;
/** A blob is compressed in slices of this size, so that several threads share the work. */
export const COMPRESS_SLICE_BYTES = 1 * MiB;
/**
 * Up to this much is encrypted or decoded on the event loop, which takes less time than handing it to a thread and
 * back.
 */
export const CODEC_INLINE_BYTES_MAX = 64 * KiB;
/**
 * The stored bytes that large reads of encoded blobs hold in memory: four full blobs, so that some are read while
 * others are decoded. Heal and check together may hold as much again.
 */
export const DECODING_BYTES_MAX = 34 * MiB;
/** The blobs whose key and chunk offsets are cached, at 1 to 3 KiB each. A miss costs about a tenth of a small read. */
export const DECODED_BLOBS_MAX = 2048;
/**
 * The sets of shards that are tried for a chunk that fails to decode. This covers every set up to a 6+3 code, and any
 * pair up to 22 shards.
 */
export const SHARD_SEARCH_TRIES_MAX = 256;

/**
 * A transfer worker leaves a store to the leaders for this long after a failure. Finding that it is still silent takes
 * 9 s.
 */
export const DIRECT_AVOID_MS = 30_000;
/** The most stores to which a transfer worker keeps a client. Each partition has its own addresses. */
export const DIRECT_STORES_MAX = 2048;
