/**
 * Replaces an extent whose blob is lost. The bytes that are known go into a new blob, and the others are marked as
 * given up: reading them still fails, but they no longer hold the lost blob. The inode, its lock and the snapshots that
 * show it stay as they are.
 */
import type { BlobId } from '../../../base/data/ids.js';
import { OperatingError } from '../../../base/errors.js';
import type { Row } from '../../../metadata/index/api/index-store.js';
import { decodeExtent, GIVEN_UP } from '../../../metadata/index/schema/extent-row.js';
import { blobKey, parseExtentKey } from '../../../metadata/index/schema/tables.js';
import { exemptFromLocks } from '../transactions/lock-changes.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';
import type { BlobWriter } from './blob-writer.js';
import { putExtentRow } from './extent-rows.js';
import { type KeptBlobs, countBlobUses } from './kept-blobs.js';

/** A range of an extent. It has no data if it is lost. */
export interface SalvagedPiece {
  readonly bytes: number;
  readonly data: Buffer | undefined;
}

/** A range of an extent, at its new place. */
export interface SharedPiece {
  readonly bytes: number;
  readonly blob: BlobId;
  readonly blobOffset: number;
}

export interface LostExtentsOptions {
  readonly writer: BlobWriter;
  readonly kept: KeptBlobs;
  /** Runs a transaction. `givesUp` says that it needs the feature `lost-data`. */
  readonly commit: (givesUp: boolean, body: (change: MetadataTransaction) => Promise<void>) => Promise<void>;
  /** Tells the readers of an inode that its extents have changed. */
  readonly onReplaced: (ino: number) => void;
}

function hasChanged(): never {
  throw new OperatingError('EBUSY', 'the file has changed meanwhile', { hint: 'Run the command again.' });
}

export class LostExtents {
  constructor(private readonly options: LostExtentsOptions) {}

  /**
   * Returns the new blob.
   * @param row the extent's row as it was read; the caller has proved that its data is lost
   * @param pieces they cover the extent, in order
   * @throws OperatingError EBUSY if the row has changed; the errors of a write
   */
  async replace(row: Row, pieces: readonly SalvagedPiece[], storageClass: number): Promise<BlobId | undefined> {
    const { writer, commit } = this.options;
    const known = pieces.map(({ data }) => data).filter((data) => data !== undefined);
    const stored = known.length === 0 ? undefined : await writer.gather(known, storageClass);
    const blob = stored?.location.blob;
    let end = 0;
    const placed = pieces.map(({ bytes, data }) =>
      data === undefined || blob === undefined
        ? { bytes, blob: GIVEN_UP, blobOffset: 0 }
        : { bytes, blob, blobOffset: (end += bytes) - bytes },
    );
    try {
      await commit(known.length < pieces.length, (change) => this.#write(change, row, placed, blob));
      return blob;
    } catch (error) {
      if (stored !== undefined) await writer.abandon(stored);
      throw error;
    }
  }

  /**
   * Points an extent to the blobs that `replace` has made of the same bytes.
   * @throws OperatingError EBUSY if one is no longer in use
   */
  share(row: Row, pieces: readonly SharedPiece[]): Promise<void> {
    return this.options.commit(false, async (change) => {
      for (const { blob } of pieces) {
        if ((await change.get(blobKey(blob))) === undefined || (await countBlobUses(change, blob)) === 0) hasChanged();
      }
      await this.#write(change, row, pieces);
    });
  }

  async #write(
    change: MetadataTransaction,
    { key, value }: Row,
    pieces: readonly SharedPiece[],
    stored?: BlobId,
  ): Promise<void> {
    const { ino, generation, offset: start } = parseExtentKey(key);
    const old = decodeExtent(start, value);
    if (old.kind !== 'blob' || (await change.get(key))?.equals(value) !== true) hasChanged();
    exemptFromLocks(change, 'layout');
    if (stored !== undefined) change.registerBlob(stored);
    // The old blob is lost, so the new ones need not be compared with it.
    await this.options.kept.leave(change, { ino, generation }, old, []);
    let offset = start;
    for (const piece of pieces) {
      putExtentRow(change, { ino, generation }, { kind: 'blob', offset, ...piece });
      offset += piece.bytes;
    }
    change.onCommit(() => this.options.onReplaced(ino));
  }
}
