/**
 * Defines the engines for the conformance suite. Each creates a machine with a state directory and disks, in memory or
 * in a real directory.
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { mkdirSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { systemClock } from '../../../src/base/async/clock.js';
import type { Disk } from '../../../src/data/disk/device/disk.js';
import { MemoryReplicaStore, MemoryWorkingReplica } from '../../support/simulated/memory-replica.js';
import type { ReadableReplica } from '../../../src/metadata/index/kv/readable-replica.js';
import { SqliteReplicaStore } from '../../../src/metadata/index/sqlite/sqlite-durable.js';
import { openWorkingReplica } from '../../../src/metadata/index/sqlite/sqlite-working.js';
import type { ReplicaStore } from '../../../src/metadata/quorum/api/state-machine.js';
import { FolderDisk } from './folder-disk.js';

export interface Engine {
  readonly replicas: ReplicaStore;
  /** Another disk, empty. */
  disk(): Disk;
  /** The working replica of a process that starts now, in this boot. */
  working(): Promise<ReadableReplica>;
  remove(): Promise<void>;
}

export const silent = (): void => undefined;

export async function temporaryFolder(): Promise<string> {
  return mkdtemp(join(tmpdir(), 'ostraka-index-'));
}

async function memory(): Promise<Engine> {
  const folder = await temporaryFolder();
  let disks = 0;
  return {
    replicas: new MemoryReplicaStore(),
    disk: () => {
      disks++;
      return new FolderDisk(join(folder, String(disks)));
    },
    working: async () => new MemoryWorkingReplica(),
    remove: () => rm(folder, { recursive: true }),
  };
}

async function sqlite(): Promise<Engine> {
  const folder = await temporaryFolder();
  let disks = 0;
  return {
    replicas: new SqliteReplicaStore({ clock: systemClock, log: silent }),
    disk() {
      disks++;
      const directory = join(folder, String(disks));
      mkdirSync(directory);
      return new FolderDisk(directory);
    },
    working: () =>
      openWorkingReplica({ directory: join(folder, 'state'), bootId: 'boot-1', clock: systemClock, log: silent }),
    remove: () => rm(folder, { recursive: true }),
  };
}

export const engines: readonly { name: string; make: () => Promise<Engine> }[] = [
  { name: 'memory', make: memory },
  { name: 'sqlite', make: sqlite },
];
