/**
 * The keys of an encrypted cluster on its hosts. The stores hold only what the partitions have encrypted, so only the
 * node needs a key. Until the partitions exist, etcd keeps the key slots that partition 0 will have.
 */
import { join } from 'node:path';
import * as v from 'valibot';
import { keySlotListSchema } from '../../../base/crypto/key-slot-format.js';
import { PoolKeys } from '../../../base/crypto/pool-keys.js';
import { uuid } from '../../../base/data/schemas.js';
import { nativeIo } from '../../../base/native/native-io.js';
import { changeDefinition, findDefinition } from '../../../pool/config/pool-definition.js';
import type { KeyValueStore } from '../../api/key-value.js';
import { HOSTS_KEY_SLOTS_KEY } from '../../api/keys.js';
import type { ClusterSlots } from '../../node/partition/create-partition.js';
import { readPartition } from '../../node/partition/read-partition.js';
import { type CallServer, callsOver, serveCalls } from '../../partitions/calls.js';
import { connectLocally } from '../../peers/wire.js';
import { decodeRegistryRecord, encodeRegistryRecord } from '../../registry/records.js';
import { findRegistry } from '../../registry/registry.js';
import type { HostConnection } from './connection.js';
import type { Host } from './host.js';

const slotsSchema = v.object({ poolId: uuid, keySlots: keySlotListSchema });

/** The key that a host keeps for its boot. */
export interface StoredKey {
  /** @throws OperatingError EACCES if there is none, or it is wrong */
  readonly unlock: (slots: ClusterSlots) => Promise<PoolKeys>;
  /** @throws OperatingError if there is one, and it would not unlock the host */
  readonly verify: (slots: ClusterSlots) => Promise<void>;
}

/** What a command asks of the running supervisor. */
interface KeyCalls {
  unlock(masterKey: Uint8Array): Promise<void>;
}

const socketOf = ({ folders, cluster }: Host): string => join(folders.run, `${cluster}.host-sock`);

/** Returns the operation that stores a cluster's key slots in etcd until its partitions exist. */
export function putFirstSlots({ poolId, keySlots }: ClusterSlots): { put: string; value: Uint8Array } {
  return { put: HOSTS_KEY_SLOTS_KEY, value: encodeRegistryRecord({ poolId, keySlots }) };
}

/**
 * Deletes the key slots that `putFirstSlots` has stored. A key that is removed from the cluster later must not open
 * this copy.
 */
export async function deleteFirstSlots(kv: KeyValueStore): Promise<void> {
  await kv.transact([], [{ delete: HOSTS_KEY_SLOTS_KEY }]);
}

/**
 * Returns the key slots of a cluster. Returns undefined if it is not encrypted, or awaits its recovery in an empty
 * etcd.
 */
export async function findSlots({ kv, host }: HostConnection): Promise<ClusterSlots | undefined> {
  // The key with the slots is read first, because it is deleted after the registry appears.
  const { values } = await kv.transact([], [{ get: HOSTS_KEY_SLOTS_KEY }]);
  const first = values[0]?.[0];
  const registry = await findRegistry(kv);
  if (registry === undefined) return first && decodeRegistryRecord(slotsSchema, first);
  if (!registry.config.encrypted) return undefined;
  const { membership, keySlots } = await readPartition(kv, host.cluster, 0);
  return keySlots && { poolId: membership.poolId, keySlots };
}

/** Lets the supervisor receive the keys that a command has unlocked. Only its own user can connect. */
export function receiveKeys(host: Host, take: (keys: PoolKeys) => void): Promise<CallServer> {
  return serveCalls<KeyCalls>(socketOf(host), {
    async unlock(masterKey) {
      nativeIo().forbidCoreDumps();
      take(new PoolKeys(masterKey));
    },
  });
}

/** Passes unlocked keys to the host's supervisor. */
export async function sendKeys(host: Host, keys: PoolKeys): Promise<void> {
  const socket = await connectLocally(socketOf(host));
  const call = callsOver<KeyCalls>(socket);
  await call('unlock', keys.exportMaster()).finally(() => socket.destroy());
}

/**
 * Stores the path in the node's definition, where `ostraka encryption` finds it. It does nothing while there is none.
 */
export async function rememberKeyFile({ folders, cluster }: Host, keyFile: string): Promise<void> {
  const definition = await findDefinition(folders, cluster);
  if (definition?.encryption === undefined) return;
  await changeDefinition(folders, cluster, (before) => ({ ...before, encryption: { keyFile } }));
}
