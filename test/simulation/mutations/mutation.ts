/** A mutation replaces or wraps parts of a simulated pool. */
import type { Random } from '../../../src/base/async/clock.js';
import type { DiskOpener } from '../../../src/data/disk/identity/disk-opener.js';
import type { StripeIo } from '../../../src/data/disk/device/stripe.js';
import type { IndexStore } from '../../../src/metadata/index/api/index-store.js';
import type { OpenQuorumLog, QuorumOptions } from '../../../src/metadata/quorum/api/quorum-log.js';
import type { PoolNamespace } from '../../../src/engine/filesystem/pool-namespace.js';
import type { StorageOptions } from '../../../src/data/storage/create-storage.js';
import type { Storage } from '../../../src/data/storage/api/storage.js';

export interface Mutation {
  readonly random?: (random: Random) => Random;
  readonly opener?: (opener: DiskOpener) => DiskOpener;
  readonly stripeIo?: StripeIo;
  readonly openQuorumLog?: OpenQuorumLog;
  readonly quorumOptions?: (options: QuorumOptions) => QuorumOptions;
  readonly storageOptions?: (options: StorageOptions) => StorageOptions;
  readonly storage?: (storage: Storage, options: StorageOptions) => Storage;
  /** What doors and services of a pool see. */
  readonly namespace?: (namespace: PoolNamespace) => PoolNamespace;
  /**
   * Replaces methods of classes whose instances a pool keeps private. It returns the function that restores them after
   * the history.
   */
  readonly patch?: () => () => void;
  readonly index?: (index: IndexStore) => IndexStore;
  /** The same for a copy of the pool. */
  readonly copyIndex?: (index: IndexStore) => IndexStore;
}
