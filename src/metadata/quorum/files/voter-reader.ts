/**
 * Reads a voter's promises, mark and log, and changes nothing. It is used during recovery and when a voter returns.
 * The mark is a file that records the position up to which the log is known to be synced.
 *
 * Files are read in the order of (epoch, sequence). If a later file has a different entry at a known position, that
 * entry replaces the old one and all that follow it. A leader also rewrites the entries above the mark unchanged. Such
 * a duplicate leaves the following entries alone, so a torn rewrite loses nothing.
 *
 * A torn tail, or a file that does not continue the log, is ignored. If the resulting log does not contain the marked
 * point, the voter is broken and not merely behind.
 */
import { Buffer } from 'node:buffer';
import type { MessageCipher } from '../../../base/crypto/message-cipher.js';
import { asOperatingError, crashOnBug, OperatingError } from '../../../base/errors.js';
import { MiB } from '../../../base/limits.js';
import type { Disk, DiskFile } from '../../../data/disk/device/disk.js';
import { EntryTable } from '../format/entry-table.js';
import { originLogPoint } from '../api/log-point.js';
import { decodeLogRecord, followsLogPoint, recordLength, type LogRecord } from '../format/record.js';
import type { LogPoint } from '../api/state-machine.js';
import {
  BLOCK_BYTES,
  compareFiles,
  decodeLogHeader,
  decodeMark,
  decodePromise,
  highestNamedEpoch,
  logName,
  markName,
  parseNames,
  promiseName,
  QUORUM_DIRECTORY,
  voterPath,
  type VoterFileId,
  type LogFileHeader,
  type SyncMark,
  type VoterIdentity,
  type VoterNames,
} from '../format/voter-format.js';

/** How much of a log file is read at a time. More than the longest record, so that one always fits. */
const READ_BYTES = 2 * MiB;
const zeros = Buffer.alloc(BLOCK_BYTES);

/** The disk operations that reading needs. A plain directory provides them too, without taking the disk's lock. */
type VoterDirectory = Pick<Disk, 'list' | 'open'>;

/** The contents of a voter's directory. */
export interface VoterImage {
  readonly voter: number;
  readonly names: VoterNames;
  /** The highest promised epoch, judged by file names alone. */
  readonly promised: number;
  /**
   * Why the voter does not count toward a majority: its log is damaged below the mark, or required files are missing.
   */
  readonly broken: string | undefined;
  readonly mark: SyncMark | undefined;
  /** The readable part of the log. For a broken voter it ends at the damage. */
  readonly table: EntryTable;
}

/**
 * Lists a voter's directory. Resolves with undefined if the directory does not exist.
 * @throws OperatingError if the disk cannot be read.
 */
export async function surveyVoter(disk: VoterDirectory): Promise<VoterNames | undefined> {
  try {
    return parseNames(await disk.list(QUORUM_DIRECTORY));
  } catch (thrown) {
    const error = asOperatingError(thrown);
    if (error.code === 'ENOENT' || error.code === 'ENOTDIR') return undefined;
    throw error;
  }
}

/**
 * Reads a voter's directory. Damaged files make the image `broken`.
 * @throws OperatingError if the disk cannot be reached.
 */
export async function readVoter(disk: VoterDirectory, identity: VoterIdentity): Promise<VoterImage> {
  const names = (await surveyVoter(disk)) ?? { promises: [], marks: [], logs: [] };
  const promised = highestNamedEpoch({ promises: names.promises, marks: [], logs: [] });
  const reader = new ImageReader(disk, identity, names);
  await reader.read();
  return { voter: identity.voter, names, promised, broken: reader.broken, mark: reader.mark, table: reader.table };
}

/** Reads only a voter's mark. @throws OperatingError when the disk has gone. */
export async function readMark(disk: VoterDirectory, identity: VoterIdentity): Promise<SyncMark | undefined> {
  const names = await surveyVoter(disk);
  return names === undefined ? undefined : new ImageReader(disk, identity, names).readMark();
}

class ImageReader {
  table: EntryTable;
  mark: SyncMark | undefined;
  /** Set if the promise or the mark is missing or unreadable. */
  missing: string | undefined;
  #damage: string | undefined;

  constructor(
    readonly disk: VoterDirectory,
    readonly identity: VoterIdentity,
    readonly names: VoterNames,
  ) {
    this.table = new EntryTable(originLogPoint, identity.cipher);
  }

  get broken(): string | undefined {
    return this.missing ?? this.#damage;
  }

  async read(): Promise<void> {
    if (!(await this.#anyPromise())) this.missing ??= 'it has no promise: its quorum files are gone or damaged';
    this.mark = await this.readMark();
    if (this.mark === undefined) this.missing ??= 'it has no mark: its quorum files are gone or damaged';
    const first = this.mark?.first ?? { epoch: 0, sequence: 0 };
    const files = this.names.logs.filter((id) => compareFiles(id, first) >= 0);
    const firstThere = files[0];
    if (first.epoch > 0 && (firstThere === undefined || compareFiles(firstThere, first) !== 0)) {
      this.#damage ??= `its log file ${logName(first)} is gone`;
    }
    let isMarkChecked = false;
    // Epoch 0 means that no first file is recorded. The log then starts at the origin, as the empty table does.
    let started = first.epoch === 0;
    for (const id of files) {
      // Later epochs may replace entries that an earlier one had synced, so the mark is checked before they are read.
      if (!isMarkChecked && this.mark !== undefined && id.epoch > this.mark.id.epoch) {
        this.#checkMark(this.mark);
        isMarkChecked = true;
      }
      const fits = await this.#readFile(id, started);
      if (!fits && !started) this.#damage ??= `its log file ${logName(id)} is damaged`;
      started = started || fits;
    }
    if (!isMarkChecked && this.mark !== undefined) this.#checkMark(this.mark);
  }

  #checkMark(mark: SyncMark): void {
    if (!this.table.holds(mark.point)) {
      this.#damage ??= `its log is damaged: synced up to ${mark.point.position}, readable up to ${this.table.lastPosition}`;
    }
  }

  async #anyPromise(): Promise<boolean> {
    for (const epoch of [...this.names.promises].reverse()) {
      const bytes = await this.#readAll(promiseName(epoch), 512);
      if (bytes !== undefined && this.#decode(() => decodePromise(bytes, this.identity)) === epoch) return true;
    }
    return false;
  }

  /** The newest intact mark. A mark file that was being created during a crash has no intact slot. */
  async readMark(): Promise<SyncMark | undefined> {
    for (const id of [...this.names.marks].reverse()) {
      const bytes = (await this.#readAll(markName(id), 2 * BLOCK_BYTES)) ?? Buffer.alloc(0);
      let best: SyncMark | undefined;
      for (const at of [0, BLOCK_BYTES]) {
        const mark = this.#decode(() => decodeMark(bytes.subarray(at, at + BLOCK_BYTES), this.identity));
        if (mark !== undefined && compareFiles(mark.id, id) === 0 && mark.version > (best?.version ?? 0)) best = mark;
      }
      if (best !== undefined) return best;
    }
    return undefined;
  }

  /** Adds a file's entries to the table. Resolves with false if the file does not continue the log read so far. */
  async #readFile(id: VoterFileId, started: boolean): Promise<boolean> {
    const file = await this.#open(logName(id));
    if (file === undefined) return false;
    try {
      const scan = new LogFileScan(file, this.identity.cipher);
      const block = await scan.header();
      const header = this.#decode(() => decodeLogHeader(block, this.identity));
      if (header === undefined || compareFiles(header.id, id) !== 0) return false;
      if (!started) this.table = new EntryTable(header.base, this.identity.cipher);
      else if (!this.table.holds(header.base)) return false;
      await this.#readEntries(scan, header);
      return true;
    } catch (thrown) {
      this.#recordDamage(thrown);
      // The damage is recorded. The entries that were read before the error stay in the table.
      return true;
    } finally {
      await closeQuietly(file);
    }
  }

  async #readEntries(scan: LogFileScan, header: LogFileHeader): Promise<void> {
    this.table.addFile(header);
    let before: LogPoint = header.base;
    for (;;) {
      const found = await scan.next();
      if (found === undefined || !followsLogPoint(found.record, before)) return;
      this.table.put(found.record, found.offset);
      before = found.record.point;
    }
  }

  async #open(name: string): Promise<DiskFile | undefined> {
    try {
      return await this.disk.open(voterPath(name));
    } catch (thrown) {
      this.#recordDamage(thrown);
      return undefined;
    }
  }

  async #readAll(name: string, bytes: number): Promise<Buffer | undefined> {
    const file = await this.#open(name);
    if (file === undefined) return undefined;
    try {
      return await file.read(0, bytes);
    } catch (thrown) {
      this.#recordDamage(thrown);
      return undefined;
    } finally {
      await closeQuietly(file);
    }
  }

  /** A file that cannot be read is damage of the voter; a disk that cannot be reached is not. */
  #recordDamage(thrown: unknown): void {
    const error = asOperatingError(thrown);
    if (error.code !== 'EIO' && error.code !== 'ENOENT' && error.code !== 'EBADMSG') throw error;
    this.#damage ??= `its files cannot be read: ${error.message}`;
  }

  #decode<T>(decode: () => T): T | undefined {
    try {
      return decode();
    } catch (thrown) {
      crashOnBug(thrown);
      return undefined;
    }
  }
}

/** Iterates over the records of one log file. */
class LogFileScan {
  readonly #file: DiskFile;
  readonly #cipher: MessageCipher | undefined;
  #buffer: Buffer<ArrayBufferLike> = Buffer.alloc(0);
  /** Offset of the buffer in the file. */
  #start = 0;
  #at = BLOCK_BYTES;

  constructor(file: DiskFile, cipher: MessageCipher | undefined) {
    this.#file = file;
    this.#cipher = cipher;
  }

  async header(): Promise<Buffer> {
    return Buffer.from((await this.#view(0, BLOCK_BYTES)).subarray(0, BLOCK_BYTES));
  }

  /** The next intact record and its offset; undefined at the end, or where it is damaged or torn. */
  async next(): Promise<{ record: LogRecord; offset: number } | undefined> {
    const record = await this.#recordAt(this.#at);
    if (record !== undefined) return this.#step(record, this.#at);
    // The rest of a block that a write left unused is zeros.
    const boundary = Math.ceil(this.#at / BLOCK_BYTES) * BLOCK_BYTES;
    if (boundary === this.#at) return undefined;
    const rest = (await this.#view(this.#at, boundary - this.#at)).subarray(0, boundary - this.#at);
    if (!rest.equals(zeros.subarray(0, rest.length))) return undefined;
    const next = await this.#recordAt(boundary);
    return next === undefined ? undefined : this.#step(next, boundary);
  }

  #step(record: LogRecord, offset: number): { record: LogRecord; offset: number } {
    this.#at = offset + record.bytes.length;
    return { record, offset };
  }

  async #recordAt(offset: number): Promise<LogRecord | undefined> {
    const length = recordLength(await this.#view(offset, BLOCK_BYTES));
    return length === undefined ? undefined : decodeLogRecord(await this.#view(offset, length), this.#cipher);
  }

  /** The file's bytes from `offset`. There are at least `bytes` of them unless the file ends first. */
  async #view(offset: number, bytes: number): Promise<Buffer> {
    if (offset < this.#start || offset + bytes > this.#start + this.#buffer.length) {
      const atEnd = this.#buffer.length > 0 && this.#buffer.length < READ_BYTES && offset >= this.#start;
      if (!atEnd) {
        this.#buffer = await this.#file.read(offset, READ_BYTES);
        this.#start = offset;
      }
    }
    return this.#buffer.subarray(Math.min(offset - this.#start, this.#buffer.length));
  }
}

/** Records that are read and verified at a time: a few milliseconds of the event loop. */
const READ_RECORDS_MAX = 1024;

/**
 * Reads consecutive records, starting at `from`. It stops at `to`, at the end of the file or at about `bytesMax`, but
 * reads at least one.
 * @throws OperatingError EIO if a record no longer matches the table.
 */
export async function readLogRecords(
  disk: Disk,
  table: EntryTable,
  from: number,
  to: number,
  bytesMax: number,
): Promise<LogRecord[]> {
  const first = table.place(from);
  const places = [first];
  // Take further records for as long as they lie in order in the same file.
  let end = first.offset + first.bytes;
  for (let position = from + 1; position <= to && table.has(position); position++) {
    const place = table.place(position);
    if (compareFiles(place.file, first.file) !== 0 || place.offset < end) break;
    if (place.offset + place.bytes - first.offset > bytesMax) break;
    end = place.offset + place.bytes;
    places.push(place);
  }
  const path = voterPath(logName(first.file));
  const file = await disk.open(path);
  const records: LogRecord[] = [];
  try {
    while (records.length < places.length) {
      const some = places.slice(records.length, records.length + READ_RECORDS_MAX);
      const start = (some[0] ?? first).offset;
      const nextPlace = places[records.length + some.length];
      const readEnd = nextPlace?.offset ?? end;
      const bytes = await file.read(start, readEnd - start);
      for (const place of some) {
        const position = from + records.length;
        const record = decodeLogRecord(
          bytes.subarray(place.offset - start, place.offset - start + place.bytes),
          table.cipher,
        );
        if (record === undefined || !table.holds(record.point) || record.position !== position) {
          throw asOperatingError(new Error(`log entry ${position} is damaged`), { disk: disk.directory, path });
        }
        records.push(record);
      }
    }
  } finally {
    await closeQuietly(file);
  }
  return records;
}

/** Closes a file and ignores I/O errors, for callers that do not depend on the result. */
export async function closeQuietly(file: { close(): Promise<void> }): Promise<void> {
  try {
    await file.close();
  } catch (thrown) {
    crashOnBug(thrown);
    // The disk may have gone.
  }
}

/**
 * The voter promised a higher epoch to another attempt to open the pool, which may have failed. ../README.md
 * ("Opening") explains why the log can safely continue without this voter.
 */
export class PromisedAway extends OperatingError {
  constructor(epoch: number) {
    super(
      'EROFS',
      `it has promised epoch ${epoch} to another process, and will rejoin when the pool is restarted or mounted again`,
    );
  }
}
