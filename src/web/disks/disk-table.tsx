/** The table of the disks, with the actions on each. */
import { smartState } from '../../admin/monitoring/api/smart-text.js';
import type { DiskReport } from '../../admin/monitoring/api/status-report.js';
import { Button } from '../ui/button.js';
import { confirm } from '../ui/dialog.js';
import { formatBytes, formatCount, sentence } from '../ui/format.js';
import { Badge, Progress } from '../ui/indicators.js';
import { Menu } from '../ui/menu.js';
import { spaceTone, diskUsedShare } from '../ui/pool-status.js';
import { href } from '../ui/router.js';
import { Table, type Column } from '../ui/table.js';
import { runWithToast, toast } from '../ui/toast.js';
import { diskTitle, DiskStateLabel, Smart } from './details.js';
import { changeDisks } from './dialogs.js';
import { diskControl } from './host.js';

/** Opens the dialog that replaces or removes a disk. */
export type OpenDiskDialog = (kind: 'replace' | 'remove', disk: DiskReport) => void;

function Name(disk: DiskReport) {
  const labels = [disk.zone === null ? '' : `zone ${disk.zone}`, disk.group ? `group ${disk.group}` : ''].filter(
    (label) => label !== '',
  );
  return (
    <>
      <a href={href(['disks', disk.id])}>
        <strong>{diskTitle(disk)}</strong>
      </a>
      <div class="muted small">{[disk.path, ...labels].join(' · ')}</div>
    </>
  );
}

function State(disk: DiskReport) {
  return (
    <>
      <DiskStateLabel disk={disk} />
      {disk.reason !== null && <div class="disk-reason muted small break">{sentence(disk.reason)}</div>}
    </>
  );
}

function Device({ hardware }: DiskReport) {
  if (hardware === undefined || hardware === null) return <span class="muted">Unknown</span>;
  const details = [
    hardware.model === null ? null : hardware.device,
    hardware.serial && `S/N ${hardware.serial}`,
  ].filter((text) => text !== null);
  return (
    <>
      {hardware.model ?? hardware.device}
      <div class="muted small">{details.join(' · ')}</div>
    </>
  );
}

function Space(disk: DiskReport) {
  if (!disk.present) return <span class="muted">Unknown</span>;
  const share = diskUsedShare(disk);
  return (
    <div class="disk-space">
      <span class="small nowrap">
        {formatBytes(disk.used_bytes)}{' '}
        <span class="muted">of {disk.size_unknown === true ? 'an unknown size' : formatBytes(disk.size_bytes)}</span>
      </span>
      <Progress label={`Used space of disk ${disk.number}`} value={share} tone={spaceTone(share)} />
    </div>
  );
}

const COLUMNS: readonly Column<DiskReport>[] = [
  { header: 'Disk', cell: Name },
  { header: 'State', cell: State },
  { header: 'Device', cell: Device },
  { header: 'SMART', cell: (disk) => <Smart disk={disk} /> },
  { header: 'Space', cell: Space },
  {
    header: 'Errors',
    align: 'right',
    wideOnly: true,
    cell: ({ errors }) => (errors === 0 ? '0' : <Badge tone="warning">{formatCount(errors)}</Badge>),
  },
];

function Actions({ disk, open }: { readonly disk: DiskReport; readonly open: OpenDiskDialog }) {
  const { id, number, state, role } = disk;
  const drain = () =>
    confirm({
      title: `Drain disk ${number}?`,
      message:
        'The disk receives no new data, and its data is moved to the other disks. You can cancel this at any time.',
      confirmLabel: 'Drain disk',
      danger: false,
      run: () => changeDisks({ verb: 'disk-drain', disk: id, on: true }),
      done: `Disk ${number} is being drained.`,
    });
  const cancelDrain = () => changeDisks({ verb: 'disk-drain', disk: id, on: false });
  const takeOffline = () =>
    confirm({
      title: `Take disk ${number} offline?`,
      message: 'The pool stops using the disk, and is degraded until you bring the disk online again.',
      confirmLabel: 'Take offline',
      run: () => changeDisks({ verb: 'offline', disk: id }),
      done: `Disk ${number} is offline, and can be unmounted.`,
    });
  const bringOnline = async () => {
    const { present, reason } = (await diskControl({ verb: 'online', disk: id })).disk;
    if (present) toast(`Disk ${number} is online.`);
    else toast(`Disk ${number} cannot be used yet: ${sentence(reason ?? 'it cannot be found')}`, 'warning');
  };
  const planned = disk.taken_offline === true;
  const replace = () => {
    open('replace', disk);
  };
  const urgent =
    state !== 'failed' &&
    state !== 'draining' &&
    !planned &&
    (state === 'offline' || disk.hardware?.smart === 'failing');
  return (
    <>
      {urgent && (
        <Button small label={`Replace disk ${number}`} onClick={replace}>
          Replace
        </Button>
      )}
      {disk.is_drained === true && (
        <Button small label={`Remove the drained disk ${number}`} onClick={() => open('remove', disk)}>
          Remove
        </Button>
      )}
      <Menu
        label={`Actions for disk ${number}`}
        items={[
          { label: 'Replace…', icon: 'swap', onSelect: replace },
          role === 'data' &&
            disk.present &&
            state !== 'draining' &&
            state !== 'failed' && { label: 'Drain…', icon: 'upload', onSelect: drain },
          state === 'draining' && {
            label: 'Cancel the drain',
            icon: 'close',
            onSelect: () => void runWithToast(cancelDrain, `Disk ${number} is in use again.`),
          },
          disk.present && !planned && { label: 'Take offline…', icon: 'pause', onSelect: takeOffline },
          planned && {
            label: 'Bring online',
            icon: 'play',
            onSelect: () => void runWithToast(bringOnline),
          },
          {
            label: 'Remove…',
            icon: 'trash',
            danger: true,
            onSelect: () => {
              open('remove', disk);
            },
          },
        ]}
      />
    </>
  );
}

/** Shows the disks. Without `open` the table has no actions. */
export function DiskTable({
  disks,
  open,
}: {
  readonly disks: readonly DiskReport[];
  readonly open: OpenDiskDialog | undefined;
}) {
  const hasSmart = disks.some(({ hardware }) => smartState(hardware) !== null || hardware?.smart_error !== undefined);
  const hasDevices = disks.some(({ hardware }) => typeof hardware?.device === 'string');
  const columns = COLUMNS.filter(
    ({ header }) => (header !== 'SMART' || hasSmart) && (header !== 'Device' || hasDevices),
  );
  return (
    <Table
      label="Disks"
      columns={columns}
      rows={disks}
      rowKey={({ id }) => id}
      actions={open && ((disk) => <Actions disk={disk} open={open} />)}
    />
  );
}
