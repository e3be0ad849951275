/**
 * Receives the records of one span. The partition does not own those keys yet, so no client sees them. Calls must not
 * overlap.
 */
import { CHANGE_STEP_BYTES, CHANGE_STEP_ROWS } from '../../../base/limits.js';
import type { Bucket } from '../../namespace/api/object-store.js';
import { listExtentBlobs, localExtent, moveStep, type RangeDependencies } from './dependencies.js';
import { RecordStep, type MoveCursor } from './record-step.js';
import { movedRecordBytes, listMovedExtents, type MovedRecord } from './records.js';

export class SpanWriter {
  /** The partitions that store the blobs of the records so far. */
  readonly lenders = new Set<number>();
  #cursor: MoveCursor = { ino: 0, orphan: 0 };

  constructor(
    private readonly dependencies: RangeDependencies,
    readonly bucket: Bucket,
    readonly from: number,
  ) {}

  /**
   * @param nextId the sender's counter, above which the later versions, uploads and events of these keys must be
   * numbered
   */
  async add(records: readonly MovedRecord[], nextId: number): Promise<void> {
    const { loans, writeBack, clock, objects } = this.dependencies;
    await writeBack.room();
    const borrowed = await loans.borrow(this.from, listExtentBlobs(listMovedExtents(records)));
    try {
      for (const lender of borrowed.lenders) this.lenders.add(lender);
      const left = records.map((record) =>
        record.kind === 'extent' ? { ...record, extent: localExtent(record.extent, borrowed) } : record,
      );
      while (left.length > 0) {
        left.splice(0, await this.#step(left.slice(0, CHANGE_STEP_ROWS), nextId));
        await clock.yield();
      }
    } finally {
      objects.uploads.changed();
      await borrowed.close();
    }
  }

  /** Returns how many of the records it has written. */
  #step(records: readonly MovedRecord[], nextId: number): Promise<number> {
    return moveStep(this.dependencies, async (change, now) => {
      if (nextId > change.counters.nextIno) change.counters = { ...change.counters, nextIno: nextId };
      const step = new RecordStep(this.dependencies, this, change, now, { ...this.#cursor });
      let written = 0;
      for (const record of records) {
        if (written > 0 && change.entryBytes + movedRecordBytes(record) > CHANGE_STEP_BYTES) break;
        await step.apply(record);
        written++;
      }
      const cursor = await step.end();
      change.onCommit(() => void (this.#cursor = cursor));
      return written;
    });
  }

  /** Removes an incomplete file. */
  async close(): Promise<void> {
    await moveStep(this.dependencies, async (change) => {
      const row = await change.inode(this.#cursor.orphan);
      if (row !== undefined) await this.dependencies.activeInodes.removeOrphan(change, row);
    });
  }
}
