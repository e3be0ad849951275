/**
 * Decides about an old copy: a record of a shard that its blob's row names in another place. Heal, drain and the other
 * moves leave such records, and a disk that returns after its rebuild is full of them.
 *
 * An old copy is freed only while the row's copy is sound and the blob has a spare shard (I21). Otherwise the row is
 * pointed back to it, or it stays until one of the two is possible.
 */
import { NO_DISK } from '../../../base/data/ids.js';
import type { Location } from '../../../base/data/location.js';
import type { DiskSet } from '../../../data/disk/disk-set.js';
import type { FoundRecord, InspectionDepth, Storage } from '../../../data/storage/api/storage.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import type { PoolNamespace } from '../../filesystem/pool-namespace.js';
import { mayMoveShards, readBadShards, WeakerCopy } from '../../namespace/content/replacement-rule.js';
import { rowLocation } from '../survey/survey.js';

export interface OldCopyOptions {
  readonly index: IndexStore;
  readonly storage: Pick<Storage, 'inspect' | 'protectionOf' | 'syncRecord'>;
  readonly namespace: Pick<PoolNamespace, 'moved' | 'metadataStore' | 'pins'>;
  readonly diskSet: Pick<DiskSet, 'disk' | 'members'>;
}

/**
 * What happens to an old copy. The caller frees an `unneeded` one, which includes a record whose blob has no row. The
 * blob's row points to a `reused` one again, and a `kept` one stays for a later decision.
 */
export type OldCopyVerdict = 'unneeded' | 'reused' | 'kept';

/** Judges by the index alone whether the blob has a sound copy of this shard, and enough others to be read. */
export async function isSuperseded(
  { index, storage }: { index: IndexStore; storage: Pick<Storage, 'protectionOf'> },
  location: Location,
  shard: number,
): Promise<boolean> {
  const { onlineShards } = storage.protectionOf(location, await readBadShards(index, location.blob));
  const holder = location.shards[shard]?.disk;
  const isAlone = location.shards.every(({ disk }, other) => other === shard || disk !== holder);
  return isAlone && onlineShards.includes(shard) && onlineShards.length >= location.k;
}

/** Reuses a record that no row names if its blob is better off with it. The caller frees an unneeded one. */
export function judgeOldCopy(options: OldCopyOptions, record: FoundRecord): Promise<OldCopyVerdict> {
  return options.namespace.pins.with(record.blob, async () => {
    const location = await rowLocation(options.index, record.blob);
    if (location?.shards[record.shard] === undefined) return 'unneeded';
    const { onlineShards } = options.storage.protectionOf(location, await readBadShards(options.index, record.blob));
    if (await isSuperseded(options, location, record.shard)) {
      // Without a spare shard, the old copy still lets the blob survive the loss of the new one.
      if (location.m > 0 && onlineShards.length === location.k) return 'kept';
      // A read-only disk frees nothing, so a verification would be repeated in vain.
      const isReadOnly = options.diskSet
        .members()
        .some(({ member, readOnly }) => readOnly && member.number === record.disk);
      if (isReadOnly) return 'kept';
      if (await isIntact(options, location, record.shard, 'frames')) return 'unneeded';
      return reuse(options, location, record);
    }
    return onlineShards.includes(record.shard) ? 'kept' : reuse(options, location, record);
  });
}

async function reuse(options: OldCopyOptions, location: Location, record: FoundRecord): Promise<OldCopyVerdict> {
  const { storage, namespace, diskSet } = options;
  const { shard, disk, segment, offset } = record;
  const updated = { ...location, shards: location.shards.with(shard, { disk, segment, offset }) };
  if (!(await mayMoveShards({ metadataStore: namespace.metadataStore, storage }, location, updated))) return 'kept';
  if (!(await storage.syncRecord(record))) return 'kept';

  const isWhole = await isIntact(options, updated, shard, 'frames');
  if (!isWhole) {
    // A power cut may have left a copy with just its header, so a damaged one replaces only a record that is gone.
    const holder = location.shards[shard]?.disk ?? NO_DISK;
    const mayReturn = holder !== NO_DISK && diskSet.disk(holder) === undefined;
    if (mayReturn || (await isIntact(options, location, shard, 'headers'))) return 'kept';
    if (!(await isIntact(options, updated, shard, 'headers'))) return 'kept';
  }
  try {
    const isTaken = await namespace.moved(location, { location: updated, missing: [] }, isWhole ? [] : [shard]);
    return isTaken ? 'reused' : 'kept';
  } catch (thrown) {
    // The disks have changed during the verification.
    if (thrown instanceof WeakerCopy) return 'kept';
    throw thrown;
  }
}

/** `Storage.inspect` passes over a shard that has no place, or whose disk is offline. */
async function isIntact(
  { storage, diskSet }: OldCopyOptions,
  location: Location,
  shard: number,
  depth: InspectionDepth,
): Promise<boolean> {
  const holder = location.shards[shard]?.disk ?? NO_DISK;
  const before = diskSet.disk(holder);
  const damage = await storage.inspect(location, depth, [shard]);
  return before !== undefined && before === diskSet.disk(holder) && damage.length === 0;
}
