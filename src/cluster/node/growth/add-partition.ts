/**
 * Adds a partition to a running cluster.
 *
 *   take its leader's key ─▶ erase an interrupted attempt ─▶ create it, marked as unfinished ─▶ raise the count in etcd
 *   ─▶ clear the marks
 *
 * The key fences the command as it would a leader. A leader clears the marks too, so a partition whose stores are all
 * marked has no data.
 */
import { systemClock, systemRandom } from '../../../base/async/clock.js';
import { autoClose } from '../../../base/auto-close.js';
import type { PoolKeys } from '../../../base/crypto/pool-keys.js';
import { newUuid } from '../../../base/data/ids.js';
import { refuse } from '../../../base/errors.js';
import { textPrefixEnd, type KeyValueStore } from '../../api/key-value.js';
import { newPartitionKey, notedStampKey, partitionPrefix } from '../../api/keys.js';
import type { PartitionLeadership } from '../../api/leadership.js';
import { partitionName, siblingAddress } from '../../../pool/config/partition-name.js';
import { fencedLeadership } from '../../etcd/fenced-leadership.js';
import type { ConnectStore } from '../../log/checkpoint-objects.js';
import { fencedStores } from '../../log/guarded-stores.js';
import { witnessAddress, type GuardedWrite } from '../../etcd/witness-client.js';
import { findHead } from '../../log/layout.js';
import { changeConfig } from '../../registry/changes.js';
import { assignLogEtcd, namedLogEtcd } from '../../registry/log-etcds.js';
import { COMMAND_AS_LEADER, NodeSession } from '../../registry/node-session.js';
import { CONFIG_VERSION } from '../../registry/records.js';
import { readRegistry, type ClusterRegistry } from '../../registry/registry.js';
import { rollbackError } from '../../registry/rollback.js';
import { openLeadership } from '../../registry/split-leadership.js';
import { checkCodeFitsDisks } from '../../../pool/config/code.js';
import { checkPoolName, dataPlaces } from '../../../pool/config/pool-definition.js';
import type { Membership } from '../../../data/disk/identity/membership.js';
import { clearMarks } from '../../../data/disk/identity/unfinished.js';
import { objectOpener } from '../../../data/disk/object/object-opener.js';
import { parseStoreAddress } from '../../../data/disk/s3/address.js';
import { connectS3 } from '../../../data/disk/s3/connect.js';
import { eraseCatalog, holdsPartition, writePartition } from '../partition/create-partition.js';
import { readPartition, withWitness } from '../partition/read-partition.js';
import { PARTITIONS_MAX } from '../../../pool/config/limits.js';
import { ignoreInCleanup } from '../../../base/expected-errors.js';

const POLL_MS = 250;
/** etcd ends the lease of a command that was killed within this time after it has expired. */
const LEASE_MARGIN_MS = 2000;

/** The options of `addPartition`. */
export interface AddedPartition {
  readonly kv: KeyValueStore;
  /** The number of the new partition, which must be the present number of partitions. */
  readonly partition: number;
  /** The name of the further etcd for its log. */
  readonly logEtcd?: string | undefined;
  /** The keys of partition 0, if the cluster is encrypted. */
  readonly clusterKeys: PoolKeys | undefined;
  /** The default connects to S3. */
  readonly connect?: ConnectStore | undefined;
}

function checkCluster(registry: ClusterRegistry, partition: number): void {
  const { config, rollback } = registry;
  if (rollback !== undefined) throw rollbackError(rollback);
  if (config.partitions !== partition) refuse('EBUSY', 'another command has added a partition meanwhile');
  if (partition >= PARTITIONS_MAX) refuse('ENOSPC', `a cluster has at most ${PARTITIONS_MAX} partitions`);
  checkPoolName(partitionName(config.name, partition));
}

/** The stores keep the numbers that they have in partition 0. */
function membershipLike({ members: all, k, m, lastNumber }: Membership, name: string, partition: number): Membership {
  const draining = all.find(({ state }) => state === 'draining');
  if (draining !== undefined) {
    refuse('EBUSY', `store ${draining.number} is being drained`, 'Remove it or cancel the drain first.');
  }

  const members = all
    .filter(({ state }) => state === 'active')
    .map((member) => ({
      ...member,
      id: newUuid(systemRandom),
      directory:
        member.role === 'witness' ? witnessAddress(name, partition) : siblingAddress(member.directory, partition),
    }));
  const zones = members.filter(({ role }) => role === 'data').map(({ zone }) => zone);
  checkCodeFitsDisks({ k, m }, zones);
  return {
    epoch: 0,
    version: 1,
    poolId: newUuid(systemRandom),
    poolName: partitionName(name, partition),
    k,
    m,
    lastNumber,
    members,
  };
}

/** Records the etcd of the new partition. An interrupted attempt may have chosen another. */
async function chooseEtcd({ kv, partition, logEtcd }: AddedPartition, leadership: PartitionLeadership): Promise<void> {
  checkCluster(await readRegistry(kv), partition);
  if (logEtcd !== undefined) {
    const logEtcds = await kv.logEtcds?.all();
    const own = namedLogEtcd(logEtcds, logEtcd).kv;
    const head = await findHead(own, partition);
    if (head !== undefined && head.epoch > 0) {
      refuse(
        'EEXIST',
        `etcd "${logEtcd}" already holds a partition ${partition} of a cluster of this name`,
        'If the first etcd was rolled back, run "ostraka recover".',
      );
    }
    await own.transact([], [{ delete: notedStampKey(partition) }]);
  }
  await assignLogEtcd((...request) => leadership.transact(...request), partition, logEtcd);
}

async function create(options: AddedPartition, leadership: PartitionLeadership): Promise<string[]> {
  const { kv, partition } = options;
  const registry = await readRegistry(kv);
  checkCluster(registry, partition);
  const { name, leaseSeconds } = registry.config;
  const { membership: first } = await readPartition(kv, name, 0);
  const membership = membershipLike(first, name, partition);
  const stores = dataPlaces(membership.members);
  const connect = fencedStores(options.connect ?? connectS3, leadership, systemClock);
  const write: GuardedWrite = (...request) => leadership.transact(...request);

  for (const address of stores) {
    if (await holdsPartition(connect, address)) {
      refuse(
        'EEXIST',
        `${address} holds a partition that etcd does not know`,
        `If etcd was rolled back, run "ostraka recover ${name}".`,
      );
    }
  }

  for (const address of stores) await eraseCatalog(connect, address);
  const prefix = partitionPrefix(partition);
  await write([{ delete: prefix, end: textPrefixEnd(prefix) }]);

  const wanted = { ...options, name, leaseSeconds, connect, partitions: partition + 1 };
  await writePartition(wanted, membership, write);

  const { membership: firstNow } = await readPartition(kv, name, 0);
  if (JSON.stringify(firstNow.members) !== JSON.stringify(first.members)) {
    refuse('EBUSY', 'the stores of the cluster have changed meanwhile', 'Run the command again.');
  }
  checkCluster(await readRegistry(kv), partition);
  const partitions = partition + 1;
  const fields = options.logEtcd === undefined ? { partitions } : { partitions, version: CONFIG_VERSION.severalEtcds };
  await changeConfig(write, fields, [{ put: newPartitionKey(partition), value: new Uint8Array(0) }]);
  const opener = objectOpener(withWitness(wanted, connect, write));
  await clearMarks(opener, membership).catch(ignoreInCleanup);

  if (stores.every((address) => parseStoreAddress(address).sizeBytes === undefined)) return [];
  return [
    'a new partition may use as much of a store as partition 0, ' +
      'so all of them together may exceed the "size" in its address.',
  ];
}

/**
 * Adds a partition. Resolves with warnings once the nodes can elect the partition's leader. After a failure it can be
 * repeated.
 * @throws OperatingError EBUSY if the cluster cannot grow now; EEXIST if the stores have this partition; the error of a
 * store or of etcd
 */
export async function addPartition(options: AddedPartition): Promise<string[]> {
  const { kv, partition } = options;
  const { config } = await readRegistry(kv);
  const { leaseSeconds } = config;
  await using session = autoClose(await NodeSession.begin(kv, systemClock, COMMAND_AS_LEADER, leaseSeconds));
  const limitMs = 1000 * leaseSeconds + LEASE_MARGIN_MS;
  for (let waitedMs = 0; waitedMs < limitMs; waitedMs += POLL_MS) {
    checkCluster(await readRegistry(kv), partition);
    const revision = await session.campaign(partition);
    if (revision === undefined) {
      await systemClock.sleep(POLL_MS);
      continue;
    }

    const won = { kv, partition, revision, clock: systemClock };
    const inFirstEtcd = fencedLeadership(won);
    await chooseEtcd(options, inFirstEtcd).finally(() => inFirstEtcd.close());
    const leadership = await openLeadership(won);
    return await create(options, leadership).finally(() => leadership.close());
  }
  return refuse('EBUSY', 'another command is adding a partition');
}
