/** The pool's backups, and the mirrors that it receives. A pool that has neither shows nothing. */
import { copiedText, progressText, runsText, transferText } from '../../admin/monitoring/api/copies-text.js';
import type { StatusReport } from '../../admin/monitoring/api/status-report.js';
import type { BackupReport, MirrorReport } from '../../copies/backup/common/backup-report.js';
import { awaitsRestore, damageText, isAtRisk } from '../../copies/backup/common/damage-text.js';
import { control } from '../api/client.js';
import { Button } from '../ui/button.js';
import { confirm } from '../ui/dialog.js';
import { formatAgo, formatBytes, formatLocalTime, sentence } from '../ui/format.js';
import { Badge, Progress, type Tone } from '../ui/indicators.js';
import { Card } from '../ui/page.js';
import { href } from '../ui/router.js';
import { Table, type Column } from '../ui/table.js';

function Ago({ seconds }: { readonly seconds: number | null }) {
  return seconds === null ? (
    <span class="muted">None yet</span>
  ) : (
    <span class="nowrap" title={formatLocalTime(seconds)}>
      {formatAgo(seconds)}
    </span>
  );
}

function lookOf(backup: BackupReport): [Tone, string] {
  const { overdue, last_failure: failure, last_good: good, running, damage } = backup;
  if (damage) return [damage.newest ? 'danger' : 'warning', 'Damaged'];
  if (backup.vanished_points) return ['danger', 'Points lost'];
  if (isAtRisk(backup)) return ['danger', 'At risk'];
  if (backup.mass_change) return ['warning', 'Most files changed'];
  if (awaitsRestore(backup)) return ['info', 'Waits for a restore'];
  if (overdue) return ['danger', 'Overdue'];
  if (running !== null) return ['info', 'Running'];
  if (failure !== null) return ['warning', 'Failed'];
  if (backup.is_away) return ['neutral', 'Disk is away'];
  return good === null ? ['neutral', 'Not run yet'] : ['good', 'Succeeded'];
}

function BackupState({ backup }: { readonly backup: BackupReport }) {
  const { name, running, last_failure: failure } = backup;
  const [tone, word] = lookOf(backup);
  return (
    <div class="copy-state">
      <Badge tone={tone} dot>
        {word}
      </Badge>
      {running !== null && <Progress label={`Progress of backup ${name}`} value={running.fraction} />}
      {running !== null && <p class="muted small">{sentence(`it is ${progressText(running)}`)}</p>}
      {failure !== null && !awaitsRestore(backup) && (
        <p class="muted small break">{sentence(`The last run failed ${formatAgo(failure.at)}: ${failure.message}`)}</p>
      )}
      {!!backup.damage && <p class="muted small break">{sentence(damageText(backup.damage))}</p>}
      {!!backup.risks?.length && (
        <p class="muted small break">{sentence(backup.risks.map(({ message }) => message).join(' '))}</p>
      )}
    </div>
  );
}

export const BACKUP_COLUMNS: readonly Column<BackupReport>[] = [
  {
    header: 'Backup',
    cell: ({ name, target, free_space: free, ...choice }) => (
      <>
        <strong>{name}</strong>
        <p class="muted small break">
          {copiedText(choice)} to {target}
        </p>
        {free && <p class="muted small">{formatBytes(free.bytes)} free</p>}
      </>
    ),
  },
  {
    header: 'Runs',
    cell: (backup) => runsText(backup).replace(/^./, (first) => first.toUpperCase()),
  },
  {
    header: 'Last good copy',
    cell: ({ last_good: good, unchanged_at: unchangedAt }) => (
      <>
        <Ago seconds={good?.at ?? null} />
        {unchangedAt !== undefined && (
          <div class="muted small">
            found unchanged <Ago seconds={unchangedAt} />
          </div>
        )}
      </>
    ),
  },
  { header: 'Last complete reading', cell: ({ verified_at: at = null }) => <Ago seconds={at} /> },
  { header: 'State', cell: (backup) => <BackupState backup={backup} /> },
];

function MirrorState({ mirror }: { readonly mirror: MirrorReport }) {
  const detail = mirror.failure ?? transferText(mirror);
  let badge: [Tone, string] = ['info', 'Receiving'];
  if (mirror.failure !== null) badge = ['danger', 'Failed'];
  else if (detail === undefined) badge = ['good', 'Complete'];
  const [tone, word] = badge;
  return (
    <div class="copy-state">
      <Badge tone={tone} dot>
        {word}
      </Badge>
      {detail !== undefined && <p class="muted small break">{sentence(detail)}</p>}
    </div>
  );
}

const MIRROR_COLUMNS: readonly Column<MirrorReport>[] = [
  { header: 'Directory', cell: ({ path }) => <strong class="break">{path}</strong> },
  { header: 'Shows the state of', cell: ({ state_at: at }) => <Ago seconds={at} /> },
  { header: 'State', cell: (mirror) => <MirrorState mirror={mirror} /> },
];

const RESTORE_COLUMNS: readonly Column<MirrorReport>[] = [
  { header: 'Restore into', cell: ({ path }) => <strong class="break">{path}</strong> },
];

function DiscardButton({ path }: MirrorReport) {
  const discard = () =>
    confirm({
      title: 'Discard the unfinished restore?',
      message: `What has arrived for ${path} is deleted. The backup and the pool's files stay as they are.`,
      confirmLabel: 'Discard',
      run: () => control({ verb: 'receive-abort', into: path }),
    });
  return (
    <Button small label={`Discard the restore into ${path}`} onClick={discard}>
      Discard
    </Button>
  );
}

export function Copies({ status: { backups, replicas } }: { readonly status: StatusReport }) {
  const mirrors = replicas?.filter((each) => each.is_restore !== true) ?? [];
  const restores = replicas?.filter((each) => each.is_restore === true) ?? [];
  return (
    <>
      {backups && backups.length > 0 && (
        <Card title="Backups" actions={<a href={href(['backups'])}>Manage</a>} flush>
          <Table label="Backups" columns={BACKUP_COLUMNS} rows={backups} rowKey={({ name }) => name} />
        </Card>
      )}
      {restores.length > 0 && (
        <Card
          title="Unfinished restores"
          description="Their files appear when they are complete. One that was stopped continues when you start it again."
          flush
        >
          <Table
            label="Unfinished restores"
            columns={RESTORE_COLUMNS}
            rows={restores}
            rowKey={({ path }) => path}
            actions={DiscardButton}
          />
        </Card>
      )}
      {mirrors.length > 0 && (
        <Card title="Mirrors" description="These directories are read-only copies from other pools." flush>
          <Table label="Mirrors" columns={MIRROR_COLUMNS} rows={mirrors} rowKey={({ path }) => path} />
        </Card>
      )}
    </>
  );
}
