/**
 * Counts the shards on each disk, for `status` and `disk list`. That takes a pass over all blob rows of the index, so it runs in the
 * background, and only when a caller finds the last count too old. The caller waits a limited time for it. Nothing is written.
 */
import type { Clock } from '../../base/async/clock.js';
import { asOperatingError } from '../../base/errors.js';
import type { DiskNumber } from '../../base/data/ids.js';
import type { Log } from '../../base/log.js';
import { measureDisks, type CodeContent, type BlobTotals, type DiskContent, type Disks } from '../../durability/survey/survey.js';
import type { IndexStore } from '../../index/api/index-store.js';
import { DISK_CONTENTS_AGE_MS, DISK_CONTENTS_SHARE, DISK_CONTENTS_WAIT_MS } from '../limits.js';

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

/** Aborts a count when the pool closes. It is not a failure. */
class Stopped extends Error {}

export class DiskContents {
  readonly #index: IndexStore;
  readonly #disks: Disks;
  readonly #clock: Clock;
  readonly #log: Log;
  #known: CountedContents | undefined;
  #freshUntilMs = -Infinity;
  #counting: Promise<void> | undefined;
  #stopped = false;

  constructor(index: IndexStore, disks: Disks, clock: Clock, log: Log) {
    this.#index = index;
    this.#disks = disks;
    this.#clock = clock;
    this.#log = log;
  }

  /** Returns the latest complete count, or undefined if there is none yet. Starts a new count if that one is old. */
  async current(): Promise<CountedContents | undefined> {
    if (!this.#stopped && this.#clock.monotonicMs() >= this.#freshUntilMs)
      this.#counting ??= this.#count().finally(() => {
        this.#counting = undefined;
      });
    if (this.#counting !== undefined) await this.#atMost(this.#counting);
    return this.#known;
  }

  /** The latest count, if it has taken so long that a partition's next leader should not repeat it. */
  get lasting(): CountedContents | undefined {
    const known = this.#known;
    return known !== undefined && (known.countedAt - known.beganAt) * 1000 >= DISK_CONTENTS_WAIT_MS ? known : undefined;
  }

  /** Continues with the count of an earlier leader. */
  resume(known: CountedContents): void {
    const freshSeconds = (known.countedAt - known.beganAt) / DISK_CONTENTS_SHARE - Math.abs(this.#clock.now().seconds - known.countedAt);
    [this.#known, this.#freshUntilMs] = [known, this.#clock.monotonicMs() + 1000 * freshSeconds];
  }

  async #atMost(work: Promise<void>): Promise<void> {
    let cancel = (): void => undefined;
    const late = new Promise<void>((resolve) => {
      cancel = this.#clock.after(DISK_CONTENTS_WAIT_MS, resolve);
    });
    await Promise.race([work, late]);
    cancel();
  }

  /** Never rejects. */
  async #count(): Promise<void> {
    const startMs = this.#clock.monotonicMs();
    const beganAt = this.#clock.now().seconds;
    const offlineDisks = new Set(this.#disks.members().flatMap(({ member, disk }) => (disk === undefined ? [member.number] : [])));
    try {
      const { contents, codes, totals, damagedRows } = await measureDisks(this.#index, this.#clock, () => {
        if (this.#stopped) throw new Stopped();
      });
      this.#known = { disks: contents, codes, totals, damagedRows, offlineDisks, beganAt, countedAt: this.#clock.now().seconds };
    } catch (thrown) {
      if (thrown instanceof Stopped) return;
      const { code, message } = asOperatingError(thrown);
      this.#log('warn', `the shards on each disk could not be counted: ${message}`, { code });
    }
    const nowMs = this.#clock.monotonicMs();
    this.#freshUntilMs = nowMs + Math.max(DISK_CONTENTS_AGE_MS, (nowMs - startMs) / DISK_CONTENTS_SHARE);
  }

  /** Aborts the count in progress, and resolves when it has ended. */
  async stop(): Promise<void> {
    this.#stopped = true;
    await this.#counting;
  }
}
