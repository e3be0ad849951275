/**
 * Staged blobs are blobs of a write-back that is not committed yet. Their rows let the next daemon free them if this
 * one dies (I10). Each such row holds one reference.
 */
import type { Clock } from '../../../base/async/clock.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import {
  parseStagedBlobKey,
  stagedBlobKey,
  stagedBlobRange,
  writeBackKey,
} from '../../../metadata/index/schema/tables.js';
import { encodeNumber, encodeWriteBack } from '../../../metadata/index/schema/work-rows.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';
import type { MetadataStore } from '../transactions/metadata-store.js';

/** Records a stored blob as a staged blob of a write-back. */
export function stageBlob(
  change: MetadataTransaction,
  writeBackId: number,
  session: number,
  ino: number,
  blob: number,
): void {
  change.registerBlob(blob);
  change.addReferences(blob, 1);
  change.put(writeBackKey(writeBackId), encodeWriteBack({ session, ino }));
  change.put(stagedBlobKey(writeBackId, blob), encodeNumber(0));
}

/**
 * Drops up to CHANGE_STEP_ROWS references of a write-back to its staged blobs. Returns true when the write-back's row
 * is gone too.
 */
export async function dropStagedBlobs(change: MetadataTransaction, writeBackId: number): Promise<boolean> {
  const rows = await change.scan(stagedBlobRange(writeBackId, CHANGE_STEP_ROWS));
  for (const { key } of rows) {
    change.delete(key);
    change.addReferences(parseStagedBlobKey(key).blob, -1);
  }
  const done = rows.length < CHANGE_STEP_ROWS;
  if (done) change.delete(writeBackKey(writeBackId));
  return done;
}

/** Removes a write-back, and queues the blobs that only it referred to for the collector. It yields between steps. */
export async function abortWriteBack(
  metadataStore: MetadataStore,
  writeBackId: number,
  clock: Pick<Clock, 'yield'>,
): Promise<void> {
  while (!(await metadataStore.cleanUp((change) => dropStagedBlobs(change, writeBackId))).value) await clock.yield();
}
