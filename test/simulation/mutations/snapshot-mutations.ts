/** The mutations that remove a defence of snapshots. */
import { decodeExtent } from '../../../src/metadata/index/schema/extent-row.js';
import { SAVED_GENERATION } from '../../../src/metadata/index/schema/snapshot-rows.js';
import { parseExtentKey, TABLES } from '../../../src/metadata/index/schema/tables.js';
import type { PoolNamespace } from '../../../src/engine/filesystem/pool-namespace.js';
import type { MetadataTransaction } from '../../../src/engine/namespace/transactions/metadata-transaction.js';
import type { SnapshotSet } from '../../../src/engine/namespace/transactions/snapshot-set.js';
import { over } from '../world/override.js';
import type { Mutation } from './mutation.js';

/** Changes a namespace in place, so that its own components see the change too. */
function patched(patch: (namespace: PoolNamespace) => void): Mutation {
  return {
    namespace: (namespace) => {
      patch(namespace);
      return namespace;
    },
  };
}

/** @param members gets a copy of the set that still has the original methods */
function withSet(members: (set: SnapshotSet) => Partial<SnapshotSet>): Mutation {
  return patched(({ metadataStore: { snapshots } }) => {
    const original = over(snapshots, {
      viewersOf: snapshots.viewersOf.bind(snapshots),
      upTo: snapshots.upTo.bind(snapshots),
    });
    Object.assign(snapshots, members(original));
  });
}

function withTransactions(members: (change: MetadataTransaction) => Partial<MetadataTransaction>): Mutation {
  return patched(({ metadataStore }) => {
    const run = metadataStore.change.bind(metadataStore);
    metadataStore.change = (body) => run((change) => body(Object.assign(change, members(change))));
  });
}

/** Saves no row of this table. */
function forgetting(table: number): Mutation {
  const isSaved = (key: Uint8Array): boolean => {
    if (key[0] === TABLES.savedRow) return key[1] === table;
    return key[0] === TABLES.change && key[2 + (key[1] ?? 0)] === table;
  };
  return {
    index: (index) =>
      over(index, {
        transact: (body, onCommit) =>
          index.transact(
            (tx) => body(over(tx, { put: (key, value) => (isSaved(key) ? undefined : tx.put(key, value)) })),
            onCommit,
          ),
      }),
  };
}

function withoutSavedReferences(change: MetadataTransaction): Partial<MetadataTransaction> {
  const put = change.put.bind(change);
  return {
    put: (key, value) => {
      put(key, value);
      if (key[0] !== TABLES.extent || parseExtentKey(key).generation < SAVED_GENERATION) return;
      const extent = decodeExtent(0, Buffer.from(value));
      if (extent.kind === 'blob') change.addReferences(extent.blob, -1);
    },
  };
}

export const snapshotMutations = {
  'save inodes for a snapshot': forgetting(TABLES.inode),
  'save names for a snapshot': forgetting(TABLES.dirent),
  'save listings for a snapshot': forgetting(TABLES.order),
  'save extended attributes for a snapshot': forgetting(TABLES.xattr),
  'save older versions for a snapshot': forgetting(TABLES.version),
  'save bytes for a snapshot': withTransactions(() => ({ isInSnapshot: () => false })),
  'count the references of saved extents': withTransactions(withoutSavedReferences),
  'keep the rows that an older snapshot needs': withSet((set) => ({
    upTo: (id) => (set.deleted.some((each) => each.id === id) ? 0 : set.upTo(id)),
  })),
  'move ranges to the older snapshot': withSet((set) => ({
    viewersOf: async (content, below = Infinity) => (below < Infinity ? [] : set.viewersOf(content)),
  })),
  'release what a deleted snapshot has saved': withSet(() => ({ after: (id) => id })),
  'answer when a snapshot is durable': patched(({ objects }) => {
    objects.changes.settled = async () => undefined;
  }),
} satisfies Readonly<Record<string, Mutation>>;
