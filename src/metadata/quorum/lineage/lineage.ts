/**
 * Keeps disks from another history out of a pool, and records each leadership on the pool's disks so that a later start
 * can do the same. One instance serves one opening of the pool. It is the gate of the disk set, and recovery calls it
 * when this process becomes the leader.
 *
 *   survey ─▶ the disk set opens (admit, enter) ─▶ begin ─▶ promise, on a majority of the voters ─▶ establish, on every
 *   disk
 *
 * Until `establish`, each disk is judged against all others that were seen. After that, an arriving disk is judged
 * against the leadership's own record. Nothing is written to a refused disk, not even its lock file.
 */
import { Buffer } from 'node:buffer';
import { must } from '../../../base/assert.js';
import type { Random } from '../../../base/async/clock.js';
import { asOperatingError, isErrno, OperatingError } from '../../../base/errors.js';
import type { Uuid } from '../../../base/data/ids.js';
import type { Disk } from '../../../data/disk/device/disk.js';
import type { DiskGate } from '../../../data/disk/identity/disk-gate.js';
import { forEachBounded, withDirectory, type DiskOpener } from '../../../data/disk/identity/disk-opener.js';
import { takesWrites, type DiskSet } from '../../../data/disk/disk-set.js';
import { BASE_FEATURES } from '../../../data/disk/identity/features.js';
import { describeDamage, dropCache, type FileInspection } from '../../../data/disk/device/media.js';
import { addFeatures, readSuperblock, type SuperblockDirectory } from '../../../data/disk/identity/superblock-file.js';
import type { Superblock } from '../../../data/disk/identity/superblock.js';
import {
  formMajority,
  historyEnd,
  isForeignDisk,
  judgeDisks,
  type DiskHistory,
  type LineageVerdict,
} from './foreign-disks.js';
import { LINEAGE_FILE, readLineage, writeLineage, type StoredLineage } from '../files/lineage-file.js';
import {
  emptyLineage,
  LEADERSHIP_ID_BYTES,
  mergeLineages,
  type LineageLeadership,
  type LineageRecord,
} from '../format/lineage-record.js';
import { isSameLogPoint } from '../api/log-point.js';
import type { LeadershipRecorder } from '../api/quorum-log.js';
import type { VoterIdentity } from '../format/voter-format.js';
import { readMark, readVoter, type VoterImage } from '../files/voter-reader.js';
import { directoryError } from '../../../data/disk/device/disk-error.js';

/** A leadership of this process, and the record that is written to the disks. */
interface Term {
  readonly leadership: LineageLeadership;
  readonly record: LineageRecord;
  /** The disks on which it is recorded as followed, or is being recorded. */
  readonly followers: WeakSet<Disk>;
}

function identityOf({ membership, diskNumber }: Superblock): VoterIdentity {
  return { poolId: membership.poolId, voter: diskNumber };
}

export class Lineage implements DiskGate, LeadershipRecorder {
  /**
   * The disks seen, by directory. A disk that has left still counts, because its evidence holds while this process has
   * the locks.
   */
  readonly #seen = new Map<string, DiskHistory>();
  /** The directories of the disks that were locked. */
  readonly #entered = new Set<string>();
  #verdict: LineageVerdict | undefined;
  #pool: { readonly disks: DiskSet; readonly random: Random } | undefined;
  #proposed: Term | undefined;
  #established: Term | undefined;

  /**
   * Reads the disks of a pool at these directories, without locking them. A directory that cannot be read is left out.
   */
  async survey(opener: DiskOpener, poolId: Uuid, directories: readonly string[]): Promise<void> {
    await forEachBounded([...new Set(directories)], async (path) => {
      try {
        await withDirectory(opener, path, async (directory) => {
          const superblock = await readSuperblock(directory);
          if (superblock.membership.poolId === poolId) await this.#read(directory, superblock);
        });
      } catch (error) {
        // The caller reports the error when it opens the disk.
        if (!(error instanceof OperatingError)) throw error;
      }
    });
  }

  /** Connects the lineage to the disk set that uses it as its gate. */
  attach(disks: DiskSet, random: Random): void {
    this.#pool = { disks, random };
  }

  /** Why the disk that was last seen at this directory must not be used; undefined if it may be. */
  refusal(directory: string): OperatingError | undefined {
    const disk = this.#seen.get(directory);
    if (disk === undefined) return undefined;
    if (this.#established !== undefined) {
      return isForeignDisk(this.#established.record, disk) ? foreignError(directory) : undefined;
    }
    const { foreign, conflicting } = this.#judge();
    if (foreign.includes(disk)) return foreignError(directory);
    if (!conflicting.includes(disk)) return undefined;
    const message = `${directory} holds a history of this pool that conflicts with that of the other disks`;
    return new OperatingError('ESTALE', message, { disk: directory });
  }

  /** Whether disks that were seen later have shown that a disk in use is foreign. */
  get admittedForeign(): boolean {
    return (
      this.#established === undefined && [...this.#entered].some((directory) => this.refusal(directory) !== undefined)
    );
  }

  /** Prepares for another disk set, after the last one was closed. */
  forgetEntered(): void {
    this.#entered.clear();
    this.#verdict = undefined;
  }

  // ── DiskGate

  get contested(): boolean {
    return this.conflict !== undefined;
  }

  async admit(directory: SuperblockDirectory, superblock: Superblock): Promise<void> {
    this.#entered.delete(directory.directory);
    await this.#read(directory, superblock);
    this.#check(directory.directory);
  }

  async enter(disk: Disk): Promise<void> {
    // Another process may have used the disk between `admit` and the lock.
    if (this.#established === undefined) await this.admit(disk, await readSuperblock(disk));
    this.#entered.add(disk.directory);
    this.#verdict = undefined;
    if (this.#established !== undefined) await this.#follow(disk, this.#established);
  }

  retry(): void {
    void this.#recordOnAll();
  }

  // ── LeadershipRecorder

  get conflict(): string | undefined {
    if (this.#established !== undefined || (this.#judge().conflicting.length === 0 && !this.admittedForeign)) {
      return undefined;
    }
    const refused = [...this.#seen.keys()].sort().filter((directory) => this.refusal(directory) !== undefined);
    return (
      `its disks hold conflicting histories, and no majority of the voters decides between them (${refused.join(', ')} against the others). ` +
      'A copy of the pool was probably opened separately. Bring back the missing voters, or detach the disks whose history you do not want'
    );
  }

  begin(epoch: number): void {
    const { disks, random } = must(this.#pool, 'a disk set is attached');
    const leadership = { epoch, id: Buffer.from(random.bytes(LEADERSHIP_ID_BYTES)).toString('hex') };
    const intact = this.#inUse().filter(({ record }) => record !== undefined);
    // Only the records of a majority of the voters are sure to name every earlier leadership.
    const complete = formMajority(intact, disks.membership);
    const own: LineageRecord = {
      ...emptyLineage,
      known: [leadership],
      forgottenEpoch: complete ? 0 : epoch - 1,
      recoveryEpoch: disks.membership.recovering === true ? epoch - 1 : 0,
      rejected: [...this.#seen].flatMap(([directory, disk]) =>
        this.refusal(directory) === undefined ? [] : (historyEnd(disk) ?? []),
      ),
    };
    const record = mergeLineages([own, ...intact.flatMap((disk) => disk.record ?? [])], leadership);
    this.#proposed = { leadership, record, followers: new WeakSet() };
  }

  async promise(disk: Disk): Promise<void> {
    await this.#write(disk, must(this.#proposed, 'a leadership was begun').record, undefined);
  }

  async establish(): Promise<void> {
    this.#established = must(this.#proposed, 'a leadership was begun');
    await this.#recordOnAll();
  }

  // ── Scrub

  /**
   * Verifies both slots of the record of a disk that is in use, on the media.
   * @throws OperatingError when the disk cannot be reached
   */
  async inspect(disk: Disk): Promise<FileInspection> {
    const identity = identityOf(await readSuperblock(disk));
    const stored = await dropCache(disk, LINEAGE_FILE)
      .then(() => readLineage(disk, identity))
      .catch((error: unknown): StoredLineage => {
        describeDamage(error);
        return { exists: !isErrno(error, 'ENOENT'), current: undefined, intactSlots: 0 };
      });
    const term = this.#established;
    // A disk of format version 1 has no record until a leadership writes one.
    const missing = stored.exists || term === undefined ? undefined : `${LINEAGE_FILE} is missing`;
    const damaged = `${2 - stored.intactSlots} of the two slots of ${LINEAGE_FILE} cannot be used`;
    const rewrite = async (): Promise<void> => {
      if (term === undefined) throw new OperatingError('EROFS', 'the pool is read-only');
      await writeLineage(
        disk,
        identity,
        stored,
        mergeLineages([stored.current?.record ?? emptyLineage, term.record], term.leadership),
      );
    };
    return { damage: stored.exists && stored.intactSlots < 2 ? damaged : missing, rewrite };
  }

  // ── Reading and writing

  #inUse(): DiskHistory[] {
    return [...this.#entered].flatMap((directory) => this.#seen.get(directory) ?? []);
  }

  #judge(): LineageVerdict {
    const byDirectory = [...this.#seen].sort(([a], [b]) => (a < b ? -1 : 1));
    const all = byDirectory.map(([, disk]) => disk);
    this.#verdict ??= judgeDisks(all, this.#inUse());
    return this.#verdict;
  }

  #check(directory: string): void {
    const refusal = this.refusal(directory);
    if (refusal !== undefined) throw refusal;
  }

  async #read(directory: SuperblockDirectory, superblock: Superblock): Promise<StoredLineage> {
    const { diskId, membership, features = [] } = superblock;
    const stored = await readLineage(directory, identityOf(superblock));
    const legacy = !stored.exists && !features.includes('lineage');
    const record = legacy ? emptyLineage : stored.current?.record;
    const votes = membership.members.some(({ id, voter }) => voter && id === diskId);
    const log =
      votes && record?.followed === undefined ? await this.#readLog(directory, identityOf(superblock)) : undefined;
    this.#seen.set(directory.directory, { diskId, membership, record, legacy, log });
    this.#verdict = undefined;
    return stored;
  }

  /** A refused disk is checked every second, so its log is read again only when its mark has changed. */
  async #readLog(directory: SuperblockDirectory, identity: VoterIdentity): Promise<VoterImage> {
    const known = this.#seen.get(directory.directory)?.log;
    if (known?.mark !== undefined) {
      const mark = await readMark(directory, identity);
      if (mark !== undefined && isSameLogPoint(mark.point, known.mark.point)) return known;
    }
    return readVoter(directory, identity);
  }

  /** @param followed undefined keeps the one that the disk has */
  async #write(disk: Disk, record: LineageRecord, followed: LineageLeadership | undefined): Promise<void> {
    const superblock = await readSuperblock(disk);
    const stored = await this.#read(disk, superblock);
    // A disk that was too full for its first record may have entries of this leadership by now. They do not make it
    // foreign.
    if (stored.exists) this.#check(disk.directory);
    const before = stored.current?.record ?? emptyLineage;
    // The disk keeps what it has promised to others.
    const merged = mergeLineages([before, record], followed ?? before.followed);
    await writeLineage(disk, identityOf(superblock), stored, merged);
    const { diskId, membership, features = [] } = superblock;
    this.#seen.set(disk.directory, { diskId, membership, record: merged, legacy: false, log: undefined });
    if (BASE_FEATURES.some((feature) => !features.includes(feature))) await addFeatures(disk, BASE_FEATURES);
  }

  async #follow(disk: Disk, { leadership, record, followers }: Term): Promise<void> {
    followers.add(disk);
    try {
      await this.#write(disk, record, leadership);
    } catch (error) {
      followers.delete(disk);
      throw error;
    }
  }

  /** Records the established leadership on the disks that lack it. A disk that fails is reported to the disk set. */
  async #recordOnAll(): Promise<void> {
    const term = this.#established;
    if (term === undefined) return;
    const { disks } = must(this.#pool, 'a disk set is attached');
    await Promise.all(
      disks.members().map(async (each) => {
        const { disk, member } = each;
        if (disk === undefined || !takesWrites(each) || term.followers.has(disk)) return;
        try {
          await this.#follow(disk, term);
        } catch (thrown) {
          const error = asOperatingError(thrown, { disk: disk.directory });
          if (disks.disk(member.number) === disk) disks.reportFailure(member.number, error);
        }
      }),
    );
  }
}

function foreignError(directory: string): OperatingError {
  return directoryError(
    'ESTALE',
    directory,
    'holds a disk from another history of this pool (a copy that was opened separately), and is left untouched',
    { hint: 'Put the pool\'s own disk back, or replace it with "ostraka disk replace".' },
  );
}
