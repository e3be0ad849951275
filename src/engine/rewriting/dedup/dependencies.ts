/** What the files of this folder share: the components that they use, and the description of a run. */
import type { BlobId } from '../../../base/data/ids.js';
import { blobContentBytes, type Location } from '../../../base/data/location.js';
import { blobKey } from '../../../metadata/index/schema/tables.js';
import type { ShardDamage } from '../../../data/storage/api/storage.js';
import type { PoolSpace } from '../../namespace/content/space.js';
import type { RewriterOptions } from '../../namespace/packing/blob-rewriter.js';
import { countReferences } from '../../namespace/packing/blob-users.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

export interface DedupDependencies extends RewriterOptions {
  readonly space: PoolSpace;
}

/** Why data is left for a later run. */
export type DedupObstacle = 'unhealthy' | 'full' | 'changing';

/** The figures of a run. Parity does not count. */
export interface DedupTotals {
  readBytes: number;
  freedBytes: number;
  readonly leftBytes: Record<DedupObstacle, number>;
}

/** The scope, the totals and the callbacks of one run of deduplication. */
export interface DedupRun {
  /** A positive number that differs from that of the previous run. Only a dry run keeps it when it resumes. */
  readonly number: number;
  /** Only blobs with lower ids are examined. */
  readonly below: BlobId;
  /** Only the files below this directory are examined. */
  readonly directory: number | undefined;
  /** A dry run records hashes, and changes no extent. */
  readonly dryRun: boolean;
  /** The run adds to these. */
  readonly totals: DedupTotals;
  /** Returns true if each shard is on a disk of its own that is online and has not failed. */
  readonly isOnline: (location: Location) => boolean;
  readonly onDamage: (location: Location, damage: ShardDamage) => void;
  /** Is called before each scan, with the size of the blobs that are due. */
  readonly onPlanned: (bytes: number) => void;
  /** Is called between two steps, with the size of the blobs that the step has dealt with. It may wait or throw. */
  readonly pause: (bytes?: number) => Promise<void>;
}

/** Returns false if the blob is gone, unreadable or too short. */
export async function readBlob(
  { metadataStore, storage, pins }: DedupDependencies,
  blob: BlobId,
  offset: number,
  out: Buffer,
): Promise<boolean> {
  const reading = pins.with(blob, async () => {
    const location = await metadataStore.locations.find(blob);
    if (location === undefined || offset + out.length > blobContentBytes(location)) return false;
    await metadataStore.locations.read(storage, location, offset, out);
    return true;
  });
  return (await reading.catch(ignoreAsUnknown)) === true;
}

/** Returns how many extents and write-backs refer to one of this pool's own blobs, which may be gone. */
export async function usersLeft(metadataStore: DedupDependencies['metadataStore'], blob: BlobId): Promise<number> {
  return (await metadataStore.index.get(blobKey(blob))) === undefined ? 0 : countReferences(metadataStore, blob);
}
