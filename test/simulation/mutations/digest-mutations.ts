/** The mutations that remove a defence against shards with valid checksums and wrong content. */
import type { BlobId } from '../../../src/base/data/ids.js';
import { SimulatedStripeIo } from '../../support/simulated/stripe.js';
import type { ShardRecord, StripeIo } from '../../../src/data/disk/device/stripe.js';
import type { Storage } from '../../../src/data/storage/api/storage.js';
import { over } from '../world/override.js';
import type { Mutation } from './mutation.js';

const withoutDigest = (record: ShardRecord): ShardRecord => ({ ...record, digest: undefined });

class ReadsWithoutDigests extends SimulatedStripeIo {
  override fetch(...[geometry, records, ...rest]: Parameters<StripeIo['fetch']>): ReturnType<StripeIo['fetch']> {
    return super.fetch(geometry, records.map(withoutDigest), ...rest);
  }
}

/** Computes zeros the first time that it reconstructs each shard. */
class FaultyEncoder extends SimulatedStripeIo {
  readonly #failed = new Set<number>();

  constructor(private readonly comparesDigests: boolean) {
    super();
  }

  override async remake(
    ...[geometry, sources, targets]: Parameters<StripeIo['remake']>
  ): ReturnType<StripeIo['remake']> {
    if (geometry.m === 0 || targets.every(({ seed }) => this.#failed.has(seed))) {
      return super.remake(geometry, sources, targets);
    }
    for (const { seed } of targets) this.#failed.add(seed);
    const failures = await this.store(
      geometry,
      new Uint8Array(1),
      this.comparesDigests ? targets : targets.map(withoutDigest),
    );
    return { sources: [], targets: failures, enough: true };
  }
}

/** The faulty encoder alone, with every defence in force. */
export const faultyEncoder: Mutation = { stripeIo: new FaultyEncoder(true) };

/** Makes a scan report every record with the digest that its blob was stored with. */
function scanWithoutDigests(): (storage: Storage) => Storage {
  const digests = new Map<BlobId, readonly number[] | undefined>();
  return (storage) =>
    over(storage, {
      store: async (...given) => {
        const stored = await storage.store(...given);
        digests.set(stored.location.blob, stored.location.digests);
        return stored;
      },
      async *scanRecords(...given) {
        for await (const item of storage.scanRecords(...given)) {
          yield item.kind === 'record'
            ? { ...item, digest: digests.get(item.blob)?.[item.shard] ?? item.digest }
            : item;
        }
      },
    });
}

/** Looks only at the first k shards, so nothing ever disagrees. */
class ComparesNothing extends SimulatedStripeIo {
  override async compare(...given: Parameters<StripeIo['compare']>): ReturnType<StripeIo['compare']> {
    const comparison = await super.compare(...given);
    return (
      comparison && {
        ...comparison,
        shards: comparison.shards.map(({ shard }) => ({ shard, differs: false, degenerate: false })),
      }
    );
  }
}

export const digestMutations = {
  'compare digests in reads': { stripeIo: new ReadsWithoutDigests() },
  'compare digests in a scrub': { storage: scanWithoutDigests() },
  'compare a rebuilt shard with its digest': { stripeIo: new FaultyEncoder(false) },
  'compare parity with data': { stripeIo: new ComparesNothing() },
} satisfies Readonly<Record<string, Mutation>>;
