/**
 * The jobs that back up and export the index of an open pool. A backup is written when one is due
 * (index-backup-schedule.ts), on request, before a repair or an import, and after data has moved
 * (index-backup-renewal.ts). Both jobs read a view of the index at one log position, so commits continue while they
 * run. The backup job's kind is `snapshot`.
 */
import { open, readdir, rm, stat } from 'node:fs/promises';
import { basename, dirname, isAbsolute, join } from 'node:path';
import { autoClose } from '../../base/auto-close.js';
import type { ServiceDependencies } from '../../engine/durability/jobs/dependencies.js';
import type { Clock } from '../../base/async/clock.js';
import type { MessageCipher } from '../../base/crypto/message-cipher.js';
import { asOperatingError, isErrno, OperatingError, orElse } from '../../base/errors.js';
import { formatCode } from '../../base/values/code.js';
import type { Disk } from '../../data/disk/device/disk.js';
import { takesWrites, type DiskSet } from '../../data/disk/disk-set.js';
import { JobEnded, type JobContext, type JobKind, type JobOptions } from '../../engine/durability/jobs/job.js';
import { aboutBackup, backupCopies, type BackupCopy } from '../../engine/durability/recover/index-backup-order.js';
import {
  backupDate,
  backupName,
  IndexBackupWriter,
  expireBackups,
  listBackups,
  readBackup,
  removeBackups,
} from '../../engine/durability/recover/index-backups.js';
import { undecidedEpoch } from '../../engine/durability/space/older-index.js';
import type { ExportAbout } from '../../metadata/index/export-format.js';
import { exportRows } from '../../metadata/index/export.js';
import type { IndexView } from '../../metadata/index/api/index-store.js';
import type { KeptBlobs } from '../../engine/namespace/content/kept-blobs.js';
import { renameDurably } from '../config/folders.js';
import type { EffectiveSettings } from '../config/settings.js';
import { type ComparisonOptions, equalsIndex } from './index-comparison.js';
import { ignoreAbsent, ignoreUntilRetry } from '../../base/expected-errors.js';

export interface BackupJobsOptions extends Pick<ServiceDependencies, 'index' | 'diskSet' | 'clock' | 'log'> {
  readonly kept: Pick<KeptBlobs, 'viewForBackup'>;
  /** Encrypts the backups and exports of an encrypted pool. */
  readonly cipher?: MessageCipher | undefined;
  readonly settings: () => Pick<EffectiveSettings, 'snapshotIntervalMs' | 'snapshotKeep'>;
}

/** The result of a backup job. */
export interface BackupResult {
  readonly name: string;
  readonly position: number;
  readonly rows: number;
  readonly bytes: number;
  /** The directories of the disks that hold a copy. */
  readonly disks: readonly string[];
}

export interface ExportResult {
  readonly path: string;
  readonly position: number;
  readonly rows: number;
  readonly bytes: number;
}

/** The means to stop a comparison of an index backup with the index. */
export type IndexComparison = Pick<ComparisonOptions, 'isStopped'>;

interface Listed {
  readonly disk?: Disk;
  readonly seconds: number;
}

async function newestOn(disks: readonly Disk[], now: number): Promise<Listed> {
  let newest: Listed = { seconds: -Infinity };
  for (const disk of disks) {
    for (const seconds of (await listBackups(disk, now)).map((file) => backupDate(file, now))) {
      if (seconds > newest.seconds) newest = { disk, seconds };
    }
  }
  return newest;
}

/** Repeats a backup whose view a busy index has ended. The second view reads a copy of the index. */
async function withSecondView(write: () => Promise<BackupResult>): Promise<BackupResult> {
  try {
    return await write();
  } catch (thrown) {
    if (!isErrno(thrown, 'EBUSY')) throw thrown;
    return write();
  }
}

/** Returns the header of an export of this view. */
export function aboutView(view: IndexView, { membership }: DiskSet, clock: Pick<Clock, 'now'>): ExportAbout {
  const { poolId, poolName } = membership;
  const created = new Date(clock.now().seconds * 1000).toISOString();
  return { poolId, poolName, code: formatCode(membership), position: view.position, epoch: view.epoch, created };
}

export class BackupJobs {
  /** The stamp (kept-blobs.ts) of the newest backup of this daemon that got all its copies, or 0. */
  completeStamp = 0;
  /** The data in the last backup that was waiting to be packed. */
  unpackedBytes = 0;
  /** When the index was last found to equal its newest backup, in seconds since 1970, and its log position then. */
  unchanged: { readonly seconds: number; readonly position: number } | undefined;
  readonly #options: BackupJobsOptions;
  readonly #writer = new IndexBackupWriter();
  /** The last backup of `renew`, and when the first one that it has replaced was written. */
  #renewed: { readonly name: string; readonly sinceMs: number } | undefined;
  /** Why the last backup failed, or lacks a copy. */
  #refusal: OperatingError | undefined;
  /** The error of a disk that has failed the last backup for another reason than space. */
  #diskFault: OperatingError | undefined;
  /**
   * The newest backup at the last listing. One that still equals the index counts as written in the present interval.
   * While it is recent and its disk is there, no idle disk is woken for another
   * listing.
   */
  #listed: Listed = { seconds: -Infinity };

  constructor(options: BackupJobsOptions) {
    this.#options = options;
  }

  get cipher(): MessageCipher | undefined {
    return this.#options.cipher;
  }

  get kinds(): readonly JobKind[] {
    return [
      { kind: 'snapshot', priority: undefined, readsOnly: true, run: (context) => this.take(context) },
      {
        kind: 'export',
        priority: undefined,
        readsOnly: true,
        check: (options, running) => {
          const path = exportPath(options);
          if (running !== undefined && exportPath(running) !== path) {
            throw new OperatingError('EBUSY', 'an export to another file is already running', {
              hint: 'Try again when it has ended.',
            });
          }
        },
        run: (context) => this.#export(context),
      },
    ];
  }

  /**
   * Lists the backups, unless the last listing has found a recent one.
   * @param comparison with it, no backup is due if it would equal the newest
   */
  async isDue(comparison?: IndexComparison): Promise<boolean> {
    const { index, clock } = this.#options;
    const now = clock.now().seconds;
    const position = index.headPosition;
    const disks = this.#candidates();
    const isListed = this.#listed.seconds <= now && disks.some((disk) => disk === this.#listed.disk);
    if (isListed && this.isRecent) return false;
    if (!isListed || this.unchanged?.position !== position) {
      const newest = await newestOn(disks, now);
      const compares = comparison !== undefined && !this.#isWithinInterval(newest);
      const isUnchanged = compares && (await this.#equalsNewest(comparison).catch(orElse(false)));
      this.#listed = newest;
      if (!isUnchanged) return !this.isRecent;
    }
    this.unchanged = { seconds: now, position };
    // Intervals that count from 1970 let a daily comparison follow the other daily work, while the disks are awake.
    const intervalSeconds = this.#options.settings().snapshotIntervalMs / 1000;
    this.#listed = { ...this.#listed, seconds: now - (now % intervalSeconds) };
    return false;
  }

  /**
   * Returns true if the newest index backup equals the index and has enough copies. It reads every copy, because a new
   * backup would have replaced a damaged one (I15).
   */
  async #equalsNewest({ isStopped }: IndexComparison): Promise<boolean> {
    const copies = await this.#newestCopies();
    const [newest] = copies;
    const nowSeconds = this.#options.clock.now().seconds;
    if (newest === undefined || newest.seconds > nowSeconds || this.#areTooFew(copies)) return false;
    for (const { disk, name } of copies) {
      const isEqual = await equalsIndex(disk, name, { ...this.#options, isStopped });
      if (!isEqual) return false;
    }
    return true;
  }

  /** Whether the last listing has found a backup that is still younger than the interval. */
  get isRecent(): boolean {
    return this.#isWithinInterval(this.#listed);
  }

  #isWithinInterval({ seconds }: Listed): boolean {
    const { clock, settings } = this.#options;
    return (clock.now().seconds - seconds) * 1000 < settings().snapshotIntervalMs;
  }

  /**
   * Returns the active, writable data disks. Non-voters come first, so that a backup survives the loss of all voters.
   */
  #candidates(): Disk[] {
    const there = this.#options.diskSet
      .members()
      .filter((each) => takesWrites(each) && each.member.role === 'data' && each.member.state === 'active');
    return there
      .sort((a, b) => Number(a.member.voter) - Number(b.member.voter))
      .map(({ disk }) => disk)
      .filter((disk) => disk !== undefined);
  }

  /** The number of copies that a backup can have now. */
  #copiesWanted(): number {
    return Math.min(this.#options.diskSet.membership.m + 1, this.#candidates().length);
  }

  /**
   * Whether the newest backup has fewer copies on the active disks, or on those without a vote, than a new one would
   * get.
   */
  async lacksCopies(): Promise<boolean> {
    const copies = await this.#newestCopies();
    return copies.length > 0 && this.#areTooFew(copies);
  }

  async #newestCopies(): Promise<BackupCopy[]> {
    const { diskSet, clock } = this.#options;
    const disks = diskSet
      .members()
      .map(({ disk }) => disk)
      .filter((disk) => disk !== undefined);
    const copies = await backupCopies(disks, clock.now().seconds, this.cipher);
    return copies.filter(({ name }) => name === copies[0]?.name);
  }

  #areTooFew(copies: readonly BackupCopy[]): boolean {
    const { diskSet } = this.#options;
    const active = this.#candidates();
    const others = active.filter((disk) => diskSet.members().some((each) => each.disk === disk && !each.member.voter));
    const lacks = (some: readonly Disk[]): boolean =>
      copies.filter(({ disk }) => some.includes(disk)).length < Math.min(some.length, this.#copiesWanted());
    return lacks(active) || lacks(others);
  }

  /**
   * Writes a backup now.
   * @throws OperatingError if no disk could store it
   */
  async take(context?: JobContext): Promise<BackupResult> {
    const write = (urgent: boolean): Promise<BackupResult> =>
      this.#writeOnWorkingDisks(() => new Counted(context, this.#options.clock), urgent);
    let result = await write(false).catch((thrown: unknown) => {
      if (this.#refusal?.code !== 'ENOSPC') throw thrown;
    });
    // A full pool keeps room for one more backup (index-backup-renewal.ts).
    if (result === undefined || (this.#refusal?.code === 'ENOSPC' && result.disks.length < this.#copiesWanted())) {
      result = await write(true);
    }
    await this.#expire(this.#options.settings().snapshotKeep, result.name);
    return result;
  }

  /**
   * Writes a complete backup outside the schedule. It replaces the previous one of its kind until the schedule's
   * interval has passed, so that these backups do not push out the daily ones.
   * @param checkRunning throws to end the work
   * @throws OperatingError
   */
  async renew(checkRunning: () => void): Promise<void> {
    const { clock, settings } = this.#options;
    const before = this.completeStamp;
    const write = (): Promise<BackupResult> =>
      this.#writeOnWorkingDisks(() => new Counted(undefined, clock, checkRunning), true);
    let result = await write().catch(ignoreUntilRetry);
    checkRunning();
    if (result === undefined || this.completeStamp === before) {
      if (this.#refusal?.code !== 'ENOSPC') throw this.#incomplete();
      // The oldest backups are worth less than a pool that can free its space.
      await this.#expire(result === undefined ? 1 : 2, result?.name);
      result = await write().catch(ignoreUntilRetry);
      if (result === undefined || this.completeStamp === before) throw this.#incomplete();
    }
    const { name } = result;
    const previous = this.#renewed;
    const replaces = previous !== undefined && clock.monotonicMs() - previous.sinceMs < settings().snapshotIntervalMs;
    this.#renewed = { name, sinceMs: replaces ? previous.sinceMs : clock.monotonicMs() };
    await this.#expire(settings().snapshotKeep, name, replaces && previous.name !== name ? previous.name : undefined);
  }

  /** A failing disk is the cause even if the others were full, because it would have had the room. */
  #incomplete(): OperatingError {
    return this.#diskFault ?? this.#refusal ?? new OperatingError('EIO', 'too few disks can store an index backup');
  }

  /**
   * Writes a backup, and repeats it at once on the other disks if a failing or full disk has cost it a copy. A full
   * disk may gain space only through this backup (I18). Each repetition leaves out at least one more disk.
   */
  async #writeOnWorkingDisks(newCounted: () => Counted, urgent: boolean): Promise<BackupResult> {
    const failed = new Set<Disk>();
    this.#refusal = undefined;
    this.#diskFault = undefined;
    for (;;) {
      const failedBefore = failed.size;
      const othersTakeMore = (copies: number): boolean => {
        const others = this.#candidates().filter((disk) => !failed.has(disk));
        return failed.size > failedBefore && copies < Math.min(others.length, this.#copiesWanted());
      };
      try {
        const result = await withSecondView(() => this.#write(newCounted(), urgent, failed));
        if (!othersTakeMore(result.disks.length)) return result;
      } catch (thrown) {
        if (!isErrno(thrown, 'EIO') || !othersTakeMore(0)) throw thrown;
      }
    }
  }

  /** @param failed the disks to leave out; it gains those that fail */
  async #write(counted: Counted, urgent: boolean, failed: Set<Disk>): Promise<BackupResult> {
    const { index, kept, diskSet, clock, log } = this.#options;
    const { view, stamp, unpackedBytes } = await kept.viewForBackup();
    try {
      const about = aboutView(view, diskSet, clock);
      const { seconds } = clock.now();
      const name = backupName(seconds, view.position);
      // A backup must not contain changes that a power cut could undo.
      await index.durable(view.position);
      const disks = await this.#writer.write({
        disks: this.#candidates().filter((disk) => !failed.has(disk)),
        copies: diskSet.membership.m + 1,
        name,
        urgent,
        pieces: counted.pieces(exportRows(view, about, (rows) => counted.pause(rows), this.cipher)),
        onFailure: (disk, error) => {
          this.#refusal = error;
          failed.add(disk);
          if (error.code !== 'ENOSPC') this.#diskFault = error;
          log('warn', `the index backup could not be written to a disk: ${error.message}`, { disk: disk.directory });
        },
      });
      if (disks.length <= diskSet.membership.m) {
        // A disk that has just died no longer counts among those that could have a copy.
        if (this.#diskFault !== undefined) await diskSet.probeNow();
        log('warn', `the index backup is on only ${disks.length} of ${diskSet.membership.m + 1} disks`);
      }
      if (disks.length >= this.#copiesWanted()) this.completeStamp = Math.max(this.completeStamp, stamp);
      this.unpackedBytes = unpackedBytes;
      if (disks[0] !== undefined) this.#listed = { disk: disks[0], seconds };
      log('info', 'wrote an index backup', { name, rows: counted.rows, bytes: counted.bytes });
      return {
        name,
        position: view.position,
        rows: counted.rows,
        bytes: counted.bytes,
        disks: disks.map(({ directory }) => directory),
      };
    } catch (error) {
      if (error instanceof OperatingError) this.#refusal ??= error;
      throw error;
    } finally {
      view.close();
    }
  }

  /** Replaces the copy of a backup on one disk by that of another disk. @throws OperatingError */
  async copy(name: string, from: Disk, to: Disk): Promise<void> {
    const onFailure = (_: Disk, error: OperatingError): void => {
      this.#options.log('warn', `index backup ${name} could not be copied: ${error.message}`, { disk: to.directory });
    };
    await this.#writer.write({ disks: [to], copies: 1, name, pieces: readBackup(from, name), onFailure });
  }

  /**
   * @param written stays even if the clock was set back
   * @param replaced goes in any case
   */
  async #expire(keep: number, written: string | undefined, replaced?: string): Promise<void> {
    const { index, clock } = this.#options;
    const undecided = await undecidedEpoch(index);
    for (const disk of this.#candidates()) {
      try {
        const now = clock.now().seconds;
        if ((await listBackups(disk, now)).some(({ name }) => name === replaced)) {
          await removeBackups(disk, [replaced ?? '']);
        }
        // A backup from before a recovery may be newer than the restored index (I14).
        const isSpared = async (name: string): Promise<boolean> =>
          name === written ||
          (undecided > 0 && ((await aboutBackup(disk, name, this.cipher))?.epoch ?? 0) <= undecided);
        await expireBackups(disk, keep, now, isSpared);
      } catch (error) {
        this.#options.log('warn', `old index backups could not be deleted: ${asOperatingError(error).message}`, {
          disk: disk.directory,
        });
      }
    }
  }

  async #export(context: JobContext): Promise<ExportResult> {
    const { index, diskSet, clock } = this.#options;
    const path = exportPath(context.options);
    await checkReplaceable(path);
    using view = autoClose(index.view(true));
    const about = aboutView(view, diskSet, clock);
    await index.durable(view.position);
    const counted = new Counted(context, clock);
    await writeFileDurably(path, counted.pieces(exportRows(view, about, (rows) => counted.pause(rows), this.cipher)));
    return { path, position: view.position, rows: counted.rows, bytes: counted.bytes };
  }
}

function exportPath({ path }: JobOptions): string {
  if (typeof path === 'string' && isAbsolute(path)) return path;
  throw new OperatingError('EINVAL', 'an export needs the absolute path of a file');
}

/**
 * An export replaces the file at its path, so the path must not name a device or a directory.
 * @throws OperatingError EINVAL
 */
async function checkReplaceable(path: string): Promise<void> {
  const found = await stat(path).catch(ignoreAbsent);
  if (found !== undefined && !found.isFile()) {
    throw new OperatingError('EINVAL', `${path} is not a regular file: give a file name, or "-" for standard output`, {
      path,
    });
  }
}

/** Counts the rows and bytes of an export, and yields to the event loop between pages. */
class Counted {
  rows = 0;
  bytes = 0;
  readonly #context: JobContext | undefined;
  readonly #clock: Pick<Clock, 'yield'>;

  constructor(
    context: JobContext | undefined,
    clock: Pick<Clock, 'yield'>,
    private readonly checkRunning?: () => void,
  ) {
    this.#context = context;
    this.#clock = clock;
  }

  async pause(rows: number): Promise<void> {
    this.rows = rows;
    this.checkRunning?.();
    if (this.#context !== undefined) {
      this.#context.progress.doneItems = rows;
      this.#context.progress.message = 'rows of the index';
      await this.#context.checkpoint();
    }
    await this.#clock.yield();
  }

  async *pieces(pieces: AsyncIterable<Buffer>): AsyncGenerator<Buffer, void, undefined> {
    for await (const piece of pieces) {
      this.bytes += piece.length;
      yield piece;
    }
  }
}

/** Removes the temporary files that killed processes left for this path. */
async function removeLeftovers(path: string): Promise<void> {
  const folder = dirname(path);
  const begun = `${basename(path)}.`;
  // A directory that cannot be listed may still be writable.
  for (const name of await readdir(folder).catch(orElse<string[]>([]))) {
    const pid = name.startsWith(begun) ? /^([1-9]\d{0,9})\.new$/.exec(name.slice(begun.length))?.[1] : undefined;
    if (pid !== undefined && !lives(Number(pid))) await rm(join(folder, name), { force: true });
  }
}

function lives(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch (error) {
    // The process may be another user's.
    return asOperatingError(error).code !== 'ESRCH';
  }
}

/** Writes a file atomically and durably. Only its owner can read it, because it contains file names and small files. */
export async function writeFileDurably(path: string, pieces: AsyncIterable<Uint8Array>): Promise<void> {
  await removeLeftovers(path);
  const temporary = `${path}.${process.pid}.new`;
  try {
    // The name is predictable. In a shared directory, another user may have put a symbolic link or a readable file
    // there.
    await rm(temporary, { force: true });
    const file = await open(temporary, 'wx', 0o600);
    try {
      for await (const piece of pieces) await file.writeFile(piece);
      await file.sync();
    } finally {
      await file.close();
    }
    await renameDurably(temporary, path);
  } catch (error) {
    await rm(temporary, { force: true });
    // A job that is cancelled has not failed.
    throw error instanceof JobEnded ? error : asOperatingError(error, { path });
  }
}
