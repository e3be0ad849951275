/**
 * Follows a partition's log into the working replica that the partition's daemon opens when this node takes the lead.
 */
import { join } from 'node:path';
import type { NodeDependencies } from './node-dependencies.js';
import { must } from '../../../base/assert.js';
import { systemClock, systemRandom } from '../../../base/async/clock.js';
import { createCipher } from '../../../base/crypto/message-cipher.js';
import type { PoolKeys } from '../../../base/crypto/pool-keys.js';
import { OperatingError } from '../../../base/errors.js';
import type { ConnectStore } from '../../log/checkpoint-objects.js';
import { Follower } from '../../log/follower.js';
import { logPoint } from '../../log/layout.js';
import { readCheckedLog } from '../../log/rollback-check.js';
import type { Ciphers } from '../../log/run-rows.js';
import { connectS3 } from '../../../data/disk/s3/connect.js';
import { KeptReplica } from '../../../metadata/index/sqlite/kept-replica.js';
import { currentBootId, removeWorkingFiles, workingFiles } from '../../../metadata/index/sqlite/working-files.js';
import { ensureFolder, poolPaths, type Folders } from '../../../pool/config/folders.js';
import type { PoolDefinition } from '../../../pool/config/pool-definition.js';
import { compareAdvance } from '../../../metadata/quorum/api/log-point.js';
import { SeenFile } from './seen-file.js';

/** What a node needs to open its replica of one partition. */
export interface PartitionOnNode extends Pick<NodeDependencies, 'folders' | 'definition' | 'kv' | 'log'> {
  /** The default is the definition's field `cluster`. */
  readonly place?: { readonly name: string; readonly partition: number };
  /** The partition's own keys. */
  readonly keys: PoolKeys | undefined;
  /** The default connects to S3. */
  readonly connect?: ConnectStore | undefined;
}

export function createPartitionCiphers(keys: PoolKeys | undefined): Ciphers {
  return {
    log: createCipher('log', { keys, random: systemRandom }),
    export: createCipher('export', { keys, random: systemRandom }),
  };
}

const replicaFolder = (folders: Folders, { name, poolId }: PoolDefinition): string =>
  join(poolPaths(folders, name).working, poolId);

/**
 * Opens the file with the latest point of the log that this node has seen. The caller must hold the lock of the
 * replica.
 */
export function openSeenPoint({
  folders,
  definition,
  log,
}: Pick<PartitionOnNode, 'folders' | 'definition' | 'log'>): Promise<SeenFile> {
  return SeenFile.open(replicaFolder(folders, definition), log);
}

export async function openPartitionReplica(
  { folders, definition, keys, log }: Pick<PartitionOnNode, 'folders' | 'definition' | 'keys' | 'log'>,
  onFailed: (() => void) | undefined,
): Promise<KeptReplica> {
  await ensureFolder(folders.state, false);
  const directory = replicaFolder(folders, definition);
  return KeptReplica.open({ directory, bootId: await currentBootId(), clock: systemClock, log, keys, onFailed });
}

/**
 * Starts to follow a partition's log. The caller ensures that no other process uses the replica until `stop` has
 * resolved.
 */
export async function followPartition(options: PartitionOnNode): Promise<Follower> {
  const { definition, kv, keys, log, connect = connectS3 } = options;
  const { partition } = must(options.place ?? definition.cluster, 'the pool is a partition');
  // A replica that fails loses its point, and the follower then restores it.
  const openReplica = async (): Promise<KeptReplica> => {
    const replica = await openPartitionReplica(options, () => undefined);
    return replica.keepVerified();
  };
  return new Follower({
    kv,
    partition,
    poolId: definition.poolId,
    connect,
    ciphers: createPartitionCiphers(keys),
    clock: systemClock,
    log,
    openReplica,
    seen: await openSeenPoint(options),
  });
}

export async function hasPartitionReplica(folders: Folders, definition: PoolDefinition): Promise<boolean> {
  const files = await workingFiles(replicaFolder(folders, definition));
  return files.length > 0;
}

/**
 * Deletes a replica that other nodes have replaced. A registry that was rolled back may claim that wrongly, so the
 * replica is first compared with the log (I14). The caller must hold the lock of the replica.
 * @param isUnneeded is asked last, and must read the registry again
 * @returns false if the replica is needed after all
 * @throws OperatingError EAGAIN if the replica is ahead of the log; the errors of `readCheckedLog`
 */
export async function deletePartitionReplica(
  options: PartitionOnNode,
  isUnneeded: () => Promise<boolean>,
): Promise<boolean> {
  const { folders, definition, kv } = options;
  const { partition } = must(options.place ?? definition.cluster, 'the pool is a partition');
  const replica = await openPartitionReplica(options, () => undefined);
  const { point } = replica;
  await replica.close();

  const seen = await openSeenPoint(options);
  const { head } = await readCheckedLog({ kv, partition, poolId: definition.poolId, seen }).finally(() => seen.saved());
  if (point !== undefined && compareAdvance(point, logPoint(head.point)) > 0) {
    throw new OperatingError('EAGAIN', 'the replica is ahead of the log in etcd');
  }

  if (!(await isUnneeded())) return false;
  await removeWorkingFiles(replicaFolder(folders, definition));
  return true;
}
