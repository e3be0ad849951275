/** The layers of an open pool, and their environment. The options of a job or a service pick those that it needs. */
import type { Clock } from '../../../base/async/clock.js';
import type { Log } from '../../../base/log.js';
import type { Supervisor } from '../../../base/tasks/supervisor.js';
import type { DiskSet } from '../../../data/disk/disk-set.js';
import type { ForegroundActivity } from './pace.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import type { Storage } from '../../../data/storage/api/storage.js';

export interface ServiceDependencies {
  readonly index: IndexStore;
  readonly storage: Storage;
  readonly diskSet: DiskSet;
  readonly usage: ForegroundActivity;
  readonly tasks: Supervisor;
  readonly clock: Clock;
  readonly log: Log;
}
