/**
 * Measures how much the log and the index replicas may still grow on the voters' disks. A deletion is a transaction
 * too, so each voter keeps a margin that only deletions may use.
 */
import type { Clock } from '../../../base/async/clock.js';
import { orElse } from '../../../base/errors.js';
import { MiB } from '../../../base/limits.js';
import type { Capacity, Disk } from '../../disk/device/disk.js';
import { takesWrites, type DiskSet } from '../../disk/disk-set.js';
import { acknowledgementsNeeded, REPLICA_DIRECTORY } from '../../disk/identity/voters.js';
import { CAPACITY_TIMEOUT_MS, reserveBytes } from '../limits.js';
import { ignoreUntilRetry } from '../../../base/expected-errors.js';

/** The margin for a small index: two log files, or half of the reserve of a small disk. */
const MARGIN_BYTES_MIN = 32 * MiB;
/** The margin for a large index: two log files, and SQLite's rollback journal for one batch of scattered deletions. */
const MARGIN_BYTES_MAX = 160 * MiB;
/** Between these two bounds the margin is this share of the replica's size. */
const MARGIN_SHARE = 1 / 4;
/**
 * Room below this fraction of the margin counts as none. Otherwise writers would wait for the replicas in ever smaller
 * steps.
 */
const MARGIN_SLACK = 1 / 16;
/** With this much free space the exact margin does not matter, and the replica is not opened to learn its size. */
const PLENTY_BYTES = 512 * MiB;

interface Measured extends Capacity {
  readonly marginBytes: number;
}

async function replicaBytes(disk: Disk): Promise<number> {
  let bytes = 0;
  for (const name of await disk.list(REPLICA_DIRECTORY)) {
    const file = await disk.open(`${REPLICA_DIRECTORY}/${name}`);
    try {
      // The largest file is the database. The others are temporary.
      bytes = Math.max(bytes, await file.size());
    } finally {
      await file.close();
    }
  }
  return bytes;
}

export class VoterSpace {
  readonly #diskSet: DiskSet;
  readonly #clock: Clock;
  readonly #measured = new WeakMap<Disk, Measured>();
  readonly #measuring = new Map<Disk, Promise<void>>();

  constructor(diskSet: DiskSet, clock: Clock) {
    this.#diskSet = diskSet;
    this.#clock = clock;
  }

  /** See `Storage.indexRoomBytes`. A disk that answers late counts with its previous answer. */
  async roomBytes(freedBytes: number): Promise<number> {
    const members = this.#diskSet.members();
    const dataDisks = members.filter(({ member }) => member.role === 'data').length;
    const all = members.filter(({ member }) => member.voter);
    const voters = all.flatMap((each) => {
      if (each.disk === undefined || !takesWrites(each)) return [];
      const gainedBytes = each.member.role === 'data' ? Math.floor(freedBytes / dataDisks) : 0;
      return [{ disk: each.disk, extraBytes: each.reservedBytes + gainedBytes }];
    });
    await new Promise<void>((resolve) => {
      const cancel = this.#clock.after(CAPACITY_TIMEOUT_MS, resolve);
      void Promise.all(voters.map(({ disk }) => this.#measureOnce(disk))).then(() => {
        cancel();
        resolve();
      });
    });
    const rooms = voters.map(({ disk, extraBytes }) => {
      const measured = this.#measured.get(disk);
      if (measured === undefined) return Number.MAX_SAFE_INTEGER;
      const { freeBytes, marginBytes, fileSystem } = measured;
      const sharers =
        fileSystem === undefined
          ? 1
          : voters.filter((each) => this.#measured.get(each.disk)?.fileSystem === fileSystem).length;
      const room = Math.floor(freeBytes / sharers) + extraBytes - marginBytes;
      return room < marginBytes * MARGIN_SLACK ? 0 : room;
    });
    // A few full voters do not stop the pool. With too few voters the log refuses changes itself, and gives the right
    // reason.
    return rooms.sort((a, b) => b - a)[acknowledgementsNeeded(all.length, this.#diskSet.membership.m) - 1] ?? Infinity;
  }

  /** Never rejects, because reads and writes will detect a failing disk. */
  #measureOnce(disk: Disk): Promise<void> {
    let measuring = this.#measuring.get(disk);
    if (measuring === undefined) {
      measuring = this.#measure(disk)
        .catch(ignoreUntilRetry)
        .finally(() => this.#measuring.delete(disk));
      this.#measuring.set(disk, measuring);
    }
    return measuring;
  }

  async #measure(disk: Disk): Promise<void> {
    const capacity = await disk.capacity();
    // Measuring the replica could wake an idle disk.
    const last = this.#measured.get(disk);
    if (last?.freeBytes === capacity.freeBytes && last.totalBytes === capacity.totalBytes) return;
    const least = Math.min(MARGIN_BYTES_MIN, reserveBytes(capacity.totalBytes) / 2);
    const known = last?.marginBytes ?? 0;
    // A batch of deletions needs a journal of the pages that it changes. A batch whose journal does not fit is applied
    // in smaller parts.
    const needed = capacity.freeBytes > PLENTY_BYTES ? Infinity : await replicaBytes(disk).catch(orElse(known));
    this.#measured.set(disk, {
      ...capacity,
      marginBytes: Math.max(least, Math.min(needed * MARGIN_SHARE, MARGIN_BYTES_MAX)),
    });
  }
}
