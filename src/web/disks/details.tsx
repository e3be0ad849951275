/** Everything that the status says about one disk. */
import { SMART_MEASURES, smartState } from '../../admin/monitoring/api/smart-text.js';
import type { DiskReport, StatusReport } from '../../admin/monitoring/api/status-report.js';
import { Dialog } from '../ui/dialog.js';
import { formatBytes, formatCount, sentence } from '../ui/format.js';
import { Badge, Notice } from '../ui/indicators.js';
import { Facts } from '../ui/page.js';
import { diskLook } from '../ui/pool-status.js';

export const diskTitle = ({ role, number }: DiskReport) => `${role === 'witness' ? 'Witness' : 'Disk'} ${number}`;

export function DiskStateLabel({ disk }: { readonly disk: DiskReport }) {
  const { label, tone } = diskLook(disk);
  return (
    <Badge tone={tone} dot>
      {label}
    </Badge>
  );
}

/** Shows the SMART state of a disk. */
export function Smart({ disk }: { readonly disk: DiskReport }) {
  const smart = smartState(disk.hardware);
  if (smart === 'warning') return <Badge tone="warning">Warning</Badge>;
  if (smart === null) return <span class="muted">Unknown</span>;
  return smart === 'passed' ? <>Passed</> : <Badge tone="danger">Failing</Badge>;
}

export function DetailsDialog({
  disk,
  status,
  onClose,
}: {
  readonly disk: DiskReport;
  readonly status: StatusReport;
  readonly onClose: () => void;
}) {
  const space = (bytes: number | null) => (disk.present && bytes !== null ? formatBytes(bytes) : null);
  const voter = status.voters.find(({ path }) => path === disk.path);
  return (
    <Dialog title={diskTitle(disk)} onClose={onClose}>
      {disk.reason !== null && <Notice tone="warning">{sentence(disk.reason)}</Notice>}
      <Facts
        items={[
          ['State', <DiskStateLabel disk={disk} />],
          ['Directory', disk.path],
          ['Device', disk.hardware?.device],
          ['Model', disk.hardware?.model],
          ['Serial number', disk.hardware?.serial],
          ['SMART', <Smart disk={disk} />],
          ['SMART error', disk.hardware?.smart_error],
          ['SMART device type', disk.hardware?.smart_type],
          ...SMART_MEASURES.map(({ label, field }): [string, string | undefined] => [
            label,
            disk.hardware?.readings?.[field]?.toString(),
          ]),
          ['Errors', formatCount(disk.errors)],
          ['Size', disk.size_unknown === true ? 'Unknown' : space(disk.size_bytes)],
          ['Free', disk.size_unknown === true ? 'Unknown' : space(disk.free_bytes)],
          ["This pool's data", space(disk.shard_bytes)],
          ['Reserve', space(disk.reserve_bytes)],
          ['Other data', space(disk.other_bytes)],
          ['Zone', disk.zone],
          ['Group', disk.group],
          ['Copy of the index', disk.voter ? `Yes, ${voter?.state ?? 'unknown'}` : 'No'],
          ['ID', <code>{disk.id}</code>],
        ]}
      />
    </Dialog>
  );
}
