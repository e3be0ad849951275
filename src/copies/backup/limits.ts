/**
 * The sizes and bounds of backups, each with the reason for its value. A repository's reader depends on none of the
 * writer's choices. The README.md of repository/ explains packs, frames, chunks, tables and sweeps.
 */
import { KiB, MiB } from '../../base/limits.js';

/**
 * A pack is closed at this stored size. A PUT then costs far less than a month of its storage, and three packs fit in
 * memory.
 */
export const PACK_BYTES = 8 * MiB;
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
/** The most extents that a chunk may have and still be entered in the index of chunks. */
export const CHUNK_EXTENTS_MAX = 1024;
/** The new entries that gather before they become a table, which are about 13,000. */
export const RECENT_ENTRY_BYTES = 512 * KiB;
/** A table is merged with the newer ones once they have this multiple of its entries, or at once if it is tiny. */
export const TABLE_GROWTH = 3;
export const TABLE_CHUNKS_MIN = 32;
/** The fewest index entries for which garbage is searched. Fewer are not worth reading all trees. */
export const GARBAGE_CHUNKS_MIN = 1024;

/** The requests at a time, which hide the latency of a distant store. */
export const REQUESTS_MAX = 16;
/** The content of one GET, and of all that run at a time. */
export const READ_BYTES = 2 * MiB;
export const READING_BYTES_MAX = 12 * MiB;
/** Two ranges share a GET if no more than this lies between them. */
export const READ_GAP_BYTES = 64 * KiB;
/** A restore fetches the data of this many changes, or READ_BYTES, together. It keeps a few such windows ahead. */
export const WINDOW_CHANGES = 2048;
export const WINDOWS_AHEAD = 4;

/** The ranges that one pass of marking holds, about 30 MiB. A larger repository takes several passes. */
export const MARKS_MAX = 1_000_000;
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
/** The problems that a check lists, and the damaged packs whose ranges it remembers. */
export const PROBLEMS_MAX = 100;
export const DAMAGED_PACKS_MAX = 100_000;
/** The damaged packs that a backup remembers from one check to the next, in one row of the index. */
export const SUSPECTS_MAX = 1000;

/** The default parity of new packs. */
export const PARITY_PERCENT = 5;
/** The copies of each record, and of each pack with nodes of trees. */
export const METADATA_COPIES = 2;
/** The packs that are read whole at a time, and the memory for the damaged ones that a reader keeps. */
export const INSPECTIONS_MAX = 3;
export const DAMAGED_CACHE_BYTES = 48 * MiB;
/** The largest stored pack. The rest of a larger object is not read. */
export const PACK_OBJECT_BYTES_MAX = 128 * MiB;

/** The paths in each list of a restore's result. They must fit in one answer, and the counts are complete anyway. */
export const RESTORE_PATHS_LISTED_MAX = 50;
