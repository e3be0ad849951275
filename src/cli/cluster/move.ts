/** `ostraka cluster move`: hands a partition over to another node. */
import type { Command } from 'commander';
import { systemClock } from '../../base/async/clock.js';
import { OperatingError } from '../../base/errors.js';
import type { KeyValueStore } from '../../cluster/api/key-value.js';
import { checkNode, preferNode } from '../../cluster/registry/changes.js';
import { readRegistry, type Registry } from '../../cluster/registry/registry.js';
import { beginAction } from '../shared/audited.js';
import type { Context } from '../shared/context.js';
import { progressView } from '../shared/progress.js';
import { addEtcdOptions, findTarget, withEtcd, type EtcdArguments, type Target } from './etcd-options.js';

const POLL_MS = 100;
/** The node may first have to load a checkpoint. */
const MOVE_LIMIT_MS = 10 * 60_000;

interface MoveArguments extends EtcdArguments {
  readonly partition?: string;
  readonly to?: string;
  readonly auto?: boolean;
}

const HELP = `
The old leader finishes its requests, and new ones wait for the new leader. The
chosen node then leads the partition whenever it is running, until --auto.

Example:
  ostraka cluster move big --partition 2 --to h3
  ostraka cluster move big --partition 2 --auto
`;

export function addMove(cluster: Command, context: Context): void {
  const command = cluster
    .command('move')
    .description('make another node the leader of a partition, without failed requests')
    .argument('<NAME>', 'the cluster')
    .option('--partition <NUMBER>', 'the partition; needed if there are several')
    .option('--to <NODE>', 'the new leader')
    .option('--auto', 'let the cluster choose the leader again');
  addEtcdOptions(command, false)
    .option('--json', 'print JSON')
    .addHelpText('after', HELP)
    .action(async (name: string, given: MoveArguments) => {
      if ((given.to === undefined) === (given.auto === undefined)) throw new OperatingError('EINVAL', 'give either --to NODE or --auto');
      const target = await findTarget(context.folders, name, given);
      await withEtcd(target, (kv) => move(context, kv, target, given));
    });
}

/** @throws OperatingError EINVAL */
function partitionOf({ config }: Registry, { own }: Target, text: string | undefined): number {
  const { partitions } = config;
  if (text === undefined && (partitions === 1 || (own?.partition ?? 0) > 0)) return own?.partition ?? 0;
  if (text !== undefined && /^\d+$/.test(text) && Number(text) < partitions) return Number(text);
  throw new OperatingError('EINVAL', text === undefined ? 'the cluster has several partitions' : `the cluster has no partition "${text}"`, {
    hint: `Give --partition with a number from 0 to ${partitions - 1}.`,
  });
}

function checkRunning(registry: Registry, node: string): void {
  checkNode(registry, node);
  if (!registry.alive.has(node))
    throw new OperatingError('ENOTCONN', `node "${node}" is not running`, {
      hint: `Start it there with: ostraka serve ${registry.config.name}`,
    });
}

async function move(context: Context, kv: KeyValueStore, target: Target, { to, partition: text }: MoveArguments): Promise<void> {
  const { output } = context;
  const registry = await readRegistry(kv);
  const partition = partitionOf(registry, target, text);
  if (to !== undefined) checkRunning(registry, to);
  await preferNode(kv, partition, to);
  await beginAction(context, target.name, 'cluster-move', { partition, node: to })('ok');
  if (to !== undefined) await awaitLeader(kv, partition, to);
  output.line(
    to === undefined ? `The cluster chooses the leader of partition ${partition}.` : `Node "${to}" leads partition ${partition}.`,
  );
  output.result({ name: target.name, partition, from: registry.leaders.get(partition)?.node ?? null, to: to ?? null });
}

async function awaitLeader(kv: KeyValueStore, partition: number, node: string): Promise<void> {
  const view = progressView();
  try {
    for (const endMs = systemClock.monotonicMs() + MOVE_LIMIT_MS; systemClock.monotonicMs() < endMs; await systemClock.sleep(POLL_MS)) {
      const registry = await readRegistry(kv);
      const leader = registry.leaders.get(partition);
      if (leader?.node === node && leader.pid !== null) return;
      checkRunning(registry, node);
      if (registry.preferred.get(partition) !== node)
        throw new OperatingError('ECANCELED', 'another command has moved the partition meanwhile');
      const isCurrent = registry.alive.get(node)?.upToDate.includes(partition) === true;
      const state =
        leader?.node === node ? 'the new leader is starting' : isCurrent ? 'the old leader is finishing' : 'the node is catching up';
      view.show({ label: 'Moving', state, fraction: undefined, secondsLeft: null, details: [] });
    }
  } finally {
    view.end();
  }
  throw new OperatingError('ETIMEDOUT', `node "${node}" has not taken over partition ${partition} yet`, {
    hint: "It takes over as soon as it can. The node's log shows what delays it.",
  });
}
