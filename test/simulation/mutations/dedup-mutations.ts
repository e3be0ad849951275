/**
 * The mutations that remove a defence of deduplication, and the harmless changes that make the pool depend on that
 * defence.
 */
import { chunkHashKey } from '../../../src/metadata/index/schema/dedup-rows.js';
import { deleteExtentRow } from '../../../src/engine/namespace/content/extent-rows.js';
import { KeptBlobs } from '../../../src/engine/namespace/content/kept-blobs.js';
import { Chunker } from '../../../src/engine/rewriting/dedup/chunker.js';
import { Matcher } from '../../../src/engine/rewriting/dedup/matcher.js';
import { BlobRewriter, type Moved, type RewriterOptions } from '../../../src/engine/namespace/packing/blob-rewriter.js';
import { tryDecodeBlobUser } from '../../../src/engine/namespace/packing/blob-users.js';
import type { Mutation } from './mutation.js';
import { replacing } from './version-mutations.js';

const SLOW_MOVE_MS = 500;
const optionsOf = (rewriter: BlobRewriter): RewriterOptions => Reflect.get(rewriter, 'options') as RewriterOptions;

/** A later patch wraps an earlier one. */
function together(...mutations: readonly Mutation[]): Mutation {
  return {
    patch: () => {
      const restorers = mutations.map(({ patch }) => patch?.());
      return () => {
        for (const restore of restorers.toReversed()) restore?.();
      };
    },
  };
}

/** Hashes have three bits. */
export const collidingHashes = replacing(
  Chunker.prototype,
  'partsOf',
  (partsOf) =>
    async function (this: Chunker, ...given) {
      const parts = await partsOf.apply(this, given);
      return parts.map((part) => ({ ...part, key: chunkHashKey(0, Buffer.alloc(8, (part.key.at(-1) ?? 0) % 8)) }));
    },
);

/** Clients have time to change files between the comparison and the move. */
export const slowMoves = replacing(
  BlobRewriter.prototype,
  'move',
  (move) =>
    async function (this: BlobRewriter, ...given) {
      await optionsOf(this).clock.sleep(SLOW_MOVE_MS);
      return move.apply(this, given);
    },
);

const movesChangedExtents = replacing(
  BlobRewriter.prototype,
  'move',
  (move) =>
    async function (this: BlobRewriter, moved, ...rest) {
      const { index } = optionsOf(this).metadataStore;
      const present: Moved[] = [];
      for (const { user, extents } of moved) {
        const value = await index.get(user.key);
        const changed = value && tryDecodeBlobUser(optionsOf(this).metadataStore, { key: user.key, value });
        if (changed !== undefined) present.push({ user: changed, extents });
      }
      return move.call(this, present, ...rest);
    },
);

const movesToAnyBlob = replacing(
  BlobRewriter.prototype,
  'move',
  (move) =>
    function (this: BlobRewriter, moved) {
      return move.call(this, moved);
    },
);

/** The comparison of the two copies would also refuse a blob that is gone. */
const comparesNoTargets = replacing(
  KeptBlobs.prototype,
  'leave',
  (leave) =>
    function (this: KeptBlobs, change, content, extent) {
      return leave.call(this, change, content, extent, []);
    },
);

export const dedupMutations = {
  'compare bytes before sharing them': together(
    collidingHashes,
    replacing(Matcher.prototype, 'confirm', () => async (_, proposed) => [...proposed]),
  ),
  'keep a duplicate for the index backup': replacing(
    KeptBlobs.prototype,
    'leave',
    () => async (change, content, extent) => {
      deleteExtentRow(change, content, extent);
      return true;
    },
  ),
  'share only an unchanged extent': together(movesChangedExtents, slowMoves),
  'share only an original that still exists': together(movesToAnyBlob, comparesNoTargets, slowMoves),
} satisfies Readonly<Record<string, Mutation>>;
