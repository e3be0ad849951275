/**
 * The rule for giving up a copy of data (I21): the new copy must survive at least the losses that the old one does.
 *
 * Two copies rarely lie on the same disks, so they are compared by how many losses they survive. An offline disk may
 * return or not, and the new copy must be no worse in either case.
 */
import type { DiskNumber } from '../../../base/data/ids.js';

/** What a blob survives with the disks as they are now. */
export interface BlobSurvival {
  /** The parity of its code. */
  readonly m: number;
  /** How many more disks it can lose if all offline disks return. It may be negative. */
  readonly spare: number;
  /** How many more it can lose if none returns. */
  readonly onlineSpare: number;
  /** The shards that lie in their zones in excess of the limit. */
  readonly zoneExcess: number;
  /** The shards that are on online disks, and not known to be bad. */
  readonly onlineShards: readonly number[];
  /** The disks that have a shard of it, and may return. */
  readonly offlineDisks: readonly DiskNumber[];
}

/**
 * Returns whether `next` may take the place of `old`. A complete blob always may, because the operator has chosen its
 * code.
 * @param old undefined if it is unknown, as for the blob of another partition
 */
export function survivesAsMuch(next: BlobSurvival, old: BlobSurvival | undefined): boolean {
  const { spare = next.m, onlineSpare = next.m, zoneExcess = 0 } = old ?? {};
  return (
    next.spare >= Math.min(spare, next.m) &&
    next.onlineSpare >= Math.min(onlineSpare, next.m) &&
    next.zoneExcess <= zoneExcess
  );
}
