/**
 * Decides which nodes should hold the replicas of each partition. The plan affects only speed and balance: the log and
 * the checkpoints hold the index, and any node can load it from them.
 */
import { listPartitions, type ClusterRegistry } from './registry.js';

/** A leader and two followers. */
const HOLDERS = 3;

/** The reasons for a move. Each outweighs all later ones, because a node has at most 256 replicas. */
const GAIN = { preferred: 1e8, gone: 1e6, zone: 1e4, replica: 10 } as const;

/** Returns the nodes that should hold a partition's replicas. */
export function listReplicaHolders({ nodes, placement }: ClusterRegistry, partition: number): string[] {
  return nodes.size <= HOLDERS
    ? [...nodes.keys()]
    : (placement.holders[partition] ?? []).filter((name) => nodes.has(name));
}

/** Returns true if a node runs, and has a replica of the partition or is loading one. */
export function hasReplica({ alive }: ClusterRegistry, node: string, partition: number): boolean {
  return alive.get(node)?.replicas?.includes(partition) === true;
}

/** Returns true if a node runs, and says that its replica of the partition has caught up. */
export function isUpToDate({ alive }: ClusterRegistry, node: string, partition: number): boolean {
  return alive.get(node)?.upToDate.includes(partition) === true;
}

/**
 * Returns true if the partition no longer needs a replica on this node, because three others should hold it and all of
 * them have caught up.
 */
export function isRelieved(registry: ClusterRegistry, node: string, partition: number): boolean {
  const holders = listReplicaHolders(registry, partition);
  if (registry.rollback !== undefined || holders.length < HOLDERS || registry.preferred.get(partition) === node) {
    return false;
  }
  return holders.every((holder) => holder !== node && isUpToDate(registry, holder, partition));
}

export function runningNodes({ nodes, alive }: ClusterRegistry): string[] {
  return [...alive.keys()].filter((name) => nodes.has(name));
}

/**
 * Returns the running nodes in the order in which they should take a partition that has no leader. It differs between
 * partitions.
 */
export function lineOfSuccession(registry: ClusterRegistry, partition: number): string[] {
  const running = runningNodes(registry);
  const holders = listReplicaHolders(registry, partition);
  const first = partition % running.length;
  const isReady = (name: string): number => Number(holders.includes(name) || hasReplica(registry, name, partition));
  return [...running.slice(first), ...running.slice(0, first)].sort((a, b) => isReady(b) - isReady(a));
}

interface Move {
  readonly holders: string[];
  readonly from: string;
  readonly to: string;
  readonly gain: number;
}

class ReplicaPlanner {
  readonly #plan: string[][];
  readonly #loads = new Map<string, number>();
  /** Only a running node gets a further replica. */
  readonly #running: string[];

  constructor(
    private readonly registry: ClusterRegistry,
    private readonly gone: ReadonlySet<string>,
  ) {
    this.#plan = listPartitions(registry.config).map((partition) => listReplicaHolders(registry, partition));
    this.#running = runningNodes(registry).filter((name) => !gone.has(name));
    for (const name of this.#plan.flat()) this.#count(name, 1);
  }

  run(): string[][] {
    for (const [partition, holders] of this.#plan.entries()) this.#fill(partition, holders);
    for (let move = this.#bestMove(); move !== undefined; move = this.#bestMove()) {
      move.holders[move.holders.indexOf(move.from)] = move.to;
      this.#count(move.from, -1);
      this.#count(move.to, 1);
    }
    return this.#plan.map((holders) => holders.sort());
  }

  #load(name: string): number {
    return this.#loads.get(name) ?? 0;
  }

  #count(name: string, change: number): void {
    this.#loads.set(name, this.#load(name) + change);
  }

  /** A node without a zone is a zone of its own. */
  #sharesZone(name: string, others: readonly string[]): boolean {
    const { nodes } = this.registry;
    const zone = nodes.get(name)?.zone;
    return zone !== undefined && others.some((other) => nodes.get(other)?.zone === zone);
  }

  /** Breaks ties in favour of a node that has the replica, and most of all of the leader. */
  #attachment(name: string, partition: number): number {
    return (
      Number(hasReplica(this.registry, name, partition)) + Number(this.registry.leaders.get(partition)?.node === name)
    );
  }

  #fill(partition: number, holders: string[]): void {
    const cost = (name: string): number =>
      GAIN.zone * Number(this.#sharesZone(name, holders)) +
      GAIN.replica * this.#load(name) -
      this.#attachment(name, partition);
    while (holders.length < HOLDERS) {
      const [name] = this.#running.filter((each) => !holders.includes(each)).sort((a, b) => cost(a) - cost(b));
      if (name === undefined) return;
      holders.push(name);
      this.#count(name, 1);
    }
  }

  #bestMove(): Move | undefined {
    const idlestFirst = this.#running.toSorted((a, b) => this.#load(a) - this.#load(b));
    let best: Move | undefined;
    for (const [partition, holders] of this.#plan.entries()) {
      const preferred = this.registry.preferred.get(partition);
      const isFree = (name: string): boolean => !holders.includes(name);
      const candidates = [
        preferred && this.#running.find((name) => name === preferred && isFree(name)),
        idlestFirst.find(isFree),
      ];
      for (const from of holders) {
        const staying = holders.filter((name) => name !== from);
        const baseWorth = (name: string): number => {
          if (this.gone.has(name)) return -GAIN.gone;
          return name === preferred ? GAIN.preferred : 0;
        };
        const worth = (name: string): number => baseWorth(name) - (this.#sharesZone(name, staying) ? GAIN.zone : 0);
        for (const to of [
          ...candidates,
          idlestFirst.find((name) => isFree(name) && !this.#sharesZone(name, staying)),
        ]) {
          if (to === undefined) continue;
          const reason = worth(to) - worth(from) + GAIN.replica * (this.#load(from) - this.#load(to) - 1);
          if (reason <= 0) continue;
          const gain = reason + this.#attachment(to, partition) - this.#attachment(from, partition);
          if (gain > (best?.gain ?? 0)) best = { holders, from, to, gain };
        }
      }
    }
    return best;
  }
}

/**
 * Returns the holders of each partition. A replica moves only to the node that the operator prefers, away from a node
 * that is gone, into a further zone, or to a node that has at least two replicas fewer.
 * @param gone the nodes that have not been running for a long time, or have no room
 */
export function planReplicas(registry: ClusterRegistry, gone: ReadonlySet<string>): string[][] {
  return new ReplicaPlanner(registry, gone).run();
}
