/**
 * Counts the shards on each disk, for `status` and `disk list`. That takes a pass over all blob rows of the index, so
 * it runs in the background, and only when a caller finds the last count too old. The caller waits a limited time for
 * it. Nothing is written. The codes and disks of the blobs that were placed since are added to each answer, so an old
 * count never promises too much (I15).
 */
import { within } from '../../base/async/waiting.js';
import type { Clock } from '../../base/async/clock.js';
import { asOperatingError, orElse } from '../../base/errors.js';
import type { DiskNumber } from '../../base/data/ids.js';
import type { Log } from '../../base/log.js';
import { type CodeContent, CodeTally } from '../../engine/durability/survey/code-tally.js';
import {
  measureDisks,
  tallyBorrowed,
  type BlobTotals,
  type DiskContent,
  type Disks,
} from '../../engine/durability/survey/survey.js';
import type { IndexStore } from '../../metadata/index/api/index-store.js';
import type { Locations } from '../../engine/namespace/transactions/locations.js';
import type { JobRunner } from './jobs.js';

/** A status request recounts the shards on each disk only if the last count is at least this old. */
const DISK_CONTENTS_AGE_MS = 2_000;
/** The largest share of the time that counting shards may take. A pass over all blobs of a large pool takes seconds. */
const DISK_CONTENTS_SHARE = 0.02;
/** How long a status request waits for a count of shards before it uses the previous one. */
export const DISK_CONTENTS_WAIT_MS = 3_000;
/** The count of the disks' contents stays valid for this much longer while the index does not change. */
const DISK_CONTENTS_UNCHANGED_MS = 3_600_000;

/** The result of one count of the shards on all disks. */
export interface CountedContents {
  readonly codes: readonly CodeContent[];
  readonly disks: ReadonlyMap<DiskNumber, DiskContent>;
  readonly totals: BlobTotals;
  /** The number of rows that cannot be read. Their blobs may be on any disk. */
  readonly damagedRows: number;
  /** The disks that were offline when the count began, and so received no shards during it. */
  readonly offlineDisks: ReadonlySet<DiskNumber>;
  /** When the count began, in seconds since 1970. It may miss later changes. */
  readonly beganAt: number;
  /** Seconds since 1970. */
  readonly countedAt: number;
}

/** The kinds of job that move or rewrite shards. */
export const MOVING_JOBS = ['convert', 'heal', 'drain', 'rebalance', 'compact'];

/** Aborts a count when the pool closes. It is not a failure. */
class Stopped extends Error {}

export class DiskContents {
  /** Returns the last runs of the jobs that move blobs. A count from before one of them is repeated soon. */
  #lastMoves: () => readonly unknown[] = () => [];
  readonly #index: IndexStore;
  readonly #disks: Disks;
  readonly #clock: Clock;
  readonly #log: Log;
  #known: CountedContents | undefined;
  #freshUntilMs = -Infinity;
  #counting: Promise<void> | undefined;
  #stopped = false;
  #countedInputs: string | undefined;
  #countedMoves: readonly unknown[] | undefined;
  /** Even an outdated count is repeated no sooner, so that counting takes at most half of the time. */
  #restsUntilMs = -Infinity;
  readonly #zones = new Map<DiskNumber, string | undefined>();
  /** The blobs that were placed since the known count began, and since the running one did. */
  #placed = [this.#newTally()];

  constructor(index: IndexStore, disks: Disks, clock: Clock, log: Log) {
    this.#index = index;
    this.#disks = disks;
    this.#clock = clock;
    this.#log = log;
  }

  #newTally(): CodeTally {
    return new CodeTally((disk) => {
      if (!this.#zones.has(disk)) {
        this.#zones.set(disk, this.#disks.members().find(({ member }) => member.number === disk)?.member.zone);
      }
      return this.#zones.get(disk);
    });
  }

  /** Call it before anything is written. */
  follow(locations: Pick<Locations, 'onPlaced'>, jobs: Pick<JobRunner, 'history'>): void {
    this.#lastMoves = () => MOVING_JOBS.map((kind) => jobs.history(kind)[0]);
    locations.onPlaced = (location, isBorrowed) => {
      for (const tally of this.#placed) tally.add(location, [], isBorrowed);
    };
  }

  get isOutdated(): boolean {
    this.#countedMoves ??= this.#lastMoves();
    const counted = this.#countedMoves;
    return (
      (this.#known === undefined && this.#counting !== undefined) ||
      this.#lastMoves().some((run, at) => run !== counted[at])
    );
  }

  get #withPlaced(): CountedContents | undefined {
    return this.#known && { ...this.#known, codes: [...this.#known.codes, ...(this.#placed[0]?.codes ?? [])] };
  }

  /** Describes all that a count depends on. */
  get #inputs(): string {
    const online = this.#disks.members().map(({ member, disk }) => [member.number, disk !== undefined]);
    return JSON.stringify([this.#index.headPosition, online]);
  }

  get #isDue(): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (this.isOutdated) return nowMs >= this.#restsUntilMs;
    const isUnchanged = this.#inputs === this.#countedInputs && this.#known?.damagedRows === 0;
    return nowMs >= this.#freshUntilMs + (isUnchanged ? DISK_CONTENTS_UNCHANGED_MS : 0);
  }

  /** Returns the latest complete count, or undefined if there is none yet. Starts a new count if that one is old. */
  async current({ waits = false } = {}): Promise<CountedContents | undefined> {
    if (!this.#stopped && this.#isDue) {
      this.#counting ??= this.#count().finally(() => {
        this.#counting = undefined;
      });
    }
    if (this.#counting !== undefined) {
      if (waits) await this.#counting;
      else await within(this.#clock, DISK_CONTENTS_WAIT_MS, this.#counting);
    }
    return this.#withPlaced;
  }

  /** Waits a limited time until what was counted is durable, and returns whether it is. */
  async settle(): Promise<boolean> {
    const synced = this.#index.durable().then(() => true, orElse(false));
    return (await within(this.#clock, DISK_CONTENTS_WAIT_MS, synced)) ?? false;
  }

  /** The latest count, if it has taken so long that a partition's next leader should not repeat it. */
  get lasting(): CountedContents | undefined {
    const known = this.#withPlaced;
    return known !== undefined && (known.countedAt - known.beganAt) * 1000 >= DISK_CONTENTS_WAIT_MS ? known : undefined;
  }

  /** Continues with the count of an earlier leader. */
  resume(known: CountedContents): void {
    const freshSeconds =
      (known.countedAt - known.beganAt) / DISK_CONTENTS_SHARE - Math.abs(this.#clock.now().seconds - known.countedAt);
    this.#known = known;
    this.#freshUntilMs = this.#clock.monotonicMs() + 1000 * freshSeconds;
  }

  /** Never rejects. */
  async #count(): Promise<void> {
    const startMs = this.#clock.monotonicMs();
    const beganAt = this.#clock.now().seconds;
    const offlineDisks = new Set(
      this.#disks.members().flatMap(({ member, disk }) => (disk === undefined ? [member.number] : [])),
    );
    const moves = this.#lastMoves();
    const inputs = this.#inputs;
    const tally = this.#newTally();
    const step = (): void => {
      if (this.#stopped) throw new Stopped();
    };
    this.#placed.push(this.#newTally());
    try {
      const { contents, totals, damagedRows } = await measureDisks(this.#index, this.#clock, step, tally);
      await tallyBorrowed(this.#index, this.#clock, step, tally);
      const { codes } = tally;
      this.#placed.shift();
      this.#countedInputs = inputs;
      this.#known = {
        disks: contents,
        codes,
        totals,
        damagedRows,
        offlineDisks,
        beganAt,
        countedAt: this.#clock.now().seconds,
      };
    } catch (thrown) {
      if (thrown instanceof Stopped) return;
      const { code, message } = asOperatingError(thrown);
      this.#log('warn', `the shards on each disk could not be counted: ${message}`, { code });
    }
    const nowMs = this.#clock.monotonicMs();
    this.#placed.length = 1;
    this.#countedMoves = moves;
    this.#restsUntilMs = 2 * nowMs - startMs;
    this.#freshUntilMs = nowMs + Math.max(DISK_CONTENTS_AGE_MS, (nowMs - startMs) / DISK_CONTENTS_SHARE);
  }

  /** Aborts the count in progress, and resolves when it has ended. */
  async stop(): Promise<void> {
    this.#stopped = true;
    await this.#counting;
  }
}
