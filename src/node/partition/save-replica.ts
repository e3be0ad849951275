/**
 * Writes a node's replica to the stores as a checkpoint, while the cluster is halted. The replica may be the only copy of the entries that
 * etcd has lost, and would not survive a reboot. Once every node has done this, `ostraka recover` finds the newest state on any machine.
 */
import { systemClock, systemRandom } from '../../base/async/clock.js';
import { OperatingError } from '../../base/errors.js';
import { checkpointName } from '../../cluster/log/checkpoint-objects.js';
import { acrossZones, writeCheckpoint } from '../../cluster/log/checkpoint-writer.js';
import type { Checkpoint } from '../../cluster/log/layout.js';
import { connectS3 } from '../../disk/s3/connect.js';
import { pointText } from '../../quorum/api/point.js';
import { ciphersOf, openPartitionReplica, type PartitionOnNode } from './follow.js';
import { surveyPartition } from './survey-stores.js';

/** No leader reaches these serial numbers, and two nodes hardly draw the same one. */
const SERIALS = { first: 2e9, count: 8e9 } as const;

/** The caller must hold the lock of the replica. @throws OperatingError if no store takes the checkpoint */
export async function saveReplica(options: PartitionOnNode, signal?: AbortSignal): Promise<void> {
  const { definition, keys, log, connect = connectS3 } = options;
  const replica = await openPartitionReplica(options, () => undefined);
  try {
    const { point } = replica;
    if (point === undefined || point.epoch === 0) return;
    const addresses = definition.members.flatMap(({ role, directory }) => (role === 'data' ? [directory] : []));
    const { checkpoints, membership } = await surveyPartition(connect, addresses);
    // A checkpoint of a later epoch may belong to a history that began after the rollback.
    const covers = ({ point: { epoch, position }, stores }: Checkpoint): boolean =>
      epoch === point.epoch && position >= point.position && stores.length > Math.min(membership.m, 1);
    if (checkpoints.some(covers)) return;
    const damage = await replica.verify(() => Promise.resolve());
    if (damage !== undefined) return log('warn', `the replica is damaged, and is not saved: ${damage}`);
    const stores = acrossZones(membership.members.filter(({ role, state }) => role === 'data' && state !== 'failed'));
    let failure = new OperatingError('ENXIO', 'the partition has no store');
    const view = replica.view();
    const written = await writeCheckpoint({
      ...{ view, membership, connect, signal, clock: systemClock, cipher: ciphersOf(keys).export },
      name: checkpointName(point.epoch, SERIALS.first + systemRandom.below(SERIALS.count)),
      // Any m of these may be missing now.
      stores: stores.slice(0, 2 * membership.m + 1).map(({ directory }) => directory),
      failed: (_, error) => (failure = error),
    }).finally(() => view.close());
    if (written.stores.length === 0) throw failure;
    log('info', `saved this node's replica of pool ${definition.name}, at entry ${pointText(point)}, as checkpoint ${written.name}`);
  } finally {
    await replica.close();
  }
}
