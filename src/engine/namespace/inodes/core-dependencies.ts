/** The lower components of a namespace, and their environment. The options of a component pick those that it needs. */
import type { Clock } from '../../../base/async/clock.js';
import type { Pins } from '../../../base/data/pins.js';
import type { Log } from '../../../base/log.js';
import type { Supervisor } from '../../../base/tasks/supervisor.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import type { BlobWriter } from '../content/blob-writer.js';
import type { KeptBlobs } from '../content/kept-blobs.js';
import type { PoolSpace } from '../content/space.js';
import type { ActiveInodes } from './active-inodes.js';
import type { ChunkMemory } from './memory.js';
import type { MetadataStore } from '../transactions/metadata-store.js';
import type { Storage } from '../../../data/storage/api/storage.js';

export interface CoreDependencies {
  readonly index: IndexStore;
  readonly storage: Storage;
  readonly clock: Clock;
  readonly log: Log;
  readonly tasks: Supervisor;
  readonly epoch: number;
  readonly stopped: () => boolean;
  readonly newWriteBackId: () => number;
  readonly metadataStore: MetadataStore;
  readonly pins: Pins;
  readonly space: PoolSpace;
  readonly writer: BlobWriter;
  readonly kept: KeptBlobs;
  readonly activeInodes: ActiveInodes;
  readonly memory: ChunkMemory;
}
