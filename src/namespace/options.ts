/** What a namespace is made of and with. */
import type { Clock, Random } from '../base/async/clock.js';
import type { SlotTable } from '../base/data/slot-table.js';
import type { Log } from '../base/log.js';
import type { IndexStore } from '../index/api/index-store.js';
import type { Storage } from '../storage/api/storage.js';
import type { Ino } from './api/namespace.js';
import type { NamespaceSettings } from './api/settings.js';
import type { TakenOverState } from './files/takeover.js';

export interface NamespaceOptions {
  readonly index: IndexStore;
  readonly storage: Storage;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly settings: NamespaceSettings;
  /** Of this leadership: sessions of earlier ones are dead. */
  readonly epoch: number;
  /** Refuses every change with EROFS, and cleans nothing up. */
  readonly readOnly: boolean;
  /** What the kernel caches of this inode's content and attributes is not true any more. */
  readonly onInvalidate?: (ino: Ino) => void;
  /** Notes in it which files have changes that only this process knows. */
  readonly unsaved?: SlotTable;
  /** … and what was written to them, where the kernel may be asked for it again (`NamespaceTakeover`). */
  readonly written?: SlotTable;
  readonly inherited?: TakenOverState;
}
