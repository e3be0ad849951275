/**
 * Uploads: how written data gets from the kernel's hands towards the index. Each inode with unsaved changes has one; its layers hold the bytes, its
 * parts are windows that were stored while writing went on. Nothing here is visible in the index until `Committer` swaps it in.
 *
 *   write ──▶ layer ──window full──▶ part stored (blob, part row) ──commit──▶ extents
 *                └──────────────────────commit────────────────────────────▶ extents
 *   any store fails ──▶ poisoned: nothing of it commits, every open handle is told, the last committed version stands
 */
import { Buffer } from 'node:buffer';
import { when, type Awaitable } from '../base/awaitable.js';
import { makeBlobId } from '../base/ids.js';
import type { Clock, Time } from '../base/clock.js';
import { asOperatingError, OperatingError } from '../base/errors.js';
import { FILE_BYTES_MAX, MiB, UPLOAD_RANGES_MAX } from '../base/limits.js';
import { must } from '../base/assert.js';
import { NumberMap } from '../base/number-map.js';
import type { InodeRow } from '../index/schema/inode-row.js';
import type { StoredBlob } from '../storage/storage.js';
import type { Background } from './background.js';
import type { BlobWriter } from './blob-writer.js';
import { Layer } from './layer.js';
import { LostEnds } from './lost-ends.js';
import type { Ledger } from './ledger.js';
import type { Chunk, ChunkMemory } from './memory.js';
import { privilegesLost } from './modes.js';
import type { Caller, Ino } from './namespace.js';
import { dateLayer, type GivenTimes, type Node, type OpenFile } from './node.js';
import type { Log } from './options.js';
import { abortUpload, putPart } from './parts.js';
import { overQuota } from './quotas.js';
import type { Space } from './space.js';
import type { Unsaved, UnsavedFile } from './unsaved.js';

/**
 * What a file gets behind so many bytes goes past the disks' page cache. Its writer then waits for the disks, at the close too: where files are shorter, disks would rest
 * between one and the next.
 */
export const DIRECT_WRITE_OFFSET_MIN = 32 * MiB;

export interface UploadsOptions {
  readonly ledger: Ledger;
  readonly writer: BlobWriter;
  readonly memory: ChunkMemory;
  readonly space: Space;
  readonly clock: Clock;
  readonly log: Log;
  readonly epoch: number;
  readonly background: Background;
  readonly onInvalidate: (ino: Ino) => void;
  readonly unsaved: Unsaved;
}

export class Uploads {
  readonly #options: UploadsOptions;
  readonly #memory: ChunkMemory;
  /** Nodes with changes that nobody commits yet, oldest first. */
  readonly #dirty = new NumberMap<Node>();
  /** Files that the kernel believes to be longer, or shorter, than they are. */
  readonly lostEnds: LostEnds;
  /** Told when a node has changes, or too many separate ones. */
  onDirty: (node: Node, urgent: boolean) => void = () => undefined;
  #counter = 0;

  constructor(options: UploadsOptions) {
    this.#options = options;
    this.#memory = options.memory;
    this.lostEnds = new LostEnds(options.unsaved, options.clock);
  }

  get dirty(): Pick<NumberMap<Node>, 'size' | 'values'> {
    return this.#dirty;
  }

  /** The layer that takes changes now. */
  open(node: Node): Layer {
    if (node.current !== undefined) return node.current;
    const layer = new Layer(this.#memory, node.size, this.#options.clock.monotonicMs());
    node.current = layer;
    node.sequence++;
    this.#dirty.set(node.ino, node);
    this.changed(node);
    this.onDirty(node, false);
    return layer;
  }

  /** The node's layer makes the file longer or shorter than it did. */
  changed(node: Node): void {
    this.#options.unsaved.changed(node);
  }

  /** A handle has reported what was lost. */
  told(file: OpenFile): void {
    this.lostEnds.told(file);
    this.#options.unsaved.settled(file.node);
  }

  /** The file ends at `size` from now on. Returns the layer that says so. */
  truncate(node: Node, size: number): Layer {
    const layer = this.open(node);
    const cuts = size < layer.size;
    layer.truncate(size);
    this.changed(node);
    if (cuts) for (const cut of [node.committing, layer]) if (cut !== undefined) this.#options.unsaved.cut(cut, size);
    this.lostEnds.truncated(node, size);
    return layer;
  }

  /** Dates the node's current layer. */
  date(node: Node, times: GivenTimes): void {
    const layer = this.open(node);
    dateLayer(node, layer, times);
    this.#options.unsaved.dated(node, layer);
  }

  /** It was modified then, whenever it was written. */
  redate(node: Node, mtime: Time): void {
    this.date(node, { mtime, ctime: this.#options.clock.now(), told: false });
  }

  /** The node's layer goes to the committer. */
  freeze(node: Node): Layer {
    const layer = must(node.current, 'nothing to commit');
    layer.frozen = true;
    node.current = undefined;
    node.committing = layer;
    this.#dirty.delete(node.ino);
    return layer;
  }

  /**
   * Takes a copy of `data` at once. A promise waits for memory.
   * @throws OperatingError EFBIG, ENOSPC, EDQUOT; and what poisoned the upload while it waited.
   */
  write(node: Node, offset: number, data: Uint8Array, caller: Caller): Awaitable<number> {
    if (data.length === 0) return 0;
    if (offset + data.length > FILE_BYTES_MAX) throw new OperatingError('EFBIG', `file would be longer than ${FILE_BYTES_MAX} bytes`);
    if (this.#hasRoom(data.length) || replacesMore(node, data.length)) return this.#write(node, offset, data, caller);
    const copy = Buffer.from(data);
    const refused = this.#makeRoom(copy.length).then(() => undefined, asOperatingError);
    return refused.then((error) => this.#write(node, offset, copy, caller, error));
  }

  #write(node: Node, offset: number, data: Uint8Array, caller: Caller, refused?: OperatingError): Awaitable<number> {
    const error = refused ?? this.#reserve(node, offset, offset + data.length);
    if (error !== undefined) {
      this.refused(node, offset + data.length, error);
      throw error;
    }
    const layer = this.open(node);
    const { size } = layer;
    const full = layer.write(offset, data);
    if (layer.size > size) this.changed(node);
    this.#options.unsaved.wrote(node, layer, offset, offset + data.length);
    if (caller.datesContent !== true && !layer.mtimeGiven) layer.times.mtime = layer.times.ctime = this.#options.clock.now();
    if (caller.uid !== 0) layer.modeLost |= privilegesLost(node.row, caller);
    for (const chunk of full) this.#storePart(node, layer, chunk);
    if (layer.ranges.size > UPLOAD_RANGES_MAX) this.onDirty(node, true);
    const { poisons } = node;
    return when(this.#memory.budget.room(data.length), () => {
      if (node.poisons !== poisons) throw must(node.lastError, 'a poisoned upload has its reason');
      return data.length;
    });
  }

  /** A write up to `end` is not taken: what came before it and is not committed yet must not be committed without it, nor what comes after it. */
  refused(node: Node, end: number, error: OperatingError): void {
    if (node.current === undefined) this.#tell(node, error);
    else this.poison(node, node.current, error);
    this.lostEnds.add(node, [], end);
  }

  /**
   * Takes room in the file's quota for what a write is sure to add to it: what lies behind all that is stored. Whether more is added (holes that are filled), and
   * whether all of it fits, the commit finds out; this is only the earlier answer.
   */
  #reserve(node: Node, start: number, end: number): OperatingError | undefined {
    const { quota } = node.row;
    if (quota === 0) return undefined;
    const { quotas } = this.#options.ledger;
    const layers = [node.committing, node.current];
    const from = Math.max(start, Math.min(node.row.size, ...layers.map((layer) => layer?.cutOffset ?? Infinity)));
    if (from >= end) return undefined;
    let bytes = end - from;
    for (const layer of layers) bytes -= layer?.coveredBytes(from, end) ?? 0;
    if (bytes <= 0) return undefined;
    const written = (node.current?.reserved.written ?? 0) + bytes;
    const more = Math.max(0, written - cutBytes(node)) - (node.current?.reserved.bytes ?? 0);
    if (more > 0 && more > quotas.room(quota).bytes) return overQuota(quota, 'no more bytes');
    const layer = this.open(node);
    // The file, or its quota, may be moved before the layer ends: what was reserved is given back where it was taken.
    const reservedIn = layer.reserved.quotas ?? quotas.chain(quota).map(([at]) => at);
    layer.reserved = { quotas: reservedIn, written, bytes: layer.reserved.bytes + more };
    quotas.reserve(reservedIn, more);
    return undefined;
  }

  /** A layer is about to be counted, or never will be. */
  unreserve({ reserved }: Layer): void {
    if (reserved.quotas !== undefined) this.#options.ledger.quotas.reserve(reserved.quotas, -reserved.bytes);
    reserved.bytes = 0;
    reserved.written = 0;
  }

  /** Is there room for so much more in the file's quota? @throws OperatingError EDQUOT */
  checkQuota(node: Node, bytes: number): void {
    const { quota } = node.row;
    if (quota !== 0 && bytes > this.#options.ledger.quotas.room(quota).bytes) throw overQuota(quota, 'no more bytes');
  }

  /** For so much more user data, or for anything at all: waits for the space of what was deleted, as long as that helps. @throws OperatingError ENOSPC; EIO, EROFS: too few disks */
  room(bytes = 1): Promise<void> | undefined {
    return this.#hasRoom(bytes) ? undefined : this.#makeRoom(bytes);
  }

  /** See `Namespace.full`. */
  get full(): boolean {
    return !this.#hasRoom(1);
  }

  /** Beside what is on its way. */
  #hasRoom(bytes: number): boolean {
    const { space } = this.#options;
    const free = space.freeBytes - bytes;
    if (free >= this.#memory.budget.usedBytes) return true;
    let pendingBytes = 0;
    for (const node of this.#dirty.values()) for (const layer of [node.committing, node.current]) pendingBytes += layer?.liveBytes() ?? 0;
    return free >= pendingBytes;
  }

  async #makeRoom(bytes: number): Promise<void> {
    while (!this.#hasRoom(bytes))
      if (!(await this.#options.space.reclaim()) && !this.#hasRoom(bytes))
        throw this.#options.space.refusal ?? new OperatingError('ENOSPC', 'the pool is full', { hint: 'delete something or add a disk' });
  }

  /** A full window goes to the disks while writing goes on. */
  #storePart(node: Node, layer: Layer, chunk: Chunk): void {
    layer.detach(chunk);
    chunk.state = 'storing';
    this.#memory.budget.leaving(chunk.bytes);
    chunk.settled = this.#store(node, layer, chunk).finally(() => {
      if (chunk.state === 'storing') chunk.state = 'gone';
      this.#memory.budget.left(chunk.bytes);
      this.#memory.release(chunk);
    });
    this.#options.background.track(chunk.settled);
  }

  async #store(node: Node, layer: Layer, chunk: Chunk): Promise<void> {
    const { writer, ledger, epoch } = this.#options;
    let stored: StoredBlob | undefined;
    try {
      stored = await writer.store(must(chunk.buffer, 'a window being stored has memory'), chunk.base >= DIRECT_WRITE_OFFSET_MIN);
      const { blob } = stored.location;
      if (layer.dead) {
        await writer.abandon(stored);
        return;
      }
      layer.upload ??= this.newUpload();
      const upload = layer.upload;
      await ledger.change(async (change) => {
        if (layer.dead) change.bear(blob);
        else putPart(change, upload, epoch, node.ino, blob);
      });
      if (layer.dead) return;
      chunk.stored = stored;
      chunk.state = 'stored';
    } catch (error) {
      this.poison(node, layer, asOperatingError(error));
      // The change may have come through all the same: then it is not expected any more.
      if (stored !== undefined) await writer.abandon(stored);
    }
  }

  /** A number for an upload that no other has, in any session. */
  newUpload(): number {
    return makeBlobId(this.#options.epoch, this.#counter++);
  }

  /**
   * An upload failed. The layer and what was written over it are dropped; the last committed version stands; every handle that is open now reports
   * the error.
   */
  poison(node: Node, layer: Layer, error: OperatingError): void {
    if (layer.dead || (node.current !== layer && node.committing !== layer)) return;
    const lost = node.committing === layer && node.current !== undefined ? [layer, node.current] : [layer];
    this.lostEnds.add(node, lost);
    // Before it is forgotten what was written: this process may end at any moment.
    this.#options.unsaved.untold(node);
    for (const dead of lost) this.#kill(dead);
    if (node.committing === layer) node.committing = undefined;
    node.current = undefined;
    if (node.committing === undefined) node.settledSequence = node.sequence;
    this.#dirty.delete(node.ino);
    node.contentVersion++;
    this.#tell(node, error);
  }

  /** What an earlier process had not saved of this file is lost with it, and so is what was restored of that: as `poison` has it. @param node undefined: nobody has it open */
  lose({ cutOffset, end, told }: Pick<UnsavedFile, 'cutOffset' | 'end' | 'told'>, row: InodeRow, node: Node | undefined): void {
    this.lostEnds.lost(row, cutOffset, end);
    if (node === undefined || told) return;
    const error = new OperatingError('EIO', 'the daemon ended before it had saved it', { hint: 'open the file anew, and write it again' });
    for (const file of node.handles) if (file.writes) file.lost = error;
    const layer = node.committing ?? node.current;
    if (layer === undefined) this.#tell(node, error);
    else this.poison(node, layer, error);
  }

  /** An earlier process lost something of this file, and a write or a close said so: fsync is to say it, too. @param closes one more close as well */
  owe(node: Node, closes: boolean): void {
    const error = new OperatingError('EIO', 'something that was written is lost since before the daemon ended', { hint: 'write it again' });
    node.poisons++;
    node.lastError = error;
    for (const file of node.handles)
      if (file.writes && file.error === undefined) {
        file.error = error;
        file.told = closes ? 'writer' : 'closer';
      }
    this.#options.unsaved.settled(node);
  }

  #tell(node: Node, error: OperatingError): void {
    node.poisons++;
    node.lastError = error;
    for (const file of node.handles) {
      if (file.error !== undefined && file.told === 'nobody') continue;
      file.error = error;
      file.told = 'nobody';
      file.untoldMs = this.#options.clock.monotonicMs();
    }
    this.#options.unsaved.untold(node);
    this.#options.log('error', `what was written to inode ${node.ino} is lost: ${error.message}`, { ino: node.ino, code: error.code });
    this.#options.onInvalidate(node.ino);
  }

  /** Drops changes that nobody will ever see: the file is gone. */
  discard(node: Node): void {
    if (node.current !== undefined) this.#kill(node.current);
    node.current = undefined;
    node.settledSequence = node.sequence;
    this.#dirty.delete(node.ino);
  }

  #kill(layer: Layer): void {
    layer.dead = true;
    this.unreserve(layer);
    // A frozen layer's memory may be in use by the committer, which closes it.
    if (!layer.frozen) {
      this.#options.unsaved.ended(layer);
      layer.close();
    }
    const { ledger, clock, background } = this.#options;
    if (layer.upload !== undefined) background.run(`abort of upload ${layer.upload}`, abortUpload(ledger, layer.upload, clock));
  }
}

/** `echo > file` must work on a full pool. This much fits into the transaction that frees the old content. */
const REPLACEMENT_BYTES_MAX = 512;

/** True if a few more bytes need no room, because the same commit cuts off more than it adds. */
function replacesMore(node: Node, bytes: number): boolean {
  return (node.current?.liveBytes() ?? 0) + bytes <= Math.min(REPLACEMENT_BYTES_MAX, cutBytes(node));
}

/** What the file's layer cuts off and makes room for, at most. */
function cutBytes({ row, committing, current }: Node): number {
  if (current === undefined || current.cutOffset === Infinity) return 0;
  const storedBytes = Math.min(row.allocatedBytes, Math.max(0, row.size - current.cutOffset));
  return storedBytes + (committing?.coveredBytes(current.cutOffset, Infinity) ?? 0);
}
