/**
 * Answers the operations that cover a whole cluster. A node that does not answer is named, and does not hide the others
 * (I8).
 */
import type { Socket } from 'node:net';
import type { WholeCluster } from '../../../admin/api/operation-context.js';
import type { OperationCall } from '../../../admin/api/operation.js';
import { PartitionTasks } from '../../../admin/api/partition-tasks.js';
import { ControlClient } from '../../../admin/socket/control-client.js';
import { must } from '../../../base/assert.js';
import { limitWait, systemClock } from '../../../base/async/clock.js';
import { repeatEvery } from '../../../base/async/repeat-every.js';
import { asOperatingError, OperatingError, refuse } from '../../../base/errors.js';
import type { Log } from '../../../base/log.js';
import type { Folders } from '../../../base/user-folders.js';
import { poolPaths } from '../../../pool/config/folders.js';
import { storePool } from '../../../pool/config/partition-name.js';
import type { KeyValueStore } from '../../api/key-value.js';
import { callsOver, serveCalls, type CallServer, type Calling } from '../../partitions/calls.js';
import type { Peers } from '../../peers/peers.js';
import { findHosts, hostNamed, presentHosts } from '../../registry/hosts.js';
import { listPartitions, readRegistry } from '../../registry/registry.js';
import { type ClusterSettings, partitionFolders, serviceSocket } from '../../../pool/config/cluster-settings.js';
import { DELIVERY_TIMEOUT_MS } from '../../../admin/monitoring/alerts/limits.js';
import {
  chooseReceivers,
  receiverReport,
  type AlertReceiver,
  type ReceiverEdit,
} from '../../../admin/monitoring/alerts/receivers.js';
import { EVENT_PAGE_MAX, type DeliveryReport } from '../../../admin/monitoring/api/event-report.js';
import {
  placeKey,
  type ClusterAudit,
  type ClusterAuditRequest,
  type ClusterEvents,
} from '../../../admin/monitoring/api/whole-cluster.js';
import type {
  ClusterEventsRequest,
  ClusterStatus,
  Missing,
  NodeAndPartition,
} from '../../../admin/monitoring/api/whole-cluster.js';
import { mergePages } from '../../../admin/monitoring/audit/merge-pages.js';
import type { BudgetChange } from '../../../pool/jobs/snapshot-budget.js';
import type { Schedule, ScheduleChange } from '../../../pool/jobs/snapshot-schedule.js';
import { changeSharedReceivers, changeSharedSchedule, sharedReceivers } from '../partition/shared-settings.js';
import { clusterStatus } from './cluster-status.js';
import { nodeRecords, RECORDS_SERVICE, type Records, type NodeRecordsOptions } from './node-records.js';

/** The time that a node has for one call. The longest is the test of a receiver that hangs. */
const CALL_MS = DELIVERY_TIMEOUT_MS + 10_000;

const STORE_WATCH_MS = 1000;

/** The node of a host offers the control socket of its store as this service. */
export const STORE_SERVICE = 'store';

/**
 * Returns the control socket of this host's store, or undefined if the node is no host. Only a host follows a file of
 * etcd's members. On any other node, a pool of that name is no part of the cluster.
 */
export function storeSocket(folders: Folders, { name, etcd }: ClusterSettings): string | undefined {
  return etcd.membersFile === undefined ? undefined : poolPaths(folders, storePool(name)).socket;
}

interface Options extends NodeRecordsOptions {
  readonly kv: KeyValueStore;
  readonly peers: Peers;
  readonly log: Log;
}

interface Gathered<T> {
  readonly items: T[];
  readonly missing: Missing[];
}

export class WholeClusterService implements WholeCluster {
  readonly tasks: PartitionTasks;
  readonly #stopping = new AbortController();
  #server: CallServer | undefined;

  constructor(private readonly options: Options) {
    this.tasks = new PartitionTasks(systemClock, options.log);
  }

  /** Offers this node's records to the others. @throws OperatingError */
  async start(): Promise<void> {
    const { folders, cluster } = this.options;
    const path = serviceSocket(partitionFolders(folders), cluster.name, RECORDS_SERVICE);
    this.#server = await serveCalls(path, nodeRecords(this.options, this.#stopping.signal));
  }

  async stop(): Promise<void> {
    this.#stopping.abort();
    this.tasks.close();
    await this.#server?.close();
  }

  /** Waits until each running node obeys the shared S3 settings. Returns the nodes that have not confirmed that. */
  async spreadSettings(): Promise<{ node: string; reason: string }[]> {
    const follow = async (call: Calling<Records>): Promise<never[]> => {
      await call('followSettings', undefined);
      return [];
    };
    const { missing } = await this.#fromNodes(follow, this.options.view.registry.alive.keys());
    return missing.map(({ node, reason }) => ({ node: must(node, 'a node was asked'), reason }));
  }

  partitions(): ReturnType<WholeCluster['partitions']> {
    const { view, cluster } = this.options;
    return { cluster: cluster.name, partitions: view.partitions };
  }

  status(): Promise<ClusterStatus> {
    return clusterStatus(this.options.kv, this.options.view, this.options.peers);
  }

  /** Passes a request on to the store of a host, through the node of that host. */
  async askStore(name: string, { request, connection, caller }: OperationCall): Promise<unknown> {
    const { kv, view, peers, cluster } = this.options;
    const hosts =
      (await findHosts(kv)) ?? refuse('EINVAL', `cluster "${cluster.name}" has stores of its own, and no hosts`);
    const { host, port } = hostNamed(presentHosts(hosts.list), name, cluster.name);
    const hint = `On that host, the command works with the name ${storePool(cluster.name)}.`;
    const unreachable = (cause: string): OperatingError =>
      new OperatingError('ENOTCONN', `the store of host "${name}" cannot be reached: ${cause}`, { hint });
    const isOffline = (): boolean => view.failure !== undefined || !view.registry.alive.has(name);
    if (isOffline()) throw unreachable('its node is offline');
    const socket = await peers.toNode({ name, host, port }, STORE_SERVICE).catch((thrown: unknown) => {
      throw unreachable(asOperatingError(thrown).message);
    });
    const client = ControlClient.over(socket);
    client.caller = caller;
    // A change of the disks may take minutes, so only the loss of either end stops the wait.
    const stopWatching = repeatEvery(systemClock, STORE_WATCH_MS, () => {
      if (connection.aborted || isOffline()) socket.destroy(unreachable('its node has gone offline'));
    });
    try {
      return await client.forward(request);
    } finally {
      stopWatching();
      client.close();
    }
  }

  async audit({ partition, filter, from }: ClusterAuditRequest): Promise<ClusterAudit> {
    const isChosen = this.#chosen(partition);
    const { items, missing } = await this.#fromPlaces(
      (place) => isChosen(place) && (from === undefined || placeKey(place) in from),
      (call, place) => call('audit', { partition: place.partition, filter, from: from?.[placeKey(place)] }),
      from === undefined ? undefined : new Set(Object.keys(from).map(nodeOfPlaceKey)),
    );
    return { ...mergePages(items), missing };
  }

  async events({ partition, after, limit = EVENT_PAGE_MAX }: ClusterEventsRequest): Promise<ClusterEvents> {
    const { items: histories, missing } = await this.#fromPlaces(this.#chosen(partition), (call, place) =>
      call('events', {
        partition: place.partition,
        limit,
        after: after === undefined ? undefined : (after[placeKey(place)] ?? { since: 0, id: 0 }),
      }),
    );

    const all = histories.flatMap(({ items, since, ...place }) => {
      // Each history keeps its order even if a clock has gone back, or the cursor would skip events.
      let order = 0;
      return items.map((event) => {
        order = Math.max(order, event.time);
        return { since, order, event: { ...event, ...place } };
      });
    });
    all.sort((a, b) => a.order - b.order);

    // With a cursor the caller gets the oldest events after it. Without one it gets the newest, and skips the rest.
    const passed = after === undefined ? all : all.slice(0, limit);
    const next = { ...after };
    for (const { since, event } of passed) next[placeKey(event)] = { since, id: event.id };
    return { items: passed.slice(-limit).map(({ event }) => event), next, missing };
  }

  changeReceivers(edit: ReceiverEdit): Promise<AlertReceiver> {
    return changeSharedReceivers(this.options.kv, this.options.keys, edit);
  }

  async receivers(): ReturnType<WholeCluster['receivers']> {
    const receivers = await this.#receivers();
    const { view } = this.options;
    const leading = listPartitions(view).map((partition) => view.leaderOf(partition)?.name);
    const { items: leaders, missing } = await this.#fromPlaces(
      ({ node, partition }) => leading[partition] === node,
      async (call, { partition }) => ({ reports: await call('deliveries', { partition, receivers }) }),
    );
    for (const [partition, node] of leading.entries()) {
      if (node === undefined) {
        missing.push({ node: null, partition, reason: 'it has no leader, so it sends no alerts' });
      }
    }

    const total = (at: number): DeliveryReport => {
      const all = leaders.flatMap(({ node, reports }) => {
        const report = reports[at];
        return report === undefined ? [] : [{ node, ...report }];
      });
      const sum = (field: 'pending' | 'failures' | 'dropped'): number =>
        all.reduce((count, each) => count + each[field], 0);
      const failed = all.find(({ error }) => error !== null);
      const lastDelivery = Math.max(0, ...all.map((each) => each.delivered_at ?? 0));
      return {
        pending: sum('pending'),
        failures: sum('failures'),
        dropped: sum('dropped'),
        error: failed === undefined ? null : `on node "${failed.node}", ${failed.error}`,
        delivered_at: lastDelivery === 0 ? null : lastDelivery,
      };
    };
    return { items: receivers.map((receiver, at) => ({ ...receiverReport(receiver), ...total(at) })), missing };
  }

  async testReceivers(id: number | undefined): ReturnType<WholeCluster['testReceivers']> {
    const receivers = chooseReceivers(await this.#receivers(), id);
    return this.#fromNodes(async (call, node) => {
      const results = await call('test', receivers);
      return results.map((result) => ({ ...result, node }));
    });
  }

  changeSchedule(counts: ScheduleChange, budget?: BudgetChange): Promise<Schedule> {
    return changeSharedSchedule(this.options.kv, counts, budget);
  }

  /** The view may not have the latest change yet. */
  async #receivers(): Promise<AlertReceiver[]> {
    return sharedReceivers(await readRegistry(this.options.kv), this.options.keys);
  }

  #chosen(wanted: number | undefined): (place: NodeAndPartition) => boolean {
    if ((wanted ?? 0) >= this.options.view.partitions) refuse('ENOENT', `the cluster has no partition ${wanted}`);
    return ({ partition }) => wanted === undefined || partition === wanted;
  }

  /** Asks each node about each partition of which it has records. */
  async #fromPlaces<T>(
    isWanted: (place: NodeAndPartition) => boolean,
    ask: (call: Calling<Records>, place: NodeAndPartition) => Promise<T>,
    nodes?: Iterable<string>,
  ): Promise<Gathered<NodeAndPartition & T>> {
    const failed: Missing[] = [];
    const { items, missing } = await this.#fromNodes(async (call, node) => {
      const answers: (NodeAndPartition & T)[] = [];
      const partitions = await call('partitions', undefined);
      const places = partitions.map((partition) => ({ node, partition })).filter(isWanted);
      for (const place of places) {
        try {
          const answer = await ask(call, place);
          answers.push({ ...place, ...answer });
        } catch (thrown) {
          failed.push({ ...place, reason: asOperatingError(thrown).message });
        }
      }
      return answers;
    }, nodes);
    return { items, missing: [...missing, ...failed] };
  }

  async #fromNodes<T>(
    ask: (call: Calling<Records>, node: string) => Promise<T[]>,
    nodes: Iterable<string> = this.options.view.registry.nodes.keys(),
  ): Promise<Gathered<T>> {
    const missing: Missing[] = [];
    const answers = [...nodes].map(async (node) => {
      try {
        const socket = await this.#connect(node);
        return await ask(callsInTime(socket), node).finally(() => socket.destroy());
      } catch (thrown) {
        missing.push({ node, partition: null, reason: asOperatingError(thrown).message });
        return [];
      }
    });
    const lists = await Promise.all(answers);
    return { items: lists.flat(), missing };
  }

  #connect(name: string): Promise<Socket> {
    const { view, peers, cluster } = this.options;
    const { nodes, alive } = view.registry;
    const address = nodes.get(name) ?? refuse('ENOENT', 'it has left the cluster');
    if (name !== cluster.node.name && !alive.has(name)) refuse('ENOTCONN', 'it is offline');
    return peers.toNode({ ...address, name }, RECORDS_SERVICE);
  }
}

/** A key has the form NODE/PARTITION. */
function nodeOfPlaceKey(key: string): string {
  return key.replace(/\/\d+$/, '');
}

function callsInTime(socket: Socket): Calling<Records> {
  const call = callsOver<Records>(socket);
  return (name, argument) => {
    const answer = call(name, argument);
    const cancelTimeout = limitWait(systemClock, CALL_MS, () =>
      socket.destroy(new OperatingError('ETIMEDOUT', 'it took too long')),
    );
    return answer.finally(cancelTimeout);
  };
}
