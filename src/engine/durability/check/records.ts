/**
 * The last part of a check verifies that every shard of every blob is in its place. At the depth `headers` it reads
 * only record headers. At `frames` it verifies all data, and compares parity with data in blobs that have no digests.
 */
import { tryDecode } from '../../../base/data/bytes.js';
import { NO_DISK, type BlobId } from '../../../base/data/ids.js';
import type { Location } from '../../../base/data/location.js';
import { plural } from '../../../base/plural.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import { decodeEndangered } from '../../../metadata/index/schema/blob-rows.js';
import { blobKey, endangeredKey } from '../../../metadata/index/schema/tables.js';
import { samePlace, samePlaces } from '../../../data/storage/format/location-codec.js';
import type { ShardDamage, Storage } from '../../../data/storage/api/storage.js';
import { CHECK_FINDINGS_MAX } from '../limits.js';
import { judgeBlob, recordVerdict } from '../survey/parity.js';
import { inconsistentMessage, recordMissing } from './blobs.js';
import type { FindingCollector, IndexRepair } from './finding.js';
import { findPlaces } from './lost-places.js';
import { blobs, tryDecodeLocation, type Reading } from '../survey/rows.js';

/** How much of each shard record a check reads: only its header, or all its data. */
export type RecordDepth = 'headers' | 'frames';

export interface RecordsReport {
  readonly depth: RecordDepth;
  readonly blobs: number;
  /** Blobs with missing or bad shards that were not already recorded for heal. */
  readonly damagedBlobs: number;
}

export interface RecordCheckOptions extends Reading {
  readonly storage: Pick<
    Storage,
    'inspect' | 'isReadable' | 'scanRecords' | 'compareParity' | 'alteredShards' | 'withEncoding'
  >;
  /** The pool's disks, if they are known. */
  readonly disks: ReadonlySet<number> | undefined;
  readonly depth: RecordDepth;
  /** The current index, in which blobs may be deleted or moved during the check. */
  readonly index: Pick<IndexStore, 'get'>;
  readonly findings: FindingCollector;
  /** The disks that are marked as failed. Their shards count as lost. */
  readonly failedDisks: ReadonlySet<number>;
}

export async function checkRecords(options: RecordCheckOptions): Promise<RecordsReport> {
  const { depth, storage, disks } = options;
  const lost = new Set<BlobId>();
  let count = 0;
  let damagedBlobs = 0;
  for await (const { blob, location } of blobs({ ...options, pause: () => options.pause(0) })) {
    count++;
    if (location?.blob !== blob) {
      if (lost.size < CHECK_FINDINGS_MAX) lost.add(blob);
      continue;
    }
    const damage = await storage.inspect(location, depth);
    const damaged =
      (damage.length > 0 || left(options, location, []) < location.k) && (await confirm(options, location, damage));
    const disagrees =
      depth === 'frames' &&
      location.digests === undefined &&
      !location.inconsistent &&
      (await checkParity(options, blob));
    const altered = depth === 'frames' && !location.inconsistent && (await checkDecoding(options, location));
    if (damaged || disagrees || altered) damagedBlobs++;
    await options.pause(1);
  }
  if (lost.size > 0 && disks !== undefined) await findPlaces({ ...options, disks }, lost);
  return { depth, blobs: count, damagedBlobs };
}

/** Decodes a compressed or encrypted blob, and returns whether that reveals damage which its checksums do not. */
async function checkDecoding({ index, storage, findings }: RecordCheckOptions, location: Location): Promise<boolean> {
  const { blob } = location;
  const altered = await storage.alteredShards(location);
  // A blob that was deleted or moved in the meantime proves nothing.
  if (altered?.length === 0 || !(await isCurrent(index, location))) return false;
  if (altered === undefined) {
    findings.add(
      'blob-lost',
      { blob },
      `blob ${blob} has valid checksums but cannot be decrypted or decompressed: its data cannot be read`,
    );
    return true;
  }
  const message = `blob ${blob} has ${plural(altered.length, 'shard that was', 'shards that were')} altered despite valid checksums: ${altered.join(', ')}`;
  findings.add(
    'record',
    { blob },
    message,
    'the shards are recorded as bad, so that heal rebuilds them',
    recordMissing(blob, altered),
  );
  return true;
}

async function isCurrent(index: RecordCheckOptions['index'], location: Location): Promise<boolean> {
  const row = await index.get(blobKey(location.blob));
  const current = row === undefined ? undefined : tryDecodeLocation(row);
  return current !== undefined && samePlaces(current, location);
}

/** Returns whether the shards of a blob without digests disagree. */
async function checkParity({ index, storage, findings }: RecordCheckOptions, blob: BlobId): Promise<boolean> {
  const judged = await judgeBlob(index, storage, blob);
  if (judged === undefined) return false;
  const { verdict } = judged;
  const apply: IndexRepair = (tx) => recordVerdict(tx, judged);
  const repair = (text: string): string | undefined =>
    verdict.kind !== 'unreadable' && verdict.complete ? text : undefined;
  if (verdict.kind === 'inconsistent') {
    findings.add(
      'blob-inconsistent',
      { blob },
      inconsistentMessage(blob),
      repair('the blob is recorded as inconsistent'),
      apply,
    );
    return true;
  }
  if (verdict.kind === 'decided' && verdict.wrong.length > 0) {
    const message = `blob ${blob} has ${plural(verdict.wrong.length, 'shard that disagrees', 'shards that disagree')} with the others despite valid checksums: ${verdict.wrong.join(', ')}`;
    findings.add(
      'parity',
      { blob },
      message,
      repair('the shards are recorded as bad, so that heal rebuilds them'),
      apply,
    );
    return true;
  }
  if (verdict.kind === 'unreadable' || !verdict.complete) {
    findings.add(
      'parity-unchecked',
      { blob },
      `the parity of blob ${blob} was not compared with its data, because not all shards can be read`,
    );
  }
  return false;
}

/** Counts the shards that may be good, including those on offline disks. */
function left(
  { failedDisks }: Pick<RecordCheckOptions, 'failedDisks'>,
  { shards }: Location,
  damage: readonly ShardDamage[],
): number {
  return shards.filter(
    ({ disk }, shard) => disk !== NO_DISK && !failedDisks.has(disk) && !damage.some((each) => each.shard === shard),
  ).length;
}

/**
 * Confirms damage against the current index. A deleted blob, a moved shard or a shard that is already recorded is not
 * new damage.
 */
async function confirm(options: RecordCheckOptions, seen: Location, first: readonly ShardDamage[]): Promise<boolean> {
  const { index, storage, depth, findings } = options;
  const { blob, k } = seen;
  const value = await index.get(blobKey(blob));
  const current = value === undefined ? undefined : tryDecodeLocation(value);
  if (current === undefined) return false;
  const moved = current.shards.some((place, shard) => !samePlace(place, seen.shards[shard] ?? place));
  const damage = moved ? await storage.inspect(current, depth) : first;
  const row = await index.get(endangeredKey(blob));
  const known = new Set(row === undefined ? [] : (tryDecode(() => decodeEndangered(row)) ?? []));
  const news = damage.filter(({ shard }) => !known.has(shard));
  const good = left(options, current, damage);
  // The shards may be damaged in different frames.
  if (good < k && !(await storage.isReadable(current, true))) {
    findings.add(
      'blob-lost',
      { blob },
      `blob ${blob} has ${plural(good, 'good shard')} but needs ${k}: its data cannot be read`,
    );
  }
  if (news.length === 0) return false;
  const shards = news.map(({ shard }) => shard);
  const what = news.map(({ shard, code }) => `${shard} (${code})`).join(', ');
  findings.add(
    'record',
    { blob },
    `blob ${blob} has ${plural(news.length, 'missing or damaged shard')}: ${what}`,
    'the shards are recorded as bad, so that heal rebuilds them',
    recordMissing(blob, shards),
  );
  return true;
}
