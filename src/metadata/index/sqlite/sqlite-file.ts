/**
 * One SQLite file of rows: its layout, settings and verification. Both kinds of replica are such files, and
 * ../README.md explains the settings. The main thread uses this class only to read the working replica; the replica
 * threads do everything else.
 *
 * Every row holds the position of the entry that wrote it and a CRC-32 over its key, position and value (I6). The file
 * also holds the number of rows and the sum of their checksums, updated in the same transaction as the rows. These
 * totals reveal a lost or stale page.
 *
 * The table has a rowid and a unique index. WITHOUT ROWID would keep entire rows in the tree's inner nodes, and is much
 * slower for large values.
 */
import { Buffer } from 'node:buffer';
import type Database from 'better-sqlite3';
import { must } from '../../../base/assert.js';
import type { PoolKeys } from '../../../base/crypto/pool-keys.js';
import { DecodeError, getU32 } from '../../../base/data/bytes.js';
import { KiB, MiB } from '../../../base/limits.js';
import { nativeRows } from '../../../base/native/native-rows.js';
import type { LogPoint } from '../../quorum/api/state-machine.js';
import type { Row } from '../api/index-store.js';
import { CHAIN_BYTES } from '../kv/log-point.js';
import { keyStatements, openDatabase } from './open-database.js';
import { DamagedFileError } from './sqlite-error.js';
import { emptyTally } from './verifications.js';
import type { VerificationTally } from './worker-jobs.js';
import { isSynced } from './working-files.js';

/** Rows that one query of a verification reads. The largest rows make this 32 MiB. */
const VERIFY_QUERY_ROWS = 512;
/**
 * The SQLite page size. It is small for two reasons: a new name can fall on any page of its table, which must then be
 * written, and packing a small file should free entire pages. Larger pages are faster in a fresh database, but make a
 * long-used one several times larger.
 */
export const INDEX_PAGE_BYTES = 4 * KiB;
/** A replica keeps this much free space for future rows, or 1/INDEX_FREE_SHARE of its size if that is more. */
export const INDEX_FREE_BYTES_MIN = 1 * MiB;
const INDEX_FREE_SHARE = 8;
/** Page cache of the working replica. */
const WORKING_CACHE_BYTES = 4 * MiB;
/**
 * The page cache of the one durable replica that is being written. A batch that exceeds it spills early, which costs an
 * extra sync.
 */
const REPLICA_CACHE_BYTES = 4 * MiB;
/** "OSTI": an index of Ostraka. */
const APPLICATION_ID = 0x4f535449;
const LAYOUT_VERSION = 1;
/** The sum of row checksums is kept modulo this, so that it stays exact in a double. */
const SUM_MODULUS = 2 ** 48;
/** Only our own threads lock the file, and only briefly. */
const BUSY_TIMEOUT_MS = 10_000;

/** What a file is opened for: to write a working or a durable replica, or only to read. */
export type FileUse = 'working' | 'durable' | 'reading';

/** The number of rows and the sum of their checksums. A full scan must find the same totals. */
export interface ReplicaChecksum {
  rows: number;
  sum: number;
}

/**
 * Computes the net effect of entries packed by `putEntry`, for later `writeStaged` calls on any file of this thread.
 * The entries must not change until then.
 * @returns the number of rows in the net effect
 * @throws DecodeError
 */
export function stageRows(entries: Uint8Array): number {
  const rows = nativeRows().stageBatch(entries);
  if (rows < 0) throw new DecodeError('the log entries are not valid write sets, or are out of order');
  return rows;
}

interface MetaRow {
  position: number;
  epoch: number;
  chain: Buffer;
  rows: number | null;
  sum: number | null;
}

type ScanStatement = Database.Statement<[start: Uint8Array, end: Uint8Array, limit: number], Buffer | null>;

/** A row's value. This function, `write_rows`, `verified_rows` and `packed_rows` are ours: native/io/rows/rows.h. */
const VALUE = 'verified_value(key, position, checksum, value)';
/**
 * Goes through the key index to each row. The table has a second copy of the key, which a deletion relies on: where the
 * two differ, `verified_rows` gets no key and fails. All rows pass the condition; one in 32, picked by its checksum, is
 * a sign of progress.
 */
const VERIFY = `SELECT verified_rows(key, position, checksum, value) AS found, min(key) AS first, max(key) AS last, sum(length(value)) AS bytes FROM
  (SELECT CASE WHEN row.key = entry.key THEN entry.key END AS key, row.position AS position, row.checksum AS checksum, row.value AS value
   FROM kv AS entry INDEXED BY sqlite_autoindex_kv_1 CROSS JOIN kv AS row ON row.rowid = entry.rowid
   WHERE entry.key > ? AND (row.checksum & 31 OR progress()) ORDER BY entry.key LIMIT ${VERIFY_QUERY_ROWS})`;

interface VerifiedRows {
  found: string;
  first: Buffer | null;
  last: Buffer | null;
  bytes: number | null;
}

/** Rows between two signs of progress. */
const STEP_ROWS = 512;

/** What `packed_rows` made. */
function unpackRows(packed: Buffer): Row[] {
  const rows: Row[] = [];
  for (let at = 0; at < packed.length;) {
    const keyEnd = at + 4 + getU32(packed, at);
    const valueEnd = keyEnd + 4 + getU32(packed, keyEnd);
    rows.push({ key: packed.subarray(at + 4, keyEnd), value: packed.subarray(keyEnd + 4, valueEnd) });
    at = valueEnd;
  }
  return rows;
}

function configure(db: Database.Database, use: FileUse): void {
  db.pragma('mmap_size = 0');
  // Keep statement journals, a few pages, in memory. If the temporary directory were full, a pool disk with room would
  // appear full too.
  db.pragma('temp_store = MEMORY');
  db.pragma('trusted_schema = OFF');
  db.pragma(`cache_size = -${(use === 'working' ? WORKING_CACHE_BYTES : REPLICA_CACHE_BYTES) / KiB}`);
  if (use === 'reading') return;
  // A row that is replaced may have held a secret. This erases it within its page, and writes no further page.
  db.pragma('secure_delete = FAST');
  if (use === 'working') {
    db.pragma('journal_mode = WAL');
    db.pragma(`synchronous = ${isSynced(db.name) ? 'FULL' : 'OFF'}`);
    db.pragma('wal_autocheckpoint = 0');
  } else {
    db.pragma('journal_mode = TRUNCATE');
    db.pragma('synchronous = FULL');
  }
}

/** Sets the page layout of a new file, or of one that is about to be rewritten. */
function layOut(db: Database.Database): void {
  db.pragma(`page_size = ${INDEX_PAGE_BYTES}`);
  db.pragma('auto_vacuum = INCREMENTAL');
}

function create(db: Database.Database): void {
  db.exec(`
    BEGIN;
    PRAGMA application_id = ${APPLICATION_ID};
    PRAGMA user_version = ${LAYOUT_VERSION};
    CREATE TABLE kv(key BLOB NOT NULL UNIQUE, position INTEGER NOT NULL, checksum INTEGER NOT NULL, value BLOB NOT NULL);
    CREATE TABLE meta(id INTEGER PRIMARY KEY CHECK (id = 1), position INTEGER NOT NULL, epoch INTEGER NOT NULL, chain BLOB NOT NULL,
      rows INTEGER, sum INTEGER);
    INSERT INTO meta VALUES (1, 0, 0, zeroblob(${CHAIN_BYTES}), 0, 0);
    COMMIT;`);
}

/** An open file. Its methods throw SQLite's errors and DamagedFileError. */
export class SqliteFile {
  readonly #db: Database.Database;
  readonly #get: Database.Statement<[Uint8Array], Buffer>;
  readonly #setMeta: Database.Statement<[number, number, Uint8Array, number, number]>;
  readonly #begin: Database.Statement<[]>;
  readonly #commit: Database.Statement<[]>;
  readonly #scans = new Map<string, ScanStatement>();
  readonly #keys: PoolKeys | undefined;
  #verify: Database.Statement<[Uint8Array], VerifiedRows> | undefined;
  #progress: (() => void) | undefined;

  /**
   * Opens the file, or creates it with `createNew`.
   * @param keys encrypt the pages of the file, of its journal or write-ahead log, and of its copies
   * @throws DamagedFileError when it is not a file of rows of this version; SQLite's errors.
   */
  constructor(
    readonly path: string,
    use: FileUse,
    createNew: boolean,
    keys?: PoolKeys,
  ) {
    this.#keys = keys;
    const db = openDatabase(
      path,
      { fileMustExist: !createNew, readonly: use === 'reading', timeout: BUSY_TIMEOUT_MS },
      keys,
    );
    this.#db = db;
    try {
      if (createNew) layOut(db);
      configure(db, use);
      if (createNew) create(db);
      if (db.pragma('application_id', { simple: true }) !== APPLICATION_ID) {
        throw new DamagedFileError(`${path} is not an Ostraka index`);
      }
      const version = db.pragma('user_version', { simple: true });
      if (version !== LAYOUT_VERSION) {
        throw new DamagedFileError(
          `${path} has layout ${String(version)}, but this program supports layout ${LAYOUT_VERSION}`,
        );
      }
      this.#get = db.prepare<[Uint8Array], Buffer>(`SELECT ${VALUE} FROM kv WHERE key = ?`).pluck();
      this.#setMeta = db.prepare('UPDATE meta SET position = ?, epoch = ?, chain = ?, rows = ?, sum = ?');
      this.#begin = db.prepare('BEGIN IMMEDIATE');
      this.#commit = db.prepare('COMMIT');
    } catch (error) {
      db.close();
      throw error;
    }
  }

  /**
   * The point and contents in the meta row. `contents` is undefined in a working replica that format version 1 left.
   */
  meta(): { point: LogPoint; contents: ReplicaChecksum | undefined } {
    const row = this.#db.prepare<[], MetaRow>('SELECT position, epoch, chain, rows, sum FROM meta WHERE id = 1').get();
    if (
      row === undefined ||
      !Buffer.isBuffer(row.chain) ||
      row.chain.length !== CHAIN_BYTES ||
      !isCount(row.position) ||
      !isCount(row.epoch)
    ) {
      throw new DamagedFileError(`${this.path} has no valid log position`);
    }
    const { position, epoch, chain, rows, sum } = row;
    return {
      point: { position, epoch, chain: new Uint8Array(chain) },
      contents: isCount(rows) && isCount(sum) ? { rows, sum } : undefined,
    };
  }

  setMeta({ position, epoch, chain }: LogPoint, contents: ReplicaChecksum): void {
    this.#setMeta.run(position, epoch, chain, contents.rows, contents.sum);
  }

  /** Returns a row's verified value. */
  get(key: Uint8Array): Buffer | undefined {
    return this.#get.get(key);
  }

  /**
   * Returns the verified rows of a range, in order. They share one buffer, because separate buffers would cost more
   * than the lookup.
   */
  scan(start: Uint8Array, end: Uint8Array, limit: number, reverse: boolean): Row[] {
    const packed = this.#scanStatement(reverse).get(start, end, limit);
    return packed instanceof Buffer ? unpackRows(packed) : [];
  }

  #scanStatement(reverse: boolean): ScanStatement {
    const order = reverse ? 'DESC' : 'ASC';
    let statement = this.#scans.get(order);
    if (statement === undefined) {
      statement = this.#db
        .prepare<[Uint8Array, Uint8Array, number], Buffer | null>(
          // A sum: SQLite prepares a statement again whenever a limit that is a bare parameter is bound, since its plan
          // may depend on it. An aggregate gets the rows of such a subquery in their order
          // (sqlite.org/optoverview.html, flattening, rule 16).
          `SELECT packed_rows(key, verified) FROM
             (SELECT key, ${VALUE} AS verified FROM kv WHERE key >= ? AND key < ? ORDER BY key ${order} LIMIT ? + 0)`,
        )
        .pluck();
      this.#scans.set(order, statement);
    }
    return statement;
  }

  /**
   * Writes the rows of the last `stageRows` call. The caller must have begun a transaction.
   * @param contents the file's totals, which this call updates
   * @param progress called every few hundred rows
   * @returns the tallies, corrected by what was written up to their keys
   */
  writeStaged(
    rows: number,
    contents: ReplicaChecksum,
    progress: () => void,
    tallies: readonly VerificationTally[] = [],
  ): VerificationTally[] {
    const write = this.#db.prepare<[number, number], string>('SELECT write_rows(?, ?)').pluck();
    const corrected = tallies.map((tally) => ({ tally: { ...tally }, end: this.#stagedThrough(tally.through) }));
    for (let from = 0; from < rows;) {
      const to = Math.min(rows, from + STEP_ROWS, ...corrected.flatMap(({ end }) => (end > from ? [end] : [])));
      const growth = write.get(from, to);
      count(contents, growth);
      for (const { tally, end } of corrected) {
        if (to <= end) count(tally, growth);
      }
      progress();
      from = to;
    }
    return corrected.map(({ tally }) => tally);
  }

  #stagedThrough(key: Uint8Array): number {
    return must(this.#db.prepare<[Uint8Array], number>('SELECT staged_through(?)').pluck().get(key), 'it answers');
  }

  begin(): void {
    this.#begin.run();
  }

  /** Begins a read transaction, so that reads see one state until `endReading` or `close`. */
  beginReading(): void {
    this.#db.exec('BEGIN');
    this.meta();
  }

  endReading(): void {
    if (this.#db.inTransaction) this.#db.exec('COMMIT');
  }

  commit(): void {
    this.#commit.run();
  }

  rollback(): void {
    if (this.#db.inTransaction) this.#db.exec('ROLLBACK');
  }

  /**
   * Verifies all rows at once, and returns their number and sum.
   * @param progress called every few dozen rows
   * @throws DamagedFileError, SQLite's errors.
   */
  verify(progress: () => void): ReplicaChecksum {
    let tally = emptyTally();
    for (let next = this.verifyNext(tally, progress); next !== undefined; next = this.verifyNext(tally, progress)) {
      ({ tally } = next);
    }
    return { rows: tally.rows, sum: tally.sum };
  }

  /**
   * Verifies the order and the checksums of the rows that follow a tally. If there are none, it compares the tally with
   * the meta row and returns undefined.
   * @throws DamagedFileError; SQLite's errors
   */
  verifyNext(before: VerificationTally, progress: () => void): { tally: VerificationTally; bytes: number } | undefined {
    this.#reportTo(progress);
    this.#verify ??= this.#db.prepare(VERIFY);
    const { found, first, last, bytes } = must(this.#verify.get(before.through), 'an aggregate answers');
    if (first === null || last === null) {
      const { contents } = this.meta();
      if (contents !== undefined && (contents.rows !== before.rows || contents.sum !== before.sum)) {
        throw new DamagedFileError(
          `${this.path}: rows are missing or stale (${before.rows} rows found, ${contents.rows} written)`,
        );
      }
      return undefined;
    }
    if (first.compare(before.through) <= 0) throw new DamagedFileError(`${this.path}: rows are out of order`);
    const tally = { ...before, through: Uint8Array.from(last) };
    count(tally, found);
    return { tally, bytes: bytes ?? 0 };
  }

  /** Makes the SQL function `progress()` call this callback. */
  #reportTo(progress: () => void): void {
    const signal = (): number => {
      this.#progress?.();
      return 1;
    };
    if (this.#progress === undefined) this.#db.function('progress', { directOnly: true }, signal);
    this.#progress = progress;
  }

  /**
   * Asks SQLite to check the structures that reading rows does not touch. If `all` is false, it checks only the schema
   * table and the free list (https://www.sqlite.org/pragma.html#pragma_integrity_check).
   * @throws DamagedFileError; SQLite's errors
   */
  verifyPages(all: boolean): void {
    const answer = this.#db.pragma(all ? 'quick_check(1)' : 'quick_check(sqlite_schema)', { simple: true });
    if (answer !== 'ok') {
      throw new DamagedFileError(`${this.path}: ${String(answer).split('\n').slice(0, 2).join(' ')}`);
    }
  }

  /** Empties this connection's page cache, so that the next reads come from the file. */
  forgetPages(): void {
    this.#db.pragma('shrink_memory');
  }

  #number(pragma: string): number {
    return Number(this.#db.pragma(pragma, { simple: true }));
  }

  /** Returns the size of the database without its journal. */
  bytes(): number {
    return this.#number('page_count') * this.#number('page_size');
  }

  /**
   * Returns free pages to the file system, except those kept for future rows. It does nothing to a file that cannot
   * shrink.
   * @param bytes the most to free; each freed page may move one page of rows
   */
  shrink(bytes: number): void {
    const pages = Math.min(this.excessPages(), Math.floor(bytes / this.#number('page_size')));
    if (pages > 0) this.#db.pragma(`incremental_vacuum(${pages})`);
  }

  /** How many pages `shrink` can free in all. */
  excessPages(): number {
    const pageBytes = this.#number('page_size');
    const free = this.#number('freelist_count') * pageBytes;
    if (free <= INDEX_FREE_BYTES_MIN || this.#number('auto_vacuum') !== INCREMENTAL) return 0;
    const keptBytes = Math.max(INDEX_FREE_BYTES_MIN, this.bytes() / INDEX_FREE_SHARE);
    return Math.max(0, Math.floor((free - keptBytes) / pageBytes));
  }

  /**
   * True if the file has the current layout. Earlier versions made files that cannot shrink or have another page size.
   */
  get isCurrent(): boolean {
    return this.#number('auto_vacuum') === INCREMENTAL && this.#number('page_size') === INDEX_PAGE_BYTES;
  }

  /**
   * Rewrites the file in the current layout, in one transaction. It needs free space of the file's size, and does not
   * work in WAL mode.
   */
  rewrite(): void {
    layOut(this.#db);
    // All rows are in a temporary database meanwhile, whose file would not be encrypted.
    if (this.#keys === undefined) this.#db.pragma('temp_store = FILE');
    try {
      this.#db.exec('VACUUM');
    } finally {
      this.#db.pragma('temp_store = MEMORY');
    }
  }

  /**
   * Copies the write-ahead log into the database, as far as open readers allow.
   * @returns the size of the write-ahead log, and whether all of it was copied, so that the next write resets it
   */
  checkpoint(): { walBytes: number; complete: boolean } {
    const [row] = this.#db.pragma('wal_checkpoint(PASSIVE)') as { busy: number; log: number; checkpointed: number }[];
    if (row === undefined || row.log < 0) return { walBytes: 0, complete: true };
    return { walBytes: row.log * this.#number('page_size'), complete: row.busy === 0 && row.log === row.checkpointed };
  }

  /**
   * Copies the write-ahead file into the database and cuts it to length zero, without waiting. Returns false if a
   * reader is in the way.
   */
  truncateWal(): boolean {
    this.#db.pragma('busy_timeout = 0');
    try {
      const [row] = this.#db.pragma('wal_checkpoint(TRUNCATE)') as { busy: number }[];
      return row?.busy === 0;
    } finally {
      this.#db.pragma(`busy_timeout = ${BUSY_TIMEOUT_MS}`);
    }
  }

  /** Copies the file to `path`, page by page, calling `progress` after each step. */
  async copyTo(path: string, progress: () => void): Promise<void> {
    const pages = COPY_BYTES / this.#number('page_size');
    if (this.#keys !== undefined) {
      // The library's `backup` cannot give a key to the file that it writes.
      this.#reportTo(progress);
      this.#db.prepare('SELECT copy_database(?, ?, ?)').get(path, keyStatements(this.#keys), pages);
      return;
    }
    await this.#db.backup(path, {
      progress: () => {
        progress();
        return pages;
      },
    });
  }

  close(): void {
    this.#db.close();
  }
}

/** https://www.sqlite.org/pragma.html#pragma_auto_vacuum */
const INCREMENTAL = 2;

/** What one step of a copy takes. */
const COPY_BYTES = 4 * MiB;

function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0;
}

/** Counts rows in, or (negative) out. @param answer "ROWS SUM", of one of our functions */
function count(contents: ReplicaChecksum, answer: string | undefined): void {
  const [rows, sum] = must(answer, 'it answers').split(' ');
  contents.rows += Number(rows);
  contents.sum = (contents.sum + Number(sum) + SUM_MODULUS) % SUM_MODULUS;
}
