/** Provides a durable replica in its own directory, and rows to store in it. */
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { systemClock, type Clock } from '../../../../src/base/async/clock.js';
import { ReplicaThreads } from '../../../../src/metadata/index/sqlite/replica-threads.js';
import { SqliteReplicaStore } from '../../../../src/metadata/index/sqlite/sqlite-durable.js';
import type { LogEntry, LogPoint } from '../../../../src/metadata/quorum/api/state-machine.js';
import { silent, temporaryFolder } from '../engines.js';
import { nextEntry } from '../fake-log.js';
import { FolderDisk } from '../folder-disk.js';
import { payloadOf, type Write } from '../payload.js';

export const DIRECTORY = 'voter';

export function data(before: LogPoint, ...writes: readonly Write[]): LogEntry {
  return nextEntry(before, payloadOf(writes));
}

export const key = (number: number): Buffer => {
  const bytes = Buffer.alloc(5, 1);
  bytes.writeUInt32BE(number, 1);
  return bytes;
};

/** 40 bytes, like no other row's. */
export function valueOf(number: number): Buffer {
  const value = Buffer.alloc(40, 0xa5);
  value.writeUInt32BE(number, 18);
  return value;
}

export interface Place {
  readonly store: SqliteReplicaStore;
  readonly threads: ReplicaThreads;
  readonly folder: string;
  readonly file: string;
  readonly disk: FolderDisk;
}

export async function place(
  t: { teardown: (action: () => Promise<void>) => void },
  clock: Clock = systemClock,
): Promise<Place> {
  const folder = await temporaryFolder();
  t.teardown(() => rm(folder, { recursive: true }));
  const threads = new ReplicaThreads(clock);
  return {
    store: new SqliteReplicaStore({ clock, log: silent, threads }),
    threads,
    folder,
    disk: new FolderDisk(folder),
    file: join(folder, DIRECTORY, 'replica.sqlite'),
  };
}
