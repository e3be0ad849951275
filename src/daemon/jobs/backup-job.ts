/**
 * Snapshots and exports of an open pool's index, as jobs. A snapshot is taken by itself when the newest one is old enough, when the operator asks for one, and
 * before what might go wrong. Both read a view of the index at one position; commits go on meanwhile.
 */
import { open, readdir, rm, stat } from 'node:fs/promises';
import { basename, dirname, isAbsolute, join } from 'node:path';
import type { Cancel, Clock } from '../../base/async/clock.js';
import { repeatEvery } from '../../base/async/repeater.js';
import { asOperatingError, ignoreFailure, OperatingError, orElse } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import type { Disk } from '../../disk/device/disk.js';
import { takesWrites, type DiskSet } from '../../disk/disk-set.js';
import { JobEnded, type JobContext, type JobKind, type JobOptions } from '../../durability/jobs/job.js';
import { expireBackups, listBackups, readBackup, backupDate, backupName, BackupWriter } from '../../durability/recover/index-backups.js';
import type { ExportAbout } from '../../index/export-format.js';
import { exportRows } from '../../index/export.js';
import type { IndexStore, IndexView } from '../../index/api/index-store.js';
import { formatCode } from '../config/code.js';
import { renameDurably } from '../config/folders.js';
import type { JobRunner } from './jobs.js';
import type { Settings } from '../config/settings.js';
import { BACKUP_POLL_MS } from '../limits.js';

export interface BackupJobsOptions {
  readonly index: IndexStore;
  readonly diskSet: DiskSet;
  readonly clock: Clock;
  readonly log: Log;
  readonly settings: () => Pick<Settings, 'snapshotIntervalMs' | 'snapshotKeep'>;
}

/** What a run leaves: an object of the job's own. */
export interface BackupResult {
  readonly name: string;
  readonly position: number;
  readonly rows: number;
  readonly bytes: number;
  /** Directories of the disks that have it. */
  readonly disks: readonly string[];
}

export interface ExportResult {
  readonly path: string;
  readonly position: number;
  readonly rows: number;
  readonly bytes: number;
}

/** How an export describes this pool at this position. */
export function aboutView(view: IndexView, { membership }: DiskSet, clock: Pick<Clock, 'now'>): ExportAbout {
  const { poolId, poolName } = membership;
  const created = new Date(clock.now().seconds * 1000).toISOString();
  return { poolId, poolName, code: formatCode(membership), position: view.position, epoch: view.epoch, created };
}

export class BackupJobs {
  readonly #options: BackupJobsOptions;
  readonly #writer = new BackupWriter();
  #timer: Cancel | undefined;
  #stopped = false;

  constructor(options: BackupJobsOptions) {
    this.#options = options;
  }

  get kinds(): readonly JobKind[] {
    return [
      { kind: 'snapshot', turn: undefined, readsOnly: true, run: (context) => this.take(context) },
      {
        kind: 'export',
        turn: undefined,
        readsOnly: true,
        check: (options, running) => {
          const path = exportPath(options);
          if (running !== undefined && exportPath(running) !== path)
            throw new OperatingError('EBUSY', 'another export is under way, to another file', { hint: 'Try again when it has ended.' });
        },
        run: (context) => this.#export(context),
      },
    ];
  }

  /** Takes one when it is time, from now on. */
  start(jobs: JobRunner): void {
    if (this.#stopped) return;
    this.#timer = repeatEvery(this.#options.clock, BACKUP_POLL_MS, () => this.#look(jobs));
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.();
  }

  async #look(jobs: JobRunner): Promise<void> {
    const { clock, log, settings } = this.#options;
    try {
      let newest = -Infinity;
      const now = clock.now().seconds;
      for (const disk of this.#candidates())
        for (const file of await listBackups(disk, now)) newest = Math.max(newest, backupDate(file, now));
      if (this.#stopped || (now - newest) * 1000 < settings().snapshotIntervalMs) return;
      await jobs.start('snapshot');
    } catch (error) {
      log('warn', `no snapshot of the index was taken: ${asOperatingError(error).message}`);
    }
  }

  /** Data disks that can be written and stay; those that do not vote first, so that a snapshot survives where the log was lost. */
  #candidates(): Disk[] {
    const there = this.#options.diskSet
      .members()
      .filter((each) => takesWrites(each) && each.member.role === 'data' && each.member.state === 'active');
    return there.sort((a, b) => Number(a.member.voter) - Number(b.member.voter)).flatMap(({ disk }) => disk ?? []);
  }

  /** Puts one on the disks now. @throws OperatingError when not one disk could take it */
  async take(context?: JobContext): Promise<BackupResult> {
    const { index, diskSet, clock, log, settings } = this.#options;
    const view = index.view();
    try {
      const about = aboutView(view, diskSet, clock);
      // It must not tell of what a power cut may undo.
      await index.durable(view.position);
      const name = backupName(clock.now().seconds, view.position);
      const counted = new Counted(context, clock);
      const disks = await this.#writer.write({
        disks: this.#candidates(),
        copies: diskSet.membership.m + 1,
        name,
        pieces: counted.pieces(exportRows(view, about, (rows) => counted.pause(rows))),
        onFailure: (disk, error) => {
          log('warn', `the snapshot of the index could not be put on a disk: ${error.message}`, { disk: disk.directory });
        },
      });
      if (disks.length <= diskSet.membership.m)
        log('warn', `the snapshot of the index is on ${disks.length} disks, ${diskSet.membership.m + 1} should have it`);
      await this.#expire(settings().snapshotKeep);
      log('info', 'took a snapshot of the index', { name, rows: counted.rows, bytes: counted.bytes });
      return { name, position: view.position, rows: counted.rows, bytes: counted.bytes, disks: disks.map(({ directory }) => directory) };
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

  async #expire(keep: number): Promise<void> {
    for (const disk of this.#candidates())
      try {
        await expireBackups(disk, keep, this.#options.clock.now().seconds);
      } catch (error) {
        this.#options.log('warn', `old snapshots of the index stay: ${asOperatingError(error).message}`, { disk: disk.directory });
      }
  }

  async #export(context: JobContext): Promise<ExportResult> {
    const { index, diskSet, clock } = this.#options;
    const path = exportPath(context.options);
    await checkReplaceable(path);
    const view = index.view();
    try {
      const about = aboutView(view, diskSet, clock);
      await index.durable(view.position);
      const counted = new Counted(context, clock);
      await writeFileDurably(path, counted.pieces(exportRows(view, about, (rows) => counted.pause(rows))));
      return { path, position: view.position, rows: counted.rows, bytes: counted.bytes };
    } finally {
      view.close();
    }
  }
}

function exportPath({ path }: JobOptions): string {
  if (typeof path === 'string' && isAbsolute(path)) return path;
  throw new OperatingError('EINVAL', 'an export needs the absolute path of a file');
}

/** What is there is replaced: a device, say, must not be. @throws OperatingError EINVAL */
async function checkReplaceable(path: string): Promise<void> {
  const found = await stat(path).catch(ignoreFailure);
  if (found !== undefined && !found.isFile())
    throw new OperatingError('EINVAL', `${path} is there and is no file: give the name of one, or "-" for standard output`, { path });
}

/** Counts what goes by, and gives others their turn. */
class Counted {
  rows = 0;
  bytes = 0;
  readonly #context: JobContext | undefined;
  readonly #clock: Pick<Clock, 'yield'>;

  constructor(context: JobContext | undefined, clock: Pick<Clock, 'yield'>) {
    this.#context = context;
    this.#clock = clock;
  }

  async pause(rows: number): Promise<void> {
    this.rows = rows;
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

/** What processes that were killed had begun to write for this path. */
async function removeLeftovers(path: string): Promise<void> {
  const folder = dirname(path);
  const begun = `${basename(path)}.`;
  // A folder that cannot be listed may take the file all the same.
  for (const name of await readdir(folder).catch(orElse<string[]>([]))) {
    const pid = name.startsWith(begun) ? /^([1-9]\d{0,9})\.new$/.exec(name.slice(begun.length))?.[1] : undefined;
    if (pid !== undefined && !lives(Number(pid))) await rm(join(folder, name), { force: true });
  }
}

function lives(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch (error) {
    // It may be another user's.
    return asOperatingError(error).code !== 'ESRCH';
  }
}

/** The file is there whole, and durable, or not at all; it is for its owner alone, since names and small files stand in it. */
export async function writeFileDurably(path: string, pieces: AsyncIterable<Uint8Array>): Promise<void> {
  await removeLeftovers(path);
  const temporary = `${path}.${process.pid}.new`;
  try {
    // Anybody may know this name: in a folder of others it may be a link by now, or a file that its owner can read.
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
