/** Lets a command lead a partition itself, to recover or repair it while no node does. */
import { must } from '../../../base/assert.js';
import { systemClock } from '../../../base/async/clock.js';
import type { PoolKeys } from '../../../base/crypto/pool-keys.js';
import { OperatingError } from '../../../base/errors.js';
import type { Log } from '../../../base/log.js';
import { connectEtcd } from '../../etcd/connect.js';
import { COMMAND_AS_LEADER, NodeSession } from '../../registry/node-session.js';
import { findRegistry } from '../../registry/registry.js';
import { rollbackError } from '../../registry/rollback.js';
import { openLeadership } from '../../registry/split-leadership.js';
import type { Folders } from '../../../pool/config/folders.js';
import type { PoolDefinition } from '../../../pool/config/pool-definition.js';
import { closeAll, type Closing } from '../../../pool/pool.js';
import type { PoolEnvironment } from '../../../pool/environment.js';
import { partitionEnvironment } from './environment.js';
import type { PartitionOnNode } from './follow.js';
import { takeLocalLock } from './local-lock.js';

/** The nodes wait this long for a command that was killed. */
const LEASE_SECONDS = 20;

/** The leadership of a partition that a command holds instead of a node. */
export interface OfflineLead {
  readonly environment: PoolEnvironment;
  /** Gives the leadership up. The pool must be closed first. */
  release(): Promise<void>;
}

/**
 * Takes the lead of a partition that has no leader.
 * @param closing what else `release` closes, last. It is also closed after a failure.
 * @throws OperatingError EBUSY if the partition has a leader, or this machine's node is running; ESTALE if etcd was
 * rolled back
 */
export async function takeOfflineLead(options: PartitionOnNode, closing: Closing[] = []): Promise<OfflineLead> {
  const { folders, definition, kv } = options;
  const { name, partition } = must(options.place ?? definition.cluster, 'the pool is a partition');
  const release = (): Promise<void> => {
    // The list is emptied, so that a second call closes nothing.
    const open = closing.splice(0);
    return closeAll(open);
  };

  try {
    const session = await NodeSession.begin(kv, systemClock, COMMAND_AS_LEADER, LEASE_SECONDS);
    closing.push(() => session.close());
    const revision = await session.campaign(partition);
    if (revision === undefined) {
      const registry = await findRegistry(kv);
      if (registry?.rollback !== undefined) throw rollbackError(registry.rollback);
      throw new OperatingError('EBUSY', `partition ${partition} of cluster "${name}" has a leader`, {
        hint: `This command needs the cluster to be stopped. Run "ostraka stop ${name}" on every node.`,
      });
    }

    const lock = await takeLocalLock(folders, definition.name, 'replica');
    closing.push(() => lock.close());
    const leadership = await openLeadership({ kv, partition, revision, clock: systemClock });
    closing.push(() => leadership.close());
    return { environment: await partitionEnvironment({ ...options, leadership }), release };
  } catch (error) {
    await release();
    throw error;
  }
}

/**
 * Works like `takeOfflineLead`, with a connection to the etcd that the definition names.
 * @param keys the partition's own
 */
export async function leadDefinedPartition(
  folders: Folders,
  definition: PoolDefinition,
  keys: PoolKeys | undefined,
  log: Log,
): Promise<OfflineLead> {
  const { name, etcd } = must(definition.cluster, 'the pool is a partition');
  const kv = await connectEtcd(etcd, name, { log });
  return takeOfflineLead({ folders, definition, kv, keys, log }, [() => kv.close()]);
}
