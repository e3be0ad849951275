/**
 * The last part of a check: is every shard of every blob in its place? Headers alone by default; `frames` reads and verifies all data, and
 * compares parity with data in blobs that have no digests.
 */
import type { BlobId } from '../../base/data/ids.js';
import type { Location } from '../../base/data/location.js';
import type { IndexStore } from '../../index/api/index-store.js';
import { decodeEndangered } from '../../index/schema/blob-rows.js';
import { blobKey, endangeredKey } from '../../index/schema/tables.js';
import { samePlace } from '../../storage/format/location-codec.js';
import type { ShardDamage, Storage } from '../../storage/api/storage.js';
import { CHECK_FINDINGS_MAX } from '../limits.js';
import { judgeBlob, recordVerdict } from '../survey/parity.js';
import { inconsistentMessage, recordMissing } from './blobs.js';
import type { Findings, Repair } from './finding.js';
import { findPlaces } from './lost-places.js';
import { attempt, blobs, locationIn, type Reading } from '../survey/rows.js';

export type RecordDepth = 'headers' | 'frames';

export interface RecordsReport {
  readonly depth: RecordDepth;
  readonly blobs: number;
  /** Blobs of which shards are missing or bad; those that heal knew of are not among them. */
  readonly damagedBlobs: number;
}

interface RecordsOptions extends Reading {
  readonly storage: Pick<Storage, 'inspect' | 'scanRecords' | 'compareParity'>;
  /** Which disks the pool has; undefined: not known. */
  readonly disks: ReadonlySet<number> | undefined;
  readonly depth: RecordDepth;
  /** As it is now: blobs may go or move while this goes on. */
  readonly index: Pick<IndexStore, 'get'>;
  readonly findings: Findings;
  /** Disks that were given up: what was on them is gone. */
  readonly givenUp: ReadonlySet<number>;
}

export async function checkRecords(options: RecordsOptions): Promise<RecordsReport> {
  const { depth, storage, disks } = options;
  const lost = new Set<BlobId>();
  let count = 0;
  let damagedBlobs = 0;
  for await (const { blob, location } of blobs(options)) {
    count++;
    if (location?.blob !== blob) {
      if (lost.size < CHECK_FINDINGS_MAX) lost.add(blob);
      continue;
    }
    const damage = await storage.inspect(location, depth);
    const damaged = (damage.length > 0 || left(options, location, []) < location.k) && (await confirm(options, location, damage));
    const disagrees = depth === 'frames' && location.digests === undefined && !location.inconsistent && (await checkParity(options, blob));
    if (damaged || disagrees) damagedBlobs++;
    await options.pause(0);
  }
  if (lost.size > 0 && disks !== undefined) await findPlaces({ ...options, disks }, lost);
  return { depth, blobs: count, damagedBlobs };
}

/** Returns whether the shards of a blob without digests disagree. */
async function checkParity({ index, storage, findings }: RecordsOptions, blob: BlobId): Promise<boolean> {
  const judged = await judgeBlob(index, storage, blob);
  if (judged === undefined) return false;
  const { verdict } = judged;
  const mend: Repair = (tx) => recordVerdict(tx, judged);
  const repair = (text: string): string | undefined => (verdict.kind !== 'unreadable' && verdict.complete ? text : undefined);
  if (verdict.kind === 'inconsistent') {
    findings.add('blob-inconsistent', { blob }, inconsistentMessage(blob), repair('the blob is recorded as inconsistent'), mend);
    return true;
  }
  if (verdict.kind === 'decided' && verdict.wrong.length > 0) {
    const message = `shards ${verdict.wrong.join(', ')} of blob ${blob} have valid checksums but disagree with its other shards`;
    findings.add('parity', { blob }, message, repair('they are recorded, so that heal rewrites them'), mend);
    return true;
  }
  if (verdict.kind === 'unreadable' || !verdict.complete)
    findings.add(
      'parity-unchecked',
      { blob },
      `the parity of blob ${blob} was not compared with its data, because not all shards can be read`,
    );
  return false;
}

/** Shards that may be good: what is on a disk that is out comes back with it. */
function left({ givenUp }: Pick<RecordsOptions, 'givenUp'>, { shards }: Location, damage: readonly ShardDamage[]): number {
  return shards.filter(({ disk }, shard) => disk !== 0 && !givenUp.has(disk) && !damage.some((each) => each.shard === shard)).length;
}

/** Asks the index as it is now: a blob that went, or a shard that moved or is known to be missing, is no damage. */
async function confirm(options: RecordsOptions, seen: Location, first: readonly ShardDamage[]): Promise<boolean> {
  const { index, storage, depth, findings } = options;
  const { blob, k } = seen;
  const value = await index.get(blobKey(blob));
  const now = value === undefined ? undefined : locationIn(value);
  if (now === undefined) return false;
  const moved = now.shards.some((place, shard) => !samePlace(place, seen.shards[shard] ?? place));
  const damage = moved ? await storage.inspect(now, depth) : first;
  const row = await index.get(endangeredKey(blob));
  const known = new Set(row === undefined ? [] : (attempt(() => decodeEndangered(row)) ?? []));
  const news = damage.filter(({ shard }) => !known.has(shard));
  const good = left(options, now, damage);
  if (good < k) findings.add('blob-lost', { blob }, `blob ${blob} has ${good} good shards and needs ${k}: what is in it cannot be read`);
  if (news.length === 0) return false;
  const shards = news.map(({ shard }) => shard);
  const what = news.map(({ shard, code }) => `${shard} (${code})`).join(', ');
  findings.add(
    'record',
    { blob },
    `shards ${what} of blob ${blob} are not as they were written`,
    'they are recorded, so that heal makes them anew',
    recordMissing(blob, shards),
  );
  return true;
}
