/** The page of a cluster: its partitions and their leaders, the nodes, the stores and the members of etcd. */
import type {
  ClusterReport,
  EtcdReport,
  HostReport,
  NodeReport,
  PartitionReport,
} from '../../admin/monitoring/api/cluster-report.js';
import type { DiskReport } from '../../admin/monitoring/api/status-report.js';
import { control } from '../api/client.js';
import { DiskStateLabel } from '../disks/details.js';
import { errorText, formatBytes, plural, sentence } from '../ui/format.js';
import { Badge, Notice } from '../ui/indicators.js';
import { useLoad } from '../ui/load.js';
import { Card, Page } from '../ui/page.js';
import { usePoolStatus } from '../ui/pool-status.js';
import { Loaded } from '../ui/states.js';
import { Table, type Column } from '../ui/table.js';

/** A report asks each member of etcd once. */
const REPORT_EVERY_MS = 3000;

const NONE = <span class="muted">None</span>;
const UNKNOWN = <span class="muted">Unknown</span>;

const listOf = (items: readonly (string | number)[]) => (items.length === 0 ? NONE : items.join(', '));

function Named({ name, detail }: { readonly name: string; readonly detail: string | null }) {
  return (
    <>
      <strong class="break">{name}</strong>
      {detail !== null && <div class="muted small break">{detail}</div>}
    </>
  );
}

function Online({ online }: { readonly online: boolean }) {
  return (
    <Badge tone={online ? 'good' : 'danger'} dot>
      {online ? 'Online' : 'Offline'}
    </Badge>
  );
}

function PartitionState({ leader, ready }: PartitionReport) {
  if (ready) {
    return (
      <Badge tone="good" dot>
        Serving
      </Badge>
    );
  }
  return (
    <Badge tone={leader === null ? 'danger' : 'warning'} dot>
      {leader === null ? 'No leader' : 'Starting'}
    </Badge>
  );
}

function partitionColumns({ nodes }: ClusterReport): Column<PartitionReport>[] {
  const followers = ({ number, leader }: PartitionReport) =>
    nodes
      .filter(({ name, up_to_date: upToDate }) => name !== leader && upToDate.includes(number))
      .map(({ name }) => name);
  return [
    { header: 'Partition', cell: ({ number, pool }) => <Named name={`Partition ${number}`} detail={pool} /> },
    { header: 'State', cell: PartitionState },
    { header: 'Leader', cell: ({ leader }) => leader ?? NONE },
    {
      header: 'Replicas',
      cell: ({ holders }) =>
        listOf(holders.map(({ node, state }) => (state === 'current' ? node : `${node} (${state})`))),
    },
    { header: 'Ready to take over', cell: (partition) => listOf(followers(partition)) },
  ];
}

function HostDisks({ disks }: HostReport) {
  return (
    <>
      {disks.map(({ path, state, size_bytes: size, used_bytes: used }) => (
        <div key={path} class="break">
          {path}: {state}
          {size !== null && used !== null && (
            <span class="muted">{`, ${formatBytes(used)} of ${formatBytes(size)}`}</span>
          )}
        </div>
      ))}
    </>
  );
}

const HOST_COLUMNS: readonly Column<HostReport>[] = [
  {
    header: 'Host',
    cell: ({ name, address, leaving }) => <Named name={name} detail={leaving ? `${address}, leaving` : address} />,
  },
  { header: 'State', cell: ({ online }) => <Online online={online} /> },
  { header: 'Code', cell: ({ code }) => code, wideOnly: true },
  { header: 'Disks', cell: HostDisks },
  { header: 'Problems', cell: ({ problems, online }) => (online ? listOf(problems) : UNKNOWN) },
];

const NODE_COLUMNS: readonly Column<NodeReport>[] = [
  { header: 'Node', cell: ({ name, address }) => <Named name={name} detail={address} /> },
  { header: 'State', cell: ({ online }) => <Online online={online} /> },
  { header: 'Zone', cell: ({ zone }) => zone ?? NONE },
  { header: 'Leads', cell: ({ leads }) => listOf(leads) },
  { header: 'S3 endpoint', cell: ({ endpoint }) => (endpoint === null ? NONE : <span class="break">{endpoint}</span>) },
  { header: 'Version', cell: ({ version }) => version ?? UNKNOWN, wideOnly: true },
];

/** Every partition uses the same stores, each under a prefix of its own. */
function StoreName({ path }: DiskReport) {
  const [place = '', query] = path.split('?');
  return <Named name={place.replace(/\/partition-\d+$/, '')} detail={new URLSearchParams(query).get('endpoint')} />;
}

const STORE_COLUMNS: readonly Column<DiskReport>[] = [
  { header: 'Store', cell: StoreName },
  { header: 'State', cell: (disk) => <DiskStateLabel disk={disk} /> },
  { header: 'Zone', cell: ({ zone }) => zone ?? NONE },
];

function etcdRole(leader: EtcdReport['leader']) {
  if (leader === null) return UNKNOWN;
  return leader ? 'Leader' : 'Follower';
}

const ETCD_COLUMNS: readonly Column<EtcdReport>[] = [
  {
    header: 'Member',
    cell: ({ url, label, error }) => (
      <Named name={label === undefined ? url : `${url} (${label})`} detail={error === null ? null : sentence(error)} />
    ),
  },
  { header: 'State', cell: ({ online }) => <Online online={online} /> },
  { header: 'Role', cell: ({ leader }) => etcdRole(leader) },
  { header: 'Version', cell: ({ version }) => version ?? UNKNOWN, wideOnly: true },
  {
    header: 'Database',
    align: 'right',
    cell: ({ database_bytes: bytes }) => (bytes === null ? UNKNOWN : formatBytes(bytes)),
  },
];

function summaryOf({ nodes, partitions }: ClusterReport): string {
  const online = nodes.filter((node) => node.online).length;
  const served = partitions.filter(({ ready }) => ready).length;
  const verb = (count: number) => (count === 1 ? 'is' : 'are');
  const ofNodes = `${online} of ${plural(nodes.length, 'node')} ${verb(online)} online`;
  return `${ofNodes}, and ${served} of ${plural(partitions.length, 'partition')} ${verb(served)} served.`;
}

export function ClusterPage() {
  const load = useLoad(() => control({ verb: 'cluster-report' }), [], REPORT_EVERY_MS);
  const status = usePoolStatus();
  return (
    <Page title="Cluster" description={load.data && summaryOf(load.data)}>
      <Loaded load={load}>
        {(report) => (
          <>
            {load.error !== undefined && (
              <Notice tone="danger">This page is out of date. {errorText(load.error)}</Notice>
            )}
            <Card
              title="Partitions"

              flush
            >
              <Table
                label="Partitions"
                columns={partitionColumns(report)}
                rows={report.partitions}
                rowKey={({ number }) => number}
              />
            </Card>
            {report.hosts !== undefined && (
              <Card title="Hosts" flush>
                <Table
                  label="Hosts"
                  columns={HOST_COLUMNS}
                  rows={report.hosts}
                  rowKey={({ name, leaving }) => `${name} ${leaving}`}
                />
              </Card>
            )}
            <Card title="Nodes" flush>
              <Table label="Nodes" columns={NODE_COLUMNS} rows={report.nodes} rowKey={({ name }) => name} />
            </Card>
            <Card title="Stores" description="As the leader of partition 0 sees them." flush>
              <Loaded load={status}>
                {({ disks }) => (
                  <Table
                    label="Stores"
                    columns={STORE_COLUMNS}
                    rows={disks.filter(({ role }) => role === 'data')}
                    rowKey={({ id }) => id}
                  />
                )}
              </Loaded>
            </Card>
            <Card title="Members of etcd" flush>
              <Table label="Members of etcd" columns={ETCD_COLUMNS} rows={report.etcd} rowKey={({ url }) => url} />
            </Card>
          </>
        )}
      </Loaded>
    </Page>
  );
}
