/** Deduplication, as the job and the status use it. README.md has the design. */
import type { BlobId } from '../../../base/data/ids.js';
import { blobContentBytes } from '../../../base/data/location.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { savingKey, savingSchema, type Saving } from '../../../metadata/index/schema/dedup-rows.js';
import { encodeSetting, jsonSetting } from '../../../metadata/index/schema/pool-rows.js';
import { referencesKey, tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import { CONVERT_SCAN_ROWS } from '../../namespace/limits.js';
import { tryDecodeBlobExtent, findBlobLocation, countReferences } from '../../namespace/packing/blob-users.js';
import type { MetadataStore } from '../../namespace/transactions/metadata-store.js';
import { HashTable } from './hash-table.js';
import type { DedupDependencies, DedupRun } from './dependencies.js';
import { DedupPass } from './pass.js';

/** The shared blobs that are counted at one time for the saving, at about 100 bytes each. */
const DEDUP_COUNTED_BLOBS_MAX = 65_536;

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

interface Counted {
  readonly references: number;
  extents: number;
  bytes: number;
}

/**
 * Counts the space that shared data saves, whether deduplication, a copy or a version has shared it. For each blob that
 * is the length of its extents less its own, in the proportion in which the blob is compressed.
 */
async function countSavedBytes(metadataStore: MetadataStore, pause: () => Promise<void>): Promise<number> {
  const { index } = metadataStore;
  const counted = new Map<BlobId, Counted>();
  let savedBytes = 0;
  /** A blob whose extents were not all seen bears their share of its size. */
  const settle = async (blob: BlobId, { references, extents, bytes }: Counted): Promise<void> => {
    counted.delete(blob);
    const location = await findBlobLocation(metadataStore, blob);
    if (location === undefined || location.bytes === 0 || references === 0) return;
    const saved = location.bytes * (bytes / blobContentBytes(location) - extents / references);
    savedBytes += extents < references ? saved : Math.max(0, saved);
  };
  const settleAll = async (): Promise<void> => {
    for (const [blob, seen] of counted) {
      await settle(blob, seen);
      if (counted.size % CONVERT_SCAN_ROWS === 0) await pause();
    }
  };
  for await (const rows of pages(index, tableRange(TABLES.extent, CONVERT_SCAN_ROWS), { yield: pause })) {
    const decoded = rows.map((row) => tryDecodeBlobExtent(metadataStore, row)).filter((extent) => extent !== undefined);
    for (const { blob, bytes } of decoded) {
      if (!counted.has(blob) && (await index.get(referencesKey(blob))) === undefined) continue;
      const seen = counted.get(blob) ?? {
        references: await countReferences(metadataStore, blob),
        extents: 0,
        bytes: 0,
      };
      counted.set(blob, seen);
      seen.bytes += bytes;
      seen.extents++;
      if (seen.extents >= seen.references) await settle(blob, seen);
    }
    if (counted.size >= DEDUP_COUNTED_BLOBS_MAX) await settleAll();
  }
  await settleAll();
  return Math.max(0, Math.round(savedBytes));
}
