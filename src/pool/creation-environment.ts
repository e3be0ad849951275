/**
 * The part of a pool's environment that creating it needs. It is apart from `environment.ts`, so that a command that
 * creates a pool does not load the engine.
 */
import { systemClock, systemRandom, type Clock, type Random } from '../base/async/clock.js';
import type { PoolKeys } from '../base/crypto/pool-keys.js';
import type { Log } from '../base/log.js';
import type { DiskOpener } from '../data/disk/identity/disk-opener.js';
import { placeOpener } from '../data/disk/places.js';
import { ReplicaThreads } from '../metadata/index/sqlite/replica-threads.js';
import { SqliteReplicaStore } from '../metadata/index/sqlite/sqlite-durable.js';
import type { ReplicaStore } from '../metadata/quorum/api/state-machine.js';

/** What creating a pool needs from the outside. */
export interface CreationEnvironment {
  readonly clock: Clock;
  readonly random: Random;
  /** The keys of an encrypted pool. Every layer that stores data receives them from here (I13). */
  readonly keys?: PoolKeys | undefined;
  /** Opens the directories of disks. */
  readonly opener: DiskOpener;
  /** Opens the voters' durable replicas. */
  readonly replicas: ReplicaStore;
}

/** Returns the real environment for creating a pool. */
export function creationEnvironment(log: Log, keys?: PoolKeys): CreationEnvironment {
  return {
    clock: systemClock,
    random: systemRandom,
    keys,
    opener: placeOpener(),
    replicas: new SqliteReplicaStore({ clock: systemClock, log, threads: new ReplicaThreads(systemClock, keys) }),
  };
}
