/**
 * Writes, lists, reads and expires index backups. A backup is an export of the index (src/metadata/index/README.md),
 * stored as a dated file in `snapshots/` on m+1 data disks, so that a copy survives the loss of any m disks. It
 * contains the small data that is stored in rows, but no blobs. Data that users have deleted since is gone, and a
 * recovery names its files; data that was only moved stays (I14). A backup gets its final name only when it is complete
 * and synced.
 */
import { asOperatingError, isErrno, OperatingError } from '../../../base/errors.js';
import { DAY_SECONDS, MiB } from '../../../base/limits.js';
import type { Disk, DiskFile } from '../../../data/disk/device/disk.js';
import { ignoreInCleanup, ignoreUntilRetry } from '../../../base/expected-errors.js';

/** The size of one read of an index backup. */
const BACKUP_READ_BYTES = 1 * MiB;
export const BACKUP_DIRECTORY = 'snapshots';
const NAME = /^INDEX-(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)Z-(\d{1,16})\.ostraka$/;
const UNFINISHED = '.new';
/** A disk needs this much free space, or an eighth of its size if that is less, to take a backup. */
const FREE_BYTES_MIN = 64 * MiB;
/**
 * The same for a backup that lets a full pool free space, where a 64th of the disk is enough. The repacker leaves more
 * than that.
 */
const URGENT_FREE_BYTES_MIN = 1 * MiB;

/** An index backup on a disk. */
export interface BackupFile {
  readonly name: string;
  /** When the backup was taken, in seconds since 1970. */
  readonly seconds: number;
  /** The log position of the export. */
  readonly position: number;
}

/** Returns a name such as INDEX-20260102T030405Z-1234.ostraka. */
export function backupName(seconds: number, position: number): string {
  const text = new Date(seconds * 1000).toISOString().replace(/[-:]|\.\d+/g, '');
  return `INDEX-${text}-${position}.ostraka`;
}

export function parseBackupName(name: string): BackupFile | undefined {
  const match = NAME.exec(name);
  if (match === null) return undefined;
  const [year = 0, month = 1, day = 1, hour = 0, minute = 0, second = 0, position = 0] = match.slice(1).map(Number);
  return { name, seconds: Date.UTC(year, month - 1, day, hour, minute, second) / 1000, position };
}

/** How far in the future a backup's date may be. Most corrections of a clock are smaller. */
const AHEAD_SECONDS_MAX = DAY_SECONDS;

/**
 * Returns when a backup was taken, in seconds since 1970. Returns 0 for a date in the future: the clock was wrong then,
 * and the backup would otherwise always count as the newest.
 * @param now the current time, in seconds since 1970
 */
export function backupDate({ seconds }: BackupFile, now: number): number {
  return seconds > now + AHEAD_SECONDS_MAX ? 0 : seconds;
}

/**
 * Sorts backups newest first. The date decides before the position, because positions restart with new voters. Backups
 * dated in the future are also sorted by date among themselves, since it may be the current time that is wrong.
 */
export function newestBackupFirst(now: number): (a: BackupFile, b: BackupFile) => number {
  return (a, b) => backupDate(b, now) - backupDate(a, now) || b.seconds - a.seconds || b.position - a.position;
}

/**
 * Lists the backups on a disk, newest first.
 * @param now seconds since 1970
 */
export async function listBackups(disk: Disk, now: number): Promise<BackupFile[]> {
  try {
    const found = (await disk.list(BACKUP_DIRECTORY))
      .map((name) => parseBackupName(name))
      .filter((backup) => backup !== undefined);
    return found.sort(newestBackupFirst(now));
  } catch (error) {
    if (asOperatingError(error).code === 'ENOENT') return [];
    throw error;
  }
}

export async function backupBytes(disk: Disk, name: string): Promise<number> {
  const file = await disk.open(`${BACKUP_DIRECTORY}/${name}`);
  return file.size().finally(() => file.close());
}

/** Yields the bytes of a backup in pieces. */
export async function* readBackup(disk: Disk, name: string): AsyncGenerator<Buffer, void, undefined> {
  const file = await disk.open(`${BACKUP_DIRECTORY}/${name}`);
  try {
    for (let at = 0; ;) {
      const piece = await file.read(at, BACKUP_READ_BYTES);
      if (piece.length === 0) return;
      yield piece;
      at += piece.length;
    }
  } finally {
    await file.close();
  }
}

interface Writing {
  readonly disk: Disk;
  readonly file: DiskFile;
}

export interface WriteBackupOptions {
  /** The candidate disks, in order of preference. */
  readonly disks: readonly Disk[];
  readonly copies: number;
  readonly name: string;
  /** The backup may use the reserve of nearly full disks. */
  readonly urgent?: boolean;
  /** The export. It is consumed once for all copies. */
  readonly pieces: AsyncIterable<Uint8Array>;
  /** Called for each disk on which a copy could not be written. */
  readonly onFailure: (disk: Disk, error: OperatingError) => void;
}

/**
 * Writes the backups of one pool. An open pool has one instance, which tracks the temporary files in use, because a
 * repair may take a backup while another is being written.
 */
export class IndexBackupWriter {
  readonly #beingWritten = new Set<string>();
  #begun = 0;

  /**
   * Writes a backup to `copies` of the disks. Resolves with the disks on which it is durable.
   * @throws what `pieces` throws; OperatingError EIO if no copy could be written
   */
  async write(options: WriteBackupOptions): Promise<Disk[]> {
    this.#begun++;
    const temporary = `${BACKUP_DIRECTORY}/${options.name}.${this.#begun}${UNFINISHED}`;
    this.#beingWritten.add(temporary);
    try {
      return await writeCopies(options, temporary, this.#beingWritten);
    } finally {
      this.#beingWritten.delete(temporary);
    }
  }
}

async function writeCopies(
  { disks, copies, name, urgent = false, pieces, onFailure }: WriteBackupOptions,
  temporary: string,
  beingWritten: ReadonlySet<string>,
): Promise<Disk[]> {
  let writing: Writing[] = [];
  const attempt = async <T>(disk: Disk, action: () => Promise<T>): Promise<T | undefined> => {
    try {
      return await action();
    } catch (error) {
      onFailure(disk, asOperatingError(error, { disk: disk.directory }));
      return undefined;
    }
  };
  for (const disk of disks) {
    if (writing.length === copies) break;
    const file = await attempt(disk, () => begin(disk, temporary, beingWritten, urgent));
    if (file !== undefined) writing.push({ disk, file });
  }
  const abandon = async ({ disk, file }: Writing): Promise<void> => {
    await file.close().catch(ignoreInCleanup);
    // This copy has already failed. If the file cannot be removed now, the next backup removes it.
    await disk.unlink(temporary).catch(ignoreUntilRetry);
  };
  try {
    let at = 0;
    for await (const piece of pieces) {
      const offset = at;
      writing = await survivors(writing, abandon, (each) => attempt(each.disk, () => writePiece(each, offset, piece)));
      at += piece.length;
    }
  } catch (error) {
    for (const each of writing) await abandon(each);
    throw error;
  }
  writing = await survivors(writing, abandon, ({ disk, file }) =>
    attempt(disk, () => finish(disk, file, temporary, `${BACKUP_DIRECTORY}/${name}`)),
  );
  if (writing.length === 0) {
    throw new OperatingError('EIO', 'the index backup could not be written to any disk', {
      hint: 'The log shows the error for each disk.',
    });
  }
  return writing.map(({ disk }) => disk);
}

/** A full disk releases its reserve file, and the write is tried once more. */
async function writePiece({ disk, file }: Writing, offset: number, piece: Uint8Array): Promise<true> {
  try {
    await file.write(offset, [piece]);
  } catch (thrown) {
    if (!isErrno(thrown, 'ENOSPC') || disk.onFull === undefined) throw thrown;
    await disk.onFull();
    await file.write(offset, [piece]);
  }
  return true;
}

async function survivors(
  writing: readonly Writing[],
  abandon: (writing: Writing) => Promise<void>,
  action: (writing: Writing) => Promise<true | undefined>,
): Promise<Writing[]> {
  const results = await Promise.all(writing.map(action));
  const lost = writing.filter((_, index) => results[index] !== true);
  for (const each of lost) await abandon(each);
  return writing.filter((_, index) => results[index] === true);
}

/** Creates the temporary file, and removes those that earlier attempts left behind. */
async function begin(
  disk: Disk,
  temporary: string,
  beingWritten: ReadonlySet<string>,
  urgent: boolean,
): Promise<DiskFile> {
  const { freeBytes, totalBytes } = await disk.capacity();
  const freeBytesMin = urgent
    ? Math.min(URGENT_FREE_BYTES_MIN, totalBytes / 64)
    : Math.min(FREE_BYTES_MIN, totalBytes / 8);
  if (freeBytes < freeBytesMin) {
    throw new OperatingError('ENOSPC', 'not enough free space for an index backup', { disk: disk.directory });
  }
  await disk.makeDirectory(BACKUP_DIRECTORY);
  await disk.syncDirectory('');
  for (const name of await disk.list(BACKUP_DIRECTORY)) {
    const path = `${BACKUP_DIRECTORY}/${name}`;
    if (name.endsWith(UNFINISHED) && (path === temporary || !beingWritten.has(path))) await disk.unlink(path);
  }
  return disk.open(temporary, { create: true, write: true });
}

async function finish(disk: Disk, file: DiskFile, temporary: string, path: string): Promise<true> {
  await file.sync();
  await file.close();
  await disk.rename(temporary, path);
  await disk.syncDirectory(BACKUP_DIRECTORY);
  return true;
}

/**
 * Removes all but the newest `keep` backups from a disk. The caller must first make a newer backup durable.
 * @param now seconds since 1970
 * @param isSpared protects a backup whatever its date
 */
export async function expireBackups(
  disk: Disk,
  keep: number,
  now: number,
  isSpared?: (name: string) => Promise<boolean>,
): Promise<number> {
  const old: string[] = [];
  for (const { name } of (await listBackups(disk, now)).slice(keep)) {
    if ((await isSpared?.(name)) !== true) old.push(name);
  }
  await removeBackups(disk, old);
  return old.length;
}

export async function removeBackups(disk: Disk, names: readonly string[]): Promise<void> {
  for (const name of names) await disk.unlink(`${BACKUP_DIRECTORY}/${name}`);
  if (names.length > 0) await disk.syncDirectory(BACKUP_DIRECTORY);
}
