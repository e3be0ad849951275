/**
 * Examines one file for lost data: a live file, an older version, or a file as a snapshot shows it. Data counts as lost
 * only if all disks that may return are online, too few shards are intact on them, and a read fails.
 */
import { Buffer } from 'node:buffer';
import type { ServiceDependencies } from '../jobs/dependencies.js';
import type { Location } from '../../../base/data/location.js';
import { isErrno, OperatingError, refuse } from '../../../base/errors.js';
import { FRAME_BYTES, KiB } from '../../../base/limits.js';
import type { DiskSet } from '../../../data/disk/disk-set.js';
import type { Row } from '../../../metadata/index/api/index-store.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { GIVEN_UP, type Extent } from '../../../metadata/index/schema/extent-row.js';
import { decodeInode, type InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { SAVED_GENERATION } from '../../../metadata/index/schema/snapshot-rows.js';
import { extentRange, inodeKey } from '../../../metadata/index/schema/tables.js';
import { extentOfRow } from '../../namespace/content/content.js';
import type { SalvagedPiece } from '../../namespace/content/lost-extents.js';
import type { PoolNamespace } from '../../filesystem/pool-namespace.js';
import { SavedState } from '../../history/snapshots/saved-state.js';
import { stripeGeometry } from '../../../data/storage/format/record.js';
import type { BlobLoss } from '../../namespace/api/loans.js';
import { decodeLocation } from '../../../data/storage/format/location-codec.js';

/** A hole is yielded in pieces of this size. */
const PIECE_BYTES = 64 * KiB;
/** The chunks of a compressed or encrypted blob are multiples of this size. */
const CHUNK_BYTES_MIN = 4 * KiB;
const EXTENT_ROWS = 32;
/** The errors that show that a record is bad. Any other may pass. */
const BAD_RECORD: readonly string[] = ['EBADMSG', 'ENODATA', 'EIO'];

export interface LostFileId {
  readonly ino: number;
  /** The id of the snapshot that has saved the data, or undefined for the live file. */
  readonly snapshot?: number | undefined;
}

export interface LostFileOptions extends Pick<ServiceDependencies, 'index' | 'storage' | 'diskSet' | 'clock'> {
  readonly namespace: Pick<PoolNamespace, 'metadataStore' | 'pins' | 'loans'>;
}

export interface LostExtent {
  readonly row: Row;
  readonly extent: Extent & { readonly kind: 'blob' };
  /** Undefined if the extent was given up. */
  readonly location: Location | undefined;
  readonly pieces: readonly SalvagedPiece[];
}

export const countLostBytes = (pieces: readonly SalvagedPiece[]): number =>
  pieces.reduce((sum, { bytes, data }) => sum + (data ? 0 : bytes), 0);

export class LostFile {
  private constructor(
    private readonly options: LostFileOptions,
    readonly state: SavedState,
    readonly inode: InodeRow,
  ) {}

  /** @throws OperatingError ENOENT; EBUSY if a disk is offline */
  static async open(options: LostFileOptions, { ino, snapshot = Infinity }: LostFileId): Promise<LostFile> {
    checkDisks(options.diskSet);
    const state = new SavedState(options.index, { id: snapshot }, options.clock);
    const value = (await state.get(inodeKey(ino))) ?? refuse('ENOENT', `there is no inode ${ino}`);
    return new LostFile(options, state, decodeInode(ino, value));
  }

  /** Yields the file's own extents that have lost data. In a snapshot, those are the ones that it has saved. */
  async *lostExtents(from = 0): AsyncGenerator<LostExtent, void, undefined> {
    const { index, clock } = this.options;
    const { ino, generation } = this.inode;
    const own = this.state.id === Infinity ? generation : SAVED_GENERATION + this.state.id;
    for await (const rows of pages(index, extentRange(ino, own, from, undefined, EXTENT_ROWS), clock)) {
      for (const row of rows) {
        const extent = extentOfRow(row);
        if (extent.kind === 'inline') continue;
        const { location, pieces } = await this.#read(extent);
        if (countLostBytes(pieces) > 0) yield { row, extent, location, pieces };
      }
    }
  }

  /** Yields the whole content in order. A hole has zeros as its data. */
  async *content(): AsyncGenerator<SalvagedPiece, void, undefined> {
    const { size } = this.inode;
    const { metadataStore } = this.options.namespace;
    for (let at = 0; at < size;) {
      const range = { start: at, end: size };
      const { extents, end } = await metadataStore.exclusively(() => this.state.extents(this.inode, range));
      for (const extent of extents) {
        yield* zeros(extent.offset - at);
        yield* extent.kind === 'inline' ? [extent] : (await this.#read(extent)).pieces;
        at = extent.offset + extent.bytes;
      }
      yield* zeros(end - at);
      at = end;
    }
  }

  /** @throws OperatingError if the data cannot be read now, but may not be lost */
  async #read({ blob, blobOffset, bytes }: LostExtent['extent']): Promise<Pick<LostExtent, 'location' | 'pieces'>> {
    if (blob === GIVEN_UP) return { location: undefined, pieces: [{ bytes, data: undefined }] };
    const { namespace, storage } = this.options;
    namespace.pins.pin(blob);
    try {
      const location = await namespace.metadataStore.locations.find(blob);
      if (location === undefined) {
        throw new OperatingError('EBUSY', `the index has no blob ${blob}`, {
          hint: 'Run the command again, or run "ostraka check".',
        });
      }
      const read = async (start: number, count: number): Promise<SalvagedPiece> => {
        const data = Buffer.allocUnsafeSlow(count);
        try {
          await namespace.metadataStore.locations.read(storage, location, blobOffset + start, data);
          return { bytes: count, data };
        } catch (error) {
          if (!isErrno(error, 'EIO')) throw error;
          return { bytes: count, data: undefined };
        }
      };
      const whole = await read(0, bytes);
      if (whole.data !== undefined) return { location, pieces: [whole] };
      const { loan } = location;
      const prove = async (): Promise<BlobLoss> => {
        const loss =
          loan === undefined ? await proveLoss(this.options, location) : await namespace.loans.proveLoss(loan);
        if (loss !== 'none') return loss;
        throw new OperatingError('EAGAIN', `blob ${blob} could not be read, but has enough shards`, {
          hint: 'Try again.',
        });
      };
      if ((await prove()) === 'total') return { location, pieces: [whole] };
      const pieces: SalvagedPiece[] = [];
      for (let at = 0; at < bytes;) {
        const end = Math.min(bytes, unitEnd(location, blobOffset + at) - blobOffset);
        append(pieces, await read(at, end - at));
        at = end;
      }
      // A disk may have gone offline during the reads.
      await prove();
      return { location, pieces };
    } finally {
      namespace.pins.unpin(blob);
    }
  }
}

/** Examines the shards of a pinned blob. @throws OperatingError EBUSY if a disk is offline */
export async function proveLoss(
  { storage, diskSet }: Pick<LostFileOptions, 'storage' | 'diskSet'>,
  location: Location,
): Promise<BlobLoss> {
  /** Counts the shards that are not known to be gone or bad. */
  const left = async (depth: 'headers' | 'frames'): Promise<number> => {
    const bad = (await storage.inspect(location, depth)).flatMap(({ shard, code }) =>
      BAD_RECORD.includes(code) ? shard : [],
    );
    return location.shards.filter(({ disk }, shard) => diskSet.disk(disk) !== undefined && !bad.includes(shard)).length;
  };
  const lacksFrames = async (): Promise<boolean> =>
    (await left('frames')) < location.k && !(await storage.isReadable(location, true));
  const isLost =
    location.inconsistent === true || (await lacksFrames()) || (await storage.alteredShards(location)) === undefined;
  let loss: BlobLoss = 'none';
  if (isLost) loss = (await left('headers')) === 0 ? 'total' : 'partial';
  checkDisks(diskSet);
  return loss;
}

/**
 * Returns the end of the frame or chunk that holds this byte of a blob. Such a unit can be read entirely or not at all.
 */
function unitEnd(location: Location, at: number): number {
  const { loan } = location;
  if (loan !== undefined && loan.hint.length > 0) return unitEnd(decodeLocation(loan.hint), at);
  if (loan !== undefined || location.codec !== 0) return at - (at % CHUNK_BYTES_MIN) + CHUNK_BYTES_MIN;
  const { shardBytes } = stripeGeometry(location);
  const inShard = at % shardBytes;
  return at - inShard + Math.min(shardBytes, inShard - (inShard % FRAME_BYTES) + FRAME_BYTES);
}

/** Joins neighbours of the same kind, because each piece becomes a row. */
function append(pieces: SalvagedPiece[], next: SalvagedPiece): void {
  const last = pieces.at(-1);
  const joins =
    last !== undefined &&
    (last.data === undefined ? next.data === undefined : next.data !== undefined && last.bytes < PIECE_BYTES);
  if (!joins) {
    pieces.push(next);
    return;
  }
  pieces[pieces.length - 1] = {
    bytes: last.bytes + next.bytes,
    data: last.data && next.data && Buffer.concat([last.data, next.data]),
  };
}

/**
 * Checks that every data disk that has not failed is online. After a recovery, any disk may hold a shard that the index
 * expects elsewhere.
 * @throws OperatingError EBUSY
 */
export function checkDisks(diskSet: DiskSet): void {
  const away = diskSet
    .members()
    .find(({ member, disk }) => member.role === 'data' && member.state !== 'failed' && disk === undefined);
  if (away === undefined) return;
  throw new OperatingError('EBUSY', `disk ${away.member.number} is offline, and may still hold the data`, {
    hint: 'Bring it back. If it is dead, replace it with "ostraka disk replace" first.',
  });
}

function* zeros(bytes: number): Generator<SalvagedPiece> {
  for (let left = bytes; left > 0; left -= PIECE_BYTES) {
    const data = Buffer.alloc(Math.min(left, PIECE_BYTES));
    yield { bytes: data.length, data };
  }
}
