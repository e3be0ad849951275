/**
 * Finds the saved data that takes no space of its own, because a live file or another saved extent has it too. That is
 * so after a restore, a copy or a deduplication.
 */
import { LRUCache } from 'lru-cache';
import type { BlobId } from '../../../base/data/ids.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import type { Extent } from '../../../metadata/index/schema/extent-row.js';
import { SAVED_GENERATION } from '../../../metadata/index/schema/snapshot-rows.js';
import {
  backReferenceRange,
  decodeBackReference,
  type BackReference,
} from '../../../metadata/index/schema/usage-rows.js';
import type { TreeHistory } from './tree-history.js';

/** The files of a directory are mostly in the same few blobs. */
const CACHED_BLOBS_MAX = 256;
const SCANNED_ROWS = 512;

const keyOf = (ino: number, generation: number, offset: number): string => `${ino} ${generation} ${offset}`;

/** Returns the shared bytes of each saved extent of a blob. Data that only snapshots have belongs to one of them. */
function sharedBytesIn(references: readonly BackReference[]): Map<string, number> {
  const edges = references.flatMap((reference) => [
    { at: reference.extent.blobOffset, reference, begins: true },
    { at: reference.extent.blobOffset + reference.extent.bytes, reference, begins: false },
  ]);
  edges.sort((a, b) => a.at - b.at);
  const shared = new Map<string, number>();
  const live = new Set<BackReference>();
  const saved = new Set<BackReference>();
  let from = 0;
  for (const { at, reference, begins } of edges) {
    const sharing = at > from ? [...saved].slice(live.size > 0 ? 0 : 1) : [];
    for (const { ino, generation, extent } of sharing) {
      const key = keyOf(ino, generation, extent.offset);
      shared.set(key, (shared.get(key) ?? 0) + at - from);
    }
    const users = reference.generation < SAVED_GENERATION ? live : saved;
    if (begins) users.add(reference);
    else users.delete(reference);
    from = at;
  }
  return shared;
}

export class SharedData {
  readonly #blobs = new LRUCache<BlobId, Map<string, number>>({ max: CACHED_BLOBS_MAX });

  constructor(private readonly tree: TreeHistory) {}

  /** Returns how many bytes of the extent that a snapshot has saved of a file are shared. */
  async bytesOf(ino: number, snapshot: number, extent: Extent): Promise<number> {
    if (extent.kind !== 'blob') return 0;
    const shared = this.#blobs.get(extent.blob) ?? (await this.#read(extent.blob));
    return shared.get(keyOf(ino, SAVED_GENERATION + snapshot, extent.offset)) ?? 0;
  }

  async #read(blob: BlobId): Promise<Map<string, number>> {
    const { timeline, clock } = this.tree;
    const references: BackReference[] = [];
    for await (const rows of pages(timeline.source, backReferenceRange(blob, SCANNED_ROWS), clock)) {
      references.push(...rows.map(decodeBackReference));
    }
    const shared = sharedBytesIn(references);
    this.#blobs.set(blob, shared);
    return shared;
  }
}
