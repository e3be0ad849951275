/** Describes a simulated pool. */
import { KiB } from '../../../src/base/limits.js';
import type { Code } from '../../../src/base/values/code.js';
import type { StoredSettings } from '../../../src/pool/config/settings.js';

/** The shard size of the largest blobs in the simulation. */
export const SHARD_BYTES_MAX = 32 * KiB;

export interface Shape {
  readonly disks: number;
  readonly code: Code;
  readonly durability: 'interval' | 'close';
  /** The capacity of each initial disk. Disks that are added later are scaled from it. */
  readonly capacityMiB?: number;
  /** The shard size of the largest blobs, if it is not SHARD_BYTES_MAX. */
  readonly shardKiB?: number;
  /** The size at which a segment takes no more records. */
  readonly segmentKiB?: number;
  /** The disks' file systems cannot punch holes, so they free only entire files. */
  readonly wholeFiles?: boolean;
  /** The pool is encrypted and compressed, and the clients write content that partly compresses. */
  readonly encoded?: boolean;
  /** The clients write much content that repeats. */
  readonly duplicates?: boolean;
  /** The setting `rebuild-after`. */
  readonly rebuildAfterMs?: number;
}

export function settingsOf({ durability, rebuildAfterMs }: Shape): StoredSettings {
  return rebuildAfterMs === undefined ? { durability } : { durability, rebuildAfterMs };
}
