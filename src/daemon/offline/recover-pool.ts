/**
 * Recovery: going on where the pool's own index is not enough. From the most advanced survivor where the majority of voters is lost, from a snapshot or an
 * export where all are; and `index import`, which puts an export in the place of a sound index. One procedure:
 *
 *   source ─▶ whole and verified, beside the pool ─▶ said to the operator ─▶ (new voters, at a higher epoch than any seen) ─▶ rows replaced
 *          ─▶ blobs found again by their records ─▶ what is gone, by name ─▶ served again
 *
 * Until the operator agreed nothing of the pool is changed. From then on marks keep it from being served until all is done: one in the index while rows are
 * replaced, and one in the superblocks where new voters are made, from before the first old log goes. Cut off, it is begun again, from the same source. Old logs
 * are put aside on their disks, and records that no row knows are kept: nothing is ever freed here. Called by the command, which owns the disks for that time (I9).
 */
import { createReadStream } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { assert, must } from '../../base/assert.js';
import { asOperatingError, isErrno, OperatingError } from '../../base/errors.js';
import { EPOCH_MAX, segmentEpoch } from '../../base/data/ids.js';
import { checkRoom } from '../../base/free-space.js';
import type { Log } from '../../base/log.js';
import type { Disk } from '../../disk/device/disk.js';
import { takesWrites, type DiskSet } from '../../disk/disk-set.js';
import { compareMemberships, type Membership } from '../../disk/identity/membership.js';
import { readSuperblock } from '../../disk/identity/superblock-file.js';
import { filesOfBlobs } from '../../durability/check/files.js';
import { isActive } from '../../durability/jobs/progress.js';
import { relocate, type RelocateReport } from '../../durability/recover/relocate.js';
import { discardUnknown, finishRestore, isRestoring, restoreRows } from '../../durability/recover/restore.js';
import {
  listBackups,
  newestFirst,
  readBackup,
  BACKUP_DIRECTORY,
  backupBytes,
  type BackupFile,
} from '../../durability/recover/index-backups.js';
import { ExportReader, exportRows } from '../../index/export.js';
import type { ExportAbout } from '../../index/export-format.js';
import { Lineage } from '../../quorum/lineage/lineage.js';
import { highestEpochOn, initialiseVoters, setVoterAside } from '../../quorum/open.js';
import { listSegments } from '../../storage/operations/segment-list.js';
import { nativeEnvironment, type PoolEnvironment } from '../pool/environment.js';
import { ensureFolder, exists, renameDurably, type Folders } from '../config/folders.js';
import { pathsByInode } from '../jobs/inode-paths.js';
import { GivenUp } from './discarded-changes.js';
import { openPool, type Pool, type PoolOptions } from '../pool/pool.js';
import type { PoolDefinition } from '../config/pool-definition.js';
import { findMembership, openPoolDisks } from '../pool/pool-disks.js';
import { aboutView, writeFileDurably } from '../jobs/backup-job.js';
import { nextVoterStep } from '../members/voter-placement.js';

/**
 * survivor: the most advanced index that is left on a voter; latest: the newest whole snapshot on the disks; file: a snapshot or an export, as a file; import:
 * the same, also in the place of an index that is sound.
 */
export type RecoverySource = { readonly kind: 'survivor' | 'latest' } | { readonly kind: 'file' | 'import'; readonly path: string };

export interface RecoveryOptions {
  readonly folders: Folders;
  readonly definition: PoolDefinition;
  readonly source: RecoverySource;
  readonly log: Log;
  readonly progress: (text: string) => void;
}

/** Leaderships that disks which are away may have seen beyond those that are there. A pool has 256 times as many. */
const EPOCHS_AWAY = 4096;

/** What the operator is told before anything is changed. */
export interface RecoveryPlan {
  /** Where the index comes from, in words. */
  readonly from: string;
  readonly about: ExportAbout;
  readonly rows: number;
  /** Voters as they are: "disk /mnt/a: absent, its disk is not there". */
  readonly voters: readonly string[];
  /** Changes that are known, and given up all the same: their data is on disks that are away, or they came after one of which it is. */
  readonly givenUp: number;
  /** What they were about, by path, one character a byte. */
  readonly givenUpPaths: readonly string[];
  /** New voters are made, and the old ones' logs put aside. */
  readonly newVoters: boolean;
}

/** The pool as its voters have it. */
type Looked = Pick<RecoveryPlan, 'voters' | 'newVoters'> & Partial<Pick<RecoveryPlan, 'from' | 'givenUp' | 'givenUpPaths'>>;

export interface RecoveryReport extends RelocateReport {
  readonly rows: number;
  /** Of files of which data is gone, one character a byte. */
  readonly lostFiles: readonly string[];
  /** Where old logs are now. */
  readonly setAside: readonly string[];
}

export class Recovery {
  readonly #options: RecoveryOptions;
  readonly #environment: PoolEnvironment;
  /** A copy of the source while it is looked at. */
  readonly #lookedAt: string;
  /** The same from the operator's consent until all is done: what a recovery that was cut off goes on from. */
  readonly #begunWith: string;
  /** The source: one of these, or the operator's own file. */
  #path: string;
  #plan: RecoveryPlan | undefined;
  /** The highest epoch on the disks when they were looked at. */
  #epochSeen = Infinity;

  constructor(options: RecoveryOptions) {
    const { folders, definition, source, log } = options;
    this.#options = options;
    this.#environment = nativeEnvironment(folders, definition, log);
    this.#lookedAt = join(folders.state, `recover-${definition.name}.ostraka`);
    this.#begunWith = join(folders.state, `recover-${definition.name}-begun.ostraka`);
    this.#path = 'path' in source ? source.path : this.#lookedAt;
  }

  /**
   * Finds the source, and verifies all of it. Changes nothing.
   * @throws OperatingError EALREADY: the pool needs no recovery; EBUSY: it is in use; EIO, ENOENT, EBADMSG: there is no such source, or it is damaged
   */
  async plan(): Promise<RecoveryPlan> {
    const { source, folders } = this.#options;
    await ensureFolder(folders.state, false);
    const opened = await this.#look();
    const from = source.kind === 'latest' ? await this.#stageLatest() : (opened.from ?? `the file ${this.#path}`);
    const { about, rows } = await this.#verify();
    if (about.poolId !== this.#options.definition.poolId)
      throw new OperatingError('EINVAL', `this is the index of another pool ("${about.poolName}", ${about.poolId})`, { path: this.#path });
    const { voters, newVoters, givenUp = 0, givenUpPaths = [] } = opened;
    this.#plan = { from, about, rows, voters, newVoters, givenUp, givenUpPaths };
    return this.#plan;
  }

  /** Removes what `plan` put beside the pool. */
  async forget(): Promise<void> {
    if (!('path' in this.#options.source)) await rm(this.#lookedAt, { force: true });
  }

  /** The source of a recovery that was cut off. */
  async #goOn(): Promise<string> {
    if (!(await exists(this.#begunWith)))
      throw new OperatingError('EIO', 'a recovery or an import was cut off, and there is no copy of what it was from', {
        hint: 'Give the file that it was from, or go back to a snapshot: --from-snapshot FILE, or latest.',
      });
    this.#path = this.#begunWith;
    return 'the copy that the recovery that was cut off had made';
  }

  /** Looks at the pool as its voters have it; takes the survivor's index aside where that is the source. */
  async #look(): Promise<Looked> {
    const { source, progress } = this.#options;
    if ((await this.#membership()).recovering === true)
      return { ...(source.kind === 'survivor' && { from: await this.#goOn() }), voters: ['new ones were being made'], newVoters: true };
    const cut = new GivenUp();
    let pool: Pool;
    try {
      pool = await this.#open((entry) => {
        cut.note(entry);
      });
    } catch (error) {
      const { code } = asOperatingError(error);
      // Not one voter is left. Anything else (disks that are not there, or in use) is no matter of recovery.
      if (code !== 'EIO') throw error;
      if (source.kind !== 'survivor') return { voters: ['not one can be read'], newVoters: true };
      throw new OperatingError('EIO', `no voter is left to go on from: ${asOperatingError(error).message}`, {
        hint: 'Bring back more disks, or go back to a snapshot: --from-snapshot latest.',
      });
    }
    try {
      this.#epochSeen = await highestEpoch(pool.diskSet);
      const voters = pool.log.voters().map(({ number, state, reason }) => {
        const member = pool.diskSet.members().find((each) => each.member.number === number);
        return `${member?.member.directory ?? `disk ${number}`}: ${state}${reason === undefined ? '' : `, ${reason}`}`;
      });
      const cutOff = await isRestoring(pool.index);
      if (pool.log.writable && !cutOff && source.kind !== 'import')
        throw new OperatingError('EALREADY', 'a majority of the voters is there: the pool needs no recovery', {
          hint: 'Mount it. To put an export in the place of its index: ostraka index import.',
        });
      const newVoters = !pool.log.writable;
      if (source.kind !== 'survivor') return { voters, newVoters };
      if (cutOff) return { from: await this.#goOn(), voters, newVoters };
      progress('Taking the most advanced index aside…');
      const view = pool.index.view();
      try {
        await writeFileDurably(
          this.#path,
          exportRows(view, aboutView(view, pool.diskSet, this.#environment.clock), () => Promise.resolve()),
        );
      } finally {
        view.close();
      }
      const givenUpPaths = await cut.paths(pool.index, this.#environment.clock);
      return { from: 'the most advanced voter that is left', voters, newVoters, givenUp: cut.changes, givenUpPaths };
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

  /** Copies the newest snapshot that is whole aside: a recovery that is cut off goes on from the copy. */
  async #stageLatest(): Promise<string> {
    const { progress } = this.#options;
    const { clock } = this.#environment;
    progress('Looking for the newest snapshot on the disks…');
    const now = clock.now().seconds;
    const diskSet = await this.#openDisks(await this.#membership());
    try {
      const found: { file: BackupFile; disk: Disk }[] = [];
      for (const { disk } of diskSet.members())
        if (disk !== undefined) for (const file of await listBackups(disk, now)) found.push({ file, disk });
      const order = newestFirst(now);
      found.sort((a, b) => order(a.file, b.file));
      for (const { file, disk } of found)
        if (await this.#isUsable(disk, file.name)) {
          await this.#stage(disk, file.name);
          return `the snapshot ${file.name} on ${disk.directory}`;
        }
      throw new OperatingError('ENOENT', `none of ${found.length} snapshots on the disks can be used`, {
        hint: 'Bring back more disks of the pool, or give a file: --from-snapshot FILE.',
      });
    } finally {
      await diskSet.close();
    }
  }

  /** Reads it where it is: what a damaged or prepared disk has is not for the machine's own disk. */
  async #isUsable(disk: Disk, name: string): Promise<boolean> {
    const { log, definition } = this.#options;
    try {
      const reader = await ExportReader.open(readBackup(disk, name), name);
      await reader.verify(this.#environment.clock);
      if (reader.about.poolId !== definition.poolId)
        throw new OperatingError('EINVAL', `it is of another pool ("${reader.about.poolName}")`);
      return true;
    } catch (error) {
      log('warn', `a snapshot cannot be used: ${asOperatingError(error).message}`, { name, disk: disk.directory });
      return false;
    }
  }

  /** @throws OperatingError ENOSPC: an older one may be smaller, and is not what was asked for */
  async #stage(disk: Disk, name: string): Promise<void> {
    try {
      checkRoom(this.#options.folders.state, await backupBytes(disk, name));
      await writeFileDurably(this.#path, readBackup(disk, name));
    } catch (error) {
      if (!isErrno(error, 'ENOSPC')) throw error;
      throw new OperatingError('ENOSPC', `there is no room for a copy of the newest snapshot: ${asOperatingError(error).message}`, {
        path: this.#path,
        hint: `Free space there, or do without the copy: --from-snapshot ${join(disk.directory, BACKUP_DIRECTORY, name)}`,
      });
    }
  }

  async #verify(): Promise<{ about: ExportAbout; rows: number }> {
    this.#options.progress('Verifying it…');
    const reader = await this.#reader();
    return { about: reader.about, rows: await reader.verify(this.#environment.clock) };
  }

  async #reader(): Promise<ExportReader> {
    try {
      return await ExportReader.open(createReadStream(this.#path), this.#path);
    } catch (error) {
      throw asOperatingError(error, { path: this.#path });
    }
  }

  /** @throws OperatingError EINVAL if the disks hold conflicting histories: the operator must choose one, because a recovery gives up the other. */
  async #membership(): Promise<Membership> {
    const lineage = new Lineage();
    const membership = await findMembership(this.#environment.opener, this.#options.definition, lineage);
    if (lineage.conflict !== undefined) throw new OperatingError('EINVAL', `the pool cannot be recovered yet: ${lineage.conflict}`);
    return membership;
  }

  async #openDisks(membership: Membership): Promise<DiskSet> {
    const { log, definition } = this.#options;
    return (await openPoolDisks(this.#environment, definition, log, membership)).diskSet;
  }

  /**
   * Opens the disks, which brings the superblocks of those that are there up to date.
   * @throws OperatingError EIO most voters did not take it: a disk that is full or read-only is opened all the same, and the next start would believe the others
   */
  async #openWith(membership: Membership): Promise<DiskSet> {
    const diskSet = await this.#openDisks(membership);
    try {
      const voters = diskSet.members().filter(({ member }) => member.voter);
      let told = 0;
      for (const { disk } of voters)
        if (disk !== undefined && compareMemberships((await readSuperblock(disk)).membership, membership) === 0) told++;
      if (told * 2 > voters.length) return diskSet;
      throw new OperatingError('EIO', `the superblocks of ${voters.length - told} of ${voters.length} voters cannot be written`, {
        hint: 'See that their disks have room and can be written, then run it again.',
      });
    } catch (error) {
      await diskSet.close();
      throw error;
    }
  }

  /** After `plan`, and the operator's consent. @throws OperatingError; begun again, it does all of it once more */
  async carryOut(): Promise<RecoveryReport> {
    const { about, newVoters } = must(this.#plan, 'it was planned');
    if (this.#path === this.#lookedAt) {
      await renameDurably(this.#lookedAt, this.#begunWith);
      this.#path = this.#begunWith;
    } else if (this.#path !== this.#begunWith) {
      // What an earlier one had begun with, and came to nothing: who goes on from this one must not take that for its source.
      await rm(this.#begunWith, { force: true });
    }
    const setAside = newVoters ? await this.#renewVoters(about.epoch) : [];
    const report = await this.#replaceIndex(newVoters);
    if (newVoters) await this.#endRenewal();
    await rm(this.#begunWith, { force: true });
    return { ...report, setAside };
  }

  async #replaceIndex(newVoters: boolean): Promise<Omit<RecoveryReport, 'setAside'>> {
    const { progress, source } = this.#options;
    const { clock } = this.#environment;
    const pool = await this.#open();
    try {
      const { index, storage, diskSet, log: quorum } = pool;
      if (!quorum.writable) throw new OperatingError('EROFS', `the pool is still read-only: ${quorum.readOnlyReason ?? ''}`);
      if (source.kind === 'import' && !newVoters && !(await isRestoring(index))) await this.#backUpFirst(pool);
      const rows = await restoreRows({ index, clock, progress: (count) => progress(`Putting rows in: ${count}`) }, await this.#reader());
      const found = await relocate({
        index,
        storage,
        diskSet,
        clock,
        progress: (what, done) => progress(`Finding data again: ${what}, ${done}`),
      });
      const lostFiles = await this.#filesOf(pool, found.lostBlobs);
      await finishRestore(index, quorum.epoch);
      return { ...found, rows, lostFiles };
    } finally {
      await pool.close();
    }
  }

  /** So that an import can be taken back. */
  async #backUpFirst(pool: Pool): Promise<void> {
    await pool.jobs.start('snapshot');
    while (isActive(pool.jobs.status('snapshot'))) await this.#environment.clock.sleep(20);
    const { state, message } = pool.jobs.status('snapshot');
    if (state !== 'done') throw new OperatingError('EIO', `no snapshot of the present index could be taken: ${message ?? state}`);
  }

  /**
   * Makes voters of disks that can be written, at an epoch above all that was ever seen; what had voted before is put aside. The others are voters no more:
   * when they return they follow.
   */
  async #renewVoters(sourceEpoch: number): Promise<string[]> {
    this.#options.progress('Making new voters…');
    const before = await this.#membership();
    let diskSet = await this.#openDisks(before);
    const setAside: string[] = [];
    try {
      const epochNow = await highestEpoch(diskSet);
      // Reading a large index takes minutes. What was written since then is not in the source.
      if (epochNow > this.#epochSeen)
        throw new OperatingError('EBUSY', 'the pool was opened, or disks came back, since its index was looked at', {
          hint: 'Nothing was changed. Run it again: it may need no recovery any more.',
        });
      let epoch = Math.max(before.epoch, sourceEpoch, epochNow);
      for (const { disk } of diskSet.members())
        if (disk !== undefined) epoch = Math.max(epoch, ...(await listSegments(disk)).map(segmentEpoch));
      // When the others return what they hold must be older than all that is written from now on: else it passes for another process's, or for stranded.
      epoch = Math.max(epoch, Math.min(epoch + EPOCHS_AWAY, EPOCH_MAX - EPOCHS_AWAY));
      const present = new Set(diskSet.members().flatMap((each) => (takesWrites(each) ? [each.member.number] : [])));
      if (present.size === 0)
        throw new OperatingError('EROFS', 'not one disk of the pool can be written', {
          hint: 'See the kernel log (dmesg), then mount them anew.',
        });
      const membership = withVoters({ ...before, epoch: epoch + 1, version: before.version + 1, recovering: true }, present);
      await diskSet.close();
      diskSet = await this.#openWith(membership);
      const voters = diskSet
        .members()
        .flatMap(({ member, disk }) => (member.voter && disk !== undefined ? [{ number: member.number, disk }] : []));
      assert(voters.length > 0, 'a disk is there');
      for (const { disk } of diskSet.members().filter(takesWrites)) {
        const aside = disk === undefined ? undefined : await setVoterAside(disk, epoch + 1);
        if (aside !== undefined) setAside.push(join(must(disk, 'just used').directory, aside));
      }
      await initialiseVoters({ poolId: membership.poolId, voters, replicas: this.#environment.replicas, epoch });
      await this.#environment.removeJournal();
      return setAside;
    } finally {
      await diskSet.close();
    }
  }

  /** The new voters have their index. */
  async #endRenewal(): Promise<void> {
    const { recovering, ...membership } = await this.#membership();
    assert(recovering === true, 'it was marked before its voters were made');
    const diskSet = await this.#openWith({ ...membership, version: membership.version + 1 });
    await diskSet.close();
  }

  async #filesOf({ index }: Pool, blobs: readonly number[]): Promise<string[]> {
    const { clock } = this.#environment;
    const files = await filesOfBlobs({ view: index, pause: () => clock.yield() }, new Set(blobs));
    const inos = [...new Set([...files.values()].flat())];
    const paths = await pathsByInode(index, clock, inos);
    return inos.map((ino) => paths.get(ino) ?? `inode ${ino}, which has no name`).sort();
  }
}

/** That any voter on these disks has seen. */
async function highestEpoch(diskSet: DiskSet): Promise<number> {
  const disks = diskSet.members().flatMap(({ disk }) => (disk === undefined ? [] : [disk]));
  return Math.max(0, ...(await Promise.all(disks.map(highestEpochOn))));
}

/** Those that are away vote no more; of the others as many as a pool of this code has. */
function withVoters(membership: Membership, present: ReadonlySet<number>): Membership {
  let members = membership.members.map((member) => ({ ...member, voter: member.voter && present.has(member.number) }));
  for (;;) {
    const step = nextVoterStep({ ...membership, members }, (number) => present.has(number));
    if (step === undefined || 'witness' in step) return { ...membership, members };
    const [number, voter] = 'add' in step ? [step.add, true] : [step.remove, false];
    members = members.map((member) => (member.number === number ? { ...member, voter } : member));
  }
}

/** Gives up what a recovery kept although no row knows it. True when there was something. @throws OperatingError EROFS without a majority */
export async function giveUpUnknown({ folders, definition, log, progress }: Omit<RecoveryOptions, 'source'>): Promise<boolean> {
  const environment = nativeEnvironment(folders, definition, log);
  const pool = await openPool({ environment, definition, readOnly: true, log, progress, onInvalidate: () => undefined });
  try {
    return await discardUnknown(pool.index);
  } finally {
    await pool.close();
  }
}
