/**
 * Provides a pool for tests of the durability services: the real storage layer on simulated disks
 * (test/data/storage/rig.ts), a real namespace and an in-memory index. The test controls when disks leave, return,
 * fail, drain and join.
 */
import { must } from '../../../src/base/assert.js';
import { seededRandom, systemClock } from '../../../src/base/async/clock.js';
import type { BlobId, DiskNumber } from '../../../src/base/data/ids.js';
import { KiB } from '../../../src/base/limits.js';
import type { Location } from '../../../src/base/data/location.js';
import type { MemberState } from '../../../src/data/disk/identity/membership.js';
import { Collector } from '../../../src/engine/durability/space/collector.js';
import { Heal } from '../../../src/engine/durability/repair/heal.js';
import { surveyBlobs } from '../../../src/engine/durability/survey/survey.js';
import type { ForegroundActivity } from '../../../src/engine/durability/jobs/pace.js';
import type { IndexStore } from '../../../src/metadata/index/api/index-store.js';
import type { PoolNamespace } from '../../../src/engine/filesystem/pool-namespace.js';
import { createNamespace } from '../../../src/engine/filesystem/served-namespace.js';
import type { Namespace } from '../../../src/engine/namespace/api/namespace.js';
import { contentOf, indexAfter, pattern, root, ROOT, writeFile, type Test } from '../namespace/fixture.js';
import { Rig, simulatedBackend, type Backend, type PoolShape, type SimulatedBackend } from '../../data/storage/rig.js';
import { unused } from './job-context.js';

function openNamespace({ storage, epoch }: Rig, index: IndexStore): Promise<PoolNamespace & Namespace> {
  return createNamespace({
    index,
    storage,
    clock: systemClock,
    random: seededRandom(epoch),
    log: () => undefined,
    settings: { commitIntervalMs: 3_600_000, durability: 'interval', writeBackBytesMax: 4 << 20, readCacheBytesMax: 1 },
    epoch,
    readOnly: false,
  });
}

export class DurabilityRig<Disks extends Backend = SimulatedBackend> {
  readonly warnings: string[] = [];
  readonly files = new Map<string, Buffer>();
  usage: ForegroundActivity = unused;

  private constructor(
    readonly pool: Rig & { readonly backend: Disks },
    readonly index: IndexStore,
    public namespace: PoolNamespace & Namespace,
  ) {}

  /** Creates the rig. The first `members` disks belong to the pool from the start, and the others can join later. */
  static create(test: Test, shape: PoolShape, members = shape.disks): Promise<DurabilityRig> {
    return DurabilityRig.on(test, simulatedBackend(shape), shape, members);
  }

  /** Like `create`, on the given disks. */
  static async on<Disks extends Backend>(
    test: Test,
    backend: Disks,
    shape: PoolShape,
    members = shape.disks,
  ): Promise<DurabilityRig<Disks>> {
    const pool = Object.assign(new Rig(backend, shape), { backend });
    await pool.start(systemClock);
    const { diskSet } = pool;
    diskSet.membership = { ...diskSet.membership, members: diskSet.membership.members.slice(0, members) };
    for (let number = members + 1; number <= shape.disks; number++) diskSet.takeOut(number);
    const { index } = indexAfter([]);
    const rig = new DurabilityRig(pool, index, await openNamespace(pool, index));
    pool.onMoved = (old, now) => rig.namespace.metadataStore.locations.swap(old, now.location);
    test.teardown(() => rig.#stop());
    return rig;
  }

  async #stop(): Promise<void> {
    await this.namespace.close();
    await this.pool.stop();
  }

  /** Stops the storage layer and the namespace cleanly, and starts them again. */
  async restart(): Promise<void> {
    await this.#stop();
    await this.pool.start(systemClock);
    this.namespace = await openNamespace(this.pool, this.index);
  }

  get storage(): Rig['storage'] {
    return this.pool.storage;
  }

  get disks(): Rig['diskSet'] {
    return this.pool.diskSet;
  }

  /** The options for constructing the services. */
  get options(): ConstructorParameters<typeof Heal>[0] & { index: IndexStore } {
    const log = (level: string, message: string): void => {
      if (level !== 'info') this.warnings.push(message);
    };
    return {
      namespace: this.namespace,
      index: this.index,
      storage: this.storage,
      disks: this.disks,
      usage: this.usage,
      clock: systemClock,
      log,
    };
  }

  heal(): Heal {
    return new Heal(this.options);
  }

  async write(name: string, bytes: number, seed = this.files.size + 1): Promise<void> {
    const data = pattern(bytes, seed);
    await writeFile(this.namespace, ROOT, name, data);
    this.files.set(name, data);
  }

  /** Writes `count` files of one blob each. */
  async writeMany(prefix: string, count: number): Promise<void> {
    for (let file = 0; file < count; file++) await this.write(`${prefix}${file}`, 100 * KiB);
  }

  async remove(name: string): Promise<void> {
    await this.namespace.unlink(ROOT, name, root);
    this.files.delete(name);
  }

  /** Returns the files whose content differs from what was written. */
  async differing(): Promise<string[]> {
    const wrong: string[] = [];
    for (const [name, data] of this.files) {
      const { ino } = must(await this.namespace.lookup(ROOT, name, root), 'the name is there');
      const found = await contentOf(this.namespace, ino).catch(() => undefined);
      if (found?.equals(data) !== true) wrong.push(name);
    }
    return wrong;
  }

  async locations(): Promise<Map<BlobId, Location>> {
    const found = new Map<BlobId, Location>();
    for await (const { blobs } of surveyBlobs(this.index, systemClock)) {
      for (const { location } of blobs) found.set(location.blob, location);
    }
    return found;
  }

  /** Counts the shards on each disk. Disk number 0 counts the missing shards. */
  async shardsByDisk(): Promise<Map<DiskNumber, number>> {
    const counts = new Map<DiskNumber, number>();
    for (const { shards } of (await this.locations()).values()) {
      for (const { disk } of shards) counts.set(disk, (counts.get(disk) ?? 0) + 1);
    }
    return counts;
  }

  /** Counts the shard records on all online disks. */
  async countRecords(): Promise<number> {
    let count = 0;
    for (const { member, disk } of this.disks.members()) {
      if (disk !== undefined) {
        for await (const { kind } of this.storage.scanRecords(member.number, undefined, { frames: false })) {
          if (kind === 'record') count++;
        }
      }
    }
    return count;
  }

  setState(disk: DiskNumber, state: MemberState): void {
    const { membership } = this.disks;
    const members = membership.members.map((member) => (member.number === disk ? { ...member, state } : member));
    this.disks.membership = { ...membership, version: membership.version + 1, members };
  }

  /** Adds an empty disk to the pool. */
  async join(disk: DiskNumber): Promise<void> {
    const { membership } = this.disks;
    const first = must(membership.members[0], 'a member');
    const member = { ...first, number: disk, directory: `/disk${disk}` };
    this.disks.membership = {
      ...membership,
      version: membership.version + 1,
      members: [...membership.members, member],
    };
    await this.disks.bringBack(disk);
  }

  removeMember(disk: DiskNumber): void {
    const { membership } = this.disks;
    const members = membership.members.filter(({ number }) => number !== disk);
    this.disks.membership = { ...membership, version: membership.version + 1, members };
  }

  /** Frees all space that can be freed. */
  async collect(): Promise<void> {
    await this.storage.sync();
    const collector = new Collector({
      namespace: this.namespace,
      storage: this.storage,
      clock: systemClock,
      log: () => undefined,
    });
    await collector.collect();
    await collector.collect();
  }
}
