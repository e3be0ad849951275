/**
 * Deliberate faults that the simulation must detect. Each leaves out one rule, or puts a misbehaving wrapper between
 * two layers. The rules inside the quorum log are removed by test/metadata/quorum/mutants.ts.
 */
import { deleteExtentRow } from '../../../src/engine/namespace/content/extent-rows.js';
import type { Awaitable } from '../../../src/base/async/awaitable.js';
import { must } from '../../../src/base/assert.js';
import { FRAME_BYTES, RECORD_PREFIX_BYTES } from '../../../src/base/limits.js';
import type { DiskOpener } from '../../../src/data/disk/identity/disk-opener.js';
import { StoreServer } from '../../../src/frontend/s3/remote/store-server.js';
import { SimulatedStripeIo } from '../../support/simulated/stripe.js';
import type { StripeIo } from '../../../src/data/disk/device/stripe.js';
import type { IndexStore, Transaction } from '../../../src/metadata/index/api/index-store.js';
import { restoredKey } from '../../../src/metadata/index/schema/pool-rows.js';
import { TABLES } from '../../../src/metadata/index/schema/tables.js';
import { LEADERSHIP_ID_BYTES } from '../../../src/metadata/quorum/format/lineage-record.js';
import type { QuorumOptions } from '../../../src/metadata/quorum/api/quorum-log.js';
import { REPLICA_INTERVAL_MS } from '../../../src/metadata/quorum/limits.js';
import type { ReplicaStore } from '../../../src/metadata/quorum/api/state-machine.js';
import type { PoolNamespace } from '../../../src/engine/filesystem/pool-namespace.js';
import type { StorageOptions } from '../../../src/data/storage/create-storage.js';
import type { Storage } from '../../../src/data/storage/api/storage.js';
import { encodePrefix, stripeGeometry, recordSeed } from '../../../src/data/storage/format/record.js';
import { SEGMENT_DIRECTORY, segmentPath } from '../../../src/data/storage/format/segment-format.js';
import { RECORD_HEADER_BYTES } from '../../../src/data/storage/limits.js';
import { mutant } from '../../metadata/quorum/mutants.js';
import { dedupMutations } from './dedup-mutations.js';
import { digestMutations } from './digest-mutations.js';
import { over, onFiles } from '../world/override.js';
import type { Mutation } from './mutation.js';
import { snapshotMutations } from './snapshot-mutations.js';
import { replacing, versionMutations } from './version-mutations.js';

async function quorum(name: Parameters<typeof mutant>[0]): Promise<Mutation> {
  return { openQuorumLog: (await mutant(name)).openQuorumLog };
}

/** Reads frames of data shards without looking at their checksums. */
class CarelessStripes extends SimulatedStripeIo {
  override async fetch(
    ...[geometry, records, offset, out]: Parameters<StripeIo['fetch']>
  ): ReturnType<StripeIo['fetch']> {
    const { shardBytes } = geometry;
    for (let at = offset; at < offset + out.length;) {
      const shard = Math.floor(at / shardBytes);
      const within = at - shard * shardBytes;
      const bytes = Math.min(FRAME_BYTES - (within % FRAME_BYTES), shardBytes - within, offset + out.length - at);
      const record = records.find((each) => each.shard === shard);
      const found = await record?.file.read(record.offset + RECORD_HEADER_BYTES + within, bytes).catch(() => undefined);
      if (found?.length !== bytes) return super.fetch(geometry, records, offset, out);
      out.set(found, at - offset);
      at += bytes;
    }
    return [];
  }
}

/** Commits extents apart from the rest of their transaction. */
function tornTransactions(index: IndexStore): IndexStore {
  const EXTENTS = 'e'.charCodeAt(0);
  return over(index, {
    async transact<T>(body: (tx: Transaction) => Promise<T>, onCommit?: () => void) {
      const late: [Uint8Array, Uint8Array][] = [];
      const first = await index.transact((tx) => {
        late.length = 0;
        return body(
          over(tx, {
            put: (key, value) => {
              if (key[0] === EXTENTS) late.push([Buffer.from(key), Buffer.from(value)]);
              else tx.put(key, value);
            },
          }),
        );
      });
      const second = await index.transact(async (tx) => {
        for (const [key, value] of late) tx.put(key, value);
      }, onCommit);
      if (late.length === 0) return first;
      return { value: first.value, position: second.position };
    },
  });
}

const noRecords: Storage['scan'] = () => ({
  [Symbol.asyncIterator]: () => ({ next: async () => ({ done: true, value: undefined }) }),
});

/** Where a record's frames have their seed from. */
const SEED_OFFSET = 76;

/** Accepts any intact record at a location as the expected one. */
class TrustingStripes extends SimulatedStripeIo {
  override async fetch(...[geometry, records, ...rest]: Parameters<StripeIo['fetch']>): ReturnType<StripeIo['fetch']> {
    const believed = records.map(async (record) => {
      const prefix = await record.file.read(record.offset, RECORD_PREFIX_BYTES).catch(() => record.prefix);
      if (prefix.length < RECORD_PREFIX_BYTES) return record;
      return { ...record, digest: undefined, prefix, seed: Buffer.from(prefix).readUInt32LE(SEED_OFFSET) };
    });
    return super.fetch(geometry, await Promise.all(believed), ...rest);
  }
}

/** Writes all shards but the last, and reports that it wrote all. */
class FewerStripes extends SimulatedStripeIo {
  override async store(
    ...[geometry, data, records, ...rest]: Parameters<StripeIo['store']>
  ): ReturnType<StripeIo['store']> {
    const last = geometry.k + geometry.m - 1;
    return super.store(
      geometry,
      data,
      records.filter(({ shard }) => shard !== last || geometry.m === 0),
      ...rest,
    );
  }
}

/** Rewrites damaged shards in place. */
function repairInPlace(storage: Storage, { diskSet, stripeIo, poolId }: StorageOptions): Storage {
  return over(storage, {
    rebuild: async (location, shards) => {
      const data = new Uint8Array(location.bytes);
      await storage.read(location, 0, data);
      for (const shard of shards) {
        const place = must(location.shards[shard], 'a shard of the blob');
        const file = await diskSet.disk(place.disk)?.open(segmentPath(place.segment), { write: true });
        if (file === undefined) continue;
        const seed = recordSeed(poolId, location.blob, shard);
        const record = { shard, file, offset: place.offset, prefix: encodePrefix(poolId, location, shard), seed };
        await stripeIo.store(stripeGeometry(location), data, [record]);
        await file.close();
      }
      return { location, missing: [] };
    },
  });
}

/** A file that is there already is as good as a new one. */
function openOldFiles(opener: DiskOpener): DiskOpener {
  return over(opener, {
    openDisk: async (path, identify, forReading) => {
      const disk = await opener.openDisk(path, identify, forReading);
      return over(disk, {
        open: (name, mode) => disk.open(name, mode).catch(() => disk.open(name, { ...mode, create: false })),
      });
    },
  });
}

/** Asks again when a sync of a segment failed, and believes the answer. */
function syncTwice(opener: DiskOpener): DiskOpener {
  return onFiles(opener, (first, disk) => {
    let file = first;
    const again = async (): Promise<void> => {
      file = await disk.open(file.path, { write: true });
      await file.sync();
    };
    if (!file.path.startsWith(SEGMENT_DIRECTORY)) return {};
    return {
      get poisoned() {
        return file.poisoned;
      },
      write: (offset, buffers) => file.write(offset, buffers),
      punch: (offset, bytes) => file.punch(offset, bytes),
      preallocate: (offset, bytes) => file.preallocate(offset, bytes),
      sync: () => file.sync().catch(again),
    };
  });
}

async function saysYes(action: () => Awaitable<void>): Promise<void> {
  await Promise.resolve()
    .then(action)
    .catch(() => undefined);
}

/** Makes every flush succeed, whatever happened to the written data. */
function quietFlushes(namespace: PoolNamespace): PoolNamespace {
  return over(namespace, {
    flush: (...given) => saysYes(() => namespace.flush(...given)),
    fsync: (...given) => saysYes(() => namespace.fsync(...given)),
  });
}

/** The collector takes everything for durable. */
function freeEarly(namespace: PoolNamespace): PoolNamespace {
  const { metadataStore } = namespace;
  return over(namespace, {
    metadataStore: over(metadataStore, { index: over(metadataStore.index, { durablePosition: Infinity }) }),
  });
}

/** Makes every count of blobs find none. */
function countNothing(namespace: PoolNamespace): PoolNamespace {
  const { metadataStore } = namespace;
  const { index } = metadataStore;
  const scan: IndexStore['scan'] = async (range) => (range.start[0] === TABLES.blob ? [] : index.scan(range));
  return over(namespace, { metadataStore: over(metadataStore, { index: over(index, { scan }) }) });
}

/** Reads that take long: what they need is asked for when they are nearly over. */
export const slowReads: Mutation = {
  storage: (storage, { clock }) =>
    over(storage, {
      read: async (...given) => {
        await clock.sleep(SLOW_READ_MS);
        return storage.read(...given);
      },
    }),
};

const SLOW_READ_MS = 5000;

/** The replicas are fed when the log pauses, so a sync of data must outlast that pause. */
export const slowSyncs: Mutation = {
  quorumOptions: (options) => ({
    ...options,
    syncData: async () => {
      await options.clock.sleep(REPLICA_INTERVAL_MS + 2000);
      return options.syncData();
    },
  }),
};

/** A verification calls every durable replica intact. */
function unverifiedReplicas(options: QuorumOptions): QuorumOptions {
  const open: ReplicaStore['open'] = async (...given) =>
    Object.assign(await options.replicas.open(...given), { verify: async () => undefined });
  return over(options, { replicas: { open } });
}

/** All mutations, by what they leave out. */
export const mutations = {
  'write a place once': { storage: repairInPlace },
  'give each epoch segments of its own': {
    opener: openOldFiles,
    storageOptions: (options) => ({ ...options, epoch: 1 }),
  },
  'sync data before the log': { quorumOptions: (options) => ({ ...options, syncData: async () => true }) },
  'declare a disk offline': { storageOptions: (options) => ({ ...options, onDiskOut: async () => undefined }) },
  'record what is endangered': {
    storage: (storage) => over(storage, { store: async (data) => ({ ...(await storage.store(data)), missing: [] }) }),
  },
  'commit in one transaction': { index: tornTransactions },
  'sync the log': await quorum('skipSync'),
  'wait for a majority': await quorum('acknowledgeEarly'),
  'look for data behind the barrier': { quorumOptions: (options) => ({ ...options, verifyEntry: async () => true }) },
  'apply to replicas behind the barrier alone': { ...slowSyncs, ...(await quorum('applyEarly')) },
  'free late': { namespace: freeEarly },
  'free what nobody reads': {
    ...slowReads,
    namespace: (namespace) => over(namespace, { pins: over(namespace.pins, { has: () => false }) }),
  },
  'verify frames': { stripeIo: new CarelessStripes() },
  'bind records to their places': { stripeIo: new TrustingStripes() },
  ...digestMutations,
  'scrub the replicas': { quorumOptions: unverifiedReplicas },
  'write all shards': { stripeIo: new FewerStripes() },
  'wait for m + 1 voters': {
    quorumOptions: (options) => ({ ...options, acknowledgements: options.acknowledgements - 1 }),
  },
  'tell of lost writes': { namespace: quietFlushes },
  'ask whether somebody else leads': await quorum('skipFence'),
  'record each leadership on the disks': { quorumOptions: (options) => ({ ...options, lineage: undefined }) },
  'give each leadership a random id': {
    random: (random) =>
      over(random, { bytes: (count) => (count === LEADERSHIP_ID_BYTES ? new Uint8Array(count) : random.bytes(count)) }),
  },
  'search for what a crash stranded': { storage: (storage) => over(storage, { scan: noRecords }) },
  'release what is freed': { storage: (storage) => over(storage, { free: async () => undefined }) },
  'take a failed sync for final': { opener: syncTwice },
  'count after a heal': { namespace: countNothing },
  'heal before saying so': {
    storage: (storage) => over(storage, { rebuild: async (location) => ({ location, missing: [] }) }),
  },
  'keep moved data for the index backup': {
    namespace: (namespace) => {
      namespace.kept.leave = async (change, content, extent) => {
        deleteExtentRow(change, content, extent);
        return true;
      };
      return namespace;
    },
  },
  'free nothing until a recovery is accepted': {
    copyIndex: (index) => over(index, { get: (key) => (restoredKey().equals(key) ? undefined : index.get(key)) }),
  },
  'release what a dead worker held': replacing(StoreServer.prototype, 'close', () => async () => undefined),
  ...snapshotMutations,
  ...versionMutations,
  ...dedupMutations,
  'answer when a revocation is durable': versionMutations['answer when a version is durable'],
} satisfies Readonly<Record<string, Mutation>>;
