/** `ostraka cluster status`: shows etcd, the hosts, the nodes and the partitions. */
import { clusterFigures, clusterProblems } from '../../../admin/monitoring/api/cluster-text.js';
import type { ClusterStatus } from '../../../admin/monitoring/api/whole-cluster.js';
import { OperatingError, asOperatingError, isErrno, refuse } from '../../../base/errors.js';
import type {
  ClusterReport,
  EtcdReport,
  HostReport,
  PartitionReport,
} from '../../../admin/monitoring/api/cluster-report.js';
import { readClusterReport, readEtcdReports } from '../../../cluster/registry/report.js';
import { activeHosts, findHosts, hostReports, recoveryStep } from '../../../cluster/registry/hosts.js';
import { findDefinition } from '../../../pool/config/pool-definition.js';
import { findHost, knownHosts, refuseRemoved } from '../../../cluster/hosts/machine/host.js';
import type { PoolHealth, StatusReport } from '../../../admin/monitoring/api/status-report.js';
import { remoteCommand } from '../../shared/command.js';
import type { CommandContext } from '../../shared/context.js';
import { printCopies } from '../reports.js';
import { exitCodes, failsCheck } from '../../shared/exit-codes.js';
import { healthWord } from '../../shared/health.js';
import type { Output } from '../../shared/output.js';
import { formatSize, present } from '../../shared/values.js';
import { askDaemon, withDaemon } from '../../shared/with-pool.js';
import { parseEtcdSettings, withEtcd, KNOWN_ETCD, findCluster, type FoundCluster } from './etcd-options.js';
import { ignoreReportedElsewhere } from '../../../base/expected-errors.js';

export const status = remoteCommand('status', "show a cluster's disks, nodes, leaders, replicas and health", {
  takes: {
    '<NAME>': 'the cluster',
    '--check':
      `exit with ${exitCodes.found.code} unless all members of etcd and all nodes run, ` +
      'and all hosts and partitions are healthy',
    ...KNOWN_ETCD,
  },
  examples: ['big'],
}).action(async ({ context, folders, output, pool, remote, send }, { check = false, ...given }) => {
  // With --endpoint, this refuses the other options for etcd.
  parseEtcdSettings(given);
  const host = remote ? undefined : await findHost(folders, pool);
  if (host !== undefined) refuseRemoved(host, await knownHosts(host));
  const target = remote ? undefined : await findCluster(folders, pool, given);
  const reading = target ? readReport(output, target) : send({ verb: 'cluster-report' });
  const report = await reading.catch(failsCheck(check));
  const hasNode = remote !== undefined || target?.own !== undefined;
  const asking = hasNode ? askDaemon(context, report.name, { verb: 'status-all' }) : undefined;
  const whole = await asking?.catch(
    (thrown: unknown) =>
      void output.warning(`the node has not judged the cluster: ${asOperatingError(thrown).message}`),
  );
  const partitions = await Promise.all(
    report.partitions.map((each) => partitionHealth(context, report, each, hasNode, whole)),
  );
  print(output, report, partitions);
  if (whole !== undefined) output.lines(clusterFigures(whole));
  // The scope of a token may lack the node's verdict.
  const isSound = ({ health, problems }: HostReport): boolean => health === 'good' && problems.length === 0;
  const online = [...report.etcd, ...report.nodes].every((each) => each.online) && (report.hosts ?? []).every(isSound);
  const seemsHealthy = online && report.problems.length === 0 && partitions.every(({ health }) => health === 'good');
  const healthy = seemsHealthy && (whole === undefined || whole.health === 'good');
  if (seemsHealthy && whole !== undefined) {
    for (const problem of clusterProblems(whole)) output.paragraph(output.colours.yellow(problem));
  }
  output.result({ ...report, partitions, space: whole?.space, zones_may_fail: whole?.zones_may_fail, healthy });
  if (check && !healthy) process.exitCode = exitCodes.found.code;
});

interface PartitionHealth extends PartitionReport, Pick<StatusReport, 'backups' | 'replicas' | 'targets'> {
  /**
   * The partition's health. It is `unknown` unless the command runs on a running node and the partition has a leader.
   */
  readonly health: PoolHealth;
  readonly problems: readonly string[];
  readonly used_bytes: number | null;
}

/** @param hasNode the command can ask a node, and not only etcd */
async function partitionHealth(
  context: CommandContext,
  { halted }: ClusterReport,
  partition: PartitionReport,
  hasNode: boolean,
  whole: ClusterStatus | undefined,
): Promise<PartitionHealth> {
  if (!partition.ready) return { ...partition, health: halted ? 'failing' : 'unknown', problems: [], used_bytes: null };

  const answer = hasNode ? await partitionStatus(context, partition.pool).catch(asOperatingError) : undefined;
  if (answer instanceof OperatingError) {
    return { ...partition, health: 'unknown', problems: [answer.message], used_bytes: null };
  }
  const judged = whole?.partitions[partition.number];
  const { health = 'unknown', problems: found = [] } = (judged?.error === null ? judged : answer) ?? {};
  const problems = found.map(({ message }) => message);
  const { used_bytes = null, backups = null, replicas = null, targets = null } = answer ?? {};
  return { ...partition, health, problems, used_bytes, backups, replicas, targets };
}

function readReport(output: Output, target: FoundCluster): Promise<ClusterReport> {
  return withEtcd(target, (kv) =>
    readClusterReport(kv).catch(async (error: unknown) => {
      ignoreReportedElsewhere(error);
      printEtcd(output, await readEtcdReports(kv));
      const found = isErrno(error, 'ENOENT') ? await findHosts(kv) : undefined;
      if (found !== undefined) {
        printHosts(output, hostReports(found));
        if (found.list.plan.recovers === true) {
          refuse('ENOENT', `cluster "${target.name}" awaits its recovery`, recoveryStep(target.name));
        }
        const joined = `${activeHosts(found.list).length} of its ${found.list.plan.hosts} hosts have joined`;
        refuse(
          'ENOENT',
          `cluster "${target.name}" does not serve yet: ${joined}`,
          'Run "ostraka cluster join" on the others, or repeat an interrupted one.',
        );
      }
      throw error;
    }),
  );
}

async function partitionStatus({ folders, remote }: CommandContext, pool: string): Promise<StatusReport | undefined> {
  if (remote) return remote(pool).request({ verb: 'status' });
  const definition = await findDefinition(folders, pool);
  if (definition === undefined) return undefined;
  return withDaemon(folders, definition, (client) =>
    client === undefined ? undefined : client.request({ verb: 'status' }),
  );
}

function onlineWord({ colours }: Output, online: boolean): string {
  return online ? colours.green('online') : colours.red('offline');
}

function printEtcd(output: Output, members: readonly EtcdReport[]): void {
  const rows = members.map(({ url, label, online, version, database_bytes: bytes, leader, error, alarms }) => {
    return [
      label === undefined ? url : `${url} (${label})`,
      onlineWord(output, online),
      version,
      formatSize(bytes),
      error ?? present(leader === true && 'leader', ...alarms).join(', '),
    ];
  });
  output.table(['ETCD', 'STATE', 'VERSION', 'SIZE', 'NOTE'], rows, [3], 4);
}

function printHosts(output: Output, hosts: readonly HostReport[]): void {
  const rows = hosts.flatMap(({ name, online, leaving, code, disks }) => {
    const hostState = onlineWord(output, online) + (leaving ? ' (leaving)' : '');
    return disks.map(({ path, state, size_bytes: size, used_bytes: used }, at) => {
      const hostCells = at === 0 ? [name, hostState, code] : ['', '', ''];
      const diskState = state === 'online' ? state : output.colours.yellow(state);
      return [...hostCells, path, diskState, formatSize(size), formatSize(used)];
    });
  });
  output.line();
  output.table(['HOST', 'STATE', 'CODE', 'DISK', 'DISK STATE', 'SIZE', 'USED'], rows, [5, 6]);
  for (const { name, problems } of hosts) {
    for (const problem of problems) output.paragraph(output.colours.yellow(`${name}: ${problem}`));
  }
}

function print(output: Output, report: ClusterReport, partitions: readonly PartitionHealth[]): void {
  const { red, yellow } = output.colours;
  printEtcd(output, report.etcd);
  if (report.hosts !== undefined) printHosts(output, report.hosts);
  output.line();
  const nodes = report.nodes.map(({ name, online, halted, zone, address, endpoint, leads }) => {
    const haltState = halted ? 'halted' : 'saving';
    const state = report.halted && online ? red(haltState) : onlineWord(output, online);
    return [name, state, zone, address, endpoint, leads.join(',') || '-'];
  });
  if (nodes.length === 0) {
    output.line(`No node has joined yet. On each machine, run: ostraka cluster join ${report.name} …`);
  } else {
    output.table(['NODE', 'STATE', 'ZONE', 'ADDRESS', 'S3', 'LEADS'], nodes);
  }
  output.line();
  const rows = partitions.map(
    ({ number, pool, leader, ready, preferred, holders, health, used_bytes: used, log_etcd: etcd }) => {
      const starting = ready ? '' : ' (starting)';
      const led = leader === null ? red('none') : `${leader}${starting}`;
      const replicas = holders.map(({ node, state }) => (state === 'current' ? node : yellow(`${node} (${state})`)));
      return [
        etcd === undefined ? number : `${number} (${etcd})`,
        pool,
        led,
        preferred,
        replicas.join(', ') || '-',
        formatSize(used),
        healthWord(output, health),
      ];
    },
  );
  output.table(['PARTITION', 'POOL', 'LEADER', 'PREFERRED', 'REPLICAS', 'USED', 'HEALTH'], rows, [5]);
  for (const partition of partitions) printCopies(output, partition, `${partition.pool}, `);
  for (const problem of report.problems) output.paragraph(yellow(problem));
  for (const { pool, problems } of partitions) {
    for (const problem of problems) output.paragraph(yellow(`${pool}: ${problem}`));
  }
}
