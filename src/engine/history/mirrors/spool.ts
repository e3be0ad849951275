/**
 * Keeps received changes out of sight, in two files without a name: one for the records and one for the data. Each
 * append also commits the position, so a crash loses only what was still in memory. The files of the mirror later share
 * the blobs of the data, which is therefore written only once. A chunk that the spool holds already becomes a `share`
 * of it.
 *
 * A record has a length, and may end with a trailer from which a resumed transfer rebuilds its table of chunks: whether
 * the record's data begins a blob (one byte), and the hash of each chunk.
 */
import { Buffer } from 'node:buffer';
import { must } from '../../../base/assert.js';
import { ByteReader, ByteWriter } from '../../../base/data/bytes.js';
import { allSettled, asOperatingError, type OperatingError, refuse } from '../../../base/errors.js';
import { BLOB_BYTES_MAX, KiB } from '../../../base/limits.js';
import { inodeStorageClass } from '../../../metadata/index/schema/class-rows.js';
import type { Extent } from '../../../metadata/index/schema/extent-row.js';
import { changedInode, INODE_CLASS_MASK, type InodeRow, UNCHARGED } from '../../../metadata/index/schema/inode-row.js';
import { orphanKey } from '../../../metadata/index/schema/tables.js';
import { encodeNumber } from '../../../metadata/index/schema/work-rows.js';
import type { StoredBlob } from '../../../data/storage/api/storage.js';
import { type ChangeRecord, getChange, isShareRecord, putChange } from '../../namespace/api/change-codec.js';
import { S_IFREG } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import {
  type Change,
  type NodeId,
  type ChangePosition,
  positionAfter,
  type ShareChange,
} from '../../namespace/api/tree-changes.js';
import { putExtent } from '../../namespace/content/content.js';
import { DEDUP_CHUNKS_PER_BLOB, DIRECT_WRITE_BYTES_MIN } from '../../namespace/limits.js';
import { PRESENT, SavedState } from '../snapshots/saved-state.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import { SPOOL_SESSION } from '../../namespace/transactions/mirror-set.js';
import { ChunkTable, HASH_BYTES, hashChunk } from './chunk-table.js';
import { readExtents } from './extent-reads.js';
import { IdSet } from '../../../base/data/id-set.js';
import { asReceiver, changeReceipt, type ReceiverDependencies, requireReceivingMirror } from './receipts.js';
import { ignoreInCleanup, ignoreOptionalStep } from '../../../base/expected-errors.js';

/** The records are appended at this size, even if little data has come with them. */
const RECORDS_BYTES = 512 * KiB;
/** The records that are read and decoded at a time, unless one is longer. */
const READ_BYTES = 128 * KiB;
const LENGTH_BYTES = 4;
/** In a `share`, this id stands for the spool of the data. */
export const SPOOL_NODE: NodeId = 0;
/**
 * A set of a sender's ids is kept modulo this number, which bounds it to 8 MiB of bits. A binding too many does no
 * harm.
 */
const SOURCE_IDS = 2 ** 26;
/** The chunks of one record. */
const RUN_CHUNKS_MAX = 1024;

type Run = ShareChange | { readonly kind: 'data'; readonly offset: number; readonly bytes: number };

function continues(run: Run, next: Run): boolean {
  if (run.offset + run.bytes !== next.offset) return false;
  if (run.kind === 'data' || next.kind === 'data') return run.kind === next.kind;
  if (
    run.node !== next.node ||
    run.from + run.bytes !== next.from ||
    (run.inBase === undefined) !== (next.inBase === undefined)
  ) {
    return false;
  }
  // The node may be the file itself, whose shared range must end before the record begins.
  return run.node === SPOOL_NODE || run.from >= run.offset || next.from + next.bytes <= run.offset;
}

/** Returns a new, empty spool file, which counts in the quota of `top` and has its class. */
export function newSpoolFile(change: MetadataTransaction, top: InodeRow): Ino {
  const ino = change.newIno();
  const empty = { links: 0, size: 0, parent: 0, cookie: 0, nextCookie: 0, etag: '', version: 0, lockedUntilMs: 0 };
  const quota = change.quotas.effective(top.quota);
  const writer = change.ownerQuotas.writerOf(UNCHARGED);
  change.putInode(
    changedInode(
      { ...top, ino },
      { ...empty, mode: S_IFREG | 0o600, flags: top.flags & INODE_CLASS_MASK, quota, writer },
    ),
  );
  change.put(orphanKey(ino), encodeNumber(SPOOL_SESSION));
  change.count(1, 0);
  return ino;
}

export class SpoolWriter {
  /** The end of what was added. */
  position: ChangePosition;
  #records = new ByteWriter(4 * KiB);
  #data: Buffer | undefined;
  #dataBytes = 0;
  /** The offset in the spool at which `#data` begins. */
  #dataStart = 0;
  /** The bytes at the end of `#data` whose chunk is incomplete. They end at `position`, and are in no run yet. */
  #openBytes = 0;
  /** The last content, whose record is written once nothing more can be joined to it. It then becomes one extent. */
  #run: { record: Run; readonly beginsBlob: boolean; readonly hashes: number[] } | undefined;
  readonly #chunks = new ChunkTable();
  readonly #chunkBytes: number;
  /** The data that was read back last. */
  #compared: { readonly start: number; readonly data: Buffer } = { start: 0, data: Buffer.alloc(0) };
  /** The bytes that the files will have beyond those of the spool. A quota counts them too. */
  #sharedBytes = 0;
  #isLoaded = false;
  /** The append in progress. It never rejects. */
  #appending: Promise<void> = Promise.resolve();
  #failure: OperatingError | undefined;

  constructor(
    private readonly dependencies: ReceiverDependencies,
    private readonly directory: Ino,
  ) {
    this.position = requireReceivingMirror(dependencies.metadataStore, directory).receipt.position;
    this.#chunkBytes = Math.ceil(dependencies.windows.bytes / DEDUP_CHUNKS_PER_BLOB);
  }

  async add(change: Change): Promise<void> {
    if (!this.#isLoaded) await this.#load();
    if (change.kind === 'data') return this.#addData(change.offset, change.data);
    if (this.#openBytes > 0) await this.#endChunk();
    // A large file begins a blob, so that its deletion frees whole blobs.
    if (change.kind === 'node' && change.attributes.size >= this.dependencies.windows.bytes && this.#dataBytes > 0) {
      await this.#flush();
    }
    if (change.kind === 'share') {
      this.#addRun(change);
    } else {
      this.#endRun();
      this.#put(change);
    }
    this.position = positionAfter(this.position, change);
    if (this.#records.length >= RECORDS_BYTES) await this.#flush();
  }

  /** Reads what earlier attempts have spooled. */
  async #load(): Promise<void> {
    const { metadataStore } = this.dependencies;
    const { records, data } = requireReceivingMirror(metadataStore, this.directory).receipt;
    let start = 0;
    let blobStart = 0;
    await eachRecord(this.dependencies, await spoolRow(metadataStore, records), (encoded) => {
      const reader = new ByteReader(encoded);
      const record = getChange(reader, BLOB_BYTES_MAX);
      if (record.kind !== 'data' && record.kind !== 'share') return;
      if (reader.remaining > 0 && reader.u8() === 1) blobStart = start;
      for (let at = 0, bytes; reader.remaining > 0; at += bytes) {
        const hash = reader.bytes(HASH_BYTES).readUIntLE(0, HASH_BYTES);
        bytes = Math.min(record.bytes - at, this.#restOfChunk(record.offset + at));
        if (record.kind === 'data') this.#chunks.add(hash, blobStart, start + at, bytes);
        else this.#chunks.take(hash);
      }
      if (record.kind === 'data') start += record.bytes;
      else this.#sharedBytes += record.bytes;
    });
    this.#dataStart = (await spoolRow(metadataStore, data)).size;
    this.#isLoaded = true;
  }

  #restOfChunk(offset: number): number {
    return this.#chunkBytes - (offset % this.#chunkBytes);
  }

  /** A chunk lies in one blob, so that it can be taken back once it is complete. */
  async #addData(offset: number, data: Buffer): Promise<void> {
    if (this.#openBytes > 0 && offset !== this.position.offset) await this.#endChunk();
    for (let at = 0; at < data.length;) {
      const rest = this.#restOfChunk(offset + at);
      if (
        this.#openBytes === 0 &&
        (this.#dataBytes + rest > this.dependencies.windows.bytes || this.#records.length >= RECORDS_BYTES)
      ) {
        await this.#flush();
      }
      this.#data ??= this.dependencies.windows.take();
      const buffer = this.#data;
      const bytes = data.copy(buffer, this.#dataBytes, at, Math.min(data.length, at + rest));
      at += bytes;
      this.#dataBytes += bytes;
      this.#openBytes += bytes;
      this.position = { ...this.position, offset: offset + at };
      if (bytes === rest) await this.#endChunk();
      if (this.#dataBytes === buffer.length) await this.#flush();
    }
  }

  async #endChunk(): Promise<void> {
    const bytes = this.#openBytes;
    const start = this.#dataBytes - bytes;
    const offset = this.position.offset - bytes;
    const buffer = must(this.#data, 'an open chunk has a buffer');
    const chunk = buffer.subarray(start, start + bytes);
    const hash = hashChunk(chunk);
    const from = this.#chunks.take(hash);
    let original: Buffer | undefined;
    if (from !== undefined) {
      if (from < this.#dataStart) original = await this.#readBack(from, bytes);
      else original = buffer.subarray(from - this.#dataStart, start);
    }
    this.#openBytes = 0;
    if (from !== undefined && original?.subarray(0, bytes).equals(chunk) === true) {
      this.#dataBytes = start;
      return this.#addRun({ kind: 'share', offset, bytes, node: SPOOL_NODE, from }, hash);
    }
    this.#chunks.add(hash, this.#dataStart, this.#dataStart + start, bytes);
    this.#addRun({ kind: 'data', offset, bytes }, hash, start === 0);
  }

  /**
   * Returns the spooled data from an offset on, or undefined if it cannot be read. Small files that repeat in order
   * share one read.
   */
  async #readBack(from: number, bytes: number): Promise<Buffer | undefined> {
    const { metadataStore } = this.dependencies;
    const { start, data } = this.#compared;
    if (from >= start && from + bytes <= start + data.length) return data.subarray(from - start);
    const ino = requireReceivingMirror(metadataStore, this.directory).receipt.data;
    if ((await spoolRow(metadataStore, ino)).size < from + bytes) await this.#awaitAppend();
    const ahead = from >= start && from <= start + 2 * data.length ? Math.min(this.#chunkBytes, 4 * data.length) : 0;
    const read = await readSpool(
      this.dependencies,
      await spoolRow(metadataStore, ino),
      from,
      Math.max(bytes, ahead),
    ).catch(ignoreOptionalStep);
    if (read !== undefined) this.#compared = { start: from, data: read };
    return read;
  }

  #addRun(next: Run, hash?: number, beginsBlob = false): void {
    if (next.kind === 'share') this.#sharedBytes += next.bytes;
    if (this.#run !== undefined && this.#run.hashes.length < RUN_CHUNKS_MAX && continues(this.#run.record, next)) {
      this.#run.record = { ...this.#run.record, bytes: this.#run.record.bytes + next.bytes };
    } else {
      this.#endRun();
      this.#run = { record: next, beginsBlob, hashes: [] };
    }
    if (hash !== undefined) this.#run.hashes.push(hash);
  }

  #endRun(): void {
    if (this.#run === undefined) return;
    const { record, beginsBlob, hashes } = this.#run;
    const trailer = Buffer.allocUnsafe(1 + hashes.length * HASH_BYTES);
    trailer[0] = Number(beginsBlob);
    hashes.forEach((hash, at) => trailer.writeUIntLE(hash, 1 + at * HASH_BYTES, HASH_BYTES));
    this.#put(record, trailer);
    this.#run = undefined;
  }

  #put(record: ChangeRecord, trailer?: Buffer): void {
    const start = this.#records.length;
    putChange(this.#records.u32(0), record);
    if (trailer !== undefined) this.#records.bytes(trailer);
    this.#records.view().writeUInt32LE(this.#records.length - start - LENGTH_BYTES, start);
  }

  /** Commits all that was added. */
  async end(): Promise<void> {
    if (this.#openBytes > 0) await this.#endChunk();
    await this.#flush();
    await this.#awaitAppend();
  }

  /** Keeps what was added if it can, and frees the memory. */
  async close(): Promise<void> {
    await this.end().catch(ignoreInCleanup);
    if (this.#data !== undefined) this.dependencies.windows.give(this.#data);
    this.#data = undefined;
  }

  async #awaitAppend(): Promise<void> {
    await this.#appending;
    if (this.#failure !== undefined) throw this.#failure;
  }

  /** Starts to append what is in memory. The caller fills the next buffer meanwhile. */
  async #flush(): Promise<void> {
    await this.#awaitAppend();
    this.#endRun();
    if (this.#records.length === 0) return;
    const records = this.#records.view();
    const buffer = this.#data;
    const bytes = this.#dataBytes;
    this.#records = new ByteWriter(4 * KiB);
    this.#data = undefined;
    this.#dataBytes = 0;
    this.#dataStart += bytes;
    this.#appending = this.#append(records, buffer?.subarray(0, bytes) ?? Buffer.alloc(0), this.position)
      .catch((error: unknown) => {
        this.#failure = asOperatingError(error);
      })
      .finally(() => buffer && this.dependencies.windows.give(buffer));
  }

  async #append(records: Buffer, data: Buffer, position: ChangePosition): Promise<void> {
    const { metadataStore, storage, writer, writeBack, checkRunning } = this.dependencies;
    const { receipt } = requireReceivingMirror(metadataStore, this.directory);
    const sharedBytes = this.#sharedBytes;
    checkRunning();
    const file = await spoolRow(metadataStore, receipt.data);
    const refusal = sharedBytes > 0 ? metadataStore.quotas.refusal(file.quota, sharedBytes + data.length) : undefined;
    if (refusal !== undefined) throw refusal;
    await writeBack.room(records.length + data.length, inodeStorageClass(file));
    const pieces = [
      ...split(receipt.records, records, storage.blobBytesMax),
      ...split(receipt.data, data, storage.blobBytesMax),
    ];
    const store = async ({ bytes }: { bytes: Buffer }): Promise<StoredBlob | undefined> =>
      bytes.length < writer.inlineBytesMax
        ? undefined
        : writer.store(
            bytes,
            inodeStorageClass(file),
            bytes.buffer === data.buffer && bytes.length >= DIRECT_WRITE_BYTES_MIN,
          );
    const results = await allSettled(pieces.map(store));
    const stored = results.map((result) => (result.status === 'fulfilled' ? result.value : undefined));
    try {
      for (const result of results) {
        if (result.status === 'rejected') throw result.reason;
      }
      await metadataStore.change(async (change) => {
        asReceiver(change);
        for (const [at, { ino, bytes }] of pieces.entries()) {
          appendExtent(change, await spoolRow(change, ino), bytes, stored[at]);
        }
        changeReceipt(change, metadataStore, this.directory, { position });
      });
    } catch (error) {
      for (const blob of stored) {
        if (blob !== undefined) await writer.abandon(blob);
      }
      throw error;
    }
  }
}

function split(ino: Ino, bytes: Buffer, size: number): { ino: Ino; bytes: Buffer }[] {
  return Array.from({ length: Math.ceil(bytes.length / size) }, (_, at) => ({
    ino,
    bytes: bytes.subarray(at * size, (at + 1) * size),
  }));
}

function appendExtent(change: MetadataTransaction, row: InodeRow, data: Buffer, stored: StoredBlob | undefined): void {
  const range = { offset: row.size, bytes: data.length };
  if (stored !== undefined) change.registerBlob(stored.location.blob);
  const extent: Extent = stored
    ? { kind: 'blob', ...range, blob: stored.location.blob, blobOffset: 0 }
    : { kind: 'inline', ...range, data };
  putExtent(change, row, extent);
  change.count(0, data.length);
  change.putInode(changedInode(row, { size: row.size + data.length, allocatedBytes: row.size + data.length }));
}

/**
 * Resolves with the inode of a spool.
 * @throws OperatingError EIO if it is missing
 */
export async function spoolRow(from: Pick<MetadataTransaction, 'inode'>, ino: Ino): Promise<InodeRow> {
  return (await from.inode(ino)) ?? refuse('EIO', 'the received data is missing from the index');
}

/** A record, and the bytes that it takes in the spool. */
export interface SpooledRecord {
  readonly record: ChangeRecord;
  readonly bytes: number;
}

/** Returns at least one record from an offset on. @throws OperatingError, DecodeError */
export async function readSpoolRecords(
  dependencies: ReceiverDependencies,
  file: InodeRow,
  offset: number,
): Promise<SpooledRecord[]> {
  return (await readEncoded(dependencies, file, offset)).map((encoded) => ({
    record: getChange(new ByteReader(encoded), BLOB_BYTES_MAX),
    bytes: LENGTH_BYTES + encoded.length,
  }));
}

/**
 * Returns the new nodes that a `share` refers to. Only these need a binding, which would cost each file two more
 * changes of a row.
 */
export async function sharedNodes(dependencies: ReceiverDependencies, file: InodeRow): Promise<Pick<IdSet, 'has'>> {
  const nodes = new IdSet();
  await eachRecord(dependencies, file, (encoded) => {
    const record = isShareRecord(encoded) ? getChange(new ByteReader(encoded)) : undefined;
    if (record?.kind === 'share' && record.inBase === undefined) nodes.add(record.node % SOURCE_IDS);
  });
  return { has: (id) => nodes.has(id % SOURCE_IDS) };
}

async function eachRecord(
  dependencies: ReceiverDependencies,
  file: InodeRow,
  visit: (encoded: Buffer) => void,
): Promise<void> {
  let at = 0;
  while (at < file.size) {
    dependencies.checkRunning();
    for (const encoded of await readEncoded(dependencies, file, at)) {
      visit(encoded);
      at += LENGTH_BYTES + encoded.length;
    }
    await dependencies.clock.yield();
  }
}

async function readEncoded(dependencies: ReceiverDependencies, file: InodeRow, offset: number): Promise<Buffer[]> {
  let chunk = await readSpool(dependencies, file, offset, READ_BYTES);
  const firstBytes = LENGTH_BYTES + new ByteReader(chunk).u32();
  if (firstBytes > chunk.length) chunk = await readSpool(dependencies, file, offset, firstBytes);
  const records: Buffer[] = [];
  const reader = new ByteReader(chunk);
  while (reader.remaining >= LENGTH_BYTES) {
    const length = reader.u32();
    if (length > reader.remaining && records.length > 0) break;
    records.push(reader.bytes(length));
  }
  return records;
}

function readSpool(dependencies: ReceiverDependencies, file: InodeRow, start: number, bytes: number): Promise<Buffer> {
  const live = new SavedState(dependencies.metadataStore.index, PRESENT, dependencies.clock);
  return readExtents(dependencies, live, file, { start, end: Math.min(file.size, start + bytes) });
}
