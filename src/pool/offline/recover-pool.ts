/**
 * Recovers a pool whose index is not usable, for `ostraka recover` and `ostraka index import`. The source is the most
 * up-to-date voter if the majority is lost, and an index backup or export if all voters are lost. An import replaces a
 * healthy index with an export. All follow one procedure:
 *
 *   copy and verify the source ─▶ show the plan ─▶ (create new voters, at a higher epoch than any seen) ─▶ replace the
 *   rows
 *     ─▶ locate the blobs by their records ─▶ list the files that lost data
 *
 * The pool is not changed until the operator agrees. From then on, marks keep it from being served until the recovery
 * is complete: one in the index while rows are replaced, and one in the superblocks from before the first old log is
 * moved aside. An interrupted recovery starts again from the same source. Nothing is freed: old logs stay on their
 * disks, and so do records that the index does not list. The command runs this in its own process, which owns the disks
 * during that time (I9).
 */
import { createReadStream } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { must } from '../../base/assert.js';
import type { Clock } from '../../base/async/clock.js';
import { autoClose } from '../../base/auto-close.js';
import { createCipher } from '../../base/crypto/message-cipher.js';
import type { PoolKeys } from '../../base/crypto/pool-keys.js';
import { asOperatingError, isErrno, OperatingError } from '../../base/errors.js';
import { checkFreeSpace } from '../../base/free-space.js';
import type { Log } from '../../base/log.js';
import { existsOrThrow } from '../../base/owned-files.js';
import type { Disk } from '../../data/disk/device/disk.js';
import { isJobActive } from '../../engine/durability/jobs/progress.js';
import { LaterAccess } from '../../engine/durability/recover/later-access.js';
import { relocate, type RelocateReport } from '../../engine/durability/recover/relocate.js';
import {
  discardUnknown,
  finishRestore,
  isRestoring,
  restoreRows,
  hasHadLoans,
} from '../../engine/durability/recover/restore.js';
import {
  backupCopies,
  isLater,
  type BackupCopy,
  type IndexPosition,
} from '../../engine/durability/recover/index-backup-order.js';
import { readBackup, BACKUP_DIRECTORY, backupBytes } from '../../engine/durability/recover/index-backups.js';
import { ExportReader, exportRows } from '../../metadata/index/export.js';
import type { ExportAbout } from '../../metadata/index/export-format.js';
import { readIndexFeatures } from '../../metadata/index/schema/pool-rows.js';
import { nativeEnvironment, type PoolEnvironment } from '../environment.js';
import { ensureFolder, renameDurably, type Folders } from '../config/folders.js';
import { DiscardedChanges } from './discarded-changes.js';
import type { Pool } from '../pool.js';
import type { PoolDefinition } from '../config/pool-definition.js';
import { aboutView, writeFileDurably } from '../jobs/index-backup-job.js';
import { namedFilesOfBlobs } from '../jobs/blob-paths.js';
import { openPool, type PoolOptions } from '../open-pool.js';
import { OptionalFeatures } from '../optional-features.js';
import { refuseFilesOfRoot } from './pool-owner.js';
import { readHighestVoterEpoch, RecoveryDisks } from './recovery-disks.js';
import { isStoreAddress } from '../../data/disk/identity/disk-opener.js';

/**
 * Where a recovery takes the index from. survivor: the most up-to-date index on a remaining voter, or an index backup
 * that is newer; latest: the newest intact index backup on the disks; file: a backup or an export in a file; import:
 * the same as file, but it may replace a healthy index.
 */
export type RecoverySource =
  { readonly kind: 'survivor' | 'latest' } | { readonly kind: 'file' | 'import'; readonly path: string };

export interface RecoveryOptions {
  readonly folders: Folders;
  readonly definition: PoolDefinition;
  /** The keys of an encrypted pool. */
  readonly keys?: PoolKeys | undefined;
  readonly source: RecoverySource;
  /** Required for a partition of a cluster. The default is the native environment. */
  readonly environment?: PoolEnvironment | undefined;
  readonly log: Log;
  /**
   * Called before each slow step, and repeatedly during a step whose work can be counted. The total may be an estimate.
   */
  readonly progress: (step: string, work?: { readonly done: number; readonly total: number }) => void;
}

/** The plan that the operator sees before anything is changed. */
export interface RecoveryPlan {
  /** A description of the source. */
  readonly from: string;
  readonly about: ExportAbout;
  readonly rows: number;
  /** A description of each current voter: its directory, its state and the reason for that state. */
  readonly voters: readonly string[];
  /**
   * The number of known changes that are discarded, because they or an earlier change need data on the missing disks.
   */
  readonly givenUp: number;
  /** The paths that those changes affect, with one character for each byte. */
  readonly givenUpPaths: readonly string[];
  /** Whether new voters are created, and the old logs moved aside. */
  readonly newVoters: boolean;
  /** Describes the newer states of the index that are not used. */
  readonly warnings: readonly string[];
}

/** The part of the plan that comes from examining the voters. */
interface Examined
  extends Pick<RecoveryPlan, 'voters' | 'newVoters'>, Partial<Pick<RecoveryPlan, 'from' | 'givenUp' | 'givenUpPaths'>> {
  /** How far the index of the remaining voters is, unless it is partly restored. */
  readonly survivor?: IndexPosition | undefined;
}

export interface RecoveryReport extends RelocateReport {
  readonly rows: number;
  /** The paths of the files that have lost data, with one character for each byte. */
  readonly lostFiles: readonly string[];
  /** The directories to which the old logs were moved. */
  readonly setAside: readonly string[];
}

export class PoolRecovery {
  readonly #options: RecoveryOptions;
  readonly #environment: PoolEnvironment;
  readonly #disks: RecoveryDisks;
  /** The path of the source's copy during planning. */
  readonly #plannedCopy: string;
  /** The path of that copy while the recovery runs. An interrupted recovery starts again from it. */
  readonly #activeCopy: string;
  /** The source: one of these, or the operator's own file. */
  #path: string;
  #plan: RecoveryPlan | undefined;
  /** The highest epoch on the disks at the time of planning. */
  #epochSeen = Infinity;

  constructor(options: RecoveryOptions) {
    const { folders, definition, keys, source, log } = options;
    this.#options = options;
    this.#environment = options.environment ?? nativeEnvironment(folders, definition, log, { keys });
    this.#disks = new RecoveryDisks(options, this.#environment);
    this.#plannedCopy = join(folders.state, `recover-${definition.name}.ostraka`);
    this.#activeCopy = join(folders.state, `recover-${definition.name}-begun.ostraka`);
    this.#path = 'path' in source ? source.path : this.#plannedCopy;
  }

  /**
   * Finds the source and verifies all of it, without changing the pool.
   * @throws OperatingError EALREADY if the pool needs no recovery; EBUSY if it is in use; EIO, ENOENT or EBADMSG if the
   * source is missing or damaged
   */
  async plan(): Promise<RecoveryPlan> {
    const { folders } = this.#options;
    await ensureFolder(folders.state, false);
    await this.#refuseOutages();
    await refuseFilesOfRoot(folders, this.#options.definition);
    const opened = await this.#examineVoters();
    const warnings: string[] = [];
    const backup = await this.#chooseBackup(opened.survivor, warnings);
    const from = backup ?? opened.from ?? `the file ${this.#path}`;
    const { about, rows } = await this.#verify();
    if (about.poolId !== this.#options.definition.poolId) {
      throw new OperatingError('EINVAL', `this is the index of another pool ("${about.poolName}", ${about.poolId})`, {
        path: this.#path,
      });
    }
    warnings.push(...(await this.#newerStates(about, opened.survivor)));
    const { voters, newVoters } = opened;
    const { givenUp = 0, givenUpPaths = [] } = backup === undefined ? opened : {};
    this.#plan = { from, about, rows, voters, newVoters, givenUp, givenUpPaths, warnings };
    return this.#plan;
  }

  /** Removes the copy of the source that `plan` made. */
  async forget(): Promise<void> {
    if (!('path' in this.#options.source)) await rm(this.#plannedCopy, { force: true });
  }

  /** Selects the source of an interrupted recovery, and returns its description. */
  async #resumeSource(): Promise<string> {
    if (!(await existsOrThrow(this.#activeCopy))) {
      throw new OperatingError('EIO', 'a recovery or an import was interrupted, and no copy of its source exists', {
        hint: 'Give the same file again with --from-index-backup FILE, or restore the newest index backup with --from-index-backup latest.',
      });
    }
    this.#path = this.#activeCopy;
    return 'the copy that the interrupted recovery made';
  }

  /** A disk that was taken offline may hold the newest index, which a recovery without it would give up. */
  async #refuseOutages(): Promise<void> {
    const { name, members } = this.#options.definition;
    const outages = await this.#environment.loadOutages?.();
    const offline = members.find(({ id }) => outages?.has(id) === true);
    if (offline === undefined) return;
    throw new OperatingError(
      'EBUSY',
      `disk ${offline.number} was taken offline, and may hold the newest copy of the index`,
      {
        hint: `Bring it back first: ostraka disk online ${name} ${offline.number}`,
      },
    );
  }

  /** Examines the voters. If the source is the surviving index, it also exports that index to a file. */
  async #examineVoters(): Promise<Examined> {
    const { source, progress } = this.#options;
    if ((await this.#disks.membership()).recovering === true) {
      return {
        ...(source.kind === 'survivor' && { from: await this.#resumeSource() }),
        voters: ['an interrupted recovery was creating new voters'],
        newVoters: true,
      };
    }
    const cut = new DiscardedChanges();
    let pool: Pool;
    try {
      pool = await this.#open((entry) => {
        cut.note(entry);
      });
    } catch (error) {
      const { code } = asOperatingError(error);
      // EIO means that no voter is left. A recovery cannot help with other errors, such as missing or busy disks.
      if (code !== 'EIO' || this.#options.definition.cluster !== undefined) throw error;
      if (source.kind !== 'survivor') return { voters: ['none can be read'], newVoters: true };
      throw new OperatingError('EIO', `no voter is left to recover from: ${asOperatingError(error).message}`, {
        hint: 'Bring back more disks, or restore the newest index backup with --from-index-backup latest.',
      });
    }
    try {
      this.#epochSeen = await readHighestVoterEpoch(pool.diskSet);
      const voters = pool.log.voters().map(({ number, state, reason }) => {
        const member = pool.diskSet.members().find((each) => each.member.number === number);
        return `${member?.member.directory ?? `disk ${number}`}: ${state}${reason === undefined ? '' : `, ${reason}`}`;
      });
      const interrupted = await isRestoring(pool.index);
      if (pool.log.writable && !interrupted && source.kind !== 'import') {
        throw new OperatingError('EALREADY', 'a majority of the voters is available, so the pool needs no recovery', {
          hint: 'Mount it. To replace its index with an export, use "ostraka index import".',
        });
      }
      const newVoters = !pool.log.writable;
      const survivor = interrupted ? undefined : pool.log.head;
      if (source.kind !== 'survivor') return { voters, newVoters, survivor };
      if (interrupted) return { from: await this.#resumeSource(), voters, newVoters };
      progress('Copying the most up-to-date index…');
      const view = pool.index.view();
      try {
        await writeFileDurably(
          this.#path,
          exportRows(
            view,
            aboutView(view, pool.diskSet, this.#environment.clock),
            () => Promise.resolve(),
            createCipher('export', this.#environment),
          ),
        );
      } finally {
        view.close();
      }
      const givenUpPaths = await cut.paths(pool.index, this.#environment.clock);
      return {
        from: 'the most up-to-date remaining voter',
        voters,
        newVoters,
        survivor,
        givenUp: cut.changes,
        givenUpPaths,
      };
    } finally {
      await pool.close();
    }
  }

  #open(onCut?: PoolOptions['onCut']): Promise<Pool> {
    const { definition, log, progress } = this.#options;
    const environment = this.#environment;
    return openPool({
      environment,
      definition,
      readOnly: true,
      restoring: true,
      log,
      progress,
      onInvalidate: () => undefined,
      ...(onCut !== undefined && { onCut }),
    });
  }

  /** Calls `use` with all copies of index backups on the disks, newest first. */
  async #withBackups<T>(use: (copies: readonly BackupCopy[]) => Promise<T>): Promise<T> {
    this.#options.progress('Looking for the newest index backup on the disks…');
    await using diskSet = autoClose(await this.#disks.open(await this.#disks.membership()));
    const disks = diskSet
      .members()
      .map(({ disk }) => disk)
      .filter((disk) => disk !== undefined);
    return await use(
      await backupCopies(disks, this.#environment.clock.now().seconds, createCipher('export', this.#environment)),
    );
  }

  /**
   * Copies the first intact backup to the state directory, and describes it. An interrupted recovery starts again from
   * that copy.
   * @param warnings receives the names of the newer backups that cannot be used
   */
  async #stageFirst(copies: readonly BackupCopy[], warnings: string[]): Promise<string | undefined> {
    const unusable = new Set<string>();
    let from: string | undefined;
    for (const { name, disk } of copies) {
      unusable.add(name);
      if (!(await this.#isUsable(disk, name))) continue;
      await this.#stage(disk, name);
      unusable.delete(name);
      from = `the index backup ${name} on ${disk.directory}`;
      break;
    }
    for (const name of unusable) {
      warnings.push(`the newer index backup ${name} cannot be used; files whose data has moved since may be lost`);
    }
    return from;
  }

  /**
   * Returns the description of the index backup that is the source, if one is. A remaining voter may be older than a
   * backup.
   */
  async #chooseBackup(survivor: IndexPosition | undefined, warnings: string[]): Promise<string | undefined> {
    const { kind } = this.#options.source;
    if (kind === 'survivor' && survivor !== undefined) {
      return this.#withBackups((copies) =>
        this.#stageFirst(
          copies.filter(({ about }) => about !== undefined && isLater(about, survivor)),
          warnings,
        ),
      );
    }
    if (kind !== 'latest') return undefined;
    return this.#withBackups(async (copies) => {
      const from = await this.#stageFirst(copies, warnings);
      if (from !== undefined) return from;
      throw new OperatingError('ENOENT', `no usable index backup is on the disks (${copies.length} found)`, {
        hint: 'Bring back more disks of the pool, or give a file: --from-index-backup FILE.',
      });
    });
  }

  /** Names the states of the index that are newer than the source that the operator chose. */
  async #newerStates(about: ExportAbout, survivor: IndexPosition | undefined): Promise<string[]> {
    const { kind } = this.#options.source;
    if (kind !== 'latest' && kind !== 'file') return [];
    const found: string[] = [];
    if (survivor !== undefined && isLater(survivor, about)) {
      found.push('a remaining voter has a newer index; to recover that, leave out --from-index-backup');
    }
    if (kind === 'latest') return found;
    const newer = await this.#withBackups(async (copies) =>
      copies.find((copy) => copy.about !== undefined && isLater(copy.about, about)),
    );
    if (newer !== undefined) {
      found.push(
        `the disks hold the newer index backup ${newer.name}; to recover that, give --from-index-backup latest`,
      );
    }
    return found;
  }

  /** Verifies a backup in place, so that a damaged or crafted file is never copied to the system disk. */
  async #isUsable(disk: Disk, name: string): Promise<boolean> {
    const { log, definition } = this.#options;
    try {
      const reader = await ExportReader.open(readBackup(disk, name), name, createCipher('export', this.#environment));
      await reader.verify(this.#environment.clock);
      if (reader.about.poolId !== definition.poolId) {
        throw new OperatingError('EINVAL', `it belongs to another pool ("${reader.about.poolName}")`);
      }
      return true;
    } catch (error) {
      log('warn', `an index backup cannot be used: ${asOperatingError(error).message}`, { name, disk: disk.directory });
      return false;
    }
  }

  /** @throws OperatingError ENOSPC; an older backup might fit, but the operator asked for the newest */
  async #stage(disk: Disk, name: string): Promise<void> {
    try {
      checkFreeSpace(this.#options.folders.state, await backupBytes(disk, name));
      await writeFileDurably(this.#path, readBackup(disk, name));
    } catch (error) {
      if (!isErrno(error, 'ENOSPC')) throw error;
      throw new OperatingError(
        'ENOSPC',
        `there is no room for a copy of the newest index backup: ${asOperatingError(error).message}`,
        {
          path: this.#path,
          hint: isStoreAddress(disk.directory)
            ? 'Free space there.'
            : `Free space there, or use the index backup in place: --from-index-backup ${join(disk.directory, BACKUP_DIRECTORY, name)}`,
        },
      );
    }
  }

  async #verify(): Promise<{ about: ExportAbout; rows: number }> {
    this.#options.progress('Verifying the index…');
    const reader = await this.#reader();
    return { about: reader.about, rows: await reader.verify(this.#environment.clock) };
  }

  async #reader(): Promise<ExportReader> {
    try {
      return await ExportReader.open(
        createReadStream(this.#path),
        this.#path,
        createCipher('export', this.#environment),
      );
    } catch (error) {
      throw asOperatingError(error, { path: this.#path });
    }
  }

  /**
   * Carries out the plan, once the operator has agreed.
   * @throws OperatingError; running the recovery again repeats all steps
   */
  async carryOut(): Promise<RecoveryReport> {
    const { about, newVoters } = must(this.#plan, 'it was planned');
    if (this.#path === this.#plannedCopy) {
      await renameDurably(this.#plannedCopy, this.#activeCopy);
      this.#path = this.#activeCopy;
    } else if (this.#path !== this.#activeCopy) {
      // Delete the source of an earlier, abandoned recovery, so that resuming this one cannot use it by mistake.
      await rm(this.#activeCopy, { force: true });
    }
    if (newVoters && this.#options.definition.cluster !== undefined) {
      throw new OperatingError(
        'EROFS',
        'the index of a partition can be replaced only while its log in etcd is writable',
      );
    }
    const setAside = newVoters ? await this.#disks.renewVoters(about.epoch, this.#epochSeen) : [];
    const report = await this.#replaceIndex(newVoters);
    if (newVoters) await this.#disks.endRenewal();
    await rm(this.#activeCopy, { force: true });
    return { ...report, setAside };
  }

  /** Reads the newest intact index backup, if it is later than the source. */
  async #laterAccess(diskSet: Pool['diskSet'], source: IndexPosition): Promise<LaterAccess | undefined> {
    const cipher = createCipher('export', this.#environment);
    const disks = diskSet.members().flatMap(({ disk }) => disk ?? []);
    for (const { disk, name, about } of await backupCopies(disks, this.#environment.clock.now().seconds, cipher)) {
      if (about === undefined || !isLater(about, source) || !(await this.#isUsable(disk, name))) continue;
      return LaterAccess.read(await ExportReader.open(readBackup(disk, name), name, cipher));
    }
    return undefined;
  }

  async #replaceIndex(newVoters: boolean): Promise<Omit<RecoveryReport, 'setAside'>> {
    const { progress, source } = this.#options;
    const { clock } = this.#environment;
    await using pool = autoClose(await this.#open());
    const { index, storage, diskSet, log: quorum } = pool;
    if (!quorum.writable) {
      throw new OperatingError('EROFS', `the pool is still read-only: ${quorum.readOnlyReason ?? ''}`);
    }
    // The source may be the oldest backup, which the next one replaces.
    const reader = await this.#reader();
    // The backup lets the operator undo the import.
    if (source.kind === 'import' && !newVoters && !(await isRestoring(index))) await backUp(pool, clock);
    const planned = must(this.#plan, 'it was planned').rows;
    const rows = await restoreRows(
      { index, clock, progress: (done) => progress('Restoring rows', { done, total: planned }) },
      reader,
    );
    await (await this.#laterAccess(diskSet, reader.about))?.applyTo(index);
    // No release serves the index before `finishRestore`.
    await new OptionalFeatures(diskSet, this.#options.log).require(await readIndexFeatures(index));
    const found = await relocate({
      index,
      storage,
      diskSet,
      clock,
      progress: (done, total) => progress('Locating data', { done, total }),
    });
    const lostFiles = await findBlobPaths(index, clock, found.lostBlobs);
    await finishRestore(index, quorum.epoch, await hasHadLoans(diskSet));
    return { ...found, rows, lostFiles };
  }
}

async function backUp({ jobs }: Pool, clock: Clock): Promise<void> {
  await jobs.start('snapshot');
  while (isJobActive(jobs.status('snapshot'))) await clock.sleep(20);
  const { state, message } = jobs.status('snapshot');
  if (state !== 'done') {
    throw new OperatingError('EIO', `the current index could not be backed up: ${message ?? state}`);
  }
}

/** Returns the paths of the files that use these blobs, sorted. */
export async function findBlobPaths(index: Pool['index'], clock: Clock, blobs: readonly number[]): Promise<string[]> {
  const files = [...(await namedFilesOfBlobs(index, clock, new Set(blobs), Infinity)).values()].flat();
  return [...new Set(files.map(({ ino, path }) => path ?? `inode ${ino}, which has no name`))].sort();
}

/**
 * Discards the data that a recovery kept although it belongs to no file. Returns whether there was any.
 * @throws OperatingError EROFS without a majority of voters
 */
export async function discardUnknownData(options: Omit<RecoveryOptions, 'source'>): Promise<boolean> {
  const {
    folders,
    definition,
    keys,
    log,
    progress,
    environment = nativeEnvironment(folders, definition, log, { keys }),
  } = options;
  await using pool = autoClose(
    await openPool({
      environment,
      definition,
      readOnly: true,
      log,
      progress,
      onInvalidate: () => undefined,
    }),
  );
  // The newest backup may still be one from before the recovery, whose data is about to be freed. A full pool must
  // get its space anyway.
  if (pool.log.writable && pool.namespace.gate.undecided) {
    await backUp(pool, environment.clock).catch((error: unknown) => log('warn', asOperatingError(error).message));
  }
  return await discardUnknown(pool.index);
}
