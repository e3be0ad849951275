/**
 * Names and reads the high-water marks in a store. The key of a mark holds a point of the log that was durable in etcd.
 */
import { asOperatingError } from '../../base/errors.js';
import type { ObjectClient } from '../../data/disk/object/object-client.js';
import { listCheckpointRuns, listPages, readCheckpointManifest } from './checkpoint-objects.js';
import type { StoredLogPoint } from './layout.js';

const markPrefix = (poolId: string): string => `high-water/${poolId}/`;

/** Returns the key of the high-water mark for a point. The keys of one history sort by age. */
export function markKey(poolId: string, { epoch, position, chain }: StoredLogPoint): string {
  return `${markPrefix(poolId)}${String(epoch).padStart(7, '0')}-${String(position).padStart(16, '0')}-${chain}`;
}

/** The high-water marks in one store. */
export interface StoredMarks {
  /** The oldest first. */
  readonly keys: readonly string[];
  /** The latest point that the store knows. */
  readonly point: StoredLogPoint | undefined;
}

export async function readMarks(client: ObjectClient, poolId: string): Promise<StoredMarks> {
  const keys: string[] = [];
  let point: StoredLogPoint | undefined;
  for await (const { objects } of listPages(client, markPrefix(poolId))) {
    for (const { key } of objects) {
      const [, epoch, position, chain] = /\/(\d{7})-(\d{16})-([0-9a-f]{32})$/.exec(key) ?? [];
      if (chain === undefined) continue;
      keys.push(key);
      point = { epoch: Number(epoch), position: Number(position), chain };
    }
  }
  return { keys, point: point ?? (await newestCheckpoint(client, poolId)) };
}

/** Release 0.2.0 writes no marks, so its checkpoints are the only evidence in its stores. */
async function newestCheckpoint(client: ObjectClient, poolId: string): Promise<StoredLogPoint | undefined> {
  for (const name of (await listCheckpointRuns(client)).toReversed()) {
    const manifest = await readCheckpointManifest(client, name).catch((thrown: unknown) => {
      if (!['ENOENT', 'EBADMSG'].includes(asOperatingError(thrown).code)) throw thrown;
    });
    if (manifest?.poolId === poolId) return manifest.point;
  }
  return undefined;
}
