/**
 * Applies a change of a cluster's stores to every partition. Each partition has a prefix of its own in a store, so the addresses in a request
 * differ between them. Partition 0 comes last, and a partition that needs no change is skipped, so a command that failed can be repeated.
 */
import { OperatingError } from '../base/errors.js';
import { partitionsOf } from '../cluster/registry/registry.js';
import { isStoreAddress } from '../disk/identity/disk-opener.js';
import { normaliseStoreAddress, storesOverlap } from '../disk/s3/address.js';
import type { ControlRequest } from '../admin/control-protocol.js';
import type { DiskReport, StatusReport } from '../monitoring/api/status-report.js';
import { notAStore } from '../pool/members/store-disks.js';
import { partitionAddress } from './partition/create-partition.js';

const VERBS = ['disk-add', 'disk-drain', 'disk-replace', 'disk-remove', 'offline', 'online'] as const;

export type StoreRequest = Extract<ControlRequest, { verb: (typeof VERBS)[number] }>;
type Send = (partition: number, request: ControlRequest) => Promise<unknown>;

export function isStoreRequest(request: ControlRequest): request is StoreRequest {
  return (VERBS as readonly string[]).includes(request.verb);
}

async function storesOf(send: Send, partition: number): Promise<readonly DiskReport[]> {
  return ((await send(partition, { verb: 'status' })) as StatusReport).disks.filter(({ role }) => role === 'data');
}

/** Finds a store of partition 0 by its number, its id, or its address with or without the partition's prefix. */
function findStore(stores: readonly DiskReport[], text: string): DiskReport {
  const [only, other] = stores.filter(({ number, id, path }) =>
    isStoreAddress(text) ? storesOverlap(path, text) : String(number) === text || (text.length >= 4 && id.startsWith(text)),
  );
  if (only !== undefined && other === undefined) return only;
  throw new OperatingError(
    only === undefined ? 'ENOENT' : 'EINVAL',
    `"${text}" matches ${only === undefined ? 'no store' : 'several stores'} of the cluster`,
    {
      hint: 'Give the number that "ostraka disk list" shows.',
    },
  );
}

/** Resolves with the answer of partition 0. */
export async function changeStores(request: StoreRequest, partitions: number, send: Send): Promise<unknown> {
  if ('directory' in request && !isStoreAddress(request.directory)) throw notAStore(request.directory);
  const added = 'directory' in request ? normaliseStoreAddress(request.directory) : undefined;
  const old = 'disk' in request ? findStore(await storesOf(send, 0), request.disk) : undefined;
  const apply = (partition: number, disk: DiskReport | undefined): Promise<unknown> =>
    send(partition, {
      ...request,
      ...(disk !== undefined && { disk: String(disk.number) }),
      ...(added !== undefined && { directory: partitionAddress(added, partition, partitions) }),
    });
  for (const partition of partitionsOf({ partitions }).slice(1)) {
    const stores = await storesOf(send, partition);
    const at = (address: string): DiskReport[] => stores.filter(({ path }) => storesOverlap(path, address));
    // A store that was replaced in place shares its address with its successor, which has a higher number.
    const [disk] = old === undefined ? [] : at(old.path.replace(/partition-0(?=\?|$)/, `partition-${partition}`));
    const isAdded = added !== undefined && at(added).some((each) => each !== disk);
    if (!isAdded && (old === undefined || disk !== undefined)) await apply(partition, disk);
  }
  return apply(0, old);
}
