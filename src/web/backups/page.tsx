/** The Backups page. `#/backups?add` opens the form of a new backup, and `#/backups/NAME` shows the points of one. */
import { changeSentences } from '../../copies/backup/common/damage-text.js';
import { useState } from 'preact/hooks';
import type { BackupReport } from '../../copies/backup/common/backup-report.js';
import { control } from '../api/client.js';
import { BACKUP_COLUMNS } from '../overview/copies.js';
import { startTask } from '../tasks/requests.js';
import { Button } from '../ui/button.js';
import { confirm } from '../ui/dialog.js';
import { Menu } from '../ui/menu.js';
import { Card, Page, type PageProps } from '../ui/page.js';
import { usePoolStatus } from '../ui/pool-status.js';
import { href, navigate, useRouteFlag } from '../ui/router.js';
import { Empty, Loaded } from '../ui/states.js';
import { Table } from '../ui/table.js';
import { runWithToast, toast } from '../ui/toast.js';
import { AddBackupDialog } from './add.js';
import './backups.css';
import { PointBrowser } from './browser.js';
import { EditBackupDialog } from './edit.js';
import { PointsPage } from './points.js';
import { SheetDialog } from './sheet.js';

function remove({ name, target }: BackupReport): void {
  const message = (
    <span class="break">
      The pool stops copying, and forgets the key and the credentials. What is at {target} stays, but an encrypted
      backup then opens only with your copy of its key.
    </span>
  );
  const run = async () => {
    const { snapshots_left: left } = await control({ verb: 'backup-remove', name, keepSnapshots: false });
    toast(
      `The backup "${name}" was removed.${left.length === 0 ? '' : ` These snapshots of it stay: ${left.join(', ')}.`}`,
    );
  };
  confirm({ title: `Remove the backup "${name}"?`, message, confirmLabel: 'Remove', typed: name, run });
}

function confirmChange({ name, mass_change: change }: BackupReport): void {
  const ofPoints = 'Something else has removed points of this backup. First find out what deletes at its destination.';
  const ofFiles =
    `${changeSentences(name, change).join(' ')} If you confirm that, the points and snapshots that still have them expire ` +
    'as usual. First restore what you miss, and run the backup.';
  const message = change === undefined ? ofPoints : ofFiles;
  confirm({
    title: `Confirm the change in "${name}"?`,
    message,
    confirmLabel: 'Confirm',
    run: () => control({ verb: 'backup-confirm', name }),
    done: 'The change is confirmed.',
  });
}

function BackupList() {
  const status = usePoolStatus();
  const [isAdding, closeForm] = useRouteFlag('add');
  const [sheet, setSheet] = useState<{ readonly name: string; readonly warnings?: readonly string[] } | undefined>(
    undefined,
  );
  const [edited, setEdited] = useState<BackupReport | undefined>(undefined);
  const added = (name: string, warnings?: readonly string[], restores = false) => {
    if (restores) return navigate(href(['backups', name]), { replace: true });
    closeForm();
    setSheet({ name, warnings });
  };
  const actions = (backup: BackupReport) => {
    const { name } = backup;
    const reach = backup.cluster_target === undefined ? undefined : 'all';
    const run = () => startTask(`Run of "${name}"`, { verb: 'backup-run', name, force: false }, reach);
    const check = () =>
      startTask(`Check of "${name}"`, { verb: 'backup-check', name, latest: false, quick: false }, reach);
    return (
      <>
        <Button small label={`Restore from ${name}`} href={href(['backups', name])}>
          Restore
        </Button>
        <Menu
          label={`Actions for ${name}`}
          items={[
            { label: 'Run now', icon: 'play', onSelect: () => void runWithToast(run) },
            { label: 'Check', icon: 'shield', onSelect: () => void runWithToast(check) },
            { label: 'Edit', icon: 'edit', onSelect: () => setEdited(backup) },
            (backup.mass_change ?? backup.vanished_points) !== undefined && {
              label: 'Confirm the change',
              icon: 'check',
              onSelect: () => confirmChange(backup),
            },
            { label: 'Recovery sheet', icon: 'text', onSelect: () => setSheet({ name }) },
            { label: 'Remove', icon: 'trash', danger: true, onSelect: () => remove(backup) },
          ]}
        />
      </>
    );
  };
  const empty = (
    <Empty icon="archive" title="The pool has no backup">
      A pool survives the loss of disks, but not a fire or a thief. You can also attach an existing backup, to restore
      from it.
    </Empty>
  );
  const addButton = (
    <Button variant="primary" icon="plus" href={href(['backups'], { add: '' })}>
      Add a backup
    </Button>
  );
  return (
    <Page title="Backups" description="A backup keeps points in time of the pool in another place." actions={addButton}>
      <Card flush>
        <Loaded load={status}>
          {({ backups }) =>
            backups ? (
              <Table
                label="Backups"
                columns={BACKUP_COLUMNS}
                rows={backups}
                rowKey={({ name }) => name}
                actions={actions}
                empty={empty}
              />
            ) : (
              <Empty icon="danger" title="The definitions of the backups cannot be read" />
            )
          }
        </Loaded>
      </Card>
      {isAdding && <AddBackupDialog onAdded={added} onClose={closeForm} />}
      {edited !== undefined && <EditBackupDialog backup={edited} onClose={() => setEdited(undefined)} />}
      {!isAdding && sheet !== undefined && <SheetDialog {...sheet} onClose={() => setSheet(undefined)} />}
    </Page>
  );
}

export function BackupsPage({ route }: PageProps) {
  const [name, point] = route.segments;
  if (point !== undefined) return <PointBrowser />;
  return name === undefined ? <BackupList /> : <PointsPage name={name} />;
}
