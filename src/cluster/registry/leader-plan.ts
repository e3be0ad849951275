/**
 * Decides which node should lead each partition. Every node computes the plan from the same registry, so they agree without talking to each
 * other. The plan affects only speed and balance: the leader's key in etcd decides who leads.
 */
import { partitionsOf, type Registry } from './registry.js';

/**
 * Returns the node for each partition, or undefined where no node is up to date. A partition goes to the node that the operator prefers.
 * Otherwise it stays with its leader, unless another node would lead at least two partitions fewer.
 */
export function planLeaders({ config, nodes, alive, leaders, preferred }: Registry): (string | undefined)[] {
  const running = [...alive.keys()].filter((name) => nodes.has(name));
  const isAble = (name: string | undefined, partition: number): name is string =>
    name !== undefined && nodes.has(name) && alive.get(name)?.upToDate.includes(partition) === true;
  const partitions = partitionsOf(config);
  const plan = partitions.map((partition) => [preferred.get(partition), leaders.get(partition)?.node].find((n) => isAble(n, partition)));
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
    const [planned, name] = [plan[partition], idlest(partition)];
    if (planned === undefined || name === undefined || planned === preferred.get(partition)) continue;
    if (loadOf(planned) - loadOf(name) >= 2) assign(partition, name);
  }
  return plan;
}
