/**
 * Opens a pool. This is the only place where the layers are wired together:
 *
 *   find, lock and sync the disks ─▶ recover the log (dropping entries whose data is missing)
 *     ─▶ index ─▶ storage ─▶ namespace ─▶ services
 *
 * Closing goes in the reverse order. The disks are locked first and released last (I9). A disk is recorded as offline
 * in the index before the storage layer omits a shard for it (I2). Every change of a disk's state is passed on to the
 * layers (I8).
 */
import { must } from '../base/assert.js';
import { autoClose } from '../base/auto-close.js';
import { createCipher } from '../base/crypto/message-cipher.js';
import { DecodeError } from '../base/data/bytes.js';
import { asOperatingError, OperatingError } from '../base/errors.js';
import { makeBlobId, type DiskNumber } from '../base/data/ids.js';
import type { Log } from '../base/log.js';
import { plural } from '../base/plural.js';
import type { Code } from '../base/values/code.js';
import type { DiskSet } from '../data/disk/disk-set.js';
import type { Membership } from '../data/disk/identity/membership.js';
import { clearMark } from '../data/disk/identity/unfinished.js';
import { PoolKeySlots } from '../data/disk/pool-key-slots.js';
import { followStoreTimeout } from '../data/disk/s3/connect.js';
import { TrafficMeter } from '../data/disk/traffic-meter.js';
import { MetadataAudit } from '../engine/durability/metadata/metadata-audit.js';
import { isRestoring } from '../engine/durability/recover/restore.js';
import { recordEndangered } from '../engine/durability/survey/survey.js';
import type { IndexStore } from '../metadata/index/api/index-store.js';
import type { ReadableReplica } from '../metadata/index/kv/readable-replica.js';
import { ROOT_INO } from '../metadata/index/schema/inode-row.js';
import { inodeKey } from '../metadata/index/schema/tables.js';
import type { NamespaceOptions } from '../engine/filesystem/options.js';
import type { PoolNamespace } from '../engine/filesystem/pool-namespace.js';
import { describeVoters } from '../metadata/quorum/change-membership.js';
import type { Journal, OpenedLog, QuorumLog, QuorumOptions, Voter } from '../metadata/quorum/api/quorum-log.js';
import type { Storage } from '../data/storage/api/storage.js';
import { CheckJob } from './jobs/check-job.js';
import { markCleanStop, takeCleanStop } from './clean-stop.js';
import { resolveLayers, type Layers, type PoolEnvironment } from './environment.js';
import { DeadDisks } from './jobs/dead-disks.js';
import { UnevenDisks } from './jobs/uneven-disks.js';
import { DiskContents } from './jobs/disk-contents.js';
import { JobRunner } from './jobs/jobs.js';
import { LastPasses } from './jobs/last-passes.js';
import { DiskErrors } from './members/disk-errors.js';
import { blobsThatNeed, namesDisk } from './members/disk-use.js';
import { OfflineDisks } from './members/offline-disks.js';
import { openPoolDisks, type PoolDisks } from './pool-disks.js';
import { withMemberDirectory, type PoolDefinition } from './config/pool-definition.js';
import { PoolSettings } from './pool-settings.js';
import { openRecoveredData, type RecoveredData } from './recovered-data.js';
import { MembershipChanger } from './members/membership-changer.js';
import { Services } from './jobs/services.js';
import { BackupJobs } from './jobs/index-backup-job.js';
import { IndexBackupSchedule } from './jobs/index-backup-schedule.js';
import type { RecoveredState } from './process/takeover.js';
import {
  effectiveSettings,
  LiveSettings,
  type EffectiveSettings,
  type StoredSettings,
  type CachePlan,
} from './config/settings.js';
import { closeAll, assemblePool, type Closing, type Pool } from './pool.js';
import { OptionalFeatures } from './optional-features.js';
import { PoolSecrets } from './secrets/pool-secrets.js';
import { Wiring } from './wiring.js';
import { ignoreInCleanup } from '../base/expected-errors.js';
import { ownUid } from './config/folders.js';

/** The bytes that an empty journal reports as used. */
const EMPTY_JOURNAL_BYTES = 64;

export interface PoolOptions {
  /** The real environment (`nativeEnvironment`), or a simulated one. */
  readonly environment: PoolEnvironment;
  readonly definition: PoolDefinition;
  /** Refuse user-visible changes with EROFS, and start no services. */
  readonly readOnly: boolean;
  /** See `StorageOptions.salvage`. Only for a read-only pool, which copies no such data into new blobs. */
  readonly salvage?: boolean;
  readonly log: Log;
  /** See `PoolSettingsOptions`. */
  readonly firstSettings?: StoredSettings;
  readonly caches?: CachePlan;
  /** Called before each step that may be slow. */
  readonly progress: (text: string) => void;
  /** Called when the kernel's cached state of an inode is no longer valid. */
  readonly onInvalidate: (ino: number) => void;
  /**
   * Returns the state with which a later daemon can take over the mount, and what an earlier one left. It is called
   * once the disks are locked.
   */
  readonly mountState?: (state: RecoveredState) => Promise<Pick<NamespaceOptions, 'unsaved' | 'inherited'>>;
  /** Called for each log entry that recovery discards. See `QuorumOptions`. */
  readonly onCut?: QuorumOptions['onCut'];
  /** Open the pool even if its index is being restored. Only recovery sets this. */
  readonly restoring?: boolean;
  /** Called with the membership and the code of STANDARD when the pool opens, and after each change. */
  readonly membershipChanged?: (membership: Membership, standard: Code) => Promise<void>;
}

/**
 * Opens a pool, and recovers from a crash if there was one.
 * @throws OperatingError ENXIO if none of its disks is found; EBUSY if another process owns it; EIO if no voter is left
 * to recover from
 */
export async function openPool(options: PoolOptions): Promise<Pool> {
  const closing: Closing[] = [];
  try {
    return await new PoolOpener(options, closing).open();
  } catch (error) {
    // If closing fails too, the first error is the one to report.
    await closeAll(closing).catch(ignoreInCleanup);
    throw error;
  }
}

/** The parts that the `MembershipChanger` depends on. */
interface MembersDependencies {
  readonly quorum: QuorumLog;
  readonly diskSet: DiskSet;
  readonly index: IndexStore;
  readonly namespace: PoolNamespace;
  readonly offlineDisks: OfflineDisks;
  readonly deadDisks: DeadDisks;
  readonly awaitSearch: () => Promise<boolean>;
}

/**
 * A voter's disk that is gone or hangs also goes offline for shards. For other errors, such as a full disk, a probe
 * decides.
 */
function voterFailed(diskSet: DiskSet, number: DiskNumber, error: OperatingError): void {
  if (['ENODEV', 'ENXIO', 'ESTALE', 'ETIMEDOUT', 'ENOTCONN'].includes(error.code)) diskSet.reportFailure(number, error);
  else void diskSet.probeNow();
}

/** The error for a partly restored index, which must not be served. */
function interrupted(name: string): OperatingError {
  return new OperatingError('EIO', `the restoration of the index of pool "${name}" was interrupted`, {
    hint: `Run "ostraka recover ${name}" again, or repeat the interrupted import. Nothing on the disks was freed.`,
  });
}

/** What the recovery of the log passes to the layers above. */
interface Recovered {
  readonly quorum: QuorumLog;
  readonly working: ReadableReplica;
  /** The shards that could not be verified. */
  readonly doubtful: ReturnType<RecoveredData['doubtful']>;
}

/** The steps that open a pool, in order. */
class PoolOpener {
  readonly #options: PoolOptions;
  readonly #closing: Closing[];
  readonly #layers: Layers;
  #recovered: RecoveredState | undefined;

  constructor(options: PoolOptions, closing: Closing[]) {
    this.#options = options;
    this.#layers = resolveLayers(options.environment);
    this.#closing = closing;
  }

  async open(): Promise<Pool> {
    const { definition, environment, log, readOnly, firstSettings, caches } = this.#options;
    const { clock, changeDefinition } = environment;
    followStoreTimeout(() => effectiveSettings(definition.settings).storeTimeoutMs);
    const disks = await this.#openDisks();
    const { diskSet, traffic, outages } = disks;
    if (this.#options.restoring !== true && diskSet.membership.recovering === true) throw interrupted(definition.name);
    const wiring = new Wiring(diskSet);
    const { quorum, working, doubtful } = await this.#openLog(disks, wiring);
    const keySlots = await this.#openKeySlots(diskSet, quorum);
    const index = this.#layers.createIndexStore(quorum, working);
    if (this.#options.restoring !== true && (await isRestoring(index))) throw interrupted(definition.name);
    // Record these before any other entry, because recovery does not verify entries that the next barrier covers.
    if (quorum.writable && doubtful.size > 0) {
      await recordEndangered(index, doubtful);
      log('info', `${plural(doubtful.size, 'blob lacks', 'blobs lack')} shards that were not synced`, {
        blobs: doubtful.size,
      });
    }
    const settingsStore = await PoolSettings.open({
      index,
      definition,
      clock,
      log,
      firstSettings,
      caches,
      changeDefinition,
    });
    const settings = settingsStore.effective;
    const lastStop = await takeCleanStop(index, readOnly);
    const offlineDisks = new OfflineDisks(index, quorum.epoch, clock, log);
    await offlineDisks.recover((disk) => diskSet.disk(disk) !== undefined);
    const inForce = (): EffectiveSettings => wiring.pool?.settings ?? settings;
    followStoreTimeout(() => inForce().storeTimeoutMs);
    const features = new OptionalFeatures(diskSet, log);
    const contents = new DiskContents(index, diskSet, clock, log);
    const passes = quorum.external && (await LastPasses.resume({ clock, index, diskSet, contents }));
    const storage = await this.#openStorage({ index, quorum, diskSet, offlineDisks }, wiring, features, inForce);
    wiring.storage = storage;
    diskSet.onChange((number, disk) => {
      if (disk !== undefined) void offlineDisks.returned(number);
    });
    const sealing =
      keySlots === undefined
        ? await PoolSecrets.open({ index, quorum, diskSet, features, environment, log })
        : undefined;
    const below = { index, storage, quorum, sealing };
    const { namespace, damage } = await this.#openNamespace(below, features, inForce, readOnly || !quorum.writable);
    /** The pool is read-only, for whatever reason. */
    const unwritable = readOnly || !quorum.writable || damage !== undefined;
    wiring.namespace = namespace;
    // The services keep this up to date, but a read-only pool has none.
    diskSet.parityMin = Math.min(...namespace.classes.defined.all().map(({ m }) => m));
    // Parts close in reverse order, so the mark follows the namespace's last write. See `cleanStopKey`.
    this.#closing.push(() => markCleanStop(wiring.services, below, lastStop, log));
    this.#closing.push(() => namespace.close());
    const jobs = new JobRunner({ index, clock, log, readOnly: readOnly || damage !== undefined });
    namespace.tasks.include(async () => jobs.statuses());
    contents.follow(namespace.metadataStore.locations, jobs);
    const cipher = createCipher('export', environment);
    const backups = new BackupJobs({ index, diskSet, clock, log, settings: inForce, kept: namespace.kept, cipher });
    const backUp = (): Promise<unknown> => backups.take();
    const common = { index, working, storage, diskSet, clock, log, passes, settings: inForce, epoch: quorum.epoch };
    const deadDisks = await DeadDisks.open({ ...common, namespace, outages, contents, jobs });
    const unevenDisks = new UnevenDisks({ ...common, namespace, jobs });
    namespace.unreadable.rebuiltDisks = () => deadDisks.absent;
    const diskErrors = await DiskErrors.open(common);
    const audited = { quorum, lineage: disks.lineage, keySlots, shares: sealing?.shares, backups, deadDisks };
    const metadata = new MetadataAudit({ ...common, ...audited, usage: namespace.activity });
    const check = new CheckJob({ ...common, namespace, metadata, backUp, quiet: readOnly });
    for (const kind of [check.kind, ...backups.kinds]) jobs.register(kind);
    this.#closing.push(() => sealing?.close());
    const backupSchedule = unwritable ? undefined : new IndexBackupSchedule({ ...common, backups, jobs });
    if (!unwritable) {
      const tasks = namespace.tasks.group(common);
      sealing?.start(tasks, () => namespace.objects.accounts.reopenSecrets());
      this.#closing.push(() => diskErrors.close());
      const { external } = quorum;
      external?.allowIncrements(() => features.require(['incremental-checkpoints']));
      const strandedPossible = lastStop !== 'clean';
      const services = new Services({
        ...common,
        namespace,
        jobs,
        metadata,
        backups,
        external,
        deadDisks,
        strandedPossible,
      });
      wiring.services = services;
      this.#closing.push(() => services.stop());
      services.start();
      this.#closing.push(() => tasks.stop());
      backupSchedule?.start(tasks);
      diskErrors.start(tasks);
    }
    // The jobs stop before the services and the namespace do.
    this.#closing.push(() => jobs.stop());
    await jobs.begin();
    const { services } = wiring;
    const awaitSearch = async (): Promise<boolean> => services?.awaitSearch() ?? true;
    const members = unwritable
      ? undefined
      : await this.#openMembers({ quorum, diskSet, index, namespace, offlineDisks, deadDisks, awaitSearch }, sealing);
    if (members !== undefined && services !== undefined) {
      this.#watchDisks({ namespace, deadDisks, unevenDisks }, members, services);
    }
    this.#closing.push(() => contents.stop());
    this.#closing.push(() => environment.replicas.hurry?.());
    const parts = {
      diskSet,
      log: quorum,
      index,
      storage,
      namespace,
      jobs,
      contents,
      services,
      members,
      check,
      settings,
      damage,
      unevenDisks,
    };
    wiring.pool = assemblePool(
      { ...parts, backups, backupSchedule, deadDisks, diskErrors, settingsStore, traffic, outages, keySlots, sealing },
      this.#closing,
    );
    return wiring.pool;
  }

  #watchDisks(
    parts: Pick<Pool, 'namespace' | 'deadDisks' | 'unevenDisks'>,
    members: MembershipChanger,
    services: Services,
  ): void {
    const { namespace, deadDisks, unevenDisks } = parts;
    const { environment, log } = this.#options;
    const tasks = namespace.tasks.group({ clock: environment.clock, log });
    this.#closing.push(() => tasks.stop());
    deadDisks.start(tasks, {
      moveVotes: () => members.wake(),
      coverIndexBackup: () => services.renewal.recount(),
      hasStaleShards: () => services.isSearching,
    });
    unevenDisks.start(tasks);
  }

  async #openKeySlots(diskSet: DiskSet, leader: QuorumLog): Promise<PoolKeySlots | undefined> {
    const { environment, readOnly, log } = this.#options;
    if (environment.keys === undefined) return undefined;
    const keySlots = await PoolKeySlots.open({ diskSet, keys: environment.keys, leader, readOnly, log });
    this.#closing.push(() => keySlots.close());
    return keySlots;
  }

  async #openMembers(dependencies: MembersDependencies, sealing: Pool['sealing']): Promise<MembershipChanger> {
    const { quorum, diskSet, index, namespace, offlineDisks, deadDisks, awaitSearch } = dependencies;
    const { environment, log, membershipChanged } = this.#options;
    const { clock, random, makeWitness } = environment;
    const members = new MembershipChanger({
      quorum,
      diskSet,
      clock,
      random,
      log,
      makeWitness,
      deadDisks,
      tasks: namespace.tasks.group({ clock, log }),
      classes: namespace.classes,
      index,
      sharedDevices: async () => environment.sharedDevices?.(diskSet) ?? [],
      // Sync first, so that the index lists every shard that the disk received before it stopped taking new ones.
      namesDisk: async (disk) => {
        await namespace.syncAll();
        return namesDisk(index, clock, disk);
      },
      blobsThatNeed: async (disk) => {
        await namespace.syncAll();
        return blobsThatNeed(index, clock, diskSet, disk);
      },
      hasUnreadableData: () => namespace.unreadable.exists(),
      awaitSearch,
      changed: (membership) => membershipChanged?.(membership, namespace.classes.defined.get()) ?? Promise.resolve(),
      moved: async ({ id }, directory) =>
        environment.changeDefinition?.((definition) => withMemberDirectory(definition, id, directory)),
      leaving: async (disk) => sealing?.shares.release(disk),
      left: (disk) => offlineDisks.returned(disk),
    });
    this.#closing.push(() => members.stop());
    await members.start();
    return members;
  }

  /**
   * Finds, locks and syncs the pool's disks. The sync ensures that a later power cut cannot lose what recovery has
   * read.
   */
  async #openDisks(): Promise<PoolDisks & Pick<Pool, 'traffic' | 'outages'>> {
    const { definition, environment, log, progress } = this.#options;
    progress(`Looking for the disks of pool "${definition.name}"…`);
    const outages = await environment.loadOutages?.();
    const opener = outages?.guard(environment.opener) ?? environment.opener;
    const { diskSet, lineage } = await openPoolDisks({ ...environment, opener }, definition, log);
    this.#closing.push(() => diskSet.close());
    const traffic = new TrafficMeter(diskSet, environment.clock);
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
    // A disk that was offline when the pool's creation finished still has the unfinished mark.
    diskSet.onChange((number, disk) => {
      if (disk === undefined) return;
      clearMark(disk).catch((error: unknown) => {
        diskSet.reportFailure(number, asOperatingError(error));
      });
    });
    return { diskSet, lineage, traffic, outages };
  }

  async #openLog({ diskSet, lineage }: PoolDisks, wiring: Wiring): Promise<Recovered> {
    const { environment, definition, log, progress, onCut } = this.#options;
    const working = await environment.openWorkingReplica();
    this.#closing.push(() => working.close());
    const shownPosition = working.point?.position ?? 0;
    const journal = await environment.openJournal();
    this.#closing.push(() => {
      journal.close();
    });
    await using data = autoClose(await openRecoveredData(diskSet, environment, log));
    progress('Opening the index…');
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
      cipher: createCipher('log', environment),
      clock: environment.clock,
      voters,
      disks: diskSet,
      others: diskSet.members().flatMap(({ member, disk }) => (member.voter || disk === undefined ? [] : [disk])),
      acknowledgements: describeVoters(diskSet.membership).acknowledgements,
      working,
      replicas: environment.replicas,
      journal,
      get commitIntervalMs() {
        return (wiring.pool?.settings ?? effectiveSettings(definition.settings)).commitIntervalMs;
      },
      syncData: () => wiring.sync(),
      verifyEntry: (entry) => data.verifyEntry(entry),
      mayReturn: () => data.mayReturn(),
      ...(onCut !== undefined && { onCut }),
      log,
    });
    // The log is closed before the data plane, since its last flush syncs the data.
    this.#closing.push(() => wiring.storage?.close());
    this.#closing.push(() => this.#closeLog(opened.log, journal));
    this.#report(opened, shownPosition);
    wiring.follow(opened.log, voters);
    return { quorum: opened.log, working, doubtful: data.doubtful() };
  }

  #report({ cutEntries, journalEntries, recovered: point, log: quorum }: OpenedLog, shownPosition: number): void {
    this.#recovered = {
      point,
      writable: quorum.writable,
      lostChanges: cutEntries > 0 || point.position < shownPosition,
    };
    const { log } = this.#options;
    const { position } = quorum.head;
    log('info', 'the log is open', {
      epoch: quorum.epoch,
      position,
      writable: quorum.writable,
      journalEntries,
      cutEntries,
    });
    if (cutEntries > 0 && quorum.writable) {
      log(
        'warn',
        `discarded ${plural(cutEntries, 'change that was', 'changes that were')} not durable, because the data was not on the disks`,
        { cutEntries },
      );
    }
    if (!quorum.writable) log('warn', `the pool is read-only: ${quorum.readOnlyReason ?? ''}`);
  }

  /** Closes the log, and frees the journal if all its entries are on the disks. */
  async #closeLog(quorum: QuorumLog, journal: Journal): Promise<void> {
    const { writable } = quorum;
    await quorum.close();
    if (!writable || journal.capacityBytes - journal.freeBytes() > EMPTY_JOURNAL_BYTES) return;
    await this.#options.environment.removeJournal();
  }

  #openStorage(
    {
      index,
      quorum,
      diskSet,
      offlineDisks,
    }: Pick<MembersDependencies, 'index' | 'quorum' | 'diskSet' | 'offlineDisks'>,
    wiring: Wiring,
    features: OptionalFeatures,
    inForce: () => EffectiveSettings,
  ): Promise<Storage> {
    const { definition, environment, log } = this.#options;
    const { clock, random, stripeIo, chunkCodec } = environment;
    const { k, m } = diskSet.membership;
    return this.#layers.createStorage({
      poolId: definition.poolId,
      epoch: quorum.epoch,
      k,
      m,
      keys: environment.keys,
      compressionLevel: () => inForce().compressionLevel,
      mayCompress: features.recorder(index, 'compression'),
      chunkCodec,
      diskSet,
      stripeIo,
      clock,
      random,
      log,
      salvage: this.#options.salvage,
      onDiskOut: (disk) => offlineDisks.declare(disk),
      onMoved: (old, now) => wiring.moved(old, now),
      onDamage: (report) => {
        log('warn', `shard ${report.shard} of blob ${report.blob} on disk ${report.disk} cannot be used`, {
          ...report,
        });
        wiring.services?.damaged(report);
      },
      onFileGone: () => wiring.services?.fileGone(),
    });
  }

  async #openNamespace(
    {
      index,
      storage,
      quorum,
      sealing,
    }: Pick<MembersDependencies, 'index' | 'quorum'> & Pick<Pool, 'storage' | 'sealing'>,
    features: OptionalFeatures,
    inForce: () => EffectiveSettings,
    readOnly: boolean,
  ): Promise<{ namespace: PoolNamespace; damage: string | undefined }> {
    const { log } = this.#options;
    const { clock, owner, random, nodes } = this.#options.environment;
    const fresh = (await index.get(inodeKey(ROOT_INO))) === undefined;
    this.#closing.push(() => features.close());
    if (quorum.writable) await features.follow(index);
    const options: NamespaceOptions = {
      index,
      storage,
      clock,
      random,
      log,
      settings: new LiveSettings(inForce),
      epoch: quorum.epoch,
      previousEpoch: must(this.#recovered, 'the log is open').point.epoch,
      // An external log takes its checkpoints without notice.
      backedUpBelow: quorum.external === undefined && quorum.writable ? makeBlobId(quorum.epoch, 0) : Infinity,
      readOnly,
      onInvalidate: this.#options.onInvalidate,
      secrets: sealing,
      nodesKnow: nodes?.know,
      operatorUid: ownUid(),
      beforeFeature: async (feature) => {
        await nodes?.check(feature);
        await features.require([feature]);
      },
      ...(await this.#options.mountState?.(must(this.#recovered, 'the log is open'))),
    };
    try {
      const namespace = await this.#layers.createNamespace(options);
      const { uid, gid, pid } = owner;
      // The user who first mounts a pool becomes the owner of its root directory.
      if (fresh && !readOnly && uid !== 0) await namespace.setattr(ROOT_INO, { uid, gid }, { uid: 0, gid: 0, pid });
      return { namespace, damage: undefined };
    } catch (error) {
      if (readOnly || !(error instanceof DecodeError)) throw error;
      const damage = `a row of the index is damaged (${error.message}): unmount the pool and run "ostraka check --repair"`;
      log('error', `the pool is read-only: ${damage}`);
      return { namespace: await this.#layers.createNamespace({ ...options, readOnly: true }), damage };
    }
  }
}
