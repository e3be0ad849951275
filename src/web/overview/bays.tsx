/** The picture of the disks: one bay for each, with its state and how full it is. */
import type { DiskReport } from '../../admin/monitoring/api/status-report.js';
import { formatBytes } from '../ui/format.js';
import { diskLook, diskUsedShare } from '../ui/pool-status.js';
import { href } from '../ui/router.js';

function Bay({ disk }: { readonly disk: DiskReport }) {
  const { label, tone } =
    disk.state === 'online' && disk.hardware?.smart === 'failing'
      ? { label: 'SMART failing', tone: 'warning' }
      : diskLook(disk);
  const percent = Math.round(diskUsedShare(disk) * 100);
  return (
    <a
      class={`bay tone-${tone}`}
      href={href(['disks', disk.id])}
      title={disk.present && disk.size_unknown !== true ? `${disk.path}, ${formatBytes(disk.size_bytes)}` : disk.path}
    >
      <span class={disk.present ? 'bay-gauge' : 'bay-gauge absent'}>
        {disk.present && <span style={{ height: `${percent}%` }} />}
      </span>
      <span class="grow">
        <strong>
          {disk.role === 'witness' ? 'Witness' : 'Disk'} {disk.number}
        </strong>
        <span class="bay-path muted small">
          <bdi>{disk.path}</bdi>
        </span>
        {tone === 'good' ? (
          <span class="muted small">{percent}% full</span>
        ) : (
          <span class="bay-state small">{label}</span>
        )}
      </span>
    </a>
  );
}

export function Bays({ disks }: { readonly disks: readonly DiskReport[] }) {
  return (
    <ul class="bays">
      {disks.map((disk) => (
        <li key={disk.id}>
          <Bay disk={disk} />
        </li>
      ))}
    </ul>
  );
}
