/**
 * Decides which node should lead each partition. Every node computes the plan from the same registry, so they agree
 * without talking to each other. A release that changed it would hand partitions back and forth with the one before.
 * The plan affects only speed and balance: the leader's key in etcd decides who leads.
 */
import { listPartitions, type ClusterRegistry } from './registry.js';
import { runningNodes } from './replica-plan.js';

type Plan = (string | undefined)[];

/** Every partition of a node asks for the plan many times a second. */
const plans = new WeakMap<ClusterRegistry, Plan>();

/**
 * Returns the node for each partition, or undefined where no node is up to date. A partition goes to the node that the
 * operator prefers. Otherwise it stays with its leader, unless another node would lead at least two partitions fewer.
 */
export function planLeaders(registry: ClusterRegistry): Readonly<Plan> {
  const known = plans.get(registry);
  if (known !== undefined) return known;
  const plan = planSingleMoves(registry);
  while (shiftAlongChain(registry, plan));
  plans.set(registry, plan);
  return plan;
}

/**
 * An idle node may hold no replica of a busy node's partitions. This finds the shortest chain of nodes between the two,
 * and lets each take one partition from the next. Returns false if there is no such chain.
 */
function shiftAlongChain(registry: ClusterRegistry, plan: Plan): boolean {
  const running = runningNodes(registry);
  const load = new Map(running.map((name) => [name, plan.filter((planned) => planned === name).length]));
  const loadOf = (name: string): number => load.get(name) ?? 0;
  for (const level of [...new Set(load.values())].sort((a, b) => a - b)) {
    /** For each node that the search has reached, what it would hand over. */
    const hops = new Map<string, { partition: number; to: string } | undefined>();
    for (const name of running) {
      if (loadOf(name) === level) hops.set(name, undefined);
    }
    for (const to of hops.keys()) {
      for (const partition of registry.alive.get(to)?.upToDate.toReversed() ?? []) {
        const from = plan[partition];
        if (from === undefined || hops.has(from) || from === registry.preferred.get(partition)) continue;
        hops.set(from, { partition, to });
        if (loadOf(from) < level + 2) continue;
        for (let hop = hops.get(from); hop !== undefined; hop = hops.get(hop.to)) plan[hop.partition] = hop.to;
        return true;
      }
    }
  }
  return false;
}

/** Plans the leaders by single moves. */
function planSingleMoves(registry: ClusterRegistry): Plan {
  const { config, nodes, alive, leaders, preferred } = registry;
  const running = runningNodes(registry);
  const isAble = (name: string | undefined, partition: number): name is string =>
    name !== undefined && nodes.has(name) && alive.get(name)?.upToDate.includes(partition) === true;
  const partitions = listPartitions(config);
  const plan = partitions.map((partition) =>
    [preferred.get(partition), leaders.get(partition)?.node].find((n) => isAble(n, partition)),
  );
  const load = new Map(running.map((name) => [name, plan.filter((planned) => planned === name).length]));
  const loadOf = (name: string): number => load.get(name) ?? 0;
  const idlest = (partition: number): string | undefined =>
    running.filter((name) => isAble(name, partition)).sort((a, b) => loadOf(a) - loadOf(b))[0];
  const assign = (partition: number, name: string): void => {
    const earlier = plan[partition];
    if (earlier !== undefined) load.set(earlier, loadOf(earlier) - 1);
    load.set(name, loadOf(name) + 1);
    plan[partition] = name;
  };
  for (const partition of partitions) {
    const name = idlest(partition);
    if (plan[partition] === undefined && name !== undefined) assign(partition, name);
  }
  // Partition 0 holds the accounts, so it moves last.
  for (const partition of partitions.toReversed()) {
    const planned = plan[partition];
    const name = idlest(partition);
    if (planned === undefined || name === undefined || planned === preferred.get(partition)) continue;
    if (loadOf(planned) - loadOf(name) >= 2) assign(partition, name);
  }
  return plan;
}
