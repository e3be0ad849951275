/** The dependencies and options of a namespace. */
import type { Clock, Random } from '../../base/async/clock.js';
import type { StoredSecrets } from '../../base/crypto/stored-secrets.js';
import type { BlobId } from '../../base/data/ids.js';
import type { SlotTable } from '../../base/data/slot-table.js';
import type { Log } from '../../base/log.js';
import type { OptionalFeature } from '../../data/disk/identity/features.js';
import type { IndexStore } from '../../metadata/index/api/index-store.js';
import type { Storage } from '../../data/storage/api/storage.js';
import type { Ino, NamespaceSettings } from '../namespace/api/namespace.js';
import type { TakenOverState } from '../namespace/files/takeover.js';
import type { WriteJournalRing } from '../namespace/inodes/write-journal.js';

export interface NamespaceOptions {
  readonly index: IndexStore;
  readonly storage: Storage;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly settings: NamespaceSettings;
  /** The epoch of this leadership. Write-backs and orphans of earlier epochs belong to dead daemons. */
  readonly epoch: number;
  /**
   * The epoch in which the log ended before this one began. It tells whether another program has changed the index
   * since ours did.
   */
  readonly previousEpoch?: number;
  /**
   * An existing copy of the index may refer to the blobs below this id, so a rewrite keeps them (I14). The default is
   * none.
   */
  readonly backedUpBelow?: BlobId;
  /** The user who runs the pool, and whom the directory of a new bucket admits. The default is root. */
  readonly operatorUid?: number;
  /** If true, every change fails with EROFS and nothing is cleaned up. */
  readonly readOnly: boolean;
  /** Called when the kernel's cached content and attributes of an inode are no longer valid. */
  readonly onInvalidate?: (ino: Ino) => void;
  /** Is awaited before the first row of an optional feature is written. It records the feature on the pool's disks. */
  readonly beforeFeature?: (feature: OptionalFeature) => Promise<void>;
  /** In a cluster, resolves with false while a node runs a release that lacks the feature. */
  readonly nodesKnow?: ((feature: OptionalFeature) => Promise<boolean>) | undefined;
  /** Protects the secrets of accounts. By default they are stored as they are. */
  readonly secrets?: StoredSecrets | undefined;
  /** The table in which the namespace records the files with unsaved changes, for a takeover. */
  readonly unsaved?: SlotTable;
  /** The table of their written ranges, if the kernel can be asked for the pages again (`NamespaceTakeover`). */
  readonly written?: SlotTable;
  /** Has the written bytes for which the kernel cannot be asked. */
  readonly journal?: WriteJournalRing;
  readonly inherited?: TakenOverState;
}
