/**
 * Enforces that an old copy of data goes only when the new one survives at least the same losses (I21). Data gets a new
 * place in two ways: an extent is pointed to another blob, or a blob's row to another record. `KeptBlobs.leave` and
 * `PoolNamespace.moved` are the only ways to do either, and both ask here.
 */
import { tryDecode } from '../../../base/data/bytes.js';
import type { BlobId } from '../../../base/data/ids.js';
import type { Location } from '../../../base/data/location.js';
import { OperatingError } from '../../../base/errors.js';
import { survivesAsMuch, type BlobSurvival } from '../../../data/storage/api/protection.js';
import type { Storage } from '../../../data/storage/api/storage.js';
import { samePlace } from '../../../data/storage/format/location-codec.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import { decodeEndangered } from '../../../metadata/index/schema/blob-rows.js';
import { endangeredKey } from '../../../metadata/index/schema/tables.js';
import type { MetadataStore } from '../transactions/metadata-store.js';

export interface RuleDependencies {
  readonly metadataStore: MetadataStore;
  readonly storage: Pick<Storage, 'protectionOf'>;
}

/** Refuses a move after which the data would survive fewer losses than before (I21). */
export class WeakerCopy extends OperatingError {
  constructor() {
    super('EIO', 'a disk is offline, so the data would survive fewer losses in its new place');
  }
}

/** Returns the shards of a blob that are recorded as missing or damaged. A damaged row names none. */
export async function readBadShards(index: Pick<IndexStore, 'get'>, blob: BlobId): Promise<readonly number[]> {
  const row = await index.get(endangeredKey(blob));
  return (row && tryDecode(() => decodeEndangered(row))) ?? [];
}

/** Returns undefined if the blob is borrowed, or has no usable row. */
export async function readProtection(
  { metadataStore, storage }: RuleDependencies,
  blob: BlobId,
): Promise<BlobSurvival | undefined> {
  const location = await metadataStore.unlessDamaged(`blob ${blob}`, () => metadataStore.locations.find(blob));
  if (location === undefined || location.loan !== undefined) return undefined;
  return storage.protectionOf(location, await readBadShards(metadataStore.index, blob));
}

/** Returns whether data may leave the blob `old` for the blobs `targets`. */
export async function mayMoveData(
  dependencies: RuleDependencies,
  old: BlobId,
  targets: Iterable<BlobId>,
): Promise<boolean> {
  const before = await readProtection(dependencies, old);
  for (const target of new Set(targets)) {
    const after = await readProtection(dependencies, target);
    if (after === undefined || !survivesAsMuch(after, before)) return false;
  }
  return true;
}

/**
 * Returns whether a blob's row may change from `old` to `next`. A blob that cannot be read takes any shard it can get.
 */
export async function mayMoveShards(
  { metadataStore, storage }: RuleDependencies,
  old: Location,
  next: Location,
): Promise<boolean> {
  const bad = await readBadShards(metadataStore.index, old.blob);
  const stays = (shard: number): boolean => {
    const before = old.shards[shard];
    const after = next.shards[shard];
    return before !== undefined && after !== undefined && samePlace(before, after);
  };
  const before = storage.protectionOf(old, bad);
  const after = storage.protectionOf(next, bad.filter(stays));
  const hadShards = before.onlineShards.length;
  if (hadShards < old.k && after.onlineShards.length > hadShards) return true;
  return survivesAsMuch(after, before);
}
