/**
 * Starts rebuilding the shards and the vote of a dead disk on the others, without a command (I19). A disk is dead once
 * it has taken no writes for `rebuild-after`, unless the operator has taken it offline.
 *
 *   in use ──goes away──▶ waiting ──rebuild-after──▶ rebuilding ──no shard is left on it──▶ rebuilt
 *                                        └──▶ blocked ◀──┘ too few disks, or too little room
 *   any state ──the disk returns──▶ in use
 *
 * The disk stays an active member, and no shard on it is recorded as bad. Heal moves the shards that `shardsOf` names,
 * and the membership changer moves the vote. So a crash leaves nothing to undo, and a disk that returns is used at once
 * with the shards that it still has.
 *
 * The rebuild goes as far as the room allows, and leaves a headroom on each disk for new data. Only a blob without a
 * spare shard may use the headroom, and only for one shard. No blob uses the reserve, which deletions and compaction
 * need.
 */
import { within } from '../../base/async/waiting.js';
import type { DiskNumber } from '../../base/data/ids.js';
import type { Location } from '../../base/data/location.js';
import { orElse } from '../../base/errors.js';
import type { Supervisor } from '../../base/tasks/supervisor.js';
import type { Task } from '../../base/tasks/task.js';
import { takesWrites } from '../../data/disk/disk-set.js';
import type { Membership } from '../../data/disk/identity/membership.js';
import { bytesPerRecord } from '../../data/storage/format/record.js';
import type { ServiceDependencies } from '../../engine/durability/jobs/dependencies.js';
import type { DeadShards, RebuildAllowance } from '../../engine/durability/repair/dead-shards.js';
import type { HealResult } from '../../engine/durability/repair/heal.js';
import type { PoolNamespace } from '../../engine/filesystem/pool-namespace.js';
import { REBUILD_HEADROOM_SHARE } from '../limits.js';
import { OutageTimes } from '../members/outage-times.js';
import type { PlannedOutages } from '../members/planned-outages.js';
import {
  HEADROOM_TEXT,
  rebuildObstacles,
  takesAnotherShard,
  withOtherPools,
  type DiskUse,
  type RebuildObstacle,
  type RebuildScene,
} from '../members/rebuild-obstacles.js';
import type { CountedContents, DiskContents } from './disk-contents.js';
import type { JobRunner } from './jobs.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';

/** How often the daemon looks at the disks that are out of use. */
const OUTAGE_POLL_MS = 5000;
/** How often a rebuild that is blocked looks for disks and room again. Each attempt needs a pass over all blobs. */
const REBUILD_PLAN_MS = 30_000;
/** How long `doctor` waits for the used space of a disk that other pools share. */
const SHARED_CAPACITY_MS = 10_000;

export interface DeadDisksOptions extends Pick<ServiceDependencies, 'index' | 'storage' | 'diskSet' | 'clock' | 'log'> {
  readonly namespace: Pick<PoolNamespace, 'classes' | 'space' | 'gate'>;
  readonly outages: Pick<PlannedOutages, 'has'> | undefined;
  readonly contents: Pick<DiskContents, 'current' | 'isOutdated'>;
  readonly jobs: Pick<JobRunner, 'start' | 'isActive' | 'status' | 'history'>;
  readonly settings: () => { readonly rebuildAfterMs: number };
}

/** What else must follow the death of a disk. */
export interface DeathDuties {
  readonly moveVotes: () => void;
  /** Replaces the copies of the newest index backup that are missing. */
  readonly coverIndexBackup: () => void;
  /** Whether a disk that has returned may still hold shards that were rebuilt elsewhere. */
  readonly hasStaleShards: () => boolean;
}

/** The state of the automatic rebuild of a disk that is out of use. */
export interface Rebuild {
  readonly state: 'off' | 'waiting' | 'rebuilding' | 'blocked' | 'rebuilt';
  /** While the rebuild waits: the time until the disk counts as dead. */
  readonly leftMs?: number;
  /** Why the shards cannot be rebuilt, as the end of a sentence. */
  readonly reason?: string | undefined;
}

/** What was decided about a dead disk. */
interface Plan {
  /** The classes whose codes do not fit on the other disks. */
  readonly obstacles: readonly RebuildObstacle[];
  /** The disk has shards, and heal may rebuild some. */
  readonly hasWork: boolean;
}

/** Heal has left out blobs for lack of room. */
interface Shortage {
  /** The room of each disk when the last one was left out. */
  readonly roomBytes: ReadonlyMap<DiskNumber, number>;
  /** Not even the headroom had room for a blob without a spare shard. */
  readonly isFull: boolean;
}

/** What a blob with a spare shard may do. */
const USUAL_ALLOWANCES: readonly RebuildAllowance[] = [{ shardsMax: Infinity, headroomShare: REBUILD_HEADROOM_SHARE }];
/** The same for a blob without one, in order of preference. A second shard could take the room of another's first. */
const URGENT_ALLOWANCES: readonly RebuildAllowance[] = [
  { shardsMax: 1, headroomShare: REBUILD_HEADROOM_SHARE },
  { shardsMax: 1, headroomShare: 0 },
];

export class DeadDisks implements DeadShards {
  readonly #options: DeadDisksOptions;
  readonly #times: OutageTimes;
  #task: Task | undefined;
  #plans: ReadonlyMap<DiskNumber, Plan> = new Map();
  #planAtMs = -Infinity;
  /** The dead disks for which the duties were last called. */
  #handled = '';
  /** What the plans were made for. */
  #planned: { readonly membership: Membership; readonly lastHeal: unknown } | undefined;
  /** The work for which heal was last started. */
  #started = '';
  #shortage: Shortage | undefined;
  /** After an attempt to reclaim space has gained nothing, when the next may follow. */
  #reclaimAtMs = -Infinity;

  private constructor(options: DeadDisksOptions) {
    this.#options = options;
    this.#times = new OutageTimes({ ...options, limitMs: () => options.settings().rebuildAfterMs });
  }

  static async open(options: DeadDisksOptions): Promise<DeadDisks> {
    const disks = new DeadDisks(options);
    await disks.#times.load(disks.#look().away);
    disks.#update();
    options.diskSet.onChange(() => {
      disks.#update();
      disks.#planAtMs = -Infinity;
    });
    return disks;
  }

  /** Only a writable pool calls it. */
  start(tasks: Supervisor, duties: DeathDuties): void {
    const step = (): Promise<void> => this.#round(duties);
    this.#task = tasks.add({
      name: 'dead-disks',
      what: 'the rebuild of dead disks',
      effect: 'writes',
      everyMs: OUTAGE_POLL_MS,
      step,
    });
    this.#task.start(0);
  }

  has(disk: DiskNumber): boolean {
    return this.#times.isDead(disk) && !this.#isPlanned(disk);
  }

  /** Whether the other disks could hold the codes of all classes on this one. */
  isDispensable(disk: DiskNumber): boolean {
    return rebuildObstacles(this.#scene, disk).length === 0;
  }

  get absent(): DiskNumber[] {
    const offline = this.#options.diskSet.members().filter(({ disk }) => disk === undefined);
    return offline.map(({ member }) => member.number).filter((number) => this.#times.wasDead(number));
  }

  async emptied(): Promise<DiskNumber[]> {
    if (this.absent.length === 0) return [];
    const counted = await this.#options.contents.current({ waits: true });
    return counted === undefined ? [] : this.absent.filter((disk) => !mayHoldShards(counted, disk));
  }

  get hasShards(): boolean {
    return [...this.#plans].some(([disk, { hasWork }]) => hasWork && this.has(disk));
  }

  shardsOf({ shards, storageClass }: Location): number[] {
    const { name } = this.#options.namespace.classes.defined.get(storageClass);
    const mayRebuild = (disk: DiskNumber): boolean =>
      this.has(disk) && this.#plans.get(disk)?.obstacles.every((each) => each.name !== name) === true;
    return shards.flatMap(({ disk }, shard) => (mayRebuild(disk) ? [shard] : []));
  }

  async makeRoom(location: Location, lacksRedundancy: boolean): Promise<RebuildAllowance | undefined> {
    const allowances = lacksRedundancy ? URGENT_ALLOWANCES : USUAL_ALLOWANCES;
    const choose = (): RebuildAllowance | undefined => allowances.find((each) => this.#hasRoom(location, each));
    let allowance = choose();
    let hasGained = true;
    while (allowance === undefined && hasGained) {
      hasGained = await this.#reclaim(location);
      allowance = choose();
    }
    if (allowance === undefined) {
      const isFull = lacksRedundancy || this.#shortage?.isFull === true;
      this.#shortage = { roomBytes: this.#options.storage.roomBytes(), isFull };
    }
    return allowance;
  }

  /** Gains some room for a blob, and resolves with false if there is none to gain. */
  async #reclaim(location: Location): Promise<boolean> {
    const { namespace, clock } = this.#options;
    if (clock.monotonicMs() < this.#reclaimAtMs) return false;
    const { number: storageClass } = namespace.classes.defined.get(location.storageClass);
    const bytes = Math.max(0, namespace.space.blobRoomOf(storageClass)) + location.bytes;
    // The task whose work has failed reports that itself.
    const hasGained = await namespace.space.reclaim({ bytes, storageClass }).catch(orElse(false));
    if (!hasGained) this.#reclaimAtMs = clock.monotonicMs() + REBUILD_PLAN_MS;
    return hasGained;
  }

  /** Whether at least one shard of a dead disk finds room. The storage checks that again when it takes the space. */
  #hasRoom(location: Location, { headroomShare }: RebuildAllowance): boolean {
    const { namespace, storage } = this.#options;
    const { name } = namespace.classes.defined.get(location.storageClass);
    const roomBytes = storage.roomBytes(headroomShare);
    const recordBytes = bytesPerRecord(location.bytes, location.k);
    const scene = this.#scene;
    const disks = location.shards.map(({ disk }) => disk);
    // The disks that have the blob's other shards need no room.
    const holders = disks.filter(scene.isWritable);
    const withRoom = { ...scene, isWritable: (disk: DiskNumber) => (roomBytes.get(disk) ?? 0) >= recordBytes };
    const deadShards = this.shardsOf(location);
    const dead = disks.filter((_, shard) => deadShards.includes(shard));
    return dead.every((disk) => takesAnotherShard(withRoom, disk, name, holders));
  }

  /**
   * Returns what would keep each active data disk from being rebuilt if it died now, or undefined if the shards are not
   * counted yet or a shared disk does not answer. A rebuild must fit with the headroom left.
   * @param shared the file system of each disk that another pool uses too
   */
  async outlook(
    shared: ReadonlyMap<DiskNumber, string> = new Map(),
  ): Promise<Map<DiskNumber, RebuildObstacle[]> | undefined> {
    const counted = await this.#options.contents.current();
    if (counted === undefined) return undefined;
    const ownUse = await this.#measure(counted);
    const usedBytes = await this.#usedBytesOfShared(shared);
    if (usedBytes === undefined) return undefined;
    const use = withOtherPools(ownUse, usedBytes);
    const disks = this.#options.diskSet.membership.members.filter(
      ({ role, state }) => role === 'data' && state === 'active',
    );
    return new Map(disks.map(({ number }) => [number, rebuildObstacles(this.#scene, number, use)]));
  }

  /**
   * Describes the rebuild of a data disk. Returns undefined if the disk is in use, or if the operator has taken charge
   * of it.
   */
  rebuildOf(disk: DiskNumber, counted: CountedContents | undefined): Rebuild | undefined {
    const { away } = this.#update();
    if (!away.has(disk)) return undefined;
    const [shortage] = rebuildObstacles(this.#scene, disk);
    const isEmpty = counted !== undefined && !mayHoldShards(counted, disk);
    if (this.#times.wasDead(disk) && isEmpty && shortage === undefined) return { state: 'rebuilt' };
    const leftMs = this.#times.leftMs(disk);
    if (leftMs === Infinity) return { state: 'off' };
    const isHeld = this.#task === undefined || this.#options.namespace.gate.refusal('writes') !== undefined;
    const reason = shortage?.text ?? (isHeld ? 'the pool is read-only' : undefined);
    if (leftMs > 0) return { state: 'waiting', leftMs, reason };
    const hindrance = reason ?? this.#hindrance(disk);
    return hindrance === undefined ? { state: 'rebuilding' } : { state: 'blocked', reason: hindrance };
  }

  #hindrance(disk: DiskNumber): string | undefined {
    const { jobs } = this.#options;
    const plan = this.#plans.get(disk);
    if (plan === undefined) return undefined;
    const [obstacle] = plan.obstacles;
    if (obstacle !== undefined) return obstacle.text;
    const { state, message } = jobs.status('heal');
    if (state === 'paused') return 'heal is paused';
    // Another heal follows, or the next plan finds out whether one can.
    if (jobs.isActive('heal') || this.#isPlanOld || this.#work !== this.#started) return undefined;
    if (this.#shortage?.isFull === true) return 'the other disks have no room left';
    if (this.#shortage !== undefined) {
      return `the other disks have no room left, apart from the ${HEADROOM_TEXT} that stays free for new data`;
    }
    if (state === 'cancelled') return 'heal was cancelled, and starts again within ten minutes';
    return state === 'failed' ? `heal has not finished: ${message ?? 'it gave no reason'}` : undefined;
  }

  get #scene(): RebuildScene {
    const { diskSet, namespace } = this.#options;
    const writable = diskSet.members().filter(takesWrites);
    const isWritable = (disk: DiskNumber): boolean => writable.some(({ member }) => member.number === disk);
    return { grouping: namespace.classes.defined, members: diskSet.membership.members, isWritable };
  }

  /** False for a witness. */
  #holdsData(disk: DiskNumber): boolean {
    return this.#options.diskSet.membership.members.some(({ number, role }) => number === disk && role === 'data');
  }

  #isPlanned(disk: DiskNumber): boolean {
    const { diskSet, outages } = this.#options;
    return diskSet.membership.members.some(({ number, id }) => number === disk && outages?.has(id) === true);
  }

  /** The drain empties a draining disk, and heal a failed one. */
  #look(): Record<'watched' | 'away', Set<DiskNumber>> {
    const watched = this.#options.diskSet
      .members()
      .filter(({ member }) => member.state === 'active' && !this.#isPlanned(member.number));
    const away = watched.filter((each) => !takesWrites(each));
    return {
      watched: new Set(watched.map(({ member }) => member.number)),
      away: new Set(away.map(({ member }) => member.number)),
    };
  }

  #update(): Record<'watched' | 'away', Set<DiskNumber>> {
    const found = this.#look();
    this.#times.update(found.watched, found.away);
    return found;
  }

  async #round(duties: DeathDuties): Promise<void> {
    const dead = [...this.#update().away].filter((disk) => this.has(disk));
    if (dead.join() !== this.#handled) {
      duties.moveVotes();
      duties.coverIndexBackup();
      this.#handled = dead.join();
      this.#planAtMs = -Infinity;
    }
    if (this.#isPlanOld || this.#options.clock.monotonicMs() >= this.#planAtMs) await this.#plan(dead);
    await this.#endShortage();
    await this.#startHeal();
    await this.#refill(duties);
    await this.#times.save();
  }

  /** Lets heal start again once a disk has gained room. */
  async #endShortage(): Promise<void> {
    const { storage, jobs, clock } = this.#options;
    if (!this.hasShards) this.#shortage = undefined;
    const before = this.#shortage?.roomBytes;
    if (before === undefined || jobs.isActive('heal') || clock.monotonicMs() < this.#reclaimAtMs) return;
    await storage.capacity();
    const hasGained = [...storage.roomBytes()].some(([disk, bytes]) => bytes > (before.get(disk) ?? 0));
    if (!hasGained) return;
    this.#shortage = undefined;
    this.#started = '';
  }

  /**
   * A disk that returns after its rebuild is empty. Without a rebalance, the others would fill up while it has room.
   */
  async #refill({ hasStaleShards }: DeathDuties): Promise<void> {
    const { jobs, log } = this.#options;
    const { recovered } = this.#times;
    if (recovered.length === 0 || hasStaleShards()) return;
    const disks = recovered.filter((disk) => this.#holdsData(disk));
    if (disks.length > 0) {
      log('info', 'data is being moved to disks that have returned', { disks });
      if (!jobs.isActive('rebalance')) await jobs.start('rebalance');
    }
    for (const disk of recovered) this.#times.forget(disk);
  }

  get #isPlanOld(): boolean {
    const { diskSet, jobs } = this.#options;
    return this.#planned?.membership !== diskSet.membership || this.#planned.lastHeal !== jobs.history('heal')[0];
  }

  async #plan(dead: readonly DiskNumber[]): Promise<void> {
    const { diskSet, jobs, contents, clock } = this.#options;
    const planned = { membership: diskSet.membership, lastHeal: jobs.history('heal')[0] };
    const disks = dead.filter((disk) => this.#holdsData(disk));
    // During a heal, a count would soon be outdated.
    if (jobs.isActive('heal') && disks.length > 0 && disks.every((disk) => this.#plans.get(disk)?.hasWork)) return;
    const plans = new Map<DiskNumber, Plan>();
    if (disks.length > 0) {
      const counted = await contents.current();
      if (counted === undefined || contents.isOutdated) return;
      for (const disk of disks) plans.set(disk, this.#planFor(disk, counted));
    }
    this.#plans = plans;
    this.#planned = planned;
    this.#planAtMs = clock.monotonicMs() + REBUILD_PLAN_MS;
  }

  #planFor(disk: DiskNumber, counted: CountedContents): Plan {
    const { defined } = this.#options.namespace.classes;
    const holdsShards = counted.codes.filter(({ disks, isBorrowed }) => disks.has(disk) && !isBorrowed);
    const obstacles = rebuildObstacles(this.#scene, disk);
    const hasWork = holdsShards.some(({ storageClass }) =>
      obstacles.every(({ name }) => name !== defined.get(storageClass).name),
    );
    return { obstacles, hasWork };
  }

  async #measure({ disks }: CountedContents): Promise<DiskUse> {
    const { storage, namespace } = this.#options;
    const reclaimableBytes = new Map<string, number>();
    if (!namespace.gate.undecided) {
      for (const { name, number } of namespace.classes.defined.all()) {
        const { sparseDiskBytes, keptDiskBytes } = await namespace.space.totalsOf(number);
        reclaimableBytes.set(name, sparseDiskBytes + keptDiskBytes);
      }
    }
    await storage.capacity();
    const roomBytes = storage.roomBytes(REBUILD_HEADROOM_SHARE);
    return { shardBytes: this.#bytesByClass(disks), roomBytes, reclaimableBytes };
  }

  /** Returns the used space of the stores, and of the file systems in `shared`. Disks on one of them divide it. */
  async #usedBytesOfShared(shared: ReadonlyMap<DiskNumber, string>): Promise<Map<DiskNumber, number> | undefined> {
    const usedBytes = new Map<DiskNumber, number>();
    for (const { member, disk } of this.#options.diskSet.members()) {
      const fileSystem = shared.get(member.number);
      if (member.role !== 'data' || disk === undefined) continue;
      if (disk.remote !== true && fileSystem === undefined) continue;
      const asking = disk.capacity().catch(ignoreAsUnknown);
      const capacity = await within(this.#options.clock, SHARED_CAPACITY_MS, asking);
      // The health reports the disk.
      if (capacity === undefined) return undefined;
      const sharers = [...shared.values()].filter((each) => each === fileSystem).length;
      usedBytes.set(member.number, (capacity.totalBytes - capacity.freeBytes) / Math.max(1, sharers));
    }
    return usedBytes;
  }

  #bytesByClass(disks: CountedContents['disks']): DiskUse['shardBytes'] {
    const byClass = new Map<string, Map<DiskNumber, number>>();
    const add = (storageClass: number, disk: DiskNumber, bytes: number): void => {
      const { name } = this.#options.namespace.classes.defined.get(storageClass);
      const byDisk = byClass.getOrInsert(name, new Map());
      byDisk.set(disk, (byDisk.get(disk) ?? 0) + bytes);
    };
    for (const [disk, content] of disks) {
      let standardBytes = content.bytes;
      for (const [storageClass, bytes] of Object.entries(content.classBytes ?? {})) {
        add(Number(storageClass), disk, bytes);
        standardBytes -= bytes;
      }
      add(0, disk, standardBytes);
    }
    return byClass;
  }

  /** Names the work for heal. It differs after a run that has made progress, because another run may make more. */
  get #work(): string {
    const plans = [...this.#plans].filter(([, { hasWork }]) => hasWork);
    if (plans.length === 0) return '';
    const useful = this.#options.jobs
      .history('heal')
      .find(({ result }) => ((result as HealResult | null)?.healedBlobs ?? 0) > 0);
    return JSON.stringify([plans.map(([disk, { obstacles }]) => [disk, obstacles.length]), useful?.finishedAt]);
  }

  /** The background services repeat a heal that has left work every ten minutes, and whenever a disk returns. */
  async #startHeal(): Promise<void> {
    const { jobs, log } = this.#options;
    const work = this.#work;
    if (work === this.#started || this.#isPlanOld || jobs.isActive('heal')) return;
    if (work !== '') {
      log('warn', 'the shards of dead disks are being rebuilt on the others', { disks: [...this.#plans.keys()] });
      await jobs.start('heal');
    }
    this.#started = work;
  }
}

/**
 * The codes include the blobs that were placed after the count. Another partition rebuilds the blobs that it has lent.
 */
function mayHoldShards({ disks, codes, damagedRows }: CountedContents, disk: DiskNumber): boolean {
  return damagedRows > 0 || disks.has(disk) || codes.some((code) => !code.isBorrowed && code.disks.has(disk));
}
