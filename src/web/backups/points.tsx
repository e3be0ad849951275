/** Lists the points in time of one backup, and restores one. */
import { useState } from 'preact/hooks';
import { copiedText } from '../../admin/monitoring/api/copies-text.js';
import { allItems } from '../../admin/paging.js';
import type { PointReport } from '../../copies/backup/common/results.js';
import { control } from '../api/client.js';
import { Button } from '../ui/button.js';
import { formatBytes, formatCount, formatLocalTime } from '../ui/format.js';
import { Badge } from '../ui/indicators.js';
import { ONCE, useLoad } from '../ui/load.js';
import { Card, Page } from '../ui/page.js';
import { usePoolStatus } from '../ui/pool-status.js';
import { href } from '../ui/router.js';
import { Empty, Loaded } from '../ui/states.js';
import { Table, type Column } from '../ui/table.js';
import { RestoreBackupDialog } from './restore-dialog.js';

/** A backup may keep thousands, and each poll of the status renders the page. */
const SHOWN_STEP = 100;

function columnsFor(ownPool: string | undefined): Column<PointReport>[] {
  return [
    {
      header: 'State of',
      cell: ({ at, damaged, doubt, pool, unconfirmed_since: since }) => (
        <div class="row">
          <strong class="nowrap">{formatLocalTime(at)}</strong>
          {damaged === true && <Badge tone="danger">Damaged</Badge>}
          {since !== undefined && <Badge tone="warning">Most files changed</Badge>}
          {doubt === 'empty' && <Badge tone="warning">Empty</Badge>}
          {doubt === 'smaller' && <Badge tone="warning">Far smaller</Badge>}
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

export function PointsPage({ name }: { readonly name: string }) {
  const { data: status } = usePoolStatus();
  const backup = status?.backups?.find((each) => each.name === name);
  const load = useLoad(
    async () => (await allItems(0, (from) => control({ verb: 'backup-points', name, from }))).reverse(),
    [name, backup?.last_good?.finished_at, backup?.damage?.at],
    // A store may charge for each listing, and a disk may sleep.
    ONCE,
  );
  const [chosen, setChosen] = useState<PointReport | undefined>(undefined);
  const [shown, setShown] = useState(SHOWN_STEP);
  // Another pool lists its files only by sending all their data.
  const canBrowse = backup?.target.startsWith('ssh://') === false;
  const actions = (point: PointReport) => (
    <>
      {canBrowse && (
        <Button small icon="folder" label={`Browse point ${point.point}`} href={href(['backups', name, point.point])}>
          Browse
        </Button>
      )}
      <Button small icon="history" label={`Restore point ${point.point}`} onClick={() => setChosen(point)}>
        Restore
      </Button>
    </>
  );
  const empty = <Empty icon="archive" title="This backup has no points in time yet" />;
  return (
    <Page
      title={`Backup "${name}"`}
      back={{ label: 'Backups', href: href(['backups']) }}
      description={backup && <span class="break">{`It copies ${copiedText(backup)} to ${backup.target}.`}</span>}
    >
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
      {chosen !== undefined && <RestoreBackupDialog name={name} point={chosen} onClose={() => setChosen(undefined)} />}
    </Page>
  );
}
