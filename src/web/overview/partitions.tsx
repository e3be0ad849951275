/** The health of all partitions of a cluster, above the details of the chosen one. */
import { useContext } from 'preact/hooks';
import { clusterFigures, clusterProblems } from '../../admin/monitoring/api/cluster-text.js';
import type { PartitionStatus } from '../../admin/monitoring/api/whole-cluster.js';
import { chosenPartition, inPartition } from '../api/client.js';
import { errorText, formatBytes } from '../ui/format.js';
import { Badge, Notice } from '../ui/indicators.js';
import { Card } from '../ui/page.js';
import { HEALTH, WholeStatus } from '../ui/pool-status.js';
import { href } from '../ui/router.js';
import { Table, type Column } from '../ui/table.js';

function Health({ health, error }: PartitionStatus) {
  const { label, tone } = error === null ? HEALTH[health] : ({ label: 'No answer', tone: 'danger' } as const);
  return (
    <Badge tone={tone} dot>
      {label}
    </Badge>
  );
}

const COLUMNS: readonly Column<PartitionStatus>[] = [
  { header: 'Pool', cell: ({ partition, pool }) => <a href={inPartition(partition, href(['overview']))}>{pool}</a> },
  { header: 'Health', cell: Health },
  { header: 'Leader', cell: ({ leader }) => leader },
  { header: 'Used', cell: ({ used_bytes: used }) => used !== null && formatBytes(used) },
  {
    header: 'Saved by dedup',
    wideOnly: true,
    cell: ({ dedup_saved_bytes: saved }) => saved !== null && formatBytes(saved),
  },
  { header: 'Snapshots', wideOnly: true, cell: ({ snapshots }) => snapshots },
];

export function PartitionTable() {
  const { data, error } = useContext(WholeStatus) ?? {};
  if (error !== undefined) {
    return <Notice tone="danger">The partitions could not be checked. {errorText(error)}</Notice>;
  }
  if (data === undefined) return null;
  const problems = clusterProblems(data).map((text) => (
    <p key={text} class="break">
      {text}
    </p>
  ));
  return (
    <>
      {problems.length > 0 && <Notice tone={HEALTH[data.health].tone}>{problems}</Notice>}
      <Card title="All partitions" description={clusterFigures(data).join(' ')} flush>
        <Table label="All partitions" columns={COLUMNS} rows={data.partitions} rowKey={({ partition }) => partition} />
      </Card>
      <h2>Partition {chosenPartition}</h2>
    </>
  );
}
