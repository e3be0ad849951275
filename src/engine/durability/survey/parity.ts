/**
 * Compares parity with data in blobs that have no digests, and records the verdict in the index. Scrub and check call
 * it.
 *
 *   no digests ──shards agree, or the wrong ones are identified──▶ digests; the wrong shards are endangered, and heal
 *   rewrites them
 *        └───────they disagree, and nothing identifies them──────▶ inconsistent; the blob stays endangered, and heal
 *        leaves it alone
 *
 * Nothing is recorded while a shard that still exists could not be read, since that shard might contradict the verdict.
 */
import type { Clock } from '../../../base/async/clock.js';
import { tryDecode } from '../../../base/data/bytes.js';
import type { BlobId } from '../../../base/data/ids.js';
import type { Location } from '../../../base/data/location.js';
import { plural } from '../../../base/plural.js';
import type { IndexStore, Transaction } from '../../../metadata/index/api/index-store.js';
import { decodeEndangered, encodeEndangered, encodeLocationRow } from '../../../metadata/index/schema/blob-rows.js';
import { blobKey, endangeredKey } from '../../../metadata/index/schema/tables.js';
import { endangeredShards } from '../../namespace/transactions/locations.js';
import { encodeLocation, samePlaces, withDigests } from '../../../data/storage/format/location-codec.js';
import type { ParityVerdict, Storage } from '../../../data/storage/api/storage.js';
import { tryDecodeLocation } from './rows.js';
import { endangeredRows } from './survey.js';

/** A blob whose shards move during this many comparisons in a row is left for the next run. */
const COMPARISONS_MAX = 3;

/** A verdict, and the location that it applies to. */
export interface Judged {
  readonly location: Location;
  readonly verdict: ParityVerdict;
}

type Rows = Pick<IndexStore, 'get'> | Transaction;

async function locationOf(rows: Rows, blob: BlobId): Promise<Location | undefined> {
  const row = await rows.get(blobKey(blob));
  return row === undefined ? undefined : tryDecodeLocation(row);
}

/** Compares the shards of a blob where they are now. Resolves with undefined if the blob is gone or has digests. */
export async function judgeBlob(
  index: Rows,
  storage: Pick<Storage, 'compareParity'>,
  blob: BlobId,
): Promise<Judged | undefined> {
  let judged: Judged | undefined;
  for (let comparisons = 0; ; comparisons++) {
    const location = await locationOf(index, blob);
    if (location === undefined || location.digests !== undefined) return undefined;
    if (judged !== undefined && samePlaces(judged.location, location)) return judged;
    if (comparisons === COMPARISONS_MAX) return { location, verdict: { kind: 'unreadable' } };
    judged = { location, verdict: await storage.compareParity(location) };
  }
}

/**
 * Writes a verdict into the blob's rows. Resolves with false if the verdict is incomplete or the blob has changed
 * since.
 */
export async function recordVerdict(tx: Transaction, { location, verdict }: Judged): Promise<boolean> {
  const { blob } = location;
  if (verdict.kind === 'unreadable' || !verdict.complete) return false;
  const before = await locationOf(tx, blob);
  if (before === undefined || before.digests !== undefined || !samePlaces(before, location)) return false;
  if (before.inconsistent !== location.inconsistent) return false;
  const after: Location =
    verdict.kind === 'decided' ? withDigests(before, verdict.digests) : { ...before, inconsistent: true };
  // An inconsistent blob is decided only when all of its shards were read, so the verdict replaces what was recorded.
  const row = before.inconsistent && verdict.kind === 'decided' ? undefined : await tx.get(endangeredKey(blob));
  const recorded = row === undefined ? [] : (tryDecode(() => decodeEndangered(row)) ?? []);
  const bad = new Set([...recorded, ...endangeredShards(after), ...(verdict.kind === 'decided' ? verdict.wrong : [])]);
  tx.put(blobKey(blob), encodeLocationRow(encodeLocation(after)));
  if (bad.size > 0) tx.put(endangeredKey(blob), encodeEndangered([...bad].sort((a, b) => a - b)));
  else tx.delete(endangeredKey(blob));
  return true;
}

/** The blobs that are recorded as inconsistent, each with the number of its endangered shards. */
export async function* inconsistentBlobs(
  index: IndexStore,
  clock: Pick<Clock, 'yield'>,
): AsyncGenerator<{ blob: BlobId; shards: number }, void> {
  for await (const rows of endangeredRows(index, clock)) {
    for (const row of rows) {
      if (row && (await locationOf(index, row.blob))?.inconsistent) yield { blob: row.blob, shards: row.bad.length };
    }
  }
}

export async function countInconsistent(index: IndexStore, clock: Pick<Clock, 'yield'>): Promise<number> {
  const found = inconsistentBlobs(index, clock);
  let count = 0;
  while ((await found.next()).done !== true) count++;
  return count;
}

/** The message that tells the operator about inconsistent blobs. */
export function inconsistentText(count: number): string {
  return (
    `the parity of ${plural(count, 'blob')} disagrees with the data and cannot be repaired: ` +
    'restore the files that "ostraka check" names from a backup, or delete them'
  );
}
