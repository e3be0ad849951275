/**
 * The sizes and bounds of backups, each with the reason for its value. A repository's reader depends on none of the
 * writer's choices. The README.md of repository/ explains packs, frames, chunks, tables and sweeps.
 */
import { DAY_SECONDS, KiB, MiB } from '../../base/limits.js';

/**
 * A pack is closed at this stored size. A PUT then costs far less than a month of its storage, and three packs fit in
 * memory.
 */
export const PACK_BYTES = 8 * MiB;
/** Content that compresses very well closes a pack at this size, which keeps its index within the first read. */
export const PACK_CONTENT_BYTES = 64 * MiB;
/** A transfer goes on under another prefix after this many packs. In a directory on FAT32, about 20,000 fit. */
export const PREFIX_PACKS = 4096;
/** The packs that are uploaded while the next is filled. */
export const UPLOADS_MAX = 2;
/**
 * A frame is the unit of compression and of reading. Data gets the codec's largest, and a tree smaller ones for its
 * scattered reads.
 */
export const DATA_FRAME_BYTES = 64 * KiB;
export const TREE_FRAME_BYTES = 16 * KiB;
/** The content of one call to the codec's threads, and the calls at a time for one pack. */
export const ENCODE_BYTES = 1 * MiB;
export const ENCODES_MAX = 4;
/** The zstd level of packs, which is zstd's own default. */
export const COMPRESSION_LEVEL = 3;
/** The first read of a pack, which nearly always holds its index. */
export const INDEX_READ_BYTES = 4 * KiB;
/**
 * The largest log record or index of a pack. A limit is needed because the size is read before it can be authenticated.
 */
export const BLOCK_BYTES_MAX = 32 * MiB;

/**
 * The intended size of a node of a point's B-tree. A changed file rewrites a leaf and its ancestors, so they are small.
 */
export const TREE_NODE_BYTES = 2 * KiB;
/** The children of one branch that are updated at a time. */
export const MERGE_WIDTH = 8;
/** The changed rows that gather before they are merged into the tree. Sorting them takes about ten milliseconds. */
export const EDITS_MAX = 16_384;
export const EDIT_BYTES_MAX = 4 * MiB;
/** The caches of a reader. A decoded node takes about four times its bytes. */
export const INDEX_CACHE_BYTES = 8 * MiB;
export const FRAME_CACHE_BYTES = 8 * MiB;
export const NODE_CACHE_BYTES = 2 * MiB;
/** A reader that moves through a tree's pack fetches up to this many frames at once. */
export const READ_AHEAD_FRAMES = 32;

/**
 * A checkpoint follows when this share of the transfer so far has been added again, but at least one pack and at most
 * the given bytes.
 */
export const CHECKPOINT_SHARE = 1 / 8;
export const CHECKPOINT_BYTES_MAX = 1024 * MiB;
/** The time after which a checkpoint follows however little was added, for a slow sender. */
export const CHECKPOINT_MS = 60_000;

/** The chunks of this much data are hashed and looked up together. A transfer holds two such windows. */
export const CHUNK_WINDOW_BYTES = 4 * MiB;
/** A file counts as rewritten once this share of it has arrived as data, with nothing kept before that. */
export const REWRITTEN_SHARE = 1 / 64;
/** A base that is older than the index is read once, when a transfer brings this share of its size as new chunks. */
export const SCAN_SHARE = 0.01;
/** The most extents that a chunk may have and still be entered in the index of chunks. */
export const CHUNK_EXTENTS_MAX = 1024;
/** The new entries that gather before they become a table, which are about 13,000. */
export const RECENT_ENTRY_BYTES = 512 * KiB;
/**
 * The sizes of a table's pages and sections. With them, a page and the filter of a section are each smaller than a
 * frame.
 */
export const TABLE_PAGE_BYTES = 4 * KiB;
export const SECTION_CHUNKS = 8192;
/**
 * The size of the cache for the tables of chunks. It holds all of an index with 1.5 million chunks, or the filters of
 * 50 million.
 */
export const TABLE_CACHE_BYTES = 64 * MiB;
/** A table is merged with the newer ones once they have this multiple of its entries, or at once if it is tiny. */
export const TABLE_GROWTH = 3;
export const TABLE_CHUNKS_MIN = 32;
/** The fewest index entries for which garbage is searched. Fewer are not worth reading all trees. */
export const GARBAGE_CHUNKS_MIN = 1024;
/** The bounds of the usable ranges that a transfer remembers, which is enough for 30,000 packs. */
export const USABLE_CACHE_BOUNDS = 1_000_000;

/** The requests at a time, which hide the latency of a distant store. */
export const REQUESTS_MAX = 16;
/** The content of one GET, and of all that run at a time. */
export const READ_BYTES = 2 * MiB;
export const READING_BYTES_MAX = 12 * MiB;
/** A directory gives a whole pack in one read. Each read costs five calls, and drops what the kernel has read ahead. */
export const LOCAL_READ_BYTES = 16 * MiB;
/** Two ranges share a GET if no more than this lies between them. */
export const READ_GAP_BYTES = 64 * KiB;
/** A restore fetches the data of this many changes, or READ_BYTES, together. It keeps a few such windows ahead. */
export const WINDOW_CHANGES = 2048;
export const WINDOWS_AHEAD = 4;
/** The entries of a directory whose nodes are fetched together. */
export const ENTRIES_AT_ONCE = 4096;

/** The ranges that one pass of marking holds, about 30 MiB. A larger repository takes several passes. */
export const MARKS_MAX = 1_000_000;
/** What a marked pack costs, in ranges. */
export const PACK_MARKS = 8;
/**
 * The nodes that a pass remembers, so that it reads the shared parts of the trees once. Half of the room is kept for
 * branches.
 */
export const VISITED_MAX = 400_000;
/** A pack is rewritten once this share of it is dead. Freeing a byte then uploads little more than two. */
export const DEAD_SHARE = 0.3;
/** Takes the place of DEAD_SHARE in a thorough sweep. */
export const THOROUGH_DEAD_SHARE = 0.02;
/** The fewest dead bytes for which a pack is rewritten. Less is not worth three requests. */
export const DEAD_BYTES_MIN = 32 * KiB;
/** A sweep reads every tree. Above this many nodes and MiB of content, it runs only once in the interval. */
export const QUICK_SWEEP_ITEMS = 5000;
export const SWEEP_INTERVAL_SECONDS = 86_400;
/** Retention is extended by this share more than needed, so that most transfers extend only their own packs. */
export const RETENTION_SLACK = 0.5;
/** The share of the retention that allows for the time of the extension, and for a store whose clock is ahead. */
export const RETENTION_MARGIN = 0.1;
/** The problems that a check lists, and the damaged packs whose ranges it remembers. */
export const PROBLEMS_MAX = 100;
export const DAMAGED_PACKS_MAX = 100_000;
/** A check names the missing files of this many points, the newest first. */
export const NAMED_POINTS_MAX = 4;
/** The damaged packs that a backup remembers from one check to the next, in one row of the index. */
export const SUSPECTS_MAX = 1000;

/** The points whose times a backup remembers, in the same row. */
export const KNOWN_POINTS_MAX = 1000;

/** The default parity of new packs. */
export const PARITY_PERCENT = 5;
/** The copies of each record, and of each pack with nodes of trees. */
export const METADATA_COPIES = 2;
/** The packs that are read whole at a time, and the memory for the damaged ones that a reader keeps. */
export const INSPECTIONS_MAX = 3;
export const DAMAGED_CACHE_BYTES = 48 * MiB;
/** The largest stored pack. The rest of a larger object is not read. */
export const PACK_OBJECT_BYTES_MAX = 128 * MiB;
/** The ranges of files that a repair collects in one scan of the trees, about 20 MiB. */
export const REPAIR_PIECES_MAX = 100_000;

/** How long a transfer retries an unreachable destination, which outlasts the restart of a router or a server. */
export const OUTAGE_MS_MAX = 600_000;
/** The pauses between those attempts double from the first value to the second. */
export const OUTAGE_BACKOFF = { firstMs: 500, maxMs: 15_000 };
/**
 * An object counts as unreadable once the store has failed on it this often in a row, while it has served others in
 * between.
 */
export const UNREADABLE_ROUNDS = 5;

/**
 * How many of a mirror's newest points a listing examines, if a sound one is among them. Each takes a round trip, and
 * these reach back over a day of hourly runs.
 */
export const MIRROR_POINTS_EXAMINED = 32;

/**
 * A point is far smaller than another if it has under half of its files or bytes, or under a tenth of its bytes. The
 * least losses keep small trees quiet. A size that has lasted for `lastsSeconds` is taken to be meant.
 */
export const FAR_SMALLER = {
  halfFilesMin: 10,
  halfBytesMin: 1024 * MiB,
  tenthBytesMin: 64 * KiB,
  lastsSeconds: 30 * DAY_SECONDS,
} as const;

/** The paths in each list of a restore's result. They must fit in one answer, and the counts are complete anyway. */
export const RESTORE_PATHS_LISTED_MAX = 50;
