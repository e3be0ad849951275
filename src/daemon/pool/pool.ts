/**
 * An open pool without its mount: the one place where the floors are put on top of each other. The daemon opens it, mounts its namespace, and
 * closes it; tests use it as it is.
 *
 *   disks found, locked, synced ─▶ log recovered (entries whose data is not there are cut) ─▶ index ─▶ data plane ─▶ namespace
 *
 * Closing goes the same way back. Keeps I9 by the locks of the disks, taken first and released last; I2 by declaring disks out in the index before
 * the data plane leaves a shard out; I8 by passing on every change of a disk.
 */
import { must } from '../../base/assert.js';
import { DecodeError } from '../../base/data/bytes.js';
import { asOperatingError, crashOnBug, ignoreFailure, OperatingError } from '../../base/errors.js';
import type { DiskNumber } from '../../base/data/ids.js';
import type { Location } from '../../base/data/location.js';
import type { Log } from '../../base/log.js';
import type { DiskSet } from '../../disk/disk-set.js';
import type { Membership } from '../../disk/identity/membership.js';
import { clearMark } from '../../disk/identity/unfinished.js';
import { blobsThatNeed, namesDisk } from '../../durability/survey/disk-use.js';
import { MetadataAudit } from '../../durability/metadata/metadata-audit.js';
import { isRestoring } from '../../durability/recover/restore.js';
import { recordEndangered } from '../../durability/survey/survey.js';
import type { IndexStore } from '../../index/api/index-store.js';
import type { ReadableReplica } from '../../index/kv/readable-replica.js';
import { ROOT_INO } from '../../index/schema/inode-row.js';
import { inodeKey } from '../../index/schema/tables.js';
import type { NamespaceOptions } from '../../namespace/options.js';
import type { PoolNamespace } from '../../namespace/pool-namespace.js';
import { votersOf } from '../../quorum/change-membership.js';
import type { Journal, OpenedLog, QuorumLog, QuorumOptions, Voter } from '../../quorum/api/quorum-log.js';
import type { Storage, StoredBlob } from '../../storage/api/storage.js';
import { CheckJob } from '../jobs/check-job.js';
import { markCleanStop, takeCleanStop } from './clean-stop.js';
import { layersOf, type Layers, type PoolEnvironment } from './environment.js';
import { DiskContents } from '../jobs/disk-contents.js';
import { JobRunner } from '../jobs/jobs.js';
import { OutDisks } from '../members/offline-disks.js';
import { openPoolDisks, type PoolDisks } from './pool-disks.js';
import type { PoolDefinition } from '../config/pool-definition.js';
import { PoolSettings } from './pool-settings.js';
import { openRecoveredData, type RecoveredData } from './recovered-data.js';
import { MembershipChanger } from '../members/membership-changer.js';
import { Services } from '../jobs/services.js';
import { BackupJobs } from '../jobs/backup-job.js';
import type { RecoveredState } from '../process/takeover.js';
import { effectiveSettings, LiveSettings, settingKeys, type SettingKey, type Settings, type StoredSettings } from '../config/settings.js';

/** What an empty journal says is not free. */
const EMPTY_JOURNAL_BYTES = 64;

const SYNC_BLOCKED =
  'disks went with data that was not synced yet, and nothing that came after it can be made durable. Bring back those that are out. ' +
  'If that does not help, unmount, and mount the pool anew: what was synced stays, the changes since that data are given up.';

export interface PoolOptions {
  /** What is real in it: this machine (`nativeEnvironment`), or a simulated one. */
  readonly environment: PoolEnvironment;
  readonly definition: PoolDefinition;
  /** Change nothing that users can see, and say EROFS. */
  readonly readOnly: boolean;
  /** See `StorageOptions.salvage`. Only for a read-only pool, which copies no such data into new blobs. */
  readonly salvage?: boolean;
  readonly log: Log;
  /** Told of each step that may take longer. */
  readonly progress: (text: string) => void;
  /** What the kernel has cached of this inode is not true any more. */
  readonly onInvalidate: (ino: number) => void;
  /** Returns what the namespace needs so that another process can continue its mount, and what an earlier one left. Called once the disks are locked. */
  readonly mountState?: (state: RecoveredState) => Promise<Pick<NamespaceOptions, 'unsaved' | 'inherited'>>;
  /** Told of changes that the pool begins without: see QuorumOptions. */
  readonly onCut?: QuorumOptions['onCut'];
  /** By recovery alone: also a pool whose index is being restored. */
  readonly restoring?: boolean;
  /** Who belongs to the pool: told when it is open, and after each change. */
  readonly membershipChanged?: (membership: Membership) => Promise<void>;
}

/** What stands, in the order in which it is closed. */
type Closing = () => Promise<void> | void;

export class Pool {
  readonly diskSet: DiskSet;
  readonly log: QuorumLog;
  readonly index: IndexStore;
  readonly storage: Storage;
  readonly namespace: PoolNamespace;
  readonly jobs: JobRunner;
  readonly contents: DiskContents;
  readonly check: CheckJob;
  /** Undefined while the pool is read-only. */
  readonly services: Services | undefined;
  /** Undefined while the pool is read-only. */
  readonly members: MembershipChanger | undefined;
  /** In force now. */
  settings: Settings;
  readonly settingsStore: PoolSettings;
  /** A row that must be read before anything is changed cannot be: the pool can only be read, until a check has repaired that. */
  readonly damage: string | undefined;
  readonly #closing: readonly Closing[];

  constructor(parts: Omit<Pool, 'changeSettings' | 'close' | 'readOnlyReason'>, closing: readonly Closing[]) {
    this.diskSet = parts.diskSet;
    this.log = parts.log;
    this.index = parts.index;
    this.storage = parts.storage;
    this.namespace = parts.namespace;
    this.jobs = parts.jobs;
    this.contents = parts.contents;
    this.check = parts.check;
    this.services = parts.services;
    this.members = parts.members;
    this.settings = parts.settings;
    this.settingsStore = parts.settingsStore;
    this.damage = parts.damage;
    this.#closing = closing;
  }

  /** Why nothing can be changed, beside the operator's own wish. */
  get readOnlyReason(): string | undefined {
    if (!this.log.writable) return this.log.readOnlyReason ?? 'there is no majority of voters';
    return this.storage.syncBlocked ? SYNC_BLOCKED : this.damage;
  }

  /** Stores changed settings in the index and puts those in force that can change now. Returns the others. */
  async changeSettings(changed: StoredSettings): Promise<SettingKey[]> {
    await this.settingsStore.change(changed);
    const differing = settingKeys.filter(({ field }) => changed[field] !== undefined && changed[field] !== this.settings[field]);
    for (const { field } of differing.filter(({ live }) => live)) this.settings = { ...this.settings, [field]: changed[field] };
    return differing.filter(({ live }) => !live);
  }

  /** Makes everything durable and lets go of the disks. @throws OperatingError what was committed could not be made durable. */
  async close(): Promise<void> {
    await closeAll(this.#closing);
  }
}

/** Closes the last opened first, all of them, and throws the first error at the end. */
async function closeAll(closing: readonly Closing[]): Promise<void> {
  const errors: unknown[] = [];
  for (const close of [...closing].reverse())
    try {
      await close();
    } catch (error) {
      crashOnBug(error);
      errors.push(error);
    }
  if (errors.length > 0) throw errors[0];
}

/**
 * Opens a pool: what a crash left is recovered on the way.
 * @throws OperatingError ENXIO no disk of it can be found; EBUSY another process owns it; EIO nothing is left to recover from.
 */
export async function openPool(options: PoolOptions): Promise<Pool> {
  const closing: Closing[] = [];
  try {
    return await new Opening(options, closing).open();
  } catch (error) {
    // What fails now is told by what failed first.
    await closeAll(closing).catch(ignoreFailure);
    throw error;
  }
}

/** What the changer of members stands on. */
interface MembersGround {
  readonly quorum: QuorumLog;
  readonly diskSet: DiskSet;
  readonly index: IndexStore;
  readonly namespace: PoolNamespace;
  readonly outDisks: OutDisks;
}

/** A voter's disk that is gone or hangs is out for the data plane too; what else is wrong with it (its own files, a full disk) a probe may tell. */
function voterFailed(diskSet: DiskSet, number: DiskNumber, error: OperatingError): void {
  if (['ENODEV', 'ENXIO', 'ESTALE', 'ETIMEDOUT', 'ENOTCONN'].includes(error.code)) diskSet.reportFailure(number, error);
  else void diskSet.probeNow();
}

/** An index of which half is old and half is new is not served. */
function cutOff(name: string): OperatingError {
  return new OperatingError('EIO', `the index of pool "${name}" was being restored, and that was cut off`, {
    hint: `Do it again: ostraka recover ${name}, or the import that was under way. Nothing on the disks was freed.`,
  });
}

/** What the log's recovery leaves to those above. */
interface Recovered {
  readonly quorum: QuorumLog;
  readonly working: ReadableReplica;
  /** Shards that nobody can vouch for. */
  readonly doubtful: ReturnType<RecoveredData['doubtful']>;
}

/** One opening of a pool: its steps in order. */
class Opening {
  readonly #options: PoolOptions;
  readonly #closing: Closing[];
  readonly #layers: Layers;
  #recovered: RecoveredState | undefined;

  constructor(options: PoolOptions, closing: Closing[]) {
    this.#options = options;
    this.#layers = layersOf(options.environment);
    this.#closing = closing;
  }

  async open(): Promise<Pool> {
    const { definition, environment, log, readOnly } = this.#options;
    const { clock, random, stripeIo } = environment;
    const disks = await this.#openDisks();
    const { diskSet } = disks;
    if (this.#options.restoring !== true && diskSet.membership.recovering === true) throw cutOff(definition.name);
    const wires = new Wires(diskSet);
    const { quorum, working, doubtful } = await this.#openLog(disks, wires);
    const index = this.#layers.createIndexStore(quorum, working);
    if (this.#options.restoring !== true && (await isRestoring(index))) throw cutOff(definition.name);
    // Before anything else is appended: the next barrier says that nobody need look at these again.
    if (quorum.writable && doubtful.size > 0) {
      await recordEndangered(index, doubtful);
      log('info', `${doubtful.size} blobs lack shards that were not synced`, { blobs: doubtful.size });
    }
    const settingsStore = await PoolSettings.open({ index, definition, log, changeDefinition: environment.changeDefinition });
    const settings = effectiveSettings(settingsStore.stored);
    const lastStop = await takeCleanStop(index, readOnly);
    const outDisks = new OutDisks(index, quorum.epoch, clock, log);
    await outDisks.recover((disk) => diskSet.disk(disk) !== undefined);
    const { k, m } = diskSet.membership;
    const storage = await this.#layers.createStorage({
      poolId: definition.poolId,
      epoch: quorum.epoch,
      k,
      m,
      diskSet,
      stripeIo,
      clock,
      random,
      log,
      salvage: this.#options.salvage,
      onDiskOut: (disk) => outDisks.declare(disk),
      onMoved: (old, now) => wires.moved(old, now),
      onDamage: (report) => {
        log('warn', `shard ${report.shard} of blob ${report.blob} on disk ${report.disk} cannot be used`, { ...report });
        wires.services?.damaged(report);
      },
      onFileGone: () => wires.services?.fileGone(),
    });
    wires.storage = storage;
    diskSet.onChange((number, disk) => {
      if (disk !== undefined) void outDisks.returned(number);
    });
    const inForce = (): Settings => wires.pool?.settings ?? settings;
    const { namespace, damage } = await this.#openNamespace(index, storage, quorum, inForce, readOnly || !quorum.writable);
    /** Nothing is changed, by nobody. */
    const still = readOnly || !quorum.writable || damage !== undefined;
    wires.namespace = namespace;
    // After the namespace has written its last: see `cleanStopKey`.
    this.#closing.push(() => markCleanStop(wires.services, index, lastStop, log));
    this.#closing.push(() => namespace.close());
    const jobs = new JobRunner({ index, clock, log, readOnly: readOnly || damage !== undefined });
    const backups = new BackupJobs({ index, diskSet, clock, log, settings: inForce });
    const backUp = (): Promise<unknown> => backups.take();
    const ground = { index, working, storage, diskSet, clock, log };
    const metadata = new MetadataAudit({ ...ground, quorum, lineage: disks.lineage, backups: backups, usage: namespace.activity });
    const check = new CheckJob({ ...ground, metadataStore: namespace.metadataStore, metadata, backUp, quiet: readOnly });
    for (const kind of [check.kind, ...backups.kinds]) jobs.register(kind);
    if (!still) {
      const services = new Services({ ...ground, namespace, jobs, metadata, strandedPossible: lastStop !== 'clean' });
      wires.services = services;
      this.#closing.push(() => services.stop());
      services.start();
      this.#closing.push(() => {
        backups.stop();
      });
      backups.start(jobs);
    }
    // They end before the services and the namespace do.
    this.#closing.push(() => jobs.stop());
    await jobs.begin();
    const members = still ? undefined : await this.#openMembers({ quorum, diskSet, index, namespace, outDisks });
    const { services } = wires;
    const contents = new DiskContents(index, diskSet, clock, log);
    this.#closing.push(() => contents.stop());
    this.#closing.push(() => environment.replicas.hurry?.());
    const parts = { diskSet, log: quorum, index, storage, namespace, jobs, contents, services, members, check, settings, damage };
    wires.pool = new Pool({ ...parts, settingsStore }, this.#closing);
    return wires.pool;
  }

  async #openMembers({ quorum, diskSet, index, namespace, outDisks }: MembersGround): Promise<MembershipChanger> {
    const { environment, log, membershipChanged } = this.#options;
    const { clock, random, makeWitness } = environment;
    const members = new MembershipChanger({
      quorum,
      diskSet,
      clock,
      random,
      log,
      makeWitness,
      // What was stored before the disk took no more shards is in the index then.
      namesDisk: async (disk) => {
        await namespace.syncAll();
        return namesDisk(index, clock, disk);
      },
      blobsThatNeed: async (disk) => {
        await namespace.syncAll();
        const usable = (other: number): boolean =>
          diskSet.members().some(({ member, disk: there }) => member.number === other && member.state !== 'failed' && there !== undefined);
        return blobsThatNeed(index, clock, disk, usable);
      },
      changed: (membership) => membershipChanged?.(membership) ?? Promise.resolve(),
      left: (disk) => outDisks.returned(disk),
    });
    this.#closing.push(() => members.stop());
    await members.start();
    return members;
  }

  /** Finds who belongs to the pool, locks what is there, and syncs it: what recovery reads must not be lost by a later power cut. */
  async #openDisks(): Promise<PoolDisks> {
    const { definition, environment, log, progress } = this.#options;
    progress(`Looking for the disks of pool "${definition.name}"…`);
    const { diskSet, lineage } = await openPoolDisks(environment, definition, log);
    this.#closing.push(() => diskSet.close());
    await Promise.all(
      diskSet.members().map(async ({ member, disk }) => {
        try {
          await disk?.syncAll();
          if (disk !== undefined) await clearMark(disk);
        } catch (error) {
          diskSet.reportFailure(member.number, asOperatingError(error));
        }
      }),
    );
    // A mark that is left is of a disk that was away when its pool was made to the end.
    diskSet.onChange((number, disk) => {
      if (disk === undefined) return;
      clearMark(disk).catch((error: unknown) => {
        diskSet.reportFailure(number, asOperatingError(error));
      });
    });
    return { diskSet, lineage };
  }

  async #openLog({ diskSet, lineage }: PoolDisks, wires: Wires): Promise<Recovered> {
    const { environment, definition, log, progress, onCut } = this.#options;
    const working = await environment.openWorkingReplica();
    this.#closing.push(() => working.close());
    const shownPosition = working.point?.position ?? 0;
    const journal = await environment.openJournal();
    this.#closing.push(() => {
      journal.close();
    });
    const data = await openRecoveredData(diskSet, environment, log);
    try {
      progress('Recovering the index…');
      const voters: Voter[] = diskSet
        .members()
        .filter(({ member }) => member.voter)
        .map(({ member, disk }) => ({ number: member.number, disk }));
      const opened = await this.#layers.openQuorumLog({
        lineage,
        membershipStands: () => diskSet.membershipStands(),
        voterFailed: (number, error) => {
          voterFailed(diskSet, number, error);
        },
        poolId: definition.poolId,
        clock: environment.clock,
        voters,
        others: diskSet.members().flatMap(({ member, disk }) => (member.voter || disk === undefined ? [] : [disk])),
        acknowledgements: votersOf(diskSet.membership).acknowledgements,
        working,
        replicas: environment.replicas,
        journal,
        get commitIntervalMs() {
          return (wires.pool?.settings ?? effectiveSettings(definition.settings)).commitIntervalMs;
        },
        syncData: () => wires.sync(),
        verifyEntry: (entry) => data.verifyEntry(entry),
        mayReturn: () => data.mayReturn(),
        ...(onCut !== undefined && { onCut }),
        log,
      });
      // The log is closed before the data plane, since its last flush syncs the data.
      this.#closing.push(() => wires.storage?.close());
      this.#closing.push(() => this.#closeLog(opened.log, journal));
      this.#report(opened, shownPosition);
      wires.follow(opened.log, voters);
      return { quorum: opened.log, working, doubtful: data.doubtful() };
    } finally {
      await data.close();
    }
  }

  #report({ cutEntries, journalEntries, recovered: point, log: quorum }: OpenedLog, shownPosition: number): void {
    this.#recovered = { point, writable: quorum.writable, lostChanges: cutEntries > 0 || point.position < shownPosition };
    const { log } = this.#options;
    const { position } = quorum.head;
    log('info', 'the log is open', { epoch: quorum.epoch, position, writable: quorum.writable, journalEntries, cutEntries });
    if (cutEntries > 0 && quorum.writable)
      log('warn', `${cutEntries} changes that were not durable are gone: their data was not on the disks`, { cutEntries });
    if (!quorum.writable) log('warn', `the pool is read-only: ${quorum.readOnlyReason ?? ''}`);
  }

  /** Closes the log; the journal's memory is given back when nothing is in it that the disks do not have. */
  async #closeLog(quorum: QuorumLog, journal: Journal): Promise<void> {
    const { writable } = quorum;
    await quorum.close();
    if (!writable || journal.capacityBytes - journal.freeBytes() > EMPTY_JOURNAL_BYTES) return;
    await this.#options.environment.removeJournal();
  }

  async #openNamespace(
    index: IndexStore,
    storage: Storage,
    quorum: QuorumLog,
    inForce: () => Settings,
    readOnly: boolean,
  ): Promise<{ namespace: PoolNamespace; damage: string | undefined }> {
    const { log } = this.#options;
    const { clock, owner, random } = this.#options.environment;
    const fresh = (await index.get(inodeKey(ROOT_INO))) === undefined;
    const options: NamespaceOptions = {
      index,
      storage,
      clock,
      random,
      log,
      settings: new LiveSettings(inForce),
      epoch: quorum.epoch,
      readOnly,
      onInvalidate: this.#options.onInvalidate,
      ...(await this.#options.mountState?.(must(this.#recovered, 'the log is open'))),
    };
    try {
      const namespace = await this.#layers.createNamespace(options);
      const { uid, gid, pid } = owner;
      // Who mounts a pool first can write to it.
      if (fresh && !readOnly && uid !== 0) await namespace.setattr(ROOT_INO, { uid, gid }, { uid: 0, gid: 0, pid });
      return { namespace, damage: undefined };
    } catch (error) {
      if (readOnly || !(error instanceof DecodeError)) throw error;
      const damage = `a row of the index is damaged (${error.message}): "ostraka check --repair" puts it right once the pool is unmounted`;
      log('error', `the pool is read-only: ${damage}`);
      return { namespace: await this.#layers.createNamespace({ ...options, readOnly: true }), damage };
    }
  }
}

/** What the log asks and tells while the floors above it are not there yet, and from then on. */
class Wires {
  storage: Storage | undefined;
  namespace: PoolNamespace | undefined;
  services: Services | undefined;
  pool: Pool | undefined;
  readonly #diskSet: DiskSet;

  constructor(diskSet: DiskSet) {
    this.#diskSet = diskSet;
  }

  /** Before there is a data plane nothing is unsynced: all disks were synced at the start. */
  async sync(): Promise<boolean> {
    return this.storage === undefined || this.storage.sync();
  }

  async moved(old: Location, now: StoredBlob): Promise<void> {
    await must(this.namespace, 'data moves only after the namespace wrote it').metadataStore.locations.swap(old, now.location);
  }

  /** Tells the log of disks that come and go. @param known what it was told when it was opened. */
  follow(quorum: QuorumLog, known: readonly Voter[]): void {
    this.#diskSet.onChange((number, disk) => {
      quorum.setVoterDisk(number, disk);
    });
    // What changed while it was opened.
    for (const { number, disk } of known) if (this.#diskSet.disk(number) !== disk) quorum.setVoterDisk(number, this.#diskSet.disk(number));
  }
}
