/** Gathers the evidence of where an open pool's blobs and index lie, and derives from it what the pool survives. */
import type { DiskNumber } from '../../../base/data/ids.js';
import { plural } from '../../../base/plural.js';
import type { PoolMember } from '../../../data/disk/identity/membership.js';
import type { CodeContent } from '../../../engine/durability/survey/code-tally.js';
import type { ClassRow } from '../../../metadata/index/schema/class-rows.js';
import type { CountedContents } from '../../../pool/jobs/disk-contents.js';
import { describeNeed, disksOfClass } from '../../../pool/members/class-disks.js';
import {
  spreadCopies,
  FailureDomains,
  indexSpread,
  spreadNewBlobs,
  spareOfNewBlobs,
  type Spread,
} from '../../../pool/members/survival.js';
import { mayVote } from '../../../pool/members/voter-placement.js';
import type { Pool } from '../../../pool/pool.js';
import type { Survival, SurvivalDetails } from '../api/class-report.js';
import type { DamagedBlobs } from '../health/known-damage.js';
import type { ClassFacts } from '../health/verdict.js';

/**
 * In the groups of `SurvivalEvidence.shared`, this number stands for the system disk, which has a share of the key for
 * secrets.
 */
export const SYSTEM_DISK = 0;

/** The facts from which follows how many more disks a pool can lose. */
export interface SurvivalEvidence {
  /** The disks that may hold shards, and are unavailable. */
  readonly lost: readonly DiskNumber[];
  /** The groups of members that share a device or a server. */
  readonly shared: readonly (readonly DiskNumber[])[];
  readonly counted: CountedContents | undefined;
  readonly damaged: DamagedBlobs;
  /** The most shards that a borrowed blob lacks, or undefined if its lender has not answered. */
  readonly borrowedLack: number | undefined;
  /** A power cut can undo none of the repairs that were counted. */
  readonly isDurable: boolean;
  /** Files may still have their data in blobs of another class. */
  readonly isConverting: boolean;
}

/** Works out how many more disks a pool can lose. */
export class PoolSurvival {
  readonly #isKnown: boolean;
  /**
   * True if all data disks share one device. Such a pool, like the demo, survives no loss of hardware. Its figures
   * count directories, and every report says so.
   */
  readonly #isOnOneDevice: boolean;
  readonly #domains: FailureDomains;

  constructor(
    private readonly pool: Pool,
    private readonly evidence: SurvivalEvidence,
  ) {
    const { members } = pool.diskSet.membership;
    const { features } = pool.namespace.metadataStore;
    const data = members.filter(({ role }) => role === 'data');
    this.#isOnOneDevice =
      data.length > 1 && evidence.shared.some((group) => data.every(({ number }) => group.includes(number)));
    this.#domains = new FailureDomains(
      [...members, { number: SYSTEM_DISK, zone: undefined }],
      this.#isOnOneDevice ? [] : evidence.shared,
    );
    // In any other pool, every blob was written with the one code that the pool has ever had.
    const needsCount = features.has('classes') || features.has('loans') || pool.namespace.gate.undecided;
    const isCounted = !needsCount || evidence.counted !== undefined;
    this.#isKnown = isCounted && evidence.isDurable && evidence.borrowedLack !== undefined;
  }

  get index(): Survival {
    const survives = Math.min(
      this.#domains.survived([indexSpread(this.pool.diskSet.membership)]),
      this.#secrets(this.#domains, []),
      // A recovery needs all partitions.
      this.pool.members?.parityOfOthers ?? Infinity,
    );
    return { survives, survives_now: Math.min(survives, this.#indexNow(this.#domains)) };
  }

  get details(): SurvivalDetails {
    const awaitsOthers = (this.pool.members?.parityOfOthers ?? Infinity) < this.pool.diskSet.membership.m;
    return {
      known: this.#isKnown,
      counting: this.pool.contents.isOutdated || awaitsOthers,
      zones_may_fail: this.#zones(),
      on_one_device: this.#isOnOneDevice,
    };
  }

  #zones(): number | null {
    if (this.pool.diskSet.membership.members.every(({ zone }) => zone === undefined)) return null;
    const domains = this.#domains.withZones();
    return Math.min(...this.pool.namespace.classes.defined.all().map((row) => this.#classNow(row, domains)));
  }

  ofClass(row: ClassRow): Survival {
    const healthy = this.#spreads(row, this.#usedBy(row), () => 0);
    const survives = !this.#isKnown ? 0 : Math.min(this.index.survives, this.#domains.survived(healthy));
    return { survives, survives_now: Math.min(survives, this.#classNow(row, this.#domains)) };
  }

  /** Returns the counted blobs of a class. */
  codesOf({ number }: ClassRow): readonly CodeContent[] {
    const { defined } = this.pool.namespace.classes;
    return this.evidence.counted?.codes.filter(({ storageClass }) => defined.get(storageClass).number === number) ?? [];
  }

  weakestOf(row: ClassRow): ClassFacts['weakest'] {
    return this.#spreads(row, this.codesOf(row), () => 0)
      .map((spread) => ({ m: spread.spare, lost: this.#domains.shardsOn(this.evidence.lost, spread) }))
      .reduce((worst, each) => (each.m - each.lost < worst.m - worst.lost ? each : worst));
  }

  /** Describes whatever has less parity than its class calls for. */
  *shortfalls(): Generator<string> {
    const { defined } = this.pool.namespace.classes;
    const { membership } = this.pool.diskSet;
    const losses = (count: number): string => (count === 0 ? 'no lost disk' : `only ${plural(count, 'lost disk')}`);
    const moved = this.pool.namespace.metadataStore.features.has('loans')
      ? '. Data of a moved bucket follows the class of its new partition'
      : '';
    const remedy = `Run "ostraka class convert ${membership.poolName} --watch"${moved}`;
    for (const row of defined.all()) {
      const least = Math.min(...this.codesOf(row).map(({ m }) => m));
      if (least < row.m) {
        yield `Some data is not converted to ${describeNeed(defined, row)} yet, and survives ${losses(least)}. ${remedy}`;
      }
    }
    const { spare } = indexSpread(membership);
    // A pool with stores may have no further place for a vote. Its status has a note about that.
    const canRise = this.pool.log.external !== undefined || membership.members.every(mayVote);
    if (canRise && defined.areUsed && defined.all().some(({ m }) => m > spare)) {
      yield `The index survives ${losses(spare)}. It gains copies as soon as the pool is writable and enough disks are online`;
    }
  }

  #usedBy(row: ClassRow): readonly CodeContent[] {
    return this.evidence.isConverting ? (this.evidence.counted?.codes ?? []) : this.codesOf(row);
  }

  /** The first spread is that of the blobs that are written next. */
  #spreads(row: ClassRow, codes: readonly CodeContent[], lacking: (code: CodeContent) => number): Spread[] {
    const { members } = this.pool.diskSet.membership;
    const targets = disksOfClass(this.pool.namespace.classes.defined, row, members);
    // Without a count, a disk that is leaving may still hold shards.
    const isHolder = ({ role, state }: PoolMember): boolean =>
      role === 'data' && state !== 'active' && this.evidence.counted === undefined;
    const anywhere = spreadCopies(members.filter(({ role }) => role === 'data')).disks;
    return [
      {
        ...spreadNewBlobs(targets, row),
        disks: spreadCopies([...this.#withoutReplaced(targets, row), ...members.filter(isHolder)]).disks,
      },
      ...codes.map((code) => ({
        ...code,
        disks: code.isBorrowed ? anywhere : code.disks,
        spare: code.m - lacking(code),
      })),
    ];
  }

  /**
   * Leaves out the dead disks whose place in new blobs the others take. The count tells which older blobs still have
   * shards on them.
   */
  #withoutReplaced(targets: readonly PoolMember[], row: ClassRow): readonly PoolMember[] {
    const { counted, lost } = this.evidence;
    if (counted === undefined || counted.damagedRows > 0) return targets;
    const { absent } = this.pool.deadDisks;
    const left = targets.filter(({ number }) => !lost.includes(number) && !absent.includes(number));
    const lackingShards = row.m - spareOfNewBlobs(targets, row, left);
    const replacedMax = Math.max(0, targets.length - left.length - lackingShards);
    const replaced = targets.filter(({ number }) => absent.includes(number)).slice(0, replacedMax);
    return targets.filter((member) => !replaced.includes(member));
  }

  #classNow(row: ClassRow, domains: FailureDomains): number {
    if (!this.#isKnown) return 0;
    const { damaged, borrowedLack = 0, lost } = this.evidence;
    const lacking = (code: CodeContent): number => {
      if (code.isBorrowed) return borrowedLack;
      return damaged.endangered > 0 ? code.lacking : 0;
    };
    const spreads = this.#spreads(row, this.#usedBy(row), lacking);
    // The number of spare shards covers the damage that was found after the count. It already allows for the lost
    // disks.
    const spare = damaged.spare.get(row.number) ?? Infinity;
    const afterDamage = domains.survived(spreads.map((spread) => ({ ...spread, spare })));
    return Math.min(this.#indexNow(domains), domains.survived(spreads, lost), afterDamage);
  }

  #indexNow(domains: FailureDomains): number {
    const { log, diskSet } = this.pool;
    const healthy = indexSpread(diskSet.membership);
    if (log.external !== undefined) {
      return domains.survived([healthy, ...log.external.checkpointHolders.map((stores) => spreadCopies(stores))]);
    }
    const online = log.voters().filter(({ state }) => state === 'online');
    const current = online.filter(({ syncedPosition }) => !log.writable || syncedPosition >= log.durablePosition);
    const missing = [...healthy.disks].filter((disk) => !online.some(({ number }) => number === disk));
    return Math.min(
      domains.survived([healthy], missing),
      domains.survived([spreadCopies(current)]),
      // A disk whose shards were rebuilt is still missing with its share of the key.
      this.#secrets(domains, [...this.evidence.lost, ...this.pool.deadDisks.absent]),
    );
  }

  /** The key for secrets needs two different shares. The system disk and the witnesses all have the same one. */
  #secrets(domains: FailureDomains, lost: readonly DiskNumber[]): number {
    const { sealing, diskSet } = this.pool;
    if (sealing?.shares.machine === undefined || sealing.shares.keys.size === 0) return Infinity;
    const data = diskSet.membership.members.filter(({ role }) => role === 'data');
    const witnesses = diskSet
      .members()
      .flatMap(({ member, disk }) => (member.role === 'witness' && disk !== undefined ? member : []));
    return Math.max(
      ...[{ number: SYSTEM_DISK }, ...witnesses].map((other) =>
        domains.survived([spreadCopies([...data, other], data.length)], lost),
      ),
    );
  }
}
