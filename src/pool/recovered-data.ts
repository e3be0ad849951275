/**
 * Verifies, during the recovery of the log, that the data which an entry points to is on the disks (I4). This happens
 * before the pool has its new epoch, so it uses a separate, read-only instance of the storage layer.
 */
import { OperatingError } from '../base/errors.js';
import { NO_DISK, type BlobId } from '../base/data/ids.js';
import type { Location } from '../base/data/location.js';
import type { Log } from '../base/log.js';
import { plural } from '../base/plural.js';
import type { DiskSet } from '../data/disk/disk-set.js';
import { visitWrites } from '../metadata/index/kv/entry.js';
import { pointedLocation } from '../metadata/index/schema/blob-rows.js';
import type { LogEntry } from '../metadata/quorum/api/state-machine.js';
import { createStorage } from '../data/storage/create-storage.js';
import { decodeLocation } from '../data/storage/format/location-codec.js';
import type { PoolEnvironment } from './environment.js';

/** A placeholder epoch for a storage instance that writes nothing. */
const READING_EPOCH = 1;

/** Tells the recovery of the log whether the data of each entry has reached the disks. */
export interface RecoveredData {
  /**
   * Returns the unverified shards of the blobs that are kept. They were not synced before the power cut, and are
   * damaged, missing or on an offline disk. They must be recorded as endangered before a barrier covers their entries
   * (I2).
   */
  doubtful(): ReadonlyMap<BlobId, readonly number[]>;
  verifyEntry(entry: LogEntry): Promise<boolean>;
  /**
   * Returns why the pool must wait, if more than m disks are offline and may hold data that an entry needs. Otherwise
   * undefined.
   */
  mayReturn(): string | undefined;
  close(): Promise<void>;
}

export async function openRecoveredData(
  diskSet: DiskSet,
  environment: PoolEnvironment,
  log: Log,
): Promise<RecoveredData> {
  const { clock, random, stripeIo } = environment;
  const refuse = async (): Promise<never> => {
    throw new OperatingError('EROFS', 'recovery changes no data');
  };
  const { poolId, k, m } = diskSet.membership;
  const storage = await createStorage({
    poolId,
    epoch: READING_EPOCH,
    k,
    m,
    diskSet,
    stripeIo,
    clock,
    random,
    log,
    onDiskOut: refuse,
    onMoved: refuse,
    onDamage: () => undefined,
    onFileGone: () => undefined,
  });
  const doubtful = new Map<BlobId, { readonly position: number; readonly shards: readonly number[] }>();
  /** Returns the shards that have a location but could not be verified there. */
  const missing = async (location: Location): Promise<number[]> => {
    const damaged = new Set((await storage.inspect(location, 'frames')).map(({ shard }) => shard));
    return location.shards.flatMap(({ disk }, shard) =>
      disk !== NO_DISK && (damaged.has(shard) || diskSet.disk(disk) === undefined) ? [shard] : [],
    );
  };
  const away = (): number =>
    diskSet
      .members()
      .filter(({ member, disk }) => member.role === 'data' && member.state !== 'failed' && disk === undefined).length;
  let undecided = false;
  return {
    mayReturn: () =>
      undecided && away() > m
        ? `${plural(away(), 'disk is', 'disks are')} offline and may hold the latest changes. When the disks return, a mounted pool becomes writable automatically; ` +
          'if they are lost, "ostraka recover" discards these changes'
        : undefined,
    doubtful: () => new Map([...doubtful].flatMap(([blob, { shards }]) => (shards.length > 0 ? [[blob, shards]] : []))),
    async verifyEntry(entry) {
      if (entry.kind !== 'data') return true;
      const locations: Buffer[] = [];
      visitWrites(entry.payload, (key, value) => {
        const location = value === undefined ? undefined : pointedLocation(key, value);
        if (location !== undefined) locations.push(location);
      });
      const { position } = entry.point;
      for (const bytes of locations) {
        const location = decodeLocation(bytes);
        const shards = await missing(location);
        // A later entry may have another place for it.
        if ((doubtful.get(location.blob)?.position ?? 0) <= position) doubtful.set(location.blob, { position, shards });
        if (location.shards.filter(({ disk }) => disk !== NO_DISK).length - shards.length >= location.k) continue;
        const there = location.shards.filter(
          ({ disk }, shard) => disk !== NO_DISK && (diskSet.disk(disk) === undefined || !shards.includes(shard)),
        );
        undecided ||= there.length >= location.k;
        log('warn', `log entry ${position} points to missing data`, { position });
        return false;
      }
      return true;
    },
    close: () => storage.close(),
  };
}
