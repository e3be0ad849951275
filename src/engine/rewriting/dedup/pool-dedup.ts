/** Deduplication, as the job and the status use it. README.md has the design. */
import { savingKey, savingSchema, type Saving } from '../../../metadata/index/schema/dedup-rows.js';
import { encodeSetting, jsonSetting } from '../../../metadata/index/schema/pool-rows.js';
import { HashTable } from './hash-table.js';
import type { DedupDependencies, DedupRun } from './dependencies.js';
import { DedupPass } from './pass.js';
import { countSavedBytes } from './saving.js';

export class PoolDedup {
  /** The time that the last count took, without its pauses. */
  countMs = 0;
  readonly #table: HashTable;

  constructor(private readonly dependencies: DedupDependencies) {
    this.#table = new HashTable(dependencies);
  }

  /** The data of all files, versions and snapshots. Shared data counts once for each. */
  get contentBytes(): number {
    const { counters, snapshots } = this.dependencies.metadataStore;
    return counters.usedBytes + snapshots.totals.savedBytes;
  }

  /** Only one pass may run at a time. */
  async pass(run: DedupRun): Promise<void> {
    const { totals } = run;
    await new DedupPass(this.dependencies, this.#table, run).all();
    if (totals.leftBytes.full === 0 || totals.freedBytes <= 0) return;
    // The freed space may suffice for the blobs that found no room. A new number makes all that was left due again.
    Object.assign(totals.leftBytes, { unhealthy: 0, full: 0, changing: 0 });
    await new DedupPass(this.dependencies, this.#table, {
      ...run,
      number: this.dependencies.metadataStore.index.headPosition + 1,
    }).all();
  }

  /** Returns the last count, or undefined if the pool was never deduplicated. */
  saving(): Promise<Saving | undefined> {
    return jsonSetting(this.dependencies.metadataStore.index, savingKey(), savingSchema);
  }

  /** Removes the hashes of deleted data, and counts and records the saving. */
  async count(pause: () => Promise<void>): Promise<Saving> {
    const { metadataStore, clock } = this.dependencies;
    const { contentBytes } = this;
    await this.#table.sweep(pause);
    let workMs = 0;
    let sinceMs = clock.monotonicMs();
    const savedBytes = await countSavedBytes(metadataStore, async () => {
      workMs += clock.monotonicMs() - sinceMs;
      await pause();
      sinceMs = clock.monotonicMs();
    });
    this.countMs = workMs;
    const saving = { savedBytes, contentBytes, countedAt: clock.now().seconds };
    await metadataStore.change((change) => change.put(savingKey(), encodeSetting(JSON.stringify(saving))));
    return saving;
  }
}
