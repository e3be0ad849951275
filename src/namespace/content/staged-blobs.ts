/** Upload and part rows: what a daemon's death in the middle of an upload leaves for the next one to clean up (I10). A part is one reference. */
import type { Clock } from '../../base/async/clock.js';
import { CHANGE_STEP_ROWS } from '../../base/limits.js';
import { parseStagedBlobKey, stagedBlobKey, stagedBlobRange, writeBackKey } from '../../index/schema/tables.js';
import { encodeNumber, encodeWriteBack } from '../../index/schema/work-rows.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';
import type { MetadataStore } from '../transactions/metadata-store.js';

/** Records a stored blob as a part of an upload. */
export function stageBlob(change: MetadataTransaction, writeBackId: number, session: number, ino: number, blob: number): void {
  change.registerBlob(blob);
  change.addReferences(blob, 1);
  change.tx.put(writeBackKey(writeBackId), encodeWriteBack({ session, ino }));
  change.tx.put(stagedBlobKey(writeBackId, blob), encodeNumber(0));
}

/** Ends an upload's hold on its parts, CHANGE_STEP_ROWS at most. Resolves true when it is gone. */
export async function dropStagedBlobs(change: MetadataTransaction, writeBackId: number): Promise<boolean> {
  const rows = await change.tx.scan(stagedBlobRange(writeBackId, CHANGE_STEP_ROWS));
  for (const { key } of rows) {
    change.tx.delete(key);
    change.addReferences(parseStagedBlobKey(key).blob, -1);
  }
  const done = rows.length < CHANGE_STEP_ROWS;
  if (done) change.tx.delete(writeBackKey(writeBackId));
  return done;
}

/** Abort, owner died: the upload goes, what only it referred to is queued for the collector. A large one has thousands of parts: others have their turn in between. */
export async function abortWriteBack(metadataStore: MetadataStore, writeBackId: number, clock: Pick<Clock, 'yield'>): Promise<void> {
  while (!(await metadataStore.cleanUp((change) => dropStagedBlobs(change, writeBackId))).value) await clock.yield();
}
