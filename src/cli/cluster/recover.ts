/** The part of `ostraka recover` that restores a cluster whose etcd is lost or was rolled back. */
import { join } from 'node:path';
import type { Command } from 'commander';
import { ignoreFailure, OperatingError } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import { findDefinition } from '../../config/pool-definition.js';
import type { PartitionPlan, RecoveredCluster } from '../../node/partition/recover-cluster.js';
import { addRecover, needsConfirmation, printLosses, stepPrinter, type RecoverArguments } from '../maintenance/recover.js';
import { audited } from '../shared/audited.js';
import type { Context } from '../shared/context.js';
import { typedPaths, type Output } from '../shared/output.js';
import { progressView } from '../shared/progress.js';
import { addEtcdOptions, findTarget, withEtcd, type EtcdArguments, type Target } from './etcd-options.js';

interface ClusterArguments extends RecoverArguments, EtcdArguments {
  readonly disk?: readonly string[];
}

const HELP = `
For a cluster:
  If etcd is lost for good, stop all nodes, start an empty etcd, and run recover
  on one node. It restores each partition from the newest checkpoint in the
  stores, or from this node's replica if that is newer. Then join every node
  again. On a machine that has not joined, give --etcd and --disk.

  If etcd was restored from a snapshot, the cluster halts. Wait until "ostraka
  cluster status" shows every node as halted, stop them all, and run recover on
  one. Then start the nodes again.

  ostraka recover big --etcd h4,h5,h6 --yes
`;

export function addClusterRecover(program: Command, context: Context): void {
  const command = addRecover(program, context, async (name, given: ClusterArguments) => {
    const definition = await findDefinition(context.folders, name);
    const { etcd, etcdCa, etcdCert, etcdKey, etcdUser, etcdPasswordFile, etcdTimeout, disk } = given;
    const hasOptions = [etcd, etcdCa, etcdCert, etcdKey, etcdUser, etcdPasswordFile, etcdTimeout, disk].some(
      (value) => value !== undefined,
    );
    if (hasOptions && definition !== undefined && definition.cluster === undefined)
      throw new OperatingError('EINVAL', `pool "${name}" is not a cluster, so it takes neither --etcd nor --disk`);
    if (hasOptions && (given.discardUnknown === true || given.fromSnapshot !== undefined))
      throw new OperatingError('EINVAL', '--etcd and --disk cannot be combined with --discard-unknown or --from-snapshot');
    if (!hasOptions && (definition?.cluster === undefined || given.discardUnknown === true)) return false;
    if (given.fromSnapshot !== undefined)
      throw new OperatingError('EINVAL', 'a cluster is recovered from its checkpoints, without --from-snapshot', {
        hint: 'To return a partition to an index backup or export, use "ostraka index import".',
      });
    await recover(context, await findTarget(context.folders, name, given), given);
    return true;
  });
  command.option('--disk <ADDRESS...>', 'for a cluster that this machine has not joined: stores, as given to "cluster init"');
  addEtcdOptions(command, false, 'for a cluster: the empty etcd, if it has other URLs than the lost one').addHelpText('after', HELP);
}

/** Two clusters on the same stores would free each other's data. */
async function refuseRunning({ name, etcd, own }: Target): Promise<void> {
  if (own === undefined || own.etcd.endpoints.join() === etcd.endpoints.join()) return;
  const { findRegistry } = await import('../../cluster/registry/registry.js');
  const registry = await withEtcd({ name, etcd: own.etcd }, findRegistry).catch(ignoreFailure);
  if (registry !== undefined && registry.alive.size > 0)
    throw new OperatingError('EBUSY', `cluster "${name}" is still running on its earlier etcd`, {
      hint: `Run "ostraka stop ${name}" on these nodes: ${[...registry.alive.keys()].join(', ')}`,
    });
}

async function recover(context: Context, target: Target, { disk = [], yes = false }: ClusterArguments): Promise<void> {
  const { folders, output } = context;
  const { name } = target;
  if (target.own === undefined && disk.length === 0)
    throw new OperatingError('EINVAL', `this machine does not know the stores of cluster "${name}"`, { hint: 'Give them with --disk.' });
  const { parseStoreDisks } = await import('../../pool/members/store-disks.js');
  const { takeLocalLock } = await import('../../node/partition/local-lock.js');
  const { planClusterRecovery, recoverCluster } = await import('../../node/partition/recover-cluster.js');
  const { unlockSlots } = await import('../keys/find-key.js');
  const disks = parseStoreDisks(disk, []).map(({ address }) => address);
  const view = progressView();
  await withEtcd(target, async (kv) => {
    await refuseRunning(target);
    const lock = await takeLocalLock(folders, name, 'node').catch((thrown: unknown) => {
      if (!(thrown instanceof OperatingError) || thrown.code !== 'EBUSY') throw thrown;
      throw new OperatingError('EBUSY', "this machine's node is running", { hint: `Run "ostraka stop ${name}" on every node first.` });
    });
    try {
      const plans = await planClusterRecovery({
        ...{ folders, name, kv, disks, log: () => undefined, progress: stepPrinter(output, view) },
        unlock: async (definition, lists) => {
          if (definition.encryption !== undefined) return (await unlockSlots(context, definition, lists)).keys;
          if (context.keyFile !== undefined) throw new OperatingError('EINVAL', `a key was given, but cluster "${name}" is not encrypted`);
          return undefined;
        },
      });
      printPlan(output, plans);
      if (!yes) {
        output.result(recoveryDocument(name, plans, undefined));
        throw needsConfirmation('This is only the plan.');
      }
      const recovered = await audited(context, name, 'recover', { etcd: target.etcd.endpoints }, async (started) => {
        await started();
        return recoverCluster(plans);
      }).finally(() => view.end());
      await printReport(context, name, plans, recovered);
      output.result(recoveryDocument(name, plans, recovered));
    } finally {
      await lock.close();
    }
  });
}

const takenAt = ({ source }: PartitionPlan): string | null =>
  source.checkpoint === undefined ? null : new Date(source.checkpoint.seconds * 1000).toISOString();

function describeSource(plan: PartitionPlan): string {
  const { kind, point } = plan.source;
  const position = `log position ${point.position} of epoch ${point.epoch}`;
  const taken = takenAt(plan);
  if (kind === 'empty') return 'it has no checkpoint, so it will be empty';
  if (kind === 'etcd') return `the log in etcd, at ${position}`;
  if (kind === 'checkpoint') return `the checkpoint of ${taken ?? ''}, at ${position}`;
  return `this machine's replica, at ${position}${taken === null ? '' : `, which is newer than the checkpoint of ${taken}`}`;
}

function printPlan(output: Output, plans: readonly PartitionPlan[]): void {
  const rolledBack = isRollback(plans);
  if (rolledBack) output.line('etcd was rolled back to an older state. The newest state of each partition is:');
  for (const [partition, plan] of plans.entries()) {
    const { missed, forked } = plan.source;
    const { missing, membership } = plan.recovery.found;
    output.line(`Partition ${partition}: ${describeSource(plan)}.`);
    if (forked)
      output.warning(
        `partition ${partition} was led again before the rollback was noticed, and has two histories. The longer one is restored. ` +
          `To list the checkpoints of both afterwards, run: ostraka index import ${plan.recovery.found.definition.name} checkpoint:`,
      );
    if (missed !== undefined)
      output.warning(
        `partition ${partition} had reached log position ${missed.position} of epoch ${missed.epoch}. A node that has not been rebooted may ` +
          (rolledBack
            ? 'have that. Start it, and wait until "ostraka cluster status" shows it as halted.'
            : 'have that. Recover on that node.'),
      );
    for (const reason of plan.source.damaged) output.warning(`partition ${partition}: ${reason}`);
    for (const reason of missing) output.warning(`a store cannot be read: ${reason}`);
    if (missing.length > membership.m)
      output.warning(`the ${missing.length} missing stores may hold a newer checkpoint of partition ${partition}.`);
  }
  output.line('What may be lost:');
  output.line('  - all changes after these positions: newer objects, locks and users will be missing, and deleted ones will reappear;');
  output.line('  - data that has been freed since then: the affected files are listed at the end, and reading them fails;');
  output.line(`  - ${rolledBack ? 'recent changes to ' : ''}the list of nodes, and the cluster's S3 settings.`);
  if (!rolledBack)
    output.line('A node that has not been rebooted has a replica, and may show later positions. Recover on the node with the latest.');
  output.line('Every node must be stopped, and the lost etcd must never be started again. Data that belongs to no file is kept.');
}

const isRollback = (plans: readonly PartitionPlan[]): boolean => plans.some(({ rolledBack }) => rolledBack);

async function printReport(context: Context, name: string, plans: readonly PartitionPlan[], recovered: RecoveredCluster): Promise<void> {
  const { folders, output } = context;
  for (const [partition, report] of recovered.partitions.entries()) {
    const recovery = plans[partition]?.recovery;
    const pool = recovery?.found.definition.name ?? name;
    output.line();
    output.line(`Partition ${partition} has ${plural(report.buckets.length, 'bucket')} and ${plural(report.blobs, 'blob')}.`);
    await printLosses(
      output,
      pool,
      report,
      recovery?.keys === undefined ? join(folders.state, `recover-${pool}-lost-files.txt`) : undefined,
    );
  }
  for (const { bucket, partition } of recovered.shadowed)
    output.warning(`bucket "${bucket}" of partition ${partition} is hidden by one of the same name in another partition.`);
  output.line();
  output.line(
    'Until you accept this state, nothing expires, and deleting older data frees no space. To accept it, stop all nodes and run:',
  );
  for (const { recovery } of plans) output.line(`  ostraka recover ${recovery.found.definition.name} --discard-unknown --yes`);
  output.line(output.colours.green(`Cluster "${name}" is restored.`));
  if (isRollback(plans)) {
    output.line(`Start every node with "ostraka serve ${name}". One that joined after etcd's snapshot must join again.`);
    output.warning('the list of nodes and the S3 settings, such as the block on public access, are those of the snapshot. Check them.');
    return;
  }
  output.line(`Run "ostraka cluster join ${name}" again on every node.`);
  output.warning(
    'the S3 settings, such as the region and the block on public access, have their defaults. Set them with "ostraka s3 enable".',
  );
}

function recoveryDocument(cluster: string, plans: readonly PartitionPlan[], recovered: RecoveredCluster | undefined): unknown {
  const partitions = plans.map((plan, number) => {
    const { kind, point, damaged, missed, forked } = plan.source;
    const { definition, missing } = plan.recovery.found;
    const report = recovered?.partitions[number];
    return {
      number,
      pool: definition.name,
      plan: {
        source: kind,
        checkpointCreated: takenAt(plan),
        position: point.position,
        epoch: point.epoch,
        reachedPosition: (missed ?? point).position,
        forked,
        damaged,
        missingStores: missing,
      },
      result: report === undefined ? null : { ...report, lostFiles: typedPaths(report.lostFiles) },
    };
  });
  return { cluster, rolledBack: isRollback(plans), partitions, hiddenBuckets: recovered?.shadowed ?? [] };
}
