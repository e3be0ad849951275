/** Lists the points in time of one backup, and restores one. */
import { useState } from 'preact/hooks';
import { copiedText } from '../../admin/monitoring/api/copies-text.js';
import { allItems } from '../../admin/paging.js';
import type { PointReport } from '../../copies/backup/results.js';
import { control } from '../api/client.js';
import { Button } from '../ui/button.js';
import { FormDialog } from '../ui/dialog.js';
import { TextField } from '../ui/field.js';
import { formatBytes, formatCount, formatTime } from '../ui/format.js';
import { Badge, Notice } from '../ui/indicators.js';
import { useLoad } from '../ui/load.js';
import { Card, Page } from '../ui/page.js';
import { usePoolStatus } from '../ui/pool-status.js';
import { href } from '../ui/router.js';
import { Empty, Loaded } from '../ui/states.js';
import { Table, type Column } from '../ui/table.js';
import { TransferList } from './transfer-list.js';
import { start } from './transfers.js';

/** A backup may keep thousands, and each poll of the status renders the page. */
const SHOWN_STEP = 100;

function columnsFor(ownPool: string | undefined): Column<PointReport>[] {
  return [
    {
      header: 'State of',
      cell: ({ at, damaged, pool }) => (
        <div class="row">
          <strong class="nowrap">{formatTime(at)}</strong>
          {damaged === true && <Badge tone="danger">Damaged</Badge>}
          {typeof pool === 'string' && pool !== ownPool && <Badge tone="info">From another pool</Badge>}
        </div>
      ),
    },
    { header: 'Point', cell: ({ point }) => <span class="break">{point}</span> },
    { header: 'Folders', cell: ({ paths }) => <span class="break">{paths?.join(', ') ?? 'Unknown'}</span> },
    { header: 'Items', align: 'right', cell: ({ files }) => (files === null ? 'Unknown' : formatCount(files)) },
    { header: 'Size', align: 'right', cell: ({ bytes }) => (bytes === null ? 'Unknown' : formatBytes(bytes)) },
  ];
}

function RestoreDialog({
  name,
  point,
  onClose,
}: {
  readonly name: string;
  readonly point: PointReport;
  readonly onClose: () => void;
}) {
  const [path, setPath] = useState('/');
  const [into, setInto] = useState(`/restored-${name}-${point.point}`);
  const restore = () => {
    void start(`Restore from "${name}" into ${into}`, {
      verb: 'backup-restore',
      name,
      point: point.point,
      path,
      into,
      accounts: false,
    });
    window.scrollTo(0, 0);
  };
  return (
    <FormDialog
      title={`Restore the state of ${formatTime(point.at)}`}
      submitLabel="Restore"
      onSubmit={restore}
      onClose={onClose}
    >
      {point.damaged === true && (
        <Notice tone="warning">This point is damaged, so some of its files may not come back.</Notice>
      )}
      <TextField
        label="Folder or file to restore"
        hint="Begin at the top of what was copied, as in /photos/summer. A slash stands for everything."
        required
        mono
        value={path}
        onChange={setPath}
      />
      <TextField
        label="Restore into"
        hint="A new or empty folder of the pool. Nothing is replaced."
        required
        mono
        value={into}
        onChange={setInto}
      />
    </FormDialog>
  );
}

export function PointsPage({ name }: { readonly name: string }) {
  const { data: status } = usePoolStatus();
  const backup = status?.backups?.find((each) => each.name === name);
  const load = useLoad(
    async () => (await allItems(0, (from) => control({ verb: 'backup-points', name, from }))).reverse(),
    [name, backup?.last_good?.finished_at, backup?.damage?.at],
  );
  const [chosen, setChosen] = useState<PointReport | undefined>(undefined);
  const [shown, setShown] = useState(SHOWN_STEP);
  const actions = (point: PointReport) => (
    <Button small icon="history" label={`Restore point ${point.point}`} onClick={() => setChosen(point)}>
      Restore
    </Button>
  );
  const empty = <Empty icon="archive" title="This backup has no points in time yet" />;
  return (
    <Page
      title={`Backup "${name}"`}
      back={{ label: 'Backups', href: href(['backups']) }}
      description={backup && <span class="break">{`It copies ${copiedText(backup)} to ${backup.target}.`}</span>}
    >
      <TransferList />
      <Card title="Points in time" flush>
        <Loaded load={load}>
          {(all) => (
            <Table
              label="Points"
              columns={columnsFor(status?.pool_id)}
              rows={all.slice(0, shown)}
              rowKey={({ point }) => point}
              actions={actions}
              empty={empty}
            />
          )}
        </Loaded>
      </Card>
      {(load.data?.length ?? 0) > shown && (
        <Button onClick={() => setShown(shown + SHOWN_STEP)}>Show older points</Button>
      )}
      {chosen !== undefined && <RestoreDialog name={name} point={chosen} onClose={() => setChosen(undefined)} />}
    </Page>
  );
}
