/**
 * Provides pools for the tests of storage/, on simulated disks (with all faults and power cuts) or on real directories.
 * The test controls the disk set, and the index is a Map.
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { must } from '../../../src/base/assert.js';
import { seededRandom, type Clock, type Random } from '../../../src/base/async/clock.js';
import { OperatingError } from '../../../src/base/errors.js';
import { newUuid, type BlobId, type DiskNumber, type Uuid } from '../../../src/base/data/ids.js';
import { KiB, MiB } from '../../../src/base/limits.js';
import { type Location, blobContentBytes } from '../../../src/base/data/location.js';
import type { Disk } from '../../../src/data/disk/device/disk.js';
import { openNativeDisk } from '../../../src/data/disk/device/identified-disk.js';
import type { DiskChange, DiskSet, DiskState, SetMember } from '../../../src/data/disk/disk-set.js';
import type { Membership } from '../../../src/data/disk/identity/membership.js';
import { NativeStripeIo } from '../../../src/data/disk/device/native-stripe.js';
import type { Survival } from '../../support/simulated/file.js';
import { SimulatedMachine } from '../../support/simulated/machine.js';
import type { SimulatedMedium } from '../../support/simulated/medium.js';
import { SimulatedStripeIo } from '../../support/simulated/stripe.js';
import type { StripeIo } from '../../../src/data/disk/device/stripe.js';
import { createStorage, type StorageOptions } from '../../../src/data/storage/create-storage.js';
import type { DamageReport, Storage, StoredBlob } from '../../../src/data/storage/api/storage.js';
import { threadedCodec, type ChunkCodec } from '../../../src/data/storage/codec/chunk-codec.js';
import { ManualClock } from '../disk/manual-clock.js';

/** Gives access to a pool's disks, simulated or real. */
export interface Backend {
  readonly stripeIo: StripeIo;
  readonly chunkCodec?: ChunkCodec;
  readonly directories: readonly string[];
  open(directory: string): Promise<Disk>;
  cleanUp(): Promise<void>;
}

export interface PoolShape {
  readonly disks: number;
  readonly k: number;
  readonly m: number;
  readonly seed?: number;
  /** The capacity of each disk. */
  readonly capacityBytes?: readonly number[] | number;
  readonly zones?: readonly (string | undefined)[];
  /** The default is small, so that every test fills a segment and starts another. */
  readonly segmentBytesMax?: number;
  /** Further options of the storage layer, such as keys. */
  readonly options?: Partial<StorageOptions> | undefined;
}

/** A disk set that the test controls. A reported failure takes a disk offline immediately. */
export class ManualDiskSet implements DiskSet {
  membership: Membership;
  readonly counts = new Map<string, number>();
  readonly failures: string[] = [];
  readonly #backend: Backend;
  readonly #leaving = new Map<DiskNumber, Promise<void>>();
  readonly #disks = new Map<DiskNumber, Disk>();
  readonly #reasons = new Map<DiskNumber, OperatingError>();
  readonly #listeners: DiskChange[] = [];

  constructor(backend: Backend, membership: Membership) {
    this.#backend = backend;
    this.membership = membership;
  }

  members(): readonly SetMember[] {
    return this.membership.members.map((member) => {
      const disk = this.#disks.get(member.number);
      const errors = this.count(member.number);
      return {
        member,
        state: disk ? 'online' : 'offline',
        disk,
        reason: this.#reasons.get(member.number),
        errors,
        returned: false,
        readOnly: this.readOnly.has(member.number),
        reservedBytes: 0,
      };
    });
  }

  disk(number: DiskNumber): Disk | undefined {
    return this.#disks.get(number);
  }

  state(number: DiskNumber): DiskState {
    return this.#disks.has(number) ? 'online' : 'offline';
  }

  reportFailure(number: DiskNumber, error: OperatingError): void {
    this.failures.push(`${number} ${error.code}`);
    // The directory may be gone: a probe would tell.
    if (error.code === 'ENOENT') return;
    this.takeOut(number, error);
  }

  countError(number: DiskNumber, kind: string): void {
    this.counts.set(`${number} ${kind}`, (this.counts.get(`${number} ${kind}`) ?? 0) + 1);
  }

  readonly slow = new Map<DiskNumber, number>();
  endangered = false;
  leaving: DiskNumber | undefined;
  /** The disks that are online for reading only. */
  readonly readOnly = new Set<DiskNumber>();

  reportSlow(number: DiskNumber, ms: number): void {
    if (ms > 0) this.slow.set(number, ms);
    else this.slow.delete(number);
  }

  count(number: DiskNumber, kind?: string): number {
    let sum = 0;
    for (const [key, count] of this.counts) {
      if (kind ? key === `${number} ${kind}` : key.startsWith(`${number} `)) sum += count;
    }
    return sum;
  }

  changeMembership(): Promise<Membership> {
    return Promise.reject(new Error('these members stay'));
  }

  membershipStands(): Promise<boolean> {
    return Promise.resolve(true);
  }

  onChange(listener: DiskChange): void {
    this.#listeners.push(listener);
  }

  findAt(): Promise<undefined> {
    return Promise.resolve(undefined);
  }

  async probeNow(): Promise<void> {
    for (const [number, disk] of [...this.#disks]) {
      await disk.probe().catch((error: unknown) => {
        this.takeOut(number, error as OperatingError);
      });
    }
  }

  takeOut(number: DiskNumber, reason = new OperatingError('ENODEV', 'taken out by the test')): void {
    const disk = this.#disks.get(number);
    if (!disk) return;
    this.#disks.delete(number);
    this.#reasons.set(number, reason);
    for (const listener of this.#listeners) listener(number, undefined, reason);
    this.#leaving.set(
      number,
      disk.close().catch(() => undefined),
    );
  }

  async bringBack(number: DiskNumber): Promise<void> {
    if (this.#disks.has(number)) return;
    // Wait until the disk's previous handle has released the lock.
    await this.#leaving.get(number);
    const disk = await this.#backend.open(must(this.#backend.directories[number - 1], 'directory of the disk'));
    this.#disks.set(number, disk);
    this.#reasons.delete(number);
    for (const listener of this.#listeners) listener(number, disk, undefined);
  }

  async close(): Promise<void> {
    for (const disk of this.#disks.values()) await disk.close();
    this.#disks.clear();
  }
}

/** A pool with its storage layer, set up as in the daemon. */
export class Rig {
  readonly random: Random;
  readonly clock = new ManualClock();
  readonly backend: Backend;
  readonly shape: PoolShape;
  readonly poolId: Uuid;
  diskSet: ManualDiskSet;
  storage!: Storage;
  salvage = false;
  epoch = 0;
  /** Stands in for the index, and holds the location of each committed blob. */
  readonly locations = new Map<BlobId, Location>();
  readonly declaredOut: DiskNumber[] = [];
  readonly moved: { old: Location; now: StoredBlob }[] = [];
  readonly damage: DamageReport[] = [];
  filesGone = 0;
  /** Called to declare a disk offline. A test may replace it. */
  onDiskOut: (disk: DiskNumber) => Promise<void> = async (disk) => {
    this.declaredOut.push(disk);
  };

  /** An extra callback for shards that moved after a failed sync. */
  onMoved: (old: Location, now: StoredBlob) => Promise<unknown> = async () => undefined;

  constructor(backend: Backend, shape: PoolShape) {
    this.random = seededRandom(shape.seed ?? 1);
    this.backend = backend;
    this.shape = shape;
    this.poolId = newUuid(this.random);
    this.diskSet = this.#makeDiskSet();
  }

  #makeDiskSet(): ManualDiskSet {
    const members = this.backend.directories.map((directory, index) => ({
      number: index + 1,
      id: newUuid(seededRandom(index + 1)),
      role: 'data' as const,
      state: 'active' as const,
      voter: true,
      zone: this.shape.zones?.[index],
      directory,
    }));
    const { k, m } = this.shape;
    return new ManualDiskSet(this.backend, {
      epoch: 0,
      version: 1,
      poolId: this.poolId,
      poolName: 'test',
      k,
      m,
      lastNumber: members.length,
      members,
    });
  }

  /** Opens the available disks and starts a new epoch. */
  async start(clock: Clock = this.clock): Promise<this> {
    this.diskSet = this.#makeDiskSet();
    for (const { member } of this.diskSet.members()) await this.diskSet.bringBack(member.number).catch(() => undefined);
    this.epoch++;
    const epoch = this.epoch;
    const salvage = (): boolean => this.salvage;
    this.storage = await createStorage({
      poolId: this.poolId,
      epoch,
      k: this.shape.k,
      m: this.shape.m,
      diskSet: this.diskSet,
      stripeIo: this.backend.stripeIo,
      segmentBytesMax: this.shape.segmentBytesMax ?? 256 * KiB,
      clock,
      random: this.random,
      log: () => undefined,
      get salvage() {
        return salvage();
      },
      onDiskOut: (disk) => this.onDiskOut(disk),
      onMoved: async (old, now) => {
        // A dead daemon cannot report anything.
        if (epoch !== this.epoch) throw new OperatingError('EROFS', 'another one leads');
        this.moved.push({ old, now });
        const known = this.locations.get(old.blob);
        if (known) this.locations.set(old.blob, this.storage.current(known));
        await this.onMoved(old, now);
      },
      onDamage: (report) => this.damage.push(report),
      onFileGone: () => {
        this.filesGone++;
      },
      chunkCodec: this.backend.chunkCodec,
      ...this.shape.options,
    });
    return this;
  }

  content(bytes: number): Uint8Array {
    return this.random.bytes(bytes);
  }

  /** Stores a blob and commits its location. */
  async put(data: Uint8Array): Promise<Location> {
    const { location } = await this.storage.store(data);
    this.locations.set(location.blob, location);
    return location;
  }

  async get(location: Location, offset = 0, bytes = blobContentBytes(location) - offset): Promise<Buffer> {
    const out = Buffer.alloc(bytes, 0xee);
    await this.storage.read(location, offset, out);
    return out;
  }

  /** Syncs until everything is durable, and returns the number of rounds. */
  async syncAll(): Promise<number> {
    for (let rounds = 1; rounds <= 10; rounds++) {
      if (await this.storage.sync()) return rounds;
    }
    throw new Error('sync does not come to an end');
  }

  async stop(): Promise<void> {
    await this.storage.close();
    await this.diskSet.close();
  }

  async cleanUp(): Promise<void> {
    await this.backend.cleanUp();
  }
}

export interface SimulatedBackend extends Backend {
  readonly machine: SimulatedMachine;
  medium(number: DiskNumber): SimulatedMedium;
  /** Cuts the power. By default the simulation chooses which unsynced data survives. */
  powerCut(survival?: Survival): void;
}

export function simulatedBackend(shape: PoolShape): SimulatedBackend {
  const machine = new SimulatedMachine(seededRandom((shape.seed ?? 1) ^ 0x5eed));
  const directories = Array.from({ length: shape.disks }, (_, index) => `/disk${index + 1}`);
  directories.forEach((directory, index) => {
    const { capacityBytes = 128 * MiB } = shape;
    machine.addDisk(directory, {
      capacityBytes: typeof capacityBytes === 'number' ? capacityBytes : must(capacityBytes[index], 'size'),
    });
  });
  return {
    machine,
    directories,
    stripeIo: new SimulatedStripeIo(),
    open: async (directory) => machine.open(directory),
    medium: (number) => machine.medium(`/disk${number}`),
    powerCut: (survival) => {
      machine.crash(survival ? { power: true, survival } : { power: true });
    },
    cleanUp: async () => undefined,
  };
}

/** Creates and starts a pool on simulated disks. */
export async function simulatedRig(shape: PoolShape): Promise<Rig & { readonly backend: SimulatedBackend }> {
  const rig = new Rig(simulatedBackend(shape), shape);
  await rig.start();
  return rig as Rig & { readonly backend: SimulatedBackend };
}

/** Creates and starts a pool on real directories. */
export async function nativeRig(shape: PoolShape): Promise<Rig> {
  const root = await mkdtemp(join(tmpdir(), 'ostraka-storage-'));
  const directories: string[] = [];
  for (let index = 0; index < shape.disks; index++) directories.push(await mkdtemp(join(root, 'disk')));
  const ids = new Map(directories.map((directory, index) => [directory, newUuid(seededRandom(index + 1))]));
  const rig = new Rig(
    {
      stripeIo: new NativeStripeIo(),
      chunkCodec: threadedCodec,
      directories,
      open: (directory) => openNativeDisk(directory, async () => must(ids.get(directory), 'id')),
      cleanUp: () => rm(root, { recursive: true, force: true }),
    },
    shape,
  );
  return rig.start();
}

/** Returns the error code with which `work` rejects, or 'resolved'. */
export async function codeOf(work: Promise<unknown>): Promise<string> {
  try {
    await work;
    return 'resolved';
  } catch (error) {
    return error instanceof OperatingError ? error.code : String(error);
  }
}
