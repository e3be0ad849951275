/**
 * Writes one voter's log files and mark within one epoch. `VoterLink` creates a writer after it has read the voter, and
 * makes one call at a time. Synced entries are never overwritten while they are part of the log, because each write
 * starts at a new block. A failed sync is final: after any error the writer is discarded, and the next writer starts a
 * new file at the mark.
 *
 *   append:     [create a file, sync its name] ─▶ write, sync and list in one call ─▶ the caller checks the list for
 *               promises
 *   prepare:    zero-fill and sync the space for the next small appends, so that their syncs change no metadata
 *   writeMark:  write and sync one slot of the mark
 *   trim:       the mark names a later first file ─▶ one earlier file is kept for reuse, and the others are deleted
 *
 * Write, sync and list are one call on the disk's thread, because waking threads is most of the cost of a commit.
 */
import { Buffer } from 'node:buffer';
import { joined } from '../../../base/data/arena.js';
import { must } from '../../../base/assert.js';
import { asOperatingError } from '../../../base/errors.js';
import { MiB, KiB } from '../../../base/limits.js';
import type { Disk, DiskFile } from '../../../data/disk/device/disk.js';
import { buildEntryRows, type EntryTable } from '../format/entry-table.js';
import { copyLogPoint } from '../api/log-point.js';
import type { LogRecord } from '../format/record.js';
import type { LogPoint } from '../api/state-machine.js';
import {
  BLOCK_BYTES,
  compareFiles,
  encodeLogHeader,
  encodeMark,
  encodePromise,
  logName,
  markName,
  parseNames,
  promiseName,
  QUORUM_DIRECTORY,
  voterPath,
  type VoterFileId,
  type LogFileHeader,
  type VoterIdentity,
} from '../format/voter-format.js';
import { LOG_PREALLOCATE_BYTES } from '../limits.js';
import { closeQuietly } from './voter-reader.js';

/**
 * A voter starts a new log file at this size. It usually keeps two or three files, and each kept entry costs 48 bytes
 * of memory per voter.
 */
export const LOG_FILE_BYTES_MAX = 16 * MiB;
/**
 * A voter starts a new log file before the size above if the present file has reached this share of its disk's free
 * space. The log of a full disk then takes little of the reserve.
 */
const LOG_FILE_DISK_SHARE = 1 / 64;
/** The size limit of one write to a log file. A voter that is catching up gets several writes before each sync. */
const LOG_WRITE_BYTES_MAX = 1 * MiB;
/**
 * During small appends, log files are zero-filled ahead in steps of this size. The next few hundred syncs then write no
 * metadata.
 */
const LOG_BLANK_BYTES = 1 * MiB;
/** Zero-filling starts after this many consecutive small appends, so an idle pool never does it. */
const LOG_BLANK_APPENDS_MIN = 8;
/**
 * The largest append that counts as small. For larger ones, the zeros cost more than the metadata updates that they
 * save.
 */
const LOG_BLANK_APPEND_BYTES_MAX = 64 * KiB;
/** Voters zero-fill at this many different thresholds, so that they do not all pause at once. */
const LOG_BLANK_STAGGER = 5;

/** Creates and syncs a file in the voter's directory. Its name is durable only after `syncDirectory`. */
export async function createSynced(disk: Disk, name: string, content: Buffer): Promise<void> {
  const file = await disk.open(voterPath(name), { create: true, write: true });
  try {
    await file.write(0, [content]);
    await file.sync();
  } finally {
    await closeQuietly(file);
  }
}

/**
 * Durably promises an epoch on a voter. The file is created exclusively, so only one process can succeed.
 * @throws OperatingError EEXIST if the epoch was already promised.
 */
export async function writePromise(disk: Disk, identity: VoterIdentity, epoch: number): Promise<void> {
  await createSynced(disk, promiseName(epoch), encodePromise(identity, epoch));
  await disk.syncDirectory(QUORUM_DIRECTORY);
}

export interface WriterOptions {
  readonly disk: Disk;
  readonly identity: VoterIdentity;
  readonly epoch: number;
  /** The log to continue, cut to the part that agrees with the history. New entries follow `base`. */
  readonly table: EntryTable;
  /** The point after which entries are written or rewritten. It is at or before the table's last entry. */
  readonly base: LogPoint;
  /** The first file of the log. If undefined, the log begins with this writer's first file. */
  readonly first: VoterFileId | undefined;
  /** The number of this writer's mark file and first log file. It must exceed all existing numbers of this epoch. */
  readonly sequence: number;
}

/** Whole blocks that are written at one time. */
interface PackedWrite {
  readonly buffers: readonly Buffer[];
  readonly bytes: number;
}

/** The layout of consecutive records in a file. */
interface PackedRecords {
  readonly writes: readonly PackedWrite[];
  /** The offset of each record, relative to the start of the first write. */
  readonly places: readonly number[];
  /** The records' rows for `EntryTable.append`. */
  readonly rows: Buffer;
}

/** The temporary name of a promise during its repair. Readers ignore it. */
const NEW_PROMISE = 'promise.new';

const blank = Buffer.alloc(LOG_BLANK_BYTES);

/** A write that would have more buffers than this is copied into one. */
const WRITE_BUFFERS_MAX = 8;

const packs = new WeakMap<readonly LogRecord[], PackedRecords>();

/** Packs records into writes that are zero-padded to full blocks. Voters that are in step share the result. */
function packRecords(records: readonly LogRecord[]): PackedRecords {
  const known = packs.get(records);
  if (known !== undefined) return known;
  const places: number[] = [];
  const writes: PackedWrite[] = [];
  let batch: Buffer[] = [];
  let bytes = 0;
  let offset = 0;
  const flush = (): void => {
    const pad = (BLOCK_BYTES - (bytes % BLOCK_BYTES)) % BLOCK_BYTES;
    const runs = joined(batch);
    const buffers = runs.length > WRITE_BUFFERS_MAX ? [Buffer.concat(runs, bytes)] : runs;
    writes.push({ buffers: pad === 0 ? buffers : [...buffers, blank.subarray(0, pad)], bytes: bytes + pad });
    offset += bytes + pad;
    batch = [];
    bytes = 0;
  };
  for (const record of records) {
    if (bytes > 0 && bytes + record.bytes.length > LOG_WRITE_BYTES_MAX) flush();
    places.push(offset + bytes);
    batch.push(record.bytes);
    bytes += record.bytes.length;
  }
  flush();
  const packed = { writes, places, rows: buildEntryRows(records, places) };
  packs.set(records, packed);
  return packed;
}

/**
 * On a full disk, files of the usual size would use up the reserve, which the pool needs for overwrites and to reclaim
 * space (I18, I22).
 */
async function fileBytesMaxOn(disk: WriterOptions['disk']): Promise<number> {
  const { freeBytes } = await disk.capacity();
  return Math.min(LOG_FILE_BYTES_MAX, Math.max(LOG_PREALLOCATE_BYTES, freeBytes * LOG_FILE_DISK_SHARE));
}

export class VoterWriter {
  readonly #options: WriterOptions;
  #first: VoterFileId | undefined;
  /** The first file of this writer. */
  #ownFirst: VoterFileId | undefined;
  #sequence: number;
  #file: DiskFile | undefined;
  #header: LogFileHeader | undefined;
  #offset = 0;
  #allocated = 0;
  /** The size at which a new file is started. It is determined when a file first grows large. */
  #fileBytesMax: number | undefined;
  /** The file has been written and synced before up to this offset. */
  #blank = 0;
  /** The number of consecutive small appends. */
  #smallAppends = 0;
  #written: LogPoint;
  /**
   * A trimmed file that is kept for reuse. Its blocks were written before, so it needs no allocation, zero-filling or
   * metadata sync.
   */
  #spare: VoterFileId | undefined;
  #mark: DiskFile | undefined;
  #markVersion = 0;
  #marked = 0;
  /** Offsets of the mark's slots that have been written. */
  readonly #markSlots = new Set<number>();
  /** What the last verification found wrong with the files (log-damage.ts). */
  damage: string | undefined;

  constructor(options: WriterOptions) {
    this.#options = options;
    this.#first = options.first;
    this.#sequence = options.sequence;
    this.#written = options.base;
  }

  get table(): EntryTable {
    return this.#options.table;
  }

  /** The last entry that was written and synced, or the base if there is none yet. */
  get written(): LogPoint {
    return this.#written;
  }

  get markId(): VoterFileId {
    return { epoch: this.#options.epoch, sequence: this.#options.sequence };
  }

  get markSlots(): number[] {
    return [...this.#markSlots];
  }

  /** The space that the current log file takes. */
  get fileBytes(): number {
    return this.#allocated;
  }

  get hasSpare(): boolean {
    return this.#spare !== undefined;
  }

  /**
   * Writes and syncs the entries that follow `written`.
   * @param records at least one record
   * @returns the names in the voter's directory, listed after the sync, each followed by a slash
   * @throws OperatingError, after which the writer must not be used again.
   */
  async append(records: readonly LogRecord[]): Promise<string> {
    const { disk } = this.#options;
    const last = must(records.at(-1), 'there is something to append');
    if (this.#offset >= LOG_PREALLOCATE_BYTES) this.#fileBytesMax ??= await fileBytesMaxOn(disk);
    const startsFile = this.#file === undefined || this.#offset >= (this.#fileBytesMax ?? Infinity);
    if (startsFile) {
      this.#fileBytesMax = undefined;
      await this.#startFile();
    }
    const file = must(this.#file, 'a log file is open');
    if (startsFile) await disk.syncDirectory(QUORUM_DIRECTORY);
    const { writes, places, rows } = packRecords(records);
    const start = this.#offset;
    let names = '';
    for (const [index, { buffers, bytes }] of writes.entries()) {
      const at = this.#offset;
      this.#offset += bytes;
      if (this.#offset > this.#allocated) await this.#allocate(file, this.#offset);
      const ends = index === writes.length - 1;
      if (ends) names = await file.writeSynced(at, buffers, QUORUM_DIRECTORY);
      else await file.write(at, buffers);
    }
    this.#smallAppends = this.#offset - start <= LOG_BLANK_APPEND_BYTES_MAX ? this.#smallAppends + 1 : 0;
    if (startsFile) this.table.addFile(must(this.#header, 'a file was started'));
    // Entries above the mark are being rewritten.
    if (this.#written.position < this.table.lastPosition) {
      for (const [index, record] of records.entries()) {
        this.table.put(record, start + must(places[index], 'one place a record'));
      }
    } else {
      this.table.append(rows, start);
    }
    this.#written = last.point;
    return names;
  }

  /**
   * Zero-fills more space ahead if appends are small and little is left. A sync of blocks that were written before
   * changes no file-system metadata, so it needs one write and one flush instead of two of each. Voters use different
   * thresholds so that a majority stays available.
   * @throws OperatingError as `append` does.
   */
  async prepare(): Promise<void> {
    const file = this.#file;
    const ahead = this.#blank - this.#offset;
    const low =
      LOG_BLANK_BYTES * (0.25 + 0.5 * ((this.#options.identity.voter % LOG_BLANK_STAGGER) / LOG_BLANK_STAGGER));
    if (file === undefined || this.#smallAppends < LOG_BLANK_APPENDS_MIN || ahead > low) return;
    const from = Math.max(this.#blank, this.#offset);
    if (!(await this.#allocateSteps(file, from + LOG_BLANK_BYTES))) {
      // The zeros only save time, so a full disk does without them.
      this.#smallAppends = 0;
      return;
    }
    await file.writeSynced(from, [blank]);
    this.#blank = from + LOG_BLANK_BYTES;
  }

  async #startFile(): Promise<void> {
    const { disk, identity, epoch } = this.#options;
    const old = this.#file;
    const id = { epoch, sequence: this.#sequence++ };
    const spare = this.#spare;
    this.#spare = undefined;
    // A reused file's old entries cannot follow a later entry (I6), and readers ignore the file until its new header is
    // there.
    if (spare !== undefined) await disk.rename(voterPath(logName(spare)), voterPath(logName(id)));
    const file = await disk.open(voterPath(logName(id)), { create: spare === undefined, write: true });
    this.#file = file;
    // The header lives as long as the file, so it must not keep a record's buffer alive.
    this.#header = { id, base: copyLogPoint(this.#written) };
    this.#ownFirst ??= id;
    this.#first ??= id;
    this.#offset = BLOCK_BYTES;
    if (old !== undefined) await closeQuietly(old);
    this.#allocated = spare === undefined ? 0 : await file.size();
    this.#blank = this.#allocated;
    await this.#allocate(file, BLOCK_BYTES);
    await file.write(0, [encodeLogHeader(identity, this.#header)]);
  }

  /**
   * Allocates space, so that a full disk fails before anything is written. On ENOSPC it releases the disk's reserve. If
   * a step still does not fit, as on a small disk during a repack, it takes only what is needed.
   */
  async #allocate(file: DiskFile, end: number): Promise<void> {
    if (await this.#allocateSteps(file, end)) return;
    await this.#options.disk.onFull?.();
    if (await this.#allocateSteps(file, end)) return;
    await file.preallocate(this.#allocated, end - this.#allocated);
    this.#allocated = end;
  }

  /** Allocates whole steps up to `end`. Returns false if the disk has no room for them. */
  async #allocateSteps(file: DiskFile, end: number): Promise<boolean> {
    if (end <= this.#allocated) return true;
    const bytes = Math.ceil((end - this.#allocated) / LOG_PREALLOCATE_BYTES) * LOG_PREALLOCATE_BYTES;
    try {
      await file.preallocate(this.#allocated, bytes);
    } catch (thrown) {
      if (asOperatingError(thrown).code === 'ENOSPC') return false;
      throw thrown;
    }
    this.#allocated += bytes;
    return true;
  }

  /**
   * Durably creates this writer's mark at the position written so far, which makes this writer's log the voter's
   * current one. Then deletes obsolete files: earlier marks and promises, and files that are not part of the log.
   */
  async createMark(): Promise<void> {
    const { disk, epoch, sequence } = this.#options;
    // A log that does not begin at position 0 needs a file header that records its base.
    if (this.#first === undefined && this.#written.position > 0) await this.#startEmptyFile();
    const id = { epoch, sequence };
    this.#mark = await disk.open(voterPath(markName(id)), { create: true, write: true });
    await this.writeMark();
    await disk.syncDirectory(QUORUM_DIRECTORY);
    const names = parseNames(await disk.list(QUORUM_DIRECTORY));
    // A newer leader may depend on these files.
    if (names.promises.some((promised) => promised > epoch)) return;
    const kept = new Set(this.table.files.map((file) => logName(file.id)));
    for (const old of names.marks) {
      if (compareFiles(old, id) < 0) await disk.unlink(voterPath(markName(old)));
    }
    if (names.promises.includes(epoch)) {
      for (const old of names.promises) {
        if (old < epoch) await disk.unlink(voterPath(promiseName(old)));
      }
    }
    for (const old of names.logs) {
      if (old.epoch <= epoch && !kept.has(logName(old))) await disk.unlink(voterPath(logName(old)));
    }
    await disk.syncDirectory(QUORUM_DIRECTORY);
  }

  async #startEmptyFile(): Promise<void> {
    await this.#startFile();
    await must(this.#file, 'just started').sync();
    await this.#options.disk.syncDirectory(QUORUM_DIRECTORY);
    this.table.addFile(must(this.#header, 'just started'));
  }

  /**
   * Continues the log in a new, small file, so that `trim` can drop all earlier ones once the replicas have what is in
   * them.
   */
  async startNewFile(): Promise<void> {
    await this.removeSpare();
    this.#smallAppends = 0;
    await this.#startEmptyFile();
  }

  async removeSpare(): Promise<void> {
    const spare = this.#spare;
    this.#spare = undefined;
    if (spare !== undefined) await this.#options.disk.unlink(voterPath(logName(spare)));
  }

  /**
   * Repairs this epoch's promise and both slots of the mark. The promise is replaced by a rename, so its name is there
   * all the time (I9).
   */
  async rewritePromiseAndMark(): Promise<void> {
    const { disk, identity, epoch } = this.#options;
    if ((await disk.list(QUORUM_DIRECTORY)).includes(NEW_PROMISE)) await disk.unlink(voterPath(NEW_PROMISE));
    await createSynced(disk, NEW_PROMISE, encodePromise(identity, epoch));
    await disk.rename(voterPath(NEW_PROMISE), voterPath(promiseName(epoch)));
    await disk.syncDirectory(QUORUM_DIRECTORY);
    await this.writeMark();
    await this.writeMark();
  }

  /** Whether entries were written since the last mark update. */
  get markBehind(): boolean {
    return this.#marked < this.#written.position;
  }

  /** Durably moves the mark to `written`. */
  async writeMark(): Promise<void> {
    const { identity, epoch, sequence } = this.#options;
    const file = must(this.#mark, 'the mark is open');
    this.#markVersion++;
    const version = this.#markVersion;
    const mark = {
      id: { epoch, sequence },
      version,
      first: this.#first ?? { epoch: 0, sequence: 0 },
      point: this.#written,
    };
    const at = (version % 2) * BLOCK_BYTES;
    const bytes = [encodeMark(identity, mark)];
    await file.writeSynced(at, bytes);
    this.#marked = mark.point.position;
    this.#markSlots.add(at);
  }

  /**
   * Drops the log files that end at or before `position`. They stay on the disk if a newer leader exists, which may
   * need them (I9).
   */
  async trim(position: number): Promise<void> {
    if (this.#ownFirst === undefined) return;
    const dropped = this.table.dropFiles(position, this.#ownFirst);
    if (dropped.length === 0) return;
    this.#first = must(this.table.files[0], 'the last file stays').id;
    // Both slots, so that none names a file that is gone.
    await this.writeMark();
    await this.writeMark();
    // A new leader promises before it reads, so it finds either the mark that was just synced or all the files.
    const names = parseNames(await this.#options.disk.list(QUORUM_DIRECTORY));
    if (names.promises.some((promised) => promised > this.#options.epoch)) return;
    for (const id of dropped) {
      if (this.#spare === undefined) this.#spare = id;
      else await this.#options.disk.unlink(voterPath(logName(id)));
    }
  }

  /** Closes the files. All appended entries are already synced. The next writer deletes any spare file. */
  async close(): Promise<void> {
    if (this.#file !== undefined) await closeQuietly(this.#file);
    if (this.#mark !== undefined) await closeQuietly(this.#mark);
  }
}
