/**
 * Applies a change of a cluster's stores to every partition. Each partition has a prefix of its own in a store, so the
 * addresses in a request differ between them. The named partition comes last, and one that needs no change is skipped,
 * so a command that failed can be repeated.
 */
import { completeAnswers, fanOut } from '../../admin/api/fan-out.js';
import { always, type AnyRequest } from '../../admin/api/operation.js';
import type { DiskAnswer } from '../../admin/disks/operations.js';
import type { ControlClient } from '../../admin/socket/control-client.js';
import { OperatingError, refuse } from '../../base/errors.js';
import { siblingAddress } from '../../pool/config/partition-name.js';
import { listPartitions } from '../registry/registry.js';
import type { WatchedCluster } from '../registry/watch-cluster.js';
import { isStoreAddress } from '../../data/disk/identity/disk-opener.js';
import { normaliseStoreAddress, storesOverlap } from '../../data/disk/s3/address.js';
import type { DiskReport } from '../../admin/monitoring/api/status-report.js';
import { notAStore } from '../../pool/members/store-disks.js';
import { partitionAddress } from './partition/create-partition.js';

/** Runs `work` with a connection to the leader of a partition. */
export type AskLeader = <T>(partition: number, work: (leader: ControlClient) => Promise<T>) => Promise<T>;

async function storesOf(ask: AskLeader, partition: number): Promise<readonly DiskReport[]> {
  const { disks } = await ask(partition, (leader) => leader.request({ verb: 'status' }));
  return disks.filter(({ role }) => role === 'data');
}

/** Finds a store of a partition by its number, its id, or its address with or without the partition's prefix. */
function findStore(stores: readonly DiskReport[], text: string): DiskReport {
  const matches = ({ number, id, path }: DiskReport): boolean => {
    if (isStoreAddress(text)) return storesOverlap(path, text);
    return String(number) === text || (text.length >= 4 && id.startsWith(text));
  };
  const [first, second] = stores.filter(matches);
  const hint = 'Give the number that "ostraka disk list" shows.';
  if (first === undefined) throw new OperatingError('ENOENT', `"${text}" matches no store of the cluster`, { hint });
  if (second !== undefined) {
    throw new OperatingError('EINVAL', `"${text}" matches several stores of the cluster`, { hint });
  }
  return first;
}

/** Resolves with the answer of the partition `named`. A store is `gone` only if it has left all partitions. */
export async function changeStores(
  request: AnyRequest,
  named: number,
  view: WatchedCluster,
  ask: AskLeader,
): Promise<unknown> {
  const { partitions } = view;
  if (typeof request.directory === 'string' && !isStoreAddress(request.directory)) throw notAStore(request.directory);
  const added = typeof request.directory === 'string' ? normaliseStoreAddress(request.directory) : undefined;
  const old = typeof request.disk === 'string' ? findStore(await storesOf(ask, named), request.disk) : undefined;
  const apply = (partition: number, disk: DiskReport | undefined): Promise<unknown> =>
    ask(partition, (leader) => {
      let forwarded = request;
      if (disk !== undefined) forwarded = { ...forwarded, disk: String(disk.number) };
      if (added !== undefined) forwarded = { ...forwarded, directory: partitionAddress(added, partition, partitions) };
      return leader.forward(forwarded);
    });

  const applyIfNeeded = async (partition: number): Promise<unknown> => {
    if (partition === 0) await refuseGrowth(view, partitions);
    if (partition === named) return apply(named, old);
    const stores = await storesOf(ask, partition);
    const at = (address: string): DiskReport[] => stores.filter(({ path }) => storesOverlap(path, address));
    // A store that was replaced in place shares its address with its successor, which has a higher number.
    const [disk] = old === undefined ? [] : at(siblingAddress(old.path, partition));
    const isAdded = added !== undefined && at(added).some((each) => each !== disk);
    const isRemoved = old !== undefined && disk === undefined;
    return isAdded || isRemoved ? {} : apply(partition, disk);
  };
  const last = [...new Set([0, named])];
  const order = [...listPartitions({ partitions }).filter((each) => !last.includes(each)), ...last];
  const coverage = await fanOut({ partitions: () => order, order: 'in-turn', stopsAt: always }, applyIfNeeded);
  const answers = completeAnswers(coverage, 'Repeat it for the others.') as Partial<DiskAnswer>[];
  const answer = answers.at(-1);
  if (answer?.gone === undefined) return answer;
  return { ...answer, gone: answers.every(({ gone }) => gone !== false) };
}

/** A new partition gets the stores of partition 0, and would miss the change. @throws OperatingError EBUSY */
async function refuseGrowth(view: WatchedCluster, partitions: number): Promise<void> {
  await view.refresh();
  if (view.partitions > partitions || view.isTaken(partitions)) {
    refuse('EBUSY', 'a partition is being added', 'Run the command again when that has finished.');
  }
}
