/**
 * Keeps the blobs out of which a rewrite moves data, for as long as the newest index backup may refer to them (I14).
 * Otherwise a recovery from that backup would lose files that no user has changed.
 *
 *   a rewrite leaves a blob ─▶ kept ──a later backup is complete──▶ released
 *
 * A kept blob is a staged blob of the write-back KEPT_WRITE_BACK, which no start removes. It has an ordinary reference,
 * so it is checked, healed and drained like any other blob. Its row holds the stamp of the last move, and each backup
 * begins a new stamp.
 */
import type { Clock } from '../../../base/async/clock.js';
import type { BlobId } from '../../../base/data/ids.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import type { IndexStore, IndexView } from '../../../metadata/index/api/index-store.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { referenceCount, lentRange, parseLoanKey } from '../../../metadata/index/schema/blob-rows.js';
import { type BlobExtent, GIVEN_UP } from '../../../metadata/index/schema/extent-row.js';
import {
  parseStagedBlobKey,
  referencesKey,
  stagedBlobKey,
  stagedBlobRange,
  writeBackKey,
} from '../../../metadata/index/schema/tables.js';
import { decodeNumber, encodeNumber, encodeWriteBack } from '../../../metadata/index/schema/work-rows.js';
import type { Storage } from '../../../data/storage/api/storage.js';
import type { MetadataStore } from '../transactions/metadata-store.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';
import { type ContentId, deleteExtentRow } from './extent-rows.js';
import { mayMoveData } from './replacement-rule.js';

/**
 * The write-back id under which kept blobs are staged. The ids of real write-backs contain an epoch, and are never 0.
 */
export const KEPT_WRITE_BACK = 0;

/** Returns the key of the row that keeps a blob. */
export const keptKey = (blob: BlobId): Buffer => stagedBlobKey(KEPT_WRITE_BACK, blob);

/** Returns the number of references to a blob, without the one that keeps it for a backup. @throws DecodeError */
export async function countBlobUses(index: Pick<IndexStore, 'get'>, blob: BlobId): Promise<number> {
  return referenceCount(await index.get(referencesKey(blob))) - Number((await index.get(keptKey(blob))) !== undefined);
}

/** Returns the partitions that have borrowed a blob. Each counts in `countBlobUses`. @throws DecodeError */
export async function listBorrowers(index: Pick<IndexStore, 'scan'>, blob: BlobId): Promise<number[]> {
  const borrowers: number[] = [];
  for await (const rows of pages(index, lentRange(blob, CHANGE_STEP_ROWS))) {
    borrowers.push(...rows.map(({ key }) => parseLoanKey(key)[1]));
  }
  return borrowers;
}

/**
 * Returns the number of references that this partition's own extents and write-backs have to a blob.
 * @throws DecodeError
 */
export async function countOwnBlobUses({ index, features }: MetadataStore, blob: BlobId): Promise<number> {
  return (await countBlobUses(index, blob)) - (features.has('loans') ? (await listBorrowers(index, blob)).length : 0);
}

export interface KeptBlobsOptions {
  readonly metadataStore: MetadataStore;
  readonly storage: Pick<Storage, 'nextBlob' | 'protectionOf'>;
  readonly clock: Pick<Clock, 'yield'>;
  readonly epoch: number;
  /** See `NamespaceOptions.backedUpBelow`. */
  readonly backedUpBelow: BlobId;
}

export class KeptBlobs {
  /** An estimate of the bytes that were kept since the last release. */
  bytes = 0;
  readonly #options: KeptBlobsOptions;
  /** No backup refers to this blob or a later one. */
  #backedUpBelow: BlobId;
  /** The stamp that a move records now. It begins with the epoch, so that it rises across restarts. */
  #stamp: number;

  constructor(options: KeptBlobsOptions) {
    this.#options = options;
    this.#backedUpBelow = options.backedUpBelow;
    this.#stamp = options.epoch * 2 ** 32;
  }

  /**
   * Deletes an extent whose data moves to the blobs `targets`. Every rewrite must do that here, before it writes the
   * new extents. It returns false and changes nothing if the data would survive fewer losses there (I21).
   */
  async leave(
    change: MetadataTransaction,
    content: ContentId,
    extent: BlobExtent,
    targets: readonly BlobId[],
  ): Promise<boolean> {
    if (targets.length > 0 && !(await mayMoveData(this.#options, extent.blob, targets))) return false;
    deleteExtentRow(change, content, extent);
    await this.#keep(change, extent.blob);
    return true;
  }

  async #keep(change: MetadataTransaction, blob: BlobId): Promise<void> {
    if (blob === GIVEN_UP || blob >= this.#backedUpBelow) return;
    const key = keptKey(blob);
    const stamp = encodeNumber(this.#stamp);
    const before = await change.get(key);
    if (before?.equals(stamp) === true) return;
    change.put(key, stamp);
    if (before !== undefined) return;
    change.addReferences(blob, 1);
    change.put(writeBackKey(KEPT_WRITE_BACK), encodeWriteBack({ session: 0, ino: 0 }));
    change.onCommit(() => {
      this.bytes += this.#options.metadataStore.locations.known(blob)?.bytes ?? 0;
    });
  }

  /** Returns the view from which a backup is written. It shows all moves before the stamp, and no other. */
  async viewForBackup(): Promise<{ readonly view: IndexView; readonly stamp: number; readonly unpackedBytes: number }> {
    const { metadataStore, storage } = this.#options;
    return metadataStore.exclusively(() => {
      this.#backedUpBelow = Math.max(this.#backedUpBelow, storage.nextBlob);
      return { view: metadataStore.index.view(true), stamp: ++this.#stamp, unpackedBytes: metadataStore.unpackedBytes };
    });
  }

  async any(): Promise<boolean> {
    return (await this.#options.metadataStore.index.scan(stagedBlobRange(KEPT_WRITE_BACK, 1))).length > 0;
  }

  /**
   * Releases the blobs that were last left before this stamp. The caller must have completed the backup that has it.
   */
  async release(stamp: number): Promise<void> {
    const { metadataStore, clock } = this.#options;
    this.bytes = 0;
    for await (const rows of pages(metadataStore.index, stagedBlobRange(KEPT_WRITE_BACK, CHANGE_STEP_ROWS), clock)) {
      await metadataStore.cleanUp(async (change) => {
        for (const { key } of rows) {
          const value = await change.get(key);
          if (value === undefined || decodeNumber(value) >= stamp) continue;
          change.delete(key);
          change.addReferences(parseStagedBlobKey(key).blob, -1);
        }
        if ((await change.scan(stagedBlobRange(KEPT_WRITE_BACK, 1))).length === 0) {
          change.delete(writeBackKey(KEPT_WRITE_BACK));
        }
      });
    }
  }
}
