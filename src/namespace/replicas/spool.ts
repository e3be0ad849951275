/**
 * Keeps received changes out of sight, in two files without a name: one for the records and one for the data. Each append also commits the
 * position, so a crash loses only what was still in memory. The files of the replica later share the blobs of the data, which is therefore
 * written only once.
 */
import { Buffer } from 'node:buffer';
import { ByteReader, ByteWriter } from '../../base/data/bytes.js';
import { allSettled, asOperatingError, ignoreFailure, OperatingError, refuse } from '../../base/errors.js';
import { BLOB_BYTES_MAX, KiB } from '../../base/limits.js';
import { classOf } from '../../index/schema/class-rows.js';
import type { Extent } from '../../index/schema/extent-row.js';
import { changedInode, INODE_CLASS_MASK, type InodeRow, UNCHARGED } from '../../index/schema/inode-row.js';
import { orphanKey } from '../../index/schema/tables.js';
import { encodeNumber } from '../../index/schema/work-rows.js';
import type { StoredBlob } from '../../storage/api/storage.js';
import { type ChangeRecord, getChange, putChange } from '../api/change-codec.js';
import { S_IFREG } from '../api/modes.js';
import type { Ino } from '../api/namespace.js';
import { type Change, type Position, positionAfter } from '../api/tree-changes.js';
import { putExtent } from '../content/content.js';
import { SavedState } from '../snapshots/saved-state.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';
import { SPOOL_SESSION } from '../transactions/replica-set.js';
import { DIRECT_WRITE_OFFSET_MIN } from '../write/write-back.js';
import { readExtents } from './extent-reads.js';
import { asReceiver, changeReceipt, type ReceiverParts, receivingAt } from './receipts.js';

/** The records are appended at this size, even if little data has come with them. */
const RECORDS_BYTES = 512 * KiB;
/** The records that are read and decoded at a time, unless one is longer. */
const READ_BYTES = 128 * KiB;
const LENGTH_BYTES = 4;

/** Returns a new, empty spool file, which counts in the quota of `top` and has its class. */
export function newSpoolFile(change: MetadataTransaction, top: InodeRow): Ino {
  const ino = change.newIno();
  const empty = { links: 0, size: 0, parent: 0, cookie: 0, nextCookie: 0, etag: '', version: 0, lockedUntilMs: 0 };
  const quota = change.quotas.effective(top.quota);
  const writer = change.ownerQuotas.writerOf(UNCHARGED);
  change.putInode(changedInode({ ...top, ino }, { ...empty, mode: S_IFREG | 0o600, flags: top.flags & INODE_CLASS_MASK, quota, writer }));
  change.put(orphanKey(ino), encodeNumber(SPOOL_SESSION));
  change.count(1, 0);
  return ino;
}

export class SpoolWriter {
  /** The end of what was added. */
  position: Position;
  #records = new ByteWriter(4 * KiB);
  #data: Buffer | undefined;
  #dataBytes = 0;
  /** The last data, whose record is written once nothing more can be joined to it. It then becomes one extent. */
  #run: { readonly offset: number; readonly bytes: number } | undefined;
  /** The append in progress. It never rejects. */
  #appending: Promise<void> = Promise.resolve();
  #failure: OperatingError | undefined;

  constructor(
    private readonly parts: ReceiverParts,
    private readonly directory: Ino,
  ) {
    this.position = receivingAt(parts.metadataStore, directory).receipt.position;
  }

  async add(change: Change): Promise<void> {
    if (change.kind === 'data') return this.#addData(change.offset, change.data);
    // A large file begins a blob, so that its deletion frees whole blobs.
    if (change.kind === 'node' && change.attributes.size >= this.parts.windows.bytes && this.#dataBytes > 0) await this.#flush();
    this.#endRun();
    this.#put(change);
    this.position = positionAfter(this.position, change);
    if (this.#records.length >= RECORDS_BYTES) await this.#flush();
  }

  async #addData(offset: number, data: Buffer): Promise<void> {
    for (let at = 0; at < data.length;) {
      const buffer = (this.#data ??= this.parts.windows.take());
      const bytes = data.copy(buffer, this.#dataBytes, at);
      if (this.#run !== undefined && this.#run.offset + this.#run.bytes !== offset + at) this.#endRun();
      this.#run = { offset: this.#run?.offset ?? offset + at, bytes: (this.#run?.bytes ?? 0) + bytes };
      at += bytes;
      this.#dataBytes += bytes;
      this.position = { ...this.position, offset: offset + at };
      if (this.#dataBytes === buffer.length || this.#records.length >= RECORDS_BYTES) await this.#flush();
    }
  }

  #endRun(): void {
    if (this.#run !== undefined) this.#put({ kind: 'data', ...this.#run });
    this.#run = undefined;
  }

  #put(record: ChangeRecord): void {
    const start = this.#records.length;
    putChange(this.#records.u32(0), record);
    this.#records.view().writeUInt32LE(this.#records.length - start - LENGTH_BYTES, start);
  }

  /** Commits all that was added. */
  async end(): Promise<void> {
    await this.#flush();
    await this.#appended();
  }

  /** Keeps what was added if it can, and frees the memory. */
  async close(): Promise<void> {
    await this.end().catch(ignoreFailure);
    if (this.#data !== undefined) this.parts.windows.give(this.#data);
    this.#data = undefined;
  }

  async #appended(): Promise<void> {
    await this.#appending;
    if (this.#failure !== undefined) throw this.#failure;
  }

  /** Starts to append what is in memory. The caller fills the next buffer meanwhile. */
  async #flush(): Promise<void> {
    await this.#appended();
    this.#endRun();
    if (this.#records.length === 0) return;
    const [records, buffer, bytes] = [this.#records.view(), this.#data, this.#dataBytes];
    [this.#records, this.#data, this.#dataBytes] = [new ByteWriter(4 * KiB), undefined, 0];
    this.#appending = this.#append(records, buffer?.subarray(0, bytes) ?? Buffer.alloc(0), this.position)
      .catch((error: unknown) => {
        this.#failure = asOperatingError(error);
      })
      .finally(() => buffer && this.parts.windows.give(buffer));
  }

  async #append(records: Buffer, data: Buffer, position: Position): Promise<void> {
    const { metadataStore, storage, writer, writeBack, checkRunning } = this.parts;
    const { receipt } = receivingAt(metadataStore, this.directory);
    checkRunning();
    const file = await spoolRow(metadataStore, receipt.data);
    await writeBack.room(records.length + data.length, classOf(file));
    const pieces = [...split(receipt.records, records, storage.blobBytesMax), ...split(receipt.data, data, storage.blobBytesMax)];
    const store = async ({ bytes }: { bytes: Buffer }): Promise<StoredBlob | undefined> =>
      bytes.length < storage.smallBytesMax
        ? undefined
        : writer.store(bytes, classOf(file), bytes.buffer === data.buffer && file.size >= DIRECT_WRITE_OFFSET_MIN);
    const results = await allSettled(pieces.map(store));
    const stored = results.map((result) => (result.status === 'fulfilled' ? result.value : undefined));
    try {
      for (const result of results) if (result.status === 'rejected') throw result.reason;
      await metadataStore.change(async (change) => {
        asReceiver(change);
        for (const [at, { ino, bytes }] of pieces.entries()) appendExtent(change, await spoolRow(change, ino), bytes, stored[at]);
        changeReceipt(change, metadataStore, this.directory, { position });
      });
    } catch (error) {
      for (const blob of stored) if (blob !== undefined) await writer.abandon(blob);
      throw error;
    }
  }
}

function split(ino: Ino, bytes: Buffer, size: number): { ino: Ino; bytes: Buffer }[] {
  return Array.from({ length: Math.ceil(bytes.length / size) }, (_, at) => ({ ino, bytes: bytes.subarray(at * size, (at + 1) * size) }));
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

export async function spoolRow(from: Pick<MetadataTransaction, 'inode'>, ino: Ino): Promise<InodeRow> {
  return (await from.inode(ino)) ?? refuse('EIO', 'the received data is missing from the index');
}

/** A record, and the bytes that it takes in the spool. */
export interface SpooledRecord {
  readonly record: ChangeRecord;
  readonly bytes: number;
}

/** Returns at least one record from an offset on. @throws OperatingError, DecodeError */
export async function readRecords(parts: ReceiverParts, file: InodeRow, offset: number): Promise<SpooledRecord[]> {
  let chunk = await readSpool(parts, file, offset, READ_BYTES);
  const firstBytes = LENGTH_BYTES + new ByteReader(chunk).u32();
  if (firstBytes > chunk.length) chunk = await readSpool(parts, file, offset, firstBytes);
  const records: SpooledRecord[] = [];
  for (const reader = new ByteReader(chunk); reader.remaining >= LENGTH_BYTES;) {
    const length = reader.u32();
    if (length > reader.remaining && records.length > 0) break;
    records.push({ record: getChange(new ByteReader(reader.bytes(length)), BLOB_BYTES_MAX), bytes: LENGTH_BYTES + length });
  }
  return records;
}

function readSpool(parts: ReceiverParts, file: InodeRow, start: number, bytes: number): Promise<Buffer> {
  const live = new SavedState(parts.metadataStore.index, Infinity, parts.clock);
  return readExtents(parts, live, file, { start, end: Math.min(file.size, start + bytes) });
}
