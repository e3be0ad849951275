/**
 * The background services of a writable pool. They search for stranded records after an unclean stop (I10), record the
 * damage that readers find, start heal, drain and conversions as jobs (jobs.ts) when needed, and run the collector and
 * the compactor. They wake when a disk returns or damage is found, and poll for membership changes. They start when the
 * pool is open, and stop before it closes.
 */
import type { ServiceDependencies } from '../../engine/durability/jobs/dependencies.js';
import { Mutex } from '../../base/async/mutex.js';
import { within } from '../../base/async/waiting.js';
import { orElse } from '../../base/errors.js';
import type { BlobId } from '../../base/data/ids.js';
import type { Supervisor } from '../../base/tasks/supervisor.js';
import type { Task } from '../../base/tasks/task.js';
import type { Membership } from '../../data/disk/identity/membership.js';
import { Collector } from '../../engine/durability/space/collector.js';
import { Drain } from '../../engine/durability/repair/drain.js';
import { Compactor } from '../../engine/durability/space/compaction.js';
import type { DeadShards } from '../../engine/durability/repair/dead-shards.js';
import { Heal, type HealResult } from '../../engine/durability/repair/heal.js';
import { FullScrub } from '../../engine/durability/metadata/full-scrub.js';
import type { MetadataAudit } from '../../engine/durability/metadata/metadata-audit.js';
import { Convert } from '../../engine/durability/repair/convert.js';
import { Compact } from '../../engine/durability/space/compact.js';
import { Dedup } from '../../engine/durability/space/dedup.js';
import { freePostponed, freeStranded } from '../../engine/durability/space/orphans.js';
import { SearchScope } from '../../engine/durability/space/search-scope.js';
import { Rebalance } from '../../engine/durability/repair/rebalance.js';
import { Scrub } from '../../engine/durability/scrub/scrub.js';
import { recordEndangered } from '../../engine/durability/survey/survey.js';
import { tableRange, TABLES } from '../../metadata/index/schema/tables.js';
import type { ReadableReplica } from '../../metadata/index/kv/readable-replica.js';
import type { PoolNamespace } from '../../engine/filesystem/pool-namespace.js';
import type { ExternalLog } from '../../metadata/quorum/api/quorum-log.js';
import type { DamageReport, SegmentFilter } from '../../data/storage/api/storage.js';
import { IndexBackupRenewal, type RenewalOptions } from './index-backup-renewal.js';
import { pathsOfBlobs } from './blob-paths.js';
import { ConversionStarter } from './conversion-starter.js';
import { DedupStarter, type DedupStarterOptions } from './dedup-starter.js';
import type { JobRunner } from './jobs.js';
import type { LastPasses } from './last-passes.js';
import { ignoreReportedElsewhere } from '../../base/expected-errors.js';

/** The initial delay, which lets the mount and the first reads go first. */
const FIRST_PAUSE_MS = 3000;
/** Events within this time are handled together. */
const GATHER_MS = 1000;
/** The polling interval. Membership changes do not wake the services. */
const POLL_MS = 5000;
/** The interval of the tasks that only keep a record. */
const SLOW_POLL_MS = 60_000;
/** How often heal is retried for endangered blobs when no disk has changed state. */
const HEAL_RETRY_MS = 600_000;
/** The shortest interval between heal runs during a scrub. Each run ends with a count of all blobs. */
const HEAL_IN_SCRUB_MS = 60_000;
/**
 * All blobs are counted this often, because segment files can vanish unnoticed. A pool on one machine also counts after
 * each start.
 */
const COUNT_INTERVAL_MS = 24 * 3_600_000;
/** The count at midnight is left out if the last one began less than this before. */
const COUNT_PAUSE_MS = 3_600_000;
/** The delay before a failed search for stranded records is retried. The search reads all segments. */
const SWEEP_RETRY_MS = 600_000;
/**
 * How long that search delays the start of a heal or a drain. It needs a seek for each record, which takes days on full
 * rotating disks.
 */
const SWEEP_FIRST_MS = 5000;
/** How long a command waits for the search for stranded records, and how often it looks. */
const SEARCH_WAIT_MS = 30_000;
const SEARCH_POLL_MS = 200;
/**
 * How long a write that needs space waits for the release of a deleted snapshot, before it looks at the free space
 * again.
 */
const RELEASE_WAIT_MS = 1000;
/** The most damaged blobs that wait to be recorded. Further damage is dropped, and the next read finds it again. */
const DAMAGED_BLOBS_MAX = 4096;

/**
 * The errors that concern one record, such as a bad sector. Other errors concern the whole disk, and take it offline.
 */
const BAD_RECORD: ReadonlySet<string> = new Set(['EBADMSG', 'ENODATA', 'EIO']);

export interface ServicesOptions
  extends
    Pick<RenewalOptions, 'backups'>,
    Pick<ServiceDependencies, 'index' | 'storage' | 'diskSet' | 'clock' | 'log'> {
  readonly external: Pick<ExternalLog, 'renewCheckpoint' | 'trouble'> | undefined;
  readonly working: Pick<ReadableReplica, 'trouble'>;
  readonly namespace: PoolNamespace;
  readonly jobs: JobRunner;
  readonly metadata: MetadataAudit;
  readonly deadDisks?: DeadShards | undefined;
  /** Only a partition of a cluster has it. */
  readonly passes?: LastPasses | undefined;
  readonly settings: DedupStarterOptions['settings'];
  readonly epoch: number;
  /** The last session did not end cleanly. */
  readonly strandedPossible: boolean;
}

export class Services {
  /** How many bad shards were found in this session, by disk. Those that scrub found count under undefined. */
  readonly badShards = new Map<number | undefined, number>();
  readonly renewal: IndexBackupRenewal;
  readonly #options: ServicesOptions;
  readonly #collector: Collector;
  readonly #compactor: Compactor;
  readonly #heal: Heal;
  readonly #drain: Drain;
  readonly #conversion: ConversionStarter;
  readonly #dedup: DedupStarter;
  /** Only a partition of a cluster limits its search for stranded records. */
  readonly #scope: SearchScope | undefined;
  readonly #damaged = new Map<BlobId, Set<number>>();
  #membership: Membership;
  #strandedPossible: boolean;
  /**
   * A disk went offline in this session. Records freed in the meantime are in segments of this epoch, which only the
   * next epoch searches.
   */
  #diskLeft = false;
  /** The search for stranded records must run again. */
  #sweepWanted: boolean;
  #sweeping: Promise<void> | undefined;
  /** When the postponed records were last judged, and the heal before that. */
  #searched: { readonly atMs: number; readonly lastHeal?: unknown } = { atMs: -Infinity };
  #healWanted = true;
  /** Counts the requests for a heal, to detect one that arrives while `#startHeal` is deciding. */
  #healRequests = 0;
  /** Heal should also retry blobs with so many bad shards that a rebuild is unlikely to succeed. */
  #doubtsWanted = true;
  /**
   * Count all blobs even if none is endangered: a member has left, or a disk has returned and its file system may have
   * been repaired.
   */
  #countWanted = false;
  /** When all blobs are to be counted in any case. */
  #countAtMs = -Infinity;
  #healTriedMs = -Infinity;
  /** The last time that a blob was endangered. */
  #endangeredMs = -Infinity;
  #drainWanted = true;
  /** Scrub has come to its end and waits for the repair of what it found. */
  #scrubWaits = false;
  #stopped = false;
  readonly #tasks: Supervisor;
  /** The tasks that run one at a time, so that stranded records are freed before a job needs their space. */
  readonly #serial: Task[] = [];
  readonly #lock = new Mutex();

  constructor(options: ServicesOptions) {
    const { diskSet, namespace, jobs } = options;
    this.#options = options;
    const tasks = namespace.tasks.group(options);
    this.#tasks = tasks;
    this.#strandedPossible = options.strandedPossible;
    this.#sweepWanted = options.strandedPossible;
    this.#membership = diskSet.membership;
    this.#scope = options.external && new SearchScope(options);
    this.#collector = new Collector(options);
    this.#compactor = new Compactor({ ...options, disks: diskSet, usage: namespace.activity });
    this.#heal = new Heal({
      ...options,
      disks: diskSet,
      usage: namespace.activity,
      releaseOld: () => this.renewal.releaseNow(),
    });
    jobs.register(this.#heal);
    const movers = { ...options, disks: diskSet, usage: namespace.activity };
    this.#drain = new Drain({
      ...movers,
      isSearching: () => this.isSearching,
      hasUnreadableData: () => namespace.unreadable.exists(),
    });
    jobs.register(this.#drain);
    const rebalance = new Rebalance(movers);
    jobs.register(rebalance);
    jobs.register(new Convert({ ...options, rebalance, releaseOld: () => this.renewal.releaseNow() }));
    // A kept blob may have been all that a drain could not place.
    this.renewal = new IndexBackupRenewal({
      ...options,
      tasks,
      onReleased: () => (this.#drainWanted ||= jobs.status('drain').state === 'failed'),
    });
    const hurry = (): void => this.renewal.hurry();
    this.#conversion = new ConversionStarter(namespace.classes, jobs, options.clock, hurry, () => this.#wake());
    jobs.register(new FullScrub(this.#newScrub(), options.metadata, options.clock));
    jobs.register(
      new Dedup({
        ...movers,
        renewal: this.renewal,
        collector: this.#collector,
        onDamage: (damage) => this.damaged(damage),
      }),
    );
    jobs.register(new Compact({ ...options, compactor: this.#compactor, renewal: this.renewal }));
    this.#dedup = new DedupStarter({ ...options, tasks });
    diskSet.onChange((_, disk) => {
      // Records that were freed while a disk was offline are still on it.
      this.#strandedPossible = true;
      this.#diskLeft ||= disk === undefined;
      this.#searched = { atMs: -Infinity };
      if (disk === undefined) return;
      this.#sweepWanted = true;
      for (const task of tasks.all()) task.retry();
      // A shard that was read just before its disk was known to be offline counts as bad until it is read again.
      this.#doubtsWanted = true;
      this.#drainWanted = true;
      this.#conversion.disksChanged();
      this.#wantCount();
    });
  }

  #newScrub(): Scrub {
    const { diskSet, namespace, jobs } = this.#options;
    return new Scrub({
      ...this.#options,
      disks: diskSet,
      usage: namespace.activity,
      repair: async (blob, shard) => {
        this.#countBadShard(undefined);
        this.#options.storage.doubtReadability();
        await recordEndangered(this.#options.index, new Map([[blob, [shard]]]));
        this.#scrubWaits = false;
        this.#wantHeal();
      },
      pathsOfBlobs: (blobs, most) => pathsOfBlobs(this.#options.index, this.#options.clock, blobs, most),
      isRepairing: () => {
        if (!this.#scrubWaits) this.#wake();
        this.#scrubWaits = true;
        return this.#healWanted || jobs.isActive('heal');
      },
      onStranded: () => {
        // The search skips what this epoch wrote, so the next epoch must search too.
        this.#options.storage.leave();
        this.#scope?.widen();
        this.#sweepWanted = true;
      },
    });
  }

  start(): void {
    this.#resumePasses();
    this.#collector.start();
    this.#options.namespace.space.reclaimer = () => this.#freeDeleted();
    this.#options.namespace.space.segmentReclaimer = () => this.#freeSegment();
    this.#options.namespace.space.keptReclaimer = async () =>
      (await this.renewal.releaseNow()) && this.#collector.reclaim();
    this.#options.namespace.loans.onRecordsChanged(() => this.#searchAgain());
    this.renewal.start();
    this.#dedup.task.start();
    this.#compactor.start(this.#tasks);
    this.#options.metadata.start(this.#tasks);
    const { working, external, namespace } = this.#options;
    const { clockWatch } = namespace.metadataStore;
    const work = { step: () => clockWatch.save(), undone: () => clockWatch.doubt(true) };
    this.#tasks
      .add({ name: 'clock', what: 'recording the date', effect: 'writes', everyMs: SLOW_POLL_MS, ...work })
      .start(0);
    this.#observe('working-replica', 'writing the working replica', working);
    if (external !== undefined) this.#observe('checkpoint', 'the checkpoint of the index', external);
    if (this.#scope !== undefined) this.#poll('unfreed-records', 'recording unfreed records', () => this.#pollScope());
    this.#addSerial('stranded-records', 'the search for stranded records', () => this.#sweepFirst(), SWEEP_RETRY_MS);
    this.#poll('damage', 'recording damage', () => this.recordDamage());
    this.#poll('heal-start', 'starting heal', (isRetry) => this.#startHeal(isRetry));
    this.#poll('drain-start', 'starting drain', (isRetry) => this.#startDrain(isRetry));
    this.#poll('convert-start', 'starting a conversion', (isRetry) => this.#conversion.round(isRetry));
  }

  /** Whether a search for stranded records is running or due. */
  get isSearching(): boolean {
    return this.#sweepWanted || this.#sweeping !== undefined;
  }

  /** Waits a limited time for the search, and returns whether it has ended. */
  async awaitSearch(): Promise<boolean> {
    const { clock } = this.#options;
    const endMs = clock.monotonicMs() + SEARCH_WAIT_MS;
    while (this.isSearching && clock.monotonicMs() < endMs) await clock.sleep(SEARCH_POLL_MS);
    return !this.isSearching;
  }

  /**
   * A deleted snapshot gives its data to the collector in the background, and a waiting write must not fail before that
   * (I18).
   */
  async #freeDeleted(): Promise<boolean> {
    const { namespace, clock } = this.#options;
    if (await this.#collector.reclaim()) return true;
    if (namespace.snapshots.deleting === 0) return false;
    const released = namespace.snapshots.released().then(() => true, orElse(false));
    // A release that is still running has made progress. One that has failed reports that itself.
    return (await within(clock, RELEASE_WAIT_MS, released)) ?? true;
  }

  /** Reports work that the log drives, because it must go on while the pool opens and closes. */
  #observe(name: string, what: string, part: ServicesOptions['working']): void {
    this.#tasks
      .add({
        name,
        what,
        effect: 'reads',
        everyMs: SLOW_POLL_MS,
        step: async () => undefined,
        undone: () => part.trouble,
      })
      .start(0);
  }

  #poll(name: string, what: string, work: (isRetry: boolean) => Promise<void>): void {
    this.#addSerial(name, what, (isRetry) => this.#lock.enqueue(async () => this.#stopped || work(isRetry)), POLL_MS);
  }

  #addSerial(name: string, what: string, step: (isRetry: boolean) => Promise<unknown>, retryMs: number): void {
    const task = this.#tasks.add({
      name,
      what,
      effect: 'writes',
      everyMs: POLL_MS,
      retry: { firstMs: retryMs, maxMs: retryMs },
      step,
    });
    this.#serial.push(task);
    task.start(FIRST_PAUSE_MS);
  }

  #wake(): void {
    for (const task of this.#serial) task.wake(GATHER_MS);
  }

  /** Reports a bad shard that a reader or scrub found. */
  damaged({ blob, shard, code, disk }: Pick<DamageReport, 'blob' | 'shard' | 'code'> & Partial<DamageReport>): void {
    if (!BAD_RECORD.has(code)) return;
    this.#countBadShard(disk);
    const shards = this.#damaged.get(blob);
    if (shards !== undefined) shards.add(shard);
    else if (this.#damaged.size < DAMAGED_BLOBS_MAX) this.#damaged.set(blob, new Set([shard]));
    this.#wake();
  }

  #countBadShard(disk: number | undefined): void {
    this.badShards.set(disk, (this.badShards.get(disk) ?? 0) + 1);
  }

  /** Reports that a segment file has vanished from a disk. The affected blobs are not known yet. */
  fileGone(): void {
    // The disk may have been replaced by an older copy, which still holds records that were freed since.
    this.#searchAgain();
  }

  #searchAgain(): void {
    this.#strandedPossible = true;
    this.#scope?.widen();
    this.#sweepWanted = true;
    this.#wantCount();
  }

  /** Reports that shards may find a place now, for example because disks have changed their groups. */
  roomMayExist(): void {
    this.#drainWanted = true;
    this.#wantHeal();
    this.#wake();
  }

  /** The collector's own task may free the segment first, so the result does not depend on what this call collects. */
  async #freeSegment(): Promise<boolean> {
    const isEmptied = await this.#compactor.emptyOneSegment();
    if (isEmptied) await this.#collector.reclaim();
    return isEmptied;
  }

  /** Stops after the steps in progress. The next daemon resumes the jobs. */
  async stop(): Promise<void> {
    const { namespace, index } = this.#options;
    // In a full pool, the last commits may need the collector and an index backup. Closing the namespace reports their
    // failure.
    if (namespace.status().dirtyBytes > 0 && index.writable) await namespace.syncAll().catch(ignoreReportedElsewhere);
    this.#stopped = true;
    await Promise.all([this.#options.jobs.stop(), this.#tasks.stop(), this.renewal.stop()]);
    await this.#collector.stop();
  }

  /** Whether the disks may hold records that the index does not list. */
  get strandedPossible(): boolean {
    return this.#strandedPossible || this.#diskLeft || this.#options.storage.leavesRecords || this.#offline() > 0;
  }

  #offline(): number {
    return this.#options.diskSet.members().filter(({ member, disk }) => member.role === 'data' && disk === undefined)
      .length;
  }

  #resumePasses(): void {
    const { passes, clock } = this.#options;
    if (passes === undefined) return;
    const step = (): Promise<void> => passes.save(this.#intactAt);
    this.#tasks
      .add({ name: 'last-passes', what: 'recording the last count', effect: 'writes', everyMs: POLL_MS, step })
      .start();
    if (passes.intactAt === undefined) return;
    this.#countAtMs = clock.monotonicMs() + COUNT_INTERVAL_MS - 1000 * Math.abs(clock.now().seconds - passes.intactAt);
  }

  /** When all blobs were found intact, unless another count is needed. */
  get #intactAt(): number | undefined {
    const { jobs, diskSet } = this.#options;
    if (this.#countWanted || this.#countAtMs === -Infinity || this.#membership !== diskSet.membership) return undefined;
    const result = jobs.history('heal')[0]?.result as HealResult | null | undefined;
    return result?.whole === true && this.#storesOnline && !jobs.isActive('heal') ? result.countedAt : undefined;
  }

  async #pollScope(): Promise<void> {
    if (this.#sweeping === undefined && (await this.#scope?.poll(this.#storesOnline)) === true) {
      this.#sweepWanted = true;
    }
  }

  /** A member that was declared failed never returns. */
  get #storesOnline(): boolean {
    return this.#options.diskSet.members().every(({ member, disk }) => disk !== undefined || member.state === 'failed');
  }

  /** Runs a search that is wanted. It holds the lock only at its start. */
  async #sweepFirst(): Promise<void> {
    await this.#lock.enqueue(async () => {
      if (this.#stopped) return;
      if (this.#sweepWanted) this.#sweeping = this.#sweep();
      else if (this.#arePostponedDue) this.#sweeping = this.#search(freePostponed);
      else return;
      await within(this.#options.clock, SWEEP_FIRST_MS, this.#sweeping.catch(ignoreReportedElsewhere));
    });
    await this.#sweeping?.finally(() => (this.#sweeping = undefined));
  }

  /** An old copy that was kept may have become useful or needless after a heal, and whenever a disk has left. */
  get #arePostponedDue(): boolean {
    const { storage, jobs, clock } = this.#options;
    const { atMs, lastHeal } = this.#searched;
    return (
      storage.hasPostponed && (lastHeal !== jobs.history('heal')[0] || clock.monotonicMs() - atMs >= SWEEP_RETRY_MS)
    );
  }

  async #search(search: typeof freeStranded, filter?: SegmentFilter): Promise<void> {
    const { jobs, clock } = this.#options;
    const isRunning = (kind: 'heal' | 'drain'): boolean => jobs.status(kind).state === 'running';
    const givesWay = (): boolean => isRunning('heal') || (isRunning('drain') && !this.#drain.waitsForSearch);
    this.#searched = { atMs: clock.monotonicMs(), lastHeal: jobs.history('heal')[0] };
    const { freedBytes, reusedRecords } = await search({
      ...this.#options,
      filter,
      stopped: () => this.#stopped,
      givesWay,
    });
    // A job may have lacked this space, or these shards.
    if (freedBytes > 0) this.roomMayExist();
    if (reusedRecords > 0) this.#wantCount();
  }

  async #sweep(): Promise<void> {
    const { diskSet } = this.#options;
    this.#sweepWanted = false;
    const before = diskSet.members().map(({ disk }) => disk);
    const search = async (filter?: SegmentFilter): Promise<boolean> => {
      await this.#search(freeStranded, filter);
      return (
        !this.#stopped && this.#storesOnline && diskSet.members().every(({ disk }, index) => disk === before[index])
      );
    };
    try {
      await (this.#scope?.run(search) ?? search());
    } catch (error) {
      // Nothing is freed after an incomplete search. A returning disk triggers the retry at once.
      this.#sweepWanted = true;
      throw error;
    }
    const same = diskSet.members().every(({ disk }, index) => disk !== undefined && disk === before[index]);
    // If another search is already wanted, new records may have been stranded during this one.
    if (!this.#stopped && same && !this.#sweepWanted) this.#strandedPossible = false;
  }

  /** Records the damage that readers have reported. */
  async recordDamage(): Promise<void> {
    if (this.#damaged.size === 0) return;
    const found = new Map([...this.#damaged].map(([blob, shards]) => [blob, [...shards]]));
    await recordEndangered(this.#options.index, found);
    for (const [blob, shards] of found) {
      if (this.#damaged.get(blob)?.size === shards.length) this.#damaged.delete(blob);
    }
    this.#wantHeal();
  }

  /** When a disk is declared failed or removed, the blobs with shards on it are not yet recorded as endangered. */
  #checkMembership(): void {
    const { membership } = this.#options.diskSet;
    if (membership === this.#membership) return;
    const staying = (number: number): boolean =>
      membership.members.some((now) => now.number === number && now.state !== 'failed');
    this.#countWanted ||= this.#membership.members.some(
      ({ number, role, state }) => role === 'data' && state !== 'failed' && !staying(number),
    );
    this.#wantHeal();
    this.#drainWanted = true;
    this.#conversion.disksChanged();
    this.#membership = membership;
  }

  /**
   * Endangered blobs may need shards on read-only disks, so those disks are brought online. They stay online for a
   * while, because each change of state causes a search and a count.
   */
  async #checkEndangered(): Promise<void> {
    const { diskSet, index, clock, namespace } = this.#options;
    diskSet.parityMin = Math.min(...namespace.classes.defined.all().map(({ m }) => m));
    const nowMs = clock.monotonicMs();
    if ((await index.scan(tableRange(TABLES.endangered, 1))).length > 0) this.#endangeredMs = nowMs;
    diskSet.endangered = nowMs - this.#endangeredMs < HEAL_RETRY_MS;
  }

  async #startHeal(isRetry: boolean): Promise<void> {
    this.#checkMembership();
    await this.#checkEndangered();
    this.#healWanted ||= isRetry;
    const { jobs, clock } = this.#options;
    const nowMs = clock.monotonicMs();
    const triedMs = nowMs - this.#healTriedMs;
    const late = triedMs >= HEAL_RETRY_MS;
    this.#countWanted ||= nowMs >= this.#countAtMs;
    if (jobs.isActive('scrub') && !this.#scrubWaits && triedMs < HEAL_IN_SCRUB_MS) return;
    if (jobs.isActive('heal') || !(this.#healWanted || this.#countWanted || late)) return;
    this.#healTriedMs = nowMs;
    const requests = this.#healRequests;
    const wanted = this.#countWanted || (await this.#heal.canHelp(this.#doubtsWanted));
    if (wanted && !this.#stopped) {
      await jobs.start('heal');
      this.#countAtMs = nowMs + this.#untilNextCountMs();
    }
    if (requests === this.#healRequests) {
      this.#healWanted = false;
      this.#countWanted = false;
      this.#doubtsWanted = false;
    }
  }

  /**
   * A pool on one machine counts at midnight UTC, when the record of the date wakes its voters anyway. The partitions
   * of a cluster share their stores, and should not all count at once.
   */
  #untilNextCountMs(): number {
    const { clock, external } = this.#options;
    if (external !== undefined) return COUNT_INTERVAL_MS;
    const untilMidnightMs = COUNT_INTERVAL_MS - ((1000 * clock.now().seconds) % COUNT_INTERVAL_MS);
    return untilMidnightMs < COUNT_PAUSE_MS ? untilMidnightMs + COUNT_INTERVAL_MS : untilMidnightMs;
  }

  #wantCount(): void {
    this.#countWanted = true;
    this.#wantHeal();
    this.#wake();
  }

  #wantHeal(): void {
    this.#healWanted = true;
    this.#healRequests++;
  }

  /** Starts a drain even if the last one emptied the disks, because they may have been reactivated and filled since. */
  async #startDrain(isRetry: boolean): Promise<void> {
    const { jobs } = this.#options;
    if (!(this.#drainWanted || isRetry) || jobs.isActive('drain')) return;
    this.#drainWanted = false;
    if (this.#drain.draining().size > 0) await jobs.start('drain');
  }
}
