/**
 * Writes a node's replica to the stores as a checkpoint, while the cluster is halted. The replica may be the only copy
 * of the entries that etcd has lost. Once every node has done this, `ostraka recover` finds the newest state on any
 * machine.
 */
import { systemClock, systemRandom } from '../../../base/async/clock.js';
import { autoClose } from '../../../base/auto-close.js';
import { OperatingError } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';
import { runName } from '../../log/checkpoint-objects.js';
import { acrossZones, storesNeeded, writeCheckpointRun } from '../../log/checkpoint-writer.js';
import { readLog } from '../../log/layout.js';
import { findRunChains } from '../../log/run-chains.js';
import { fullContent } from '../../log/run-rows.js';
import { dataPlaces } from '../../../pool/config/pool-definition.js';
import { connectS3 } from '../../../data/disk/s3/connect.js';
import { formatLogPoint } from '../../../metadata/quorum/api/log-point.js';
import { createPartitionCiphers, openPartitionReplica, type PartitionOnNode } from './follow.js';
import { surveyPartition } from './survey-stores.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

/** No leader reaches these serial numbers, and two nodes hardly draw the same one. */
const SERIALS = { first: 2e9, count: 8e9 } as const;

/**
 * Resolves when as many stores have the replica's state as a checkpoint needs. The caller must hold the lock of the
 * replica.
 * @param givenUp the stores that a recovery does without; the default is those that the last one lacked
 * @throws OperatingError if too few stores take the checkpoint; their copies stay, and count for the next attempt
 */
export async function saveReplica(
  options: PartitionOnNode,
  signal?: AbortSignal,
  givenUp?: readonly string[],
): Promise<void> {
  const { definition, kv, keys, log, connect = connectS3 } = options;
  await using replica = autoClose(await openPartitionReplica(options, () => undefined));
  const { point } = replica;
  if (point === undefined || point.epoch === 0) return;

  const addresses = dataPlaces(definition.members);
  const { runs, membership, place, missingAddresses } = await surveyPartition(connect, addresses);
  const source = { kv, partition: place.partition, poolId: definition.poolId };
  const logState = givenUp === undefined ? await readLog(source).catch(ignoreAsUnknown) : undefined;
  const needed = storesNeeded(membership, givenUp ?? logState?.head.missingStores);

  // A checkpoint of a later epoch may belong to a history that began after the rollback.
  const covering = findRunChains(runs).filter(
    (chain) => chain.point.epoch === point.epoch && chain.point.position >= point.position,
  );
  const hasCoveringChain = (address: string): boolean =>
    covering.some((chain) => chain.runs.every(({ stores }) => stores.includes(address)));
  const holders = new Set(dataPlaces(membership.members).filter(hasCoveringChain));
  if (holders.size >= needed) return;

  const damage = await replica.verify(() => Promise.resolve());
  if (damage !== undefined) return log('warn', `the replica is damaged, and is not saved: ${damage}`);

  const usable = membership.members.filter(({ role, state }) => role === 'data' && state !== 'failed');
  const candidates = acrossZones(usable)
    .map(({ directory }) => directory)
    .filter((address) => !holders.has(address));
  const present = candidates.filter((address) => !missingAddresses.includes(address));
  const missing = candidates.filter((address) => missingAddresses.includes(address));
  const stores = [...present, ...missing];

  let failure = new OperatingError('ENXIO', 'the partition has no store');
  const view = replica.view();
  const written = await writeCheckpointRun({
    membership,
    connect,
    signal,
    poolId: definition.poolId,
    clock: systemClock,
    ciphers: createPartitionCiphers(keys),
    content: fullContent(view, systemClock),
    name: runName(point.epoch, SERIALS.first + systemRandom.below(SERIALS.count)),
    // Any m of these may be missing now.
    stores: stores.slice(0, 2 * membership.m + 1 - holders.size),
    failed: (_, error) => (failure = error),
  }).finally(() => view.close());

  const copies = holders.size + written.stores.length;
  if (copies < needed) {
    throw new OperatingError(
      failure.code,
      `the replica must be in ${plural(needed, 'store')}, and is in ${copies}: ${failure.message}`,
    );
  }
  log(
    'info',
    `saved this node's replica of pool ${definition.name}, at entry ${formatLogPoint(point)}, ` +
      `as checkpoint ${written.name}`,
  );
}
