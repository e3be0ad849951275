/** The mutations that remove a defence of I21. outages.test.ts runs them. */
import type { BlobSurvival } from '../../../src/data/storage/api/protection.js';
import { UnreadableData } from '../../../src/engine/namespace/read/unreadable-data.js';
import { over } from '../world/override.js';
import type { Mutation } from './mutation.js';
import { replacing } from './version-mutations.js';
import { ignoreFailure } from '../../support/ignore-failure.js';

const asComplete = (protection: BlobSurvival): BlobSurvival => ({
  ...protection,
  spare: protection.m,
  onlineSpare: protection.m,
});

export const harmMutations = {
  'move data only into a blob that is as safe': {
    storage: (storage) =>
      over(storage, {
        storesInFullAs: () => true,
        protectionOf: (location, bad) => asComplete(storage.protectionOf(location, bad)),
        protectionOfNewBlob: (storageClass) => asComplete(storage.protectionOfNewBlob(storageClass)),
      }),
  },
  'pack only into a complete blob': {
    storage: (storage) =>
      over(storage, {
        storesInFull: true,
        store: async (...given) => ({ ...(await storage.store(...given)), missing: [] }),
      }),
  },
  'keep an old copy that its blob needs': {
    storage: (storage) =>
      over(storage, {
        syncRecord: async () => false,
        postpone: (record) => void storage.freeRecord(record).catch(ignoreFailure),
      }),
  },
  'use an old copy': { storage: (storage) => over(storage, { syncRecord: async () => false }) },
  'keep old blobs while data cannot be read': replacing(
    UnreadableData.prototype,
    'findAwaitedDisks',
    () => async () => [],
  ),
} satisfies Readonly<Record<string, Mutation>>;
