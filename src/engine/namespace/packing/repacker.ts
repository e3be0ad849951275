/**
 * Reclaims the space of partly unused blobs (I18). It copies what is in use into new blobs, and takes the most
 * profitable ones first (sparse-blobs.ts). File contents never change, and a concurrent write always wins. An old blob
 * is freed as usual (I5), once no index backup needs it (I14), so the work goes in batches that each end with a backup.
 *
 * It works for four reasons:
 * - The packer calls `repackSparse` every few minutes, for the blobs that are at most half in use.
 * - A task keeps some space free, and takes fuller blobs as far as that needs.
 * - A write that has found no room waits for a batch.
 * - The operator runs `compact`.
 *
 * While disks are offline and new blobs lack shards, it takes only the blobs that lack as many (I21).
 *
 * New blobs may use the reserve of the disks, which users cannot fill, so the repacker works in a full pool.
 */
import { Mutex } from '../../../base/async/mutex.js';
import type { Location } from '../../../base/data/location.js';
import { asOperatingError, isErrno } from '../../../base/errors.js';
import type { Task } from '../../../base/tasks/task.js';
import { WeakerCopy } from '../content/replacement-rule.js';
import type { Need } from '../content/space.js';
import type { CoreDependencies } from '../inodes/core-dependencies.js';
import { FREE_SHARE_OF_POOL, FREE_SHARE_OF_UNUSED, REPACK_RANKS } from '../limits.js';
import { BlobRewriter, buildRepackSource, type RewriterOptions, type Rewritten } from './blob-rewriter.js';
import type { BlobUser } from './blob-users.js';
import { type RepackGroup, SparseBlobs } from './sparse-blobs.js';

/**
 * The repacker compares the free space with its target this soon after a change, and also at the interval below,
 * because other programs use space too.
 */
const RECLAIM_DELAY_MS = 200;
const RECLAIM_POLL_MS = 60_000;
/** After the repacker has examined the sparse blobs in vain, it does not do so again for this long. */
const RECLAIM_REST_MS = 5000;
/**
 * A batch of rewrites takes this many times as long as the index backup that frees its old blobs, if there is room for
 * that.
 */
const RELEASE_TIME_FACTOR = 2;
/**
 * Blobs that several partitions use are measured again at this interval, and at the shorter one while writes find no
 * room.
 */
const SHARED_MEASURE_INTERVAL_MS = 24 * 3_600_000;
const SHARED_MEASURE_URGENT_MS = 60_000;

export interface RepackerOptions extends RewriterOptions, Pick<CoreDependencies, 'space' | 'tasks' | 'stopped'> {}

/** The content that a rewrite has copied, and the space that it gains on the disks. */
interface Gain {
  readonly bytes: number;
  readonly gainBytes: number;
}

/** A callback that runs after each group of blobs is rewritten. It may wait or throw. */
export type AfterGroup = (gain: Gain) => Promise<void>;

/** One run over some classes. */
class Run {
  /** The old blobs whose extents have moved. */
  blobs = 0;
  unreadableBlobs = 0;
  /** More was wanted than could be repacked. */
  isExhausted = false;
  /** Why sparse blobs were left as they are. */
  readonly obstacles = new Set<string>();

  constructor(readonly rankEnd = REPACK_RANKS) {}
}

export class Repacker {
  readonly #options: RepackerOptions;
  readonly #sparse: SparseBlobs;
  readonly #rewriter: BlobRewriter;
  readonly #task: Task;
  /** Allows one rewrite at a time, so that no blob is chosen twice. */
  readonly #rewriting = new Mutex();
  /** Waiting writes take turns. The first usually makes room for the others too. */
  readonly #waiting = new Mutex();
  /** The gain on the disks and the time of the rewrites since the last release. */
  #batch = { gainBytes: 0, ms: 0 };
  #releaseMs = 0;
  #restUntilMs = -Infinity;
  #countedMs = -Infinity;
  /** Why the last blob that was left out could not be read. */
  #unreadableReason = '';
  #sharedMeasuredMs: number;

  constructor(options: RepackerOptions) {
    this.#options = options;
    this.#sparse = new SparseBlobs(options);
    this.#rewriter = new BlobRewriter(options);
    this.#sharedMeasuredMs = options.clock.monotonicMs() - SHARED_MEASURE_URGENT_MS;
    const what = 'reclaiming unused space';
    this.#task = options.tasks.add({
      name: 'reclaiming',
      what,
      effect: 'writes',
      everyMs: RECLAIM_POLL_MS,
      step: () => this.#keepFree(),
    });
  }

  start(): void {
    this.#options.space.repacker = (need) => this.#makeRoom(need);
    this.#task.start();
  }

  /** Tells the task that space was used or has become reclaimable. */
  wake(): void {
    this.#task.wake(RECLAIM_DELAY_MS);
  }

  /**
   * Repacks the blobs that are at most half in use, and returns their number.
   * @param pause is called after each step
   */
  async repackSparse(pause: () => Promise<void>): Promise<number> {
    const run = new Run(REPACK_RANKS / 2);
    await this.#measure(SHARED_MEASURE_INTERVAL_MS, pause);
    for (const storageClass of await this.#options.space.sparseClasses()) {
      await this.#repackWhile(run, storageClass, () => true, pause);
    }
    return run.blobs;
  }

  /**
   * Frees deleted data, and brings the figures of all blobs up to date.
   * @param pause is called after each step, and may wait or throw
   */
  async measureAll(pause: () => Promise<void>): Promise<void> {
    await this.#options.space.freeDeleted();
    this.#sparse.retryAll();
    await this.#countUnreadable();
    await this.#measure(0, pause);
  }

  /** Repacks all sparse blobs, and frees their space. */
  async repackAll(after: AfterGroup): Promise<{ blobs: number; obstacles: string[] }> {
    const { space } = this.#options;
    const run = new Run();
    // Writes may make blobs sparse as fast as they are repacked, so the run ends once it has gained twice what there
    // was at its start.
    for (const storageClass of await space.sparseClasses()) {
      let leftBytes = 2 * (await space.totalsOf(storageClass)).sparseDiskBytes;
      await this.#repackWhile(
        run,
        storageClass,
        () => leftBytes > 0,
        (group) => {
          leftBytes -= group.gainBytes;
          return after(group);
        },
      );
    }
    await this.#release();
    // Another run may have met an unreadable blob first.
    await this.#countUnreadable();
    if (space.unreadableDiskBytes.size > 0) run.obstacles.add(this.#unreadableReason);
    return { blobs: run.blobs, obstacles: [...run.obstacles] };
  }

  /**
   * Moves these extents of a blob into a new one, and returns whether any has moved.
   * @throws OperatingError
   */
  moveOut({ blob, storageClass }: Location, users: readonly BlobUser[]): Promise<boolean> {
    const { number } = this.#options.metadataStore.classes.get(storageClass);
    return this.#rewriting.enqueue(async () => {
      const { extentBytes } = await this.#rewriter.rewrite([buildRepackSource(blob, users)], number);
      return extentBytes > 0;
    });
  }

  async #countUnreadable(): Promise<void> {
    this.#countedMs = this.#options.clock.monotonicMs();
    this.#options.space.unreadableDiskBytes = await this.#sparse.unreadableDiskBytes();
  }

  /** @param sharedAgeMs blobs that other partitions use too are measured again if that was last done this long ago */
  async #measure(sharedAgeMs: number, pause?: () => Promise<void>): Promise<void> {
    const { meter, clock } = this.#options;
    if (clock.monotonicMs() - this.#sharedMeasuredMs >= sharedAgeMs) {
      await meter.queueSharedBlobs();
      this.#sharedMeasuredMs = clock.monotonicMs();
    }
    await meter.catchUp(pause);
  }

  /** The step of the task. It leaves half of the time to other work, unless writes will soon have to wait. */
  async #keepFree(): Promise<void> {
    const { space, storage, clock } = this.#options;
    if (clock.monotonicMs() < this.#restUntilMs) return;
    if (clock.monotonicMs() - this.#countedMs >= RECLAIM_REST_MS) await this.#countUnreadable();
    const run = new Run();
    for (const storageClass of await space.sparseClasses()) {
      if (!storage.storesInFullAs(storageClass)) continue;
      let sinceMs = clock.monotonicMs();
      const isShort = async (): Promise<boolean> => {
        const { freeBytes, keptBytes, targetBytes } = await this.#roomOf(storageClass);
        return freeBytes + keptBytes < targetBytes;
      };
      await this.#repackWhile(run, storageClass, isShort, async () => {
        const { freeBytes, targetBytes } = await this.#roomOf(storageClass);
        if (freeBytes > targetBytes / 2) await clock.sleep(clock.monotonicMs() - sinceMs);
        else if (freeBytes < targetBytes / 4 && this.#isBatchComplete) await this.#release();
        sinceMs = clock.monotonicMs();
      });
    }
    if (run.blobs === 0 && run.isExhausted) this.#restUntilMs = clock.monotonicMs() + RECLAIM_REST_MS;
  }

  /** The more of the unused space is left in the blobs, the less has to be copied for each byte that is gained. */
  async #roomOf(storageClass: number): Promise<{ freeBytes: number; keptBytes: number; targetBytes: number }> {
    const { space } = this.#options;
    await space.refreshIfOld();
    const { sparseBytes, keptBytes } = await space.reclaimableOf(storageClass);
    const freeBytes = space.blobRoomOf(storageClass);
    const unusedBytes = freeBytes + sparseBytes + keptBytes;
    const targetBytes = Math.min(
      space.usableBytesOf(storageClass) * FREE_SHARE_OF_POOL,
      unusedBytes * FREE_SHARE_OF_UNUSED,
    );
    return { freeBytes, keptBytes, targetBytes };
  }

  /** Runs one batch for a write. Resolves with true if that has gained space, or has prepared for it. */
  #makeRoom(need: Need): Promise<boolean> {
    const making = this.#waiting.enqueue(async () => {
      try {
        return await this.#runBatch(need);
      } catch (thrown) {
        this.#task.fail(thrown);
        return false;
      }
    });
    this.#options.tasks.track(making);
    return making;
  }

  async #runBatch(need: Need): Promise<boolean> {
    const { space, stopped } = this.#options;
    const missingBytes = (): number => need.bytes - space.blobRoomOf(need.storageClass);
    const run = new Run();
    const wantsMore = (): boolean => missingBytes() > 0 && (run.blobs === 0 || !this.#isBatchComplete);
    const repack = async (): Promise<void> => {
      const { sparseBytes, keptBytes } = await space.reclaimableOf(need.storageClass);
      // A request that cannot fit is refused at once.
      if (sparseBytes + keptBytes < missingBytes()) return;
      for (const storageClass of await space.sparseClasses(need.storageClass)) {
        await this.#repackWhile(run, storageClass, wantsMore);
      }
    };
    if (stopped()) return false;
    await repack();
    if (run.blobs === 0 && missingBytes() > 0) {
      await this.#countUnreadable();
      await this.#measure(SHARED_MEASURE_URGENT_MS);
      await repack();
    }
    if (missingBytes() <= 0) return true;
    if (run.blobs > 0) await this.#release();
    return run.blobs > 0;
  }

  /** True if a release is worth its index backup. */
  get #isBatchComplete(): boolean {
    return (
      this.#batch.gainBytes >= this.#options.storage.blobBytesMax &&
      this.#batch.ms >= RELEASE_TIME_FACTOR * this.#releaseMs
    );
  }

  /** Frees the old blobs. Resolves with true if there were any. */
  async #release(): Promise<boolean> {
    const { space, clock } = this.#options;
    const startMs = clock.monotonicMs();
    this.#batch = { gainBytes: 0, ms: 0 };
    const freed = [await space.freeKept(), await space.freeDeleted()];
    this.#releaseMs = clock.monotonicMs() - startMs;
    return freed.includes(true);
  }

  async #repackWhile(
    run: Run,
    storageClass: number,
    isWanted: () => boolean | Promise<boolean>,
    after?: AfterGroup,
  ): Promise<void> {
    const { stopped, clock } = this.#options;
    const { unreadableBlobs } = run;
    try {
      while (!stopped() && (await isWanted())) {
        const gain = await this.#repackNext(run, storageClass);
        run.isExhausted ||= gain === undefined;
        if (gain === undefined) return;
        await after?.(gain);
        await clock.yield();
      }
    } finally {
      if (run.unreadableBlobs > unreadableBlobs) await this.#countUnreadable();
    }
  }

  /**
   * Repacks one group. If even the reserve has no room for it, this frees the old blobs, and then tries ever smaller
   * groups.
   */
  async #repackNext(run: Run, storageClass: number): Promise<Gain | undefined> {
    const { storage, space, stopped } = this.#options;
    let bytesMax = Infinity;
    while (!stopped()) {
      // A repack takes room until its old blobs are released, and the log needs what is left of the reserve.
      const fault = await space.findReleaseFault(storageClass);
      if (fault !== undefined && !(await this.#release())) {
        run.obstacles.add(`old blobs cannot be released: ${fault.message}`);
        return undefined;
      }
      const { group, outcome } = await this.#rewriting.enqueue(async () => {
        const next = await this.#sparse.next({ storageClass, rankEnd: run.rankEnd, bytesMax });
        return { group: next, outcome: next && (await this.#rewrite(run, next)) };
      });
      const leavesBlobs = outcome === 'offline' || (group === undefined && !storage.storesInFullAs(storageClass));
      if (leavesBlobs) run.obstacles.add('disks are offline, so new blobs would lack shards');
      if (group === undefined && bytesMax < Infinity) {
        run.obstacles.add('the disks have no room for the data that is still in use');
      }
      if (group === undefined || outcome === 'offline') return undefined;
      if (outcome !== 'full') return outcome;
      // A disk that has refused a write has released its reserve file, so the same size is tried once more.
      if (!(await this.#release())) bytesMax = bytesMax === Infinity ? group.bytes : Math.floor(group.bytes / 2);
    }
    return undefined;
  }

  async #rewrite(
    run: Run,
    { sources, storageClass, bytes, oldBytes, isCompressed }: RepackGroup,
  ): Promise<Gain | 'full' | 'offline'> {
    const { meter, clock, metadataStore } = this.#options;
    const startMs = clock.monotonicMs();
    const options = { usesReserve: true, emptiesSources: true, compresses: isCompressed };
    let rewritten: Rewritten;
    try {
      rewritten = await this.#rewriter.rewrite(sources, metadataStore.classes.get(storageClass).number, options);
    } catch (thrown) {
      if (isErrno(thrown, 'ENOSPC')) return 'full';
      if (thrown instanceof WeakerCopy) return 'offline';
      throw asOperatingError(thrown);
    }
    const { unreadable, unreadableBlobs, blobBytes, diskBytes } = rewritten;
    if (unreadable !== undefined) this.#unreadableReason = unreadable;
    for (const blob of unreadableBlobs) this.#sparse.skip(blob);
    run.unreadableBlobs += unreadableBlobs.length;
    run.blobs += sources.length - unreadableBlobs.length;
    for (const { blob } of sources) await meter.measureIfOutdated(blob);
    const emptiedBytes = Math.floor((oldBytes * blobBytes) / bytes);
    const gain = { bytes: blobBytes, gainBytes: Math.max(0, emptiedBytes - diskBytes) };
    this.#batch.gainBytes += gain.gainBytes;
    this.#batch.ms += clock.monotonicMs() - startMs;
    return gain;
  }
}
