/** `ostraka cluster status`: shows etcd, the nodes, the leaders and, on a running node, the health of each partition. */
import type { Command } from 'commander';
import { asOperatingError, ignoreFailure, OperatingError } from '../../base/errors.js';
import { formatBytes } from '../../base/values/size.js';
import type { ClusterReport, EtcdReport, PartitionReport } from '../../cluster/api/cluster-report.js';
import { readClusterReport, readEtcdReports } from '../../cluster/registry/report.js';
import { reachDaemon } from '../../admin/socket/control-client.js';
import { requestStatus } from '../../admin/client/pool-status.js';
import type { Folders } from '../../config/folders.js';
import { findDefinition } from '../../config/pool-definition.js';
import type { PoolHealth, StatusReport } from '../../monitoring/api/status-report.js';
import type { Context } from '../shared/context.js';
import { exitCodes, failsCheck } from '../shared/exit-codes.js';
import { healthWord } from '../shared/health.js';
import type { Output } from '../shared/output.js';
import { addEtcdOptions, findTarget, withEtcd, type EtcdArguments } from './etcd-options.js';

interface PartitionHealth extends PartitionReport {
  /** It is `unknown` unless the command runs on a running node and the partition has a leader. */
  readonly health: PoolHealth;
  readonly problems: readonly string[];
  readonly used_bytes: number | null;
}

export function addClusterStatus(cluster: Command, context: Context): void {
  const command = cluster
    .command('status')
    .description("show a cluster's nodes, leaders and health")
    .argument('<NAME>', 'the cluster')
    .option('--check', `exit with ${exitCodes.found.code} unless all members of etcd and all nodes run, and all partitions are healthy`);
  addEtcdOptions(command, false)
    .option('--json', 'print JSON')
    .addHelpText('after', '\nExample:\n  ostraka cluster status big\n')
    .action((name: string, given: EtcdArguments & { check?: boolean }) => status(context, name, given));
}

async function status({ folders, output }: Context, name: string, given: EtcdArguments & { check?: boolean }): Promise<void> {
  const target = await findTarget(folders, name, given);
  const report = await withEtcd(target, (kv) =>
    readClusterReport(kv).catch(async (error: unknown) => {
      ignoreFailure(error);
      printEtcd(output, await readEtcdReports(kv));
      throw error;
    }),
  ).catch(failsCheck(given.check === true));
  const partitions = await Promise.all(
    report.partitions.map(async (partition): Promise<PartitionHealth> => {
      if (!partition.ready) return { ...partition, health: report.halted ? 'failing' : 'unknown', problems: [], used_bytes: null };
      const answer = target.own === undefined ? undefined : await statusOf(folders, partition.pool).catch(asOperatingError);
      if (answer instanceof OperatingError) return { ...partition, health: 'unknown', problems: [answer.message], used_bytes: null };
      const problems = answer?.problems.map(({ message }) => message) ?? [];
      return { ...partition, health: answer?.health ?? 'unknown', problems, used_bytes: answer?.used_bytes ?? null };
    }),
  );
  print(output, report, partitions);
  const online = [...report.etcd, ...report.nodes].every((each) => each.online);
  const healthy = online && report.problems.length === 0 && partitions.every(({ health }) => health === 'good');
  output.result({ ...report, partitions, healthy });
  if (given.check === true && !healthy) process.exitCode = exitCodes.found.code;
}

async function statusOf(folders: Folders, pool: string): Promise<StatusReport | undefined> {
  const definition = await findDefinition(folders, pool);
  const client = definition && (await reachDaemon(folders, definition));
  try {
    return client && (await requestStatus(client));
  } finally {
    client?.close();
  }
}

function onlineWord({ colours }: Output, online: boolean): string {
  return online ? colours.green('online') : colours.red('offline');
}

function printEtcd(output: Output, members: readonly EtcdReport[]): void {
  const rows = members.map(({ url, online, version, database_bytes: bytes, leader, error, alarms }) => [
    ...[url, onlineWord(output, online), version ?? '-', bytes === null ? '-' : formatBytes(bytes)],
    error ?? [...(leader === true ? ['leader'] : []), ...alarms].join(', '),
  ]);
  output.table(['ETCD', 'STATE', 'VERSION', 'SIZE', 'NOTE'], rows, [3], 4);
}

function print(
  output: Output,
  { name, etcd, nodes, halted, problems: shared }: ClusterReport,
  partitions: readonly PartitionHealth[],
): void {
  printEtcd(output, etcd);
  output.line();
  const nodeRows = nodes.map((node) => [
    ...[
      node.name,
      halted && node.online ? output.colours.red(node.halted ? 'halted' : 'saving') : onlineWord(output, node.online),
      node.zone ?? '-',
      node.address,
      node.endpoint ?? '-',
    ],
    node.leads.join(',') || '-',
  ]);
  if (nodes.length === 0) output.line(`No node has joined yet. On each machine, run: ostraka cluster join ${name} …`);
  else output.table(['NODE', 'STATE', 'ZONE', 'ADDRESS', 'S3', 'LEADS'], nodeRows);
  output.line();
  const rows = partitions.map(({ number, pool, leader, ready, preferred, health, used_bytes: used }) => [
    ...[String(number), pool, leader === null ? output.colours.red('none') : `${leader}${ready ? '' : ' (starting)'}`],
    ...[preferred ?? '-', used === null ? '-' : formatBytes(used), healthWord(output, health)],
  ]);
  output.table(['PARTITION', 'POOL', 'LEADER', 'PREFERRED', 'USED', 'HEALTH'], rows, [4]);
  for (const problem of shared) output.paragraph(output.colours.yellow(problem));
  for (const { pool, problems } of partitions)
    for (const problem of problems) output.paragraph(output.colours.yellow(`${pool}: ${problem}`));
}
