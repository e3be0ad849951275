/**
 * Everything that a pool needs from the outside: clock, randomness, disks, stripe I/O, replicas, journal and process
 * identity. `openPool` gets these only from here, so the same code runs on a real machine (`nativeEnvironment`) and in
 * a seeded simulation (test/simulation).
 */
import { rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { systemClock } from '../base/async/clock.js';
import type { PoolKeys } from '../base/crypto/pool-keys.js';
import type { DiskNumber } from '../base/data/ids.js';
import { ignoreAbsent } from '../base/expected-errors.js';
import { KiB, MiB } from '../base/limits.js';
import type { Log } from '../base/log.js';
import { makePrivateDirectory, prepareFile } from '../base/owned-files.js';
import { refuseDestroyed } from './config/destroy-record.js';
import { ensureFolder, poolPaths, type Folders } from './config/folders.js';
import { changeDefinition, type PoolDefinition } from './config/pool-definition.js';
import { adoptSharedPath } from './config/shared-files.js';
import { LOCK_FILE } from '../data/disk/device/native-disk.js';
import { NativeStripeIo } from '../data/disk/device/native-stripe.js';
import type { StripeIo } from '../data/disk/device/stripe.js';
import type { DiskSet } from '../data/disk/disk-set.js';
import type { OptionalFeature } from '../data/disk/identity/features.js';
import { MixedStripeIo } from '../data/disk/object/mixed-stripe.js';
import type { ReadableReplica } from '../metadata/index/kv/readable-replica.js';
import { createIndexStore } from '../metadata/index/log-index.js';
import { openWorkingReplica } from '../metadata/index/sqlite/sqlite-working.js';
import { currentBootId } from '../metadata/index/sqlite/working-files.js';
import { createNamespace } from '../engine/filesystem/served-namespace.js';
import type { Journal, OpenQuorumLog } from '../metadata/quorum/api/quorum-log.js';
import { openSharedJournal } from '../metadata/quorum/files/journal.js';
import { openQuorumLog } from '../metadata/quorum/open.js';
import { threadedCodec, type ChunkCodec } from '../data/storage/codec/chunk-codec.js';
import { createStorage } from '../data/storage/create-storage.js';
import { creationEnvironment, type CreationEnvironment } from './creation-environment.js';
import { membersSharingDevices } from './members/inspect.js';
import { PlannedOutages } from './members/planned-outages.js';
import { machineShareFile, machineSharePath, type ShareFile } from './secrets/share-files.js';

/**
 * The size of the journal in shared memory: twice the largest burst that one flush takes. It counts as resident memory.
 */
const JOURNAL_BYTES = 4 * MiB;
/** The size of the journal's header, which precedes its ring buffer (src/metadata/quorum/README.md). */
const JOURNAL_HEADER_BYTES = 4 * KiB;

/** The identity of a process. */
export interface ProcessIdentity {
  readonly uid: number;
  readonly gid: number;
  readonly pid: number;
}

/** Keeps a partition from gaining a feature that would lock a node of its cluster out. */
export interface NodeFeatures {
  /** Resolves with true if the partition may gain the feature without being asked to. */
  readonly know: (feature: OptionalFeature) => Promise<boolean>;
  /** @throws OperatingError EBUSY, naming the nodes that lack the feature */
  readonly check: (feature: OptionalFeature) => Promise<void>;
}

export interface PoolEnvironment extends CreationEnvironment {
  readonly stripeIo: StripeIo;
  /** Compresses and encrypts blobs. The default works without threads. */
  readonly chunkCodec?: ChunkCodec;
  /** The user who first mounts a pool becomes the owner of its root directory. */
  readonly owner: ProcessIdentity;
  /** Opens the working replica as the last process left it. After a reboot it has no log point, and must be rebuilt. */
  openWorkingReplica(): Promise<ReadableReplica>;
  /** Opens the journal. Its `recover` returns the entries that an earlier process left since the last reboot. */
  openJournal(): Promise<Journal>;
  /** Creates an empty directory for an extra witness. Undefined if there is no place for one. */
  readonly makeWitness: ((number: DiskNumber) => Promise<string | undefined>) | undefined;
  /** See `MembershipChangerOptions`. Simulated disks share no device. */
  readonly sharedDevices?: (diskSet: DiskSet) => Promise<number[][]>;
  /** Frees the journal's memory. Call it after the journal is closed and all its entries are on the disks. */
  removeJournal(): Promise<void>;
  /** Changes the pool's definition on this machine. A simulated pool has no such file. */
  readonly changeDefinition?: (change: (definition: PoolDefinition) => PoolDefinition) => Promise<unknown>;
  /**
   * Returns the disks that the operator took offline. It is called before any disk is touched. A simulated pool has
   * none.
   * @throws OperatingError ENXIO if the pool is partly destroyed
   */
  readonly loadOutages?: () => Promise<PlannedOutages>;
  /** This machine's share of the key for secrets. A cluster has it in etcd, as that of the witness. */
  readonly machineShare?: ShareFile | undefined;
  /** Present in a cluster. */
  readonly nodes?: NodeFeatures | undefined;
  /** Lets the simulation wrap or shrink layers. Each defaults to the real one. */
  readonly layers?: Partial<Layers>;
}

/** The functions that create the layers of a pool. */
export interface Layers {
  readonly openQuorumLog: OpenQuorumLog;
  readonly createIndexStore: typeof createIndexStore;
  readonly createStorage: typeof createStorage;
  readonly createNamespace: typeof createNamespace;
}

/** Returns the environment's layers, with the defaults filled in. */
export function resolveLayers({ layers }: PoolEnvironment): Layers {
  return { openQuorumLog, createIndexStore, createStorage, createNamespace, ...layers };
}

export interface NativeOptions {
  /** Required for an encrypted pool. */
  readonly keys?: PoolKeys | undefined;
  /** Called if the working replica fails. The next process builds a new one. */
  readonly workingFailed?: (() => void) | undefined;
}

/** Returns the real environment for a pool. */
export function nativeEnvironment(
  folders: Folders,
  definition: PoolDefinition,
  log: Log,
  options: NativeOptions = {},
): PoolEnvironment {
  const { keys, workingFailed } = options;
  const { name, poolId, code } = definition;
  const journalPath = (): Promise<string> => adoptSharedPath(folders, { name, poolId }, 'journal');
  return {
    ...creationEnvironment(log, keys),
    stripeIo: new MixedStripeIo(new NativeStripeIo(code)),
    chunkCodec: threadedCodec,
    machineShare: {
      ...machineShareFile(machineSharePath(folders, poolId)),
      isTemporary: definition.server !== undefined,
    },
    owner: { uid: process.geteuid?.() ?? 0, gid: process.getegid?.() ?? 0, pid: process.pid },
    changeDefinition: (change) => changeDefinition(folders, name, change),
    async loadOutages() {
      await refuseDestroyed(folders, definition);
      return PlannedOutages.load(folders, definition);
    },
    sharedDevices: (diskSet) => membersSharingDevices(diskSet, folders.state),
    async makeWitness(number) {
      // The state directory of a server lies on one of its disks, which would get a second vote and a second share of
      // the key.
      if (definition.server !== undefined) return undefined;
      // An earlier pool of this name may have left one with this number.
      const directory = `${poolPaths(folders, name).witness}-${number}-${poolId.slice(0, 8)}`;
      await makePrivateDirectory(directory);
      await prepareFile(join(directory, LOCK_FILE));
      return directory;
    },
    async openWorkingReplica() {
      await ensureFolder(folders.state, false);
      const directory = join(poolPaths(folders, name).working, poolId);
      return openWorkingReplica({
        directory,
        bootId: await currentBootId(),
        clock: systemClock,
        log,
        keys,
        onFailed: workingFailed,
      });
    },
    async openJournal() {
      // A daemon of another version may have left a journal of another size, whose entries must be kept.
      const path = await journalPath();
      const found = await stat(path).catch(ignoreAbsent);
      const foundBytes = (found?.size ?? 0) - JOURNAL_HEADER_BYTES;
      const bytes = foundBytes > 0 && Number.isInteger(Math.log2(foundBytes)) ? foundBytes : JOURNAL_BYTES;
      return openSharedJournal({ path, poolId, bootId: await currentBootId(), bytes });
    },
    async removeJournal() {
      await rm(await journalPath(), { force: true });
    },
  };
}
