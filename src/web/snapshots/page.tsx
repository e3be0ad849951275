/** The Snapshots page. The Files page browses a snapshot, and restores single files and folders from it. */
import { useState } from 'preact/hooks';
import { taskPages } from '../../admin/paging.js';
import type { ListedSnapshot } from '../../admin/snapshots/reports.js';
import { hasSeveralPartitions } from '../api/client.js';
import { controlAll, inAllPartitions } from '../api/partitions.js';
import { listSnapshots } from '../api/snapshots.js';
import { NameDialog, SNAPSHOT_DIALOG } from '../files/change-dialogs.js';
import { folderLink } from '../ui/names.js';
import { RestoreAllDialog } from '../files/restore-dialogs.js';
import { Button } from '../ui/button.js';
import { confirm } from '../ui/dialog.js';
import { formatBytes, formatLocalTime, plural } from '../ui/format.js';
import { Badge } from '../ui/indicators.js';
import { useLoad } from '../ui/load.js';
import { Menu } from '../ui/menu.js';
import { Card, Page } from '../ui/page.js';
import { usePoolStatus } from '../ui/pool-status.js';
import { Empty, Loaded } from '../ui/states.js';
import { Table, type Column } from '../ui/table.js';
import { runWithToast, toast } from '../ui/toast.js';
import { ScheduleCard } from './schedule.js';
import './snapshots.css';

/** A schedule may keep thousands, and each poll of the status renders the page. */
const SHOWN_STEP = 100;

const browseLink = (snapshot: string) => folderLink([], { snapshot });

function columnsWith(sized: readonly ListedSnapshot[] = []): Column<ListedSnapshot>[] {
  const sizes = new Map(
    sized.map(({ name, freed_bytes: bytes }) => [name, bytes === null ? 'Unknown' : formatBytes(bytes)]),
  );
  return [
    {
      header: 'Snapshot',
      cell: ({
        name,
        scheduled,
        held_until: held,
        expires_at: expiry,
        base_of: backup,
        excluded = [],
        purges = [],
      }) => (
        <div class="row">
          <a class="break" href={browseLink(name)}>
            {name}
          </a>
          {scheduled && <Badge>Scheduled</Badge>}
          {expiry !== undefined && <Badge>Undo until {formatLocalTime(expiry)}</Badge>}
          {backup !== undefined && <Badge>Base of backup {backup}</Badge>}
          {held !== null && <Badge tone="info">Held until {formatLocalTime(held)}</Badge>}
          {excluded.length > 0 && <Badge>Excludes {plural(excluded.length, 'folder')}</Badge>}
          {purges.length > 0 && <Badge tone="warning">{plural(purges.length, 'path')} purged</Badge>}
        </div>
      ),
    },
    { header: 'Taken', cell: ({ created_at: at }) => <span class="nowrap">{formatLocalTime(at)}</span> },
    { header: 'Would free', align: 'right', cell: ({ name }) => sizes.get(name) ?? '…' },
  ];
}

async function remove(name: string, backup: string | undefined): Promise<void> {
  const ofBackup = backup === undefined ? '' : ` The next run of the backup "${backup}" must read all files again.`;
  const reach = (await hasSeveralPartitions()) ? 'It is deleted in all partitions. ' : '';
  const message = `${reach}Files that only this snapshot has are then gone for good.${ofBackup}`;
  const deletion = { verb: 'snapshot-delete', name } as const;
  const run = () =>
    inAllPartitions(deletion, async (request) => {
      // The daemon frees the space without anyone watching.
      for await (const { state } of taskPages({ request }, deletion)) {
        if (state.deleted) return;
      }
    });
  const done = `The snapshot "${name}" was deleted.`;
  confirm({ title: `Delete the snapshot "${name}"?`, message, confirmLabel: 'Delete', run, done });
}

export function SnapshotsPage() {
  const historyBytes = usePoolStatus().data?.space?.history_bytes;
  const [shown, setShown] = useState(SHOWN_STEP);
  const [isTaking, setTaking] = useState(false);
  const [restored, setRestored] = useState<string | undefined>(undefined);
  const list = useLoad(() => listSnapshots(false), []);
  const sized = useLoad((signal) => listSnapshots(true, signal), []);
  const take = async (name: string) => {
    toast(`The snapshot "${(await controlAll({ verb: 'snapshot-create', name: name || undefined })).name}" was taken.`);
  };
  const actions = ({ name, held_until: held, base_of: backup }: ListedSnapshot) => (
    <>
      <Button small label={`Browse ${name}`} href={browseLink(name)}>
        Browse
      </Button>
      <Menu
        label={`Actions for ${name}`}
        items={[
          { label: 'Restore everything', icon: 'history', onSelect: () => setRestored(name) },
          held === null && {
            label: 'Delete',
            icon: 'trash',
            danger: true,
            onSelect: () => void runWithToast(() => remove(name, backup)),
          },
        ]}
      />
    </>
  );
  const empty = (
    <Empty icon="history" title="There are no snapshots">
      A snapshot keeps all files as they are now, and needs space only for what changes later.
    </Empty>
  );
  const takeButton = (
    <Button variant="primary" icon="plus" onClick={() => setTaking(true)}>
      Take a snapshot
    </Button>
  );
  return (
    <Page
      title="Snapshots"
      description={
        list.data &&
        `The pool has ${plural(list.data.length, 'snapshot')}.` +
          (historyBytes === undefined ? '' : ` Snapshots and older versions take ${formatBytes(historyBytes)}.`)
      }
      actions={takeButton}
    >
      <ScheduleCard />
      <Card flush>
        <Loaded load={list}>
          {(all) => (
            <Table
              label="Snapshots"
              columns={columnsWith(sized.data)}
              rows={all.slice(0, shown)}
              rowKey={({ name }) => name}
              actions={actions}
              empty={empty}
            />
          )}
        </Loaded>
      </Card>
      {(list.data?.length ?? 0) > shown && (
        <Button onClick={() => setShown(shown + SHOWN_STEP)}>Show older snapshots</Button>
      )}
      {isTaking && <NameDialog {...SNAPSHOT_DIALOG} onSubmit={take} onClose={() => setTaking(false)} />}
      {restored !== undefined && <RestoreAllDialog snapshot={restored} onClose={() => setRestored(undefined)} />}
    </Page>
  );
}
