/**
 * Turns the changes that a listing pushes into batches that a caller pulls, and reads the data of some batches in
 * advance.
 */
import { Buffer } from 'node:buffer';
import { must } from '../../../base/assert.js';
import type { BlobId } from '../../../base/data/ids.js';
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import { MiB } from '../../../base/limits.js';
import { type Extent, GIVEN_UP } from '../../../metadata/index/schema/extent-row.js';
import {
  type Change,
  CHANGE_DATA_BYTES_MAX,
  type NamePlace,
  type Resumption,
  type ShareChange,
  type StructureChange,
  type VersionPlace,
} from '../../namespace/api/tree-changes.js';
import type { OffsetSpan } from '../../namespace/content/saved-ranges.js';
import { type ContentPiece, readContentPieces, type SentFile } from './content-pieces.js';
import { type ExtentRead, ExtentReads, isDataError, readExtents, type ReadDependencies } from './extent-reads.js';
import { IdSet } from '../../../base/data/id-set.js';
import type { SharedExtents } from './shared-extents.js';
import type { ChangeSink } from './tree-diff.js';
import { ignoreReportedElsewhere } from '../../../base/expected-errors.js';

/** A sender reads ahead until it holds this much data, or this many batches. */
const SEND_AHEAD_BYTES_MAX = 4 * MiB;
const SEND_AHEAD_BATCHES_MAX = 8;
/** A batch ends at either size. */
const BATCH_BYTES = 1 * MiB;
const BATCH_ITEMS = 512;
/** A longer extent is read in parts, so that a sender does not hold several whole blobs. */
const READ_BYTES = 2 * MiB;

type Link = NamePlace | VersionPlace;
type Shared = ShareChange & { readonly own: { readonly blob: BlobId; readonly file: SentFile; readonly place: Link } };
type Item =
  | Exclude<Change, { kind: 'lost' | 'share' }>
  | Shared
  | { readonly kind: 'read'; readonly read: ExtentRead; readonly place: Link };

interface Batch {
  readonly items: Item[];
  readonly reads: ExtentReads;
  /** The buffers that later batches may reuse. */
  readonly buffers: Buffer[];
  bytes: number;
  done?: Promise<void>;
}

/** Returns the bytes that a change adds to a batch, if they can be many. */
function weightOf(change: StructureChange): number {
  if ('attributes' in change) return change.attributes.parts.length + change.attributes.target.length;
  if (change.kind === 'xattr') return change.value?.length ?? 0;
  return change.kind === 'bucket' ? BATCH_BYTES : 0;
}

export class ChangeReadAhead implements ChangeSink {
  readonly #ready: Batch[] = [];
  /** V8 would let about 60 MiB of these pile up. There are never more than were in use at once. */
  readonly #spare: Buffer[] = [];
  /** The blobs of which a range was sent as lost. */
  readonly #damaged = new IdSet();
  #readyBytes = 0;
  #open: Batch;
  #isListed = false;
  #isCancelled = false;
  /** The listing waits only while batches are ready, and the caller only while none is. */
  #wake: (() => void) | undefined;

  /** @param onLost is told of each range that cannot be read */
  constructor(
    private readonly dependencies: ReadDependencies,
    private readonly resumption: Resumption,
    private readonly mayReuse: boolean,
    private readonly onLost: (place: Link, range: OffsetSpan) => Promise<void>,
    private readonly sharing: SharedExtents | undefined,
  ) {
    this.#open = this.#newBatch();
  }

  /** Runs the listing, which must push into this object, and yields its changes. */
  async *batches(list: () => Promise<void>): AsyncGenerator<readonly Change[], void, undefined> {
    const listing = list().finally(() => {
      this.#isListed = true;
      this.#seal();
    });
    listing.catch(ignoreReportedElsewhere);
    try {
      for (;;) {
        const batch = await this.#next();
        if (batch === undefined) break;
        yield* this.#changesOf(batch);
        this.#spare.push(...batch.buffers);
      }
      await listing;
    } finally {
      this.#isCancelled = true;
      this.#wake?.();
      await listing.catch(ignoreReportedElsewhere);
      for (const { done } of this.#ready) await done;
    }
  }

  add(change: StructureChange): Promise<void> | undefined {
    if (!this.resumption.needs(change)) return this.#room();
    this.#open.items.push(change);
    this.#open.bytes += weightOf(change);
    return this.#room();
  }

  async content(file: SentFile, base: SentFile | undefined, place: Link): Promise<void> {
    const { metadataStore } = this.dependencies;
    await this.sharing?.begin(file, base, this.resumption.contentOffset);
    let at = this.resumption.contentOffset;
    while (at < file.row.size) {
      at = await metadataStore.exclusively(async () => {
        const { pieces, end } = await readContentPieces(metadataStore.index, file, base, at);
        for (const piece of pieces) {
          if (piece.offset > at && this.#open.bytes >= BATCH_BYTES) return piece.offset;
          if (piece.kind === 'blob' && piece.blob !== GIVEN_UP && piece.bytes > READ_BYTES) {
            await this.#addPiece({ ...piece, bytes: READ_BYTES }, file, place);
            return piece.offset + READ_BYTES;
          }
          await this.#addPiece(piece, file, place);
        }
        return end;
      });
      await this.#room();
    }
  }

  async #addPiece(piece: ContentPiece, file: SentFile, place: Link): Promise<void> {
    const open = this.#open;
    const { offset, bytes } = piece;
    const last = open.items.at(-1);
    if (piece.kind === 'keep' && last?.kind === 'keep' && last.offset + last.bytes === offset) {
      open.items[open.items.length - 1] = { ...last, bytes: last.bytes + bytes };
    } else if (piece.kind === 'keep') {
      open.items.push(piece);
    } else if (piece.kind === 'inline' || this.sharing === undefined) {
      await this.#addRead(piece, place);
    } else {
      for (const part of await this.sharing.divide(file.row.ino, piece)) {
        if (part.kind === 'share') open.items.push({ ...part, own: { blob: piece.blob, file, place } });
        else await this.#addRead(part, place);
      }
    }
  }

  async #addRead(extent: Extent, place: Link): Promise<void> {
    const open = this.#open;
    open.items.push({ kind: 'read', read: await open.reads.add(extent), place });
    open.bytes += Math.min(extent.bytes, READ_BYTES);
  }

  /**
   * The source of a range in a damaged blob may be lost. That range is read instead, so that each file that lacks it is
   * named.
   */
  async #resolved({
    own: { blob, file, place },
    ...change
  }: Shared): Promise<ShareChange | Extract<Item, { kind: 'read' }>> {
    if (change.inBase !== undefined || !this.#damaged.has(blob)) return change;
    const { offset, bytes } = change;
    const result = await readExtents(this.dependencies, file.state, file.row, {
      start: offset,
      end: offset + bytes,
    }).catch((thrown: unknown) => asOperatingError(thrown));
    return { kind: 'read', read: { extent: { kind: 'blob', offset, bytes, blob, blobOffset: 0 }, result }, place };
  }

  #newBatch(): Batch {
    const buffers: Buffer[] = [];
    const allocate = (bytes: number): Buffer => {
      if (!this.mayReuse || bytes < READ_BYTES / 4 || bytes > READ_BYTES) return Buffer.allocUnsafeSlow(bytes);
      const buffer = this.#spare.pop() ?? Buffer.allocUnsafeSlow(READ_BYTES);
      buffers.push(buffer);
      return buffer.subarray(0, bytes);
    };
    return { items: [], reads: new ExtentReads(this.dependencies, allocate), buffers, bytes: 0 };
  }

  #seal(): void {
    const batch = this.#open;
    this.#open = this.#newBatch();
    batch.done = batch.reads.run();
    this.#ready.push(batch);
    this.#readyBytes += batch.bytes;
    this.#wake?.();
  }

  #room(): Promise<void> | undefined {
    if (this.#isCancelled) throw new OperatingError('ECANCELED', 'the transfer has ended');
    if (this.#open.bytes < BATCH_BYTES && this.#open.items.length < BATCH_ITEMS) return undefined;
    this.#seal();
    return this.#until(
      () =>
        this.#isCancelled || (this.#readyBytes < SEND_AHEAD_BYTES_MAX && this.#ready.length < SEND_AHEAD_BATCHES_MAX),
    );
  }

  async #until(holds: () => boolean): Promise<void> {
    while (!holds()) await new Promise<void>((wake) => (this.#wake = wake));
  }

  async #next(): Promise<Batch | undefined> {
    await this.#until(() => this.#isListed || this.#ready.length > 0);
    await this.#ready[0]?.done;
    const batch = this.#ready.shift();
    this.#readyBytes -= batch?.bytes ?? 0;
    this.#wake?.();
    return batch;
  }

  async *#changesOf({ items }: Batch): AsyncGenerator<readonly Change[], void, undefined> {
    let changes: Change[] = [];
    let bytes = 0;
    for (const listed of items) {
      const item = listed.kind === 'share' ? await this.#resolved(listed) : listed;
      if (item.kind !== 'read') {
        changes.push(item);
        continue;
      }
      const result = must(item.read.result, 'the reads of a batch have ended');
      if (result instanceof OperatingError) {
        if (!isDataError(result)) throw result;
        const { offset, bytes: length } = item.read.extent;
        if (item.read.extent.kind === 'blob') this.#damaged.add(item.read.extent.blob);
        await this.onLost(item.place, { start: offset, end: offset + length });
        changes.push({ kind: 'lost', offset, bytes: length });
        continue;
      }
      for (let at = 0; at < result.length; at += CHANGE_DATA_BYTES_MAX) {
        const data = result.subarray(at, at + CHANGE_DATA_BYTES_MAX);
        changes.push({ kind: 'data', offset: item.read.extent.offset + at, bytes: data.length, data });
        bytes += data.length;
        if (bytes < BATCH_BYTES) continue;
        yield changes;
        changes = [];
        bytes = 0;
      }
    }
    if (changes.length > 0) yield changes;
  }
}
