/**
 * Combines extents into one blob for each storage class. The blob is stored and staged first. Bounded steps then
 * replace each extent whose row has not changed with its range of the blob; adjacent extents of a file become one.
 * Finally the staging reference is dropped, which frees the blob if no extent was replaced.
 *
 * A blob that lacks shards is dropped, so moved data is never less protected than before (I21).
 * File contents and sizes never change, and a crash at any point loses and strands nothing.
 */
import type { CoreDependencies } from '../inodes/core-dependencies.js';
import type { Awaitable } from '../../../base/async/awaitable.js';
import { totalLength } from '../../../base/data/bytes.js';
import type { BlobId } from '../../../base/data/ids.js';
import { isErrno } from '../../../base/errors.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import type { Row } from '../../../metadata/index/api/index-store.js';
import { type BlobExtent, encodeExtent } from '../../../metadata/index/schema/extent-row.js';
import { extentKey, packableKey, parseExtentKey } from '../../../metadata/index/schema/tables.js';
import type { StoredBlob } from '../../../data/storage/api/storage.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';
import { classOfExtent } from './extent-class.js';
import { countInline, deleteExtentRow, putExtentRow } from '../content/extent-rows.js';
import { dropStagedBlobs, stageBlob } from '../content/staged-blobs.js';
import { exemptFromLocks } from '../transactions/lock-changes.js';

/** One extent that goes into the pack. */
export interface Packed {
  readonly key: Buffer;
  readonly data: Buffer;
  readonly blobOffset: number;
  /** Returns true if the extent has not changed since it was read. */
  readonly same: (change: MetadataTransaction) => Awaitable<boolean>;
  /** The extent as it is now, unless it is inline. */
  readonly from?: BlobExtent;
  /** If true, packing it removes the file from the packer's queue. */
  readonly last?: boolean;
}

/** Describes an extent that was read from the index, to be packed if its row stays the same. */
export function packedRow({ key, value }: Row, data: Buffer, blobOffset: number, from?: BlobExtent): Packed {
  const same = async (change: MetadataTransaction): Promise<boolean> => (await change.get(key))?.equals(value) === true;
  return { key, data, blobOffset, same, ...(from !== undefined && { from }) };
}

/** An extent of the new blob. It grows while the next data in the blob is also next in the file. */
interface Piece {
  readonly ino: number;
  readonly generation: number;
  readonly offset: number;
  readonly bytes: number;
  readonly blobOffset: number;
}

export interface PackStoreOptions extends Pick<
  CoreDependencies,
  'metadataStore' | 'writer' | 'space' | 'kept' | 'activeInodes' | 'clock' | 'epoch' | 'newWriteBackId'
> {
  /** Called when an extent of this inode that was found in the index has been packed. */
  readonly onPacked: (ino: number) => void;
}

export class PackStore {
  readonly #options: PackStoreOptions;

  constructor(options: PackStoreOptions) {
    this.#options = options;
  }

  /**
   * @param extents in order; their `blobOffset` values must cover the blob without gaps
   * @param settled called when all extents are replaced, before the staging reference is dropped
   * @returns false if a blob lacked shards; its extents have not changed then
   */
  async store(extents: readonly Packed[], settled?: () => Promise<void>): Promise<boolean> {
    if (!this.#options.metadataStore.classes.areUsed) return this.#store(extents, 0, settled);
    for (const [storageClass, own] of await this.#byClass(extents)) {
      if (!(await this.#store(own, storageClass))) return false;
    }
    await settled?.();
    return true;
  }

  /** Divides the extents into one pack for each storage class. */
  async #byClass(extents: readonly Packed[]): Promise<Map<number, Packed[]>> {
    const packs = new Map<number, Packed[]>();
    for (const [at, extent] of extents.entries()) {
      if (at % CHANGE_STEP_ROWS === CHANGE_STEP_ROWS - 1) await this.#options.clock.yield();
      const storageClass = await classOfExtent(
        this.#options.metadataStore,
        parseExtentKey(extent.key).ino,
        extent.from?.blob,
      );
      const pack = packs.get(storageClass) ?? [];
      const last = pack.at(-1);
      pack.push({ ...extent, blobOffset: last === undefined ? 0 : last.blobOffset + last.data.length });
      packs.set(storageClass, pack);
    }
    return packs;
  }

  async #store(extents: readonly Packed[], storageClass: number, settled?: () => Promise<void>): Promise<boolean> {
    const { metadataStore, writer, epoch, clock } = this.#options;
    const stored = await this.#gather(extents, storageClass);
    if (stored.missing.length > 0) {
      await writer.abandon(stored);
      return false;
    }
    const { blob } = stored.location;
    const writeBackId = this.#options.newWriteBackId();
    try {
      await metadataStore.change(async (change) => {
        stageBlob(change, writeBackId, epoch, 0, blob);
      });
    } catch (error) {
      await writer.abandon(stored);
      throw error;
    }
    // A disk that fails before the sync may cost the blob a shard, which must be known before data leaves another blob.
    if (extents.some(({ from }) => from !== undefined)) await metadataStore.index.durable();

    let end: Piece | undefined;
    for (let at = 0; at < extents.length; at += CHANGE_STEP_ROWS) {
      const step = extents.slice(at, at + CHANGE_STEP_ROWS);
      const before = end;
      end = (await metadataStore.change((change) => this.#replace(change, blob, step, before))).value;
      await clock.yield();
    }
    await settled?.();
    await metadataStore.change((change) => dropStagedBlobs(change, writeBackId));
    return true;
  }

  /**
   * The disks keep room for unpacked data in the next index backup. Packing releases more of it than it takes, so it
   * may use the reserve.
   */
  async #gather(extents: readonly Packed[], storageClass: number): Promise<StoredBlob> {
    const { metadataStore, writer, space } = this.#options;
    const parts = extents.map(({ data }) => data);
    const bytes = totalLength(parts);
    const isReservedFor = bytes <= metadataStore.unpackedBytes && extents.every(({ from }) => from === undefined);
    if (!isReservedFor) return writer.gather(parts, storageClass);
    const usual = (): Promise<StoredBlob> => writer.gather(parts, storageClass);
    const intoReserve = (): Promise<StoredBlob> => writer.gatherIntoReserve(parts, storageClass);
    const [first, second] = space.blobRoomOf(storageClass) < bytes ? [intoReserve, usual] : [usual, intoReserve];
    try {
      return await first();
    } catch (thrown) {
      if (!isErrno(thrown, 'ENOSPC')) throw thrown;
      return second();
    }
  }

  /** Runs one step. `before` is the last piece of the previous step, and the result is the last piece of this one. */
  async #replace(
    change: MetadataTransaction,
    blob: BlobId,
    step: readonly Packed[],
    before: Piece | undefined,
  ): Promise<Piece | undefined> {
    exemptFromLocks(change, 'layout');
    let piece: Piece | undefined;
    // A write may have replaced part of that piece since the previous step.
    if (before !== undefined && continues(before, step[0]) && (await isUnchanged(change, before, blob))) {
      deleteExtentRow(change, before, extentOf(before, blob));
      piece = before;
    }
    for (const { key, data, blobOffset, same, from, last } of step) {
      const still = same(change);
      // The many files that are packed from memory need no await.
      if (!(typeof still === 'boolean' ? still : await still)) continue;
      const { ino, generation, offset } = parseExtentKey(key);
      if (from === undefined) countInline(change, data.length, -1);
      else if (!(await this.#options.kept.leave(change, { ino, generation }, from, [blob]))) continue;
      if (piece !== undefined && follows(piece, { ino, generation, offset, blobOffset })) {
        change.delete(key);
        piece = { ...piece, bytes: piece.bytes + data.length };
      } else {
        if (piece !== undefined) putExtentRow(change, piece, extentOf(piece, blob));
        piece = { ino, generation, offset, bytes: data.length, blobOffset };
      }
      if (last === true) change.delete(packableKey(ino));
      change.onCommit(() => {
        const active = this.#options.activeInodes.get(ino);
        if (active !== undefined) active.contentVersion++;
        if (last === undefined) this.#options.onPacked(ino);
      });
    }
    if (piece !== undefined) putExtentRow(change, piece, extentOf(piece, blob));
    return piece;
  }
}

function extentOf({ offset, bytes, blobOffset }: Piece, blob: BlobId): BlobExtent {
  return { kind: 'blob', offset, bytes, blob, blobOffset };
}

async function isUnchanged(change: MetadataTransaction, piece: Piece, blob: BlobId): Promise<boolean> {
  const value = await change.get(extentKey(piece.ino, piece.generation, piece.offset));
  return value?.equals(encodeExtent(extentOf(piece, blob))) === true;
}

function follows({ ino, generation, offset, bytes, blobOffset }: Piece, next: Omit<Piece, 'bytes'>): boolean {
  return (
    next.ino === ino &&
    next.generation === generation &&
    next.offset === offset + bytes &&
    next.blobOffset === blobOffset + bytes
  );
}

/** Returns true if the next extent continues the previous step's last piece. */
function continues(before: Piece, next: Packed | undefined): boolean {
  return next !== undefined && follows(before, { ...parseExtentKey(next.key), blobOffset: next.blobOffset });
}
