/** Names the files that cannot be read, and puts their data back from a backup. */
import type { ListedLoss } from '../../admin/lost/reports.js';
import type { StatusReport } from '../../admin/monitoring/api/status-report.js';
import { control } from '../api/client.js';
import { Listing } from '../ui/listing.js';
import { folderLink, nameOfBytes, shownName } from '../ui/names.js';
import { startTask } from '../tasks/requests.js';
import { Button } from '../ui/button.js';
import { formatBytes } from '../ui/format.js';
import { useLoad } from '../ui/load.js';
import { Card } from '../ui/page.js';
import { Empty, Loaded } from '../ui/states.js';
import type { Column } from '../ui/table.js';
import { runWithToast } from '../ui/toast.js';

const UNREADABLE = ['disks-missing', 'blobs-lost', 'blobs-unreadable'];

export function hasUnreadableFiles({ problems }: StatusReport): boolean {
  return problems.some(({ code, health }) => health === 'failing' && UNREADABLE.includes(code));
}

function FileCell({ path, snapshot }: ListedLoss) {
  if (path === null) return <span class="muted">A file without a name</span>;
  const names = path.split('/').filter(Boolean).map(nameOfBytes);
  const shown = <bdi class="break">/{names.map(shownName).join('/')}</bdi>;
  if (snapshot !== undefined) return <>{shown} in a snapshot</>;
  return <a href={folderLink(names.slice(0, -1))}>{shown}</a>;
}

const COLUMNS: readonly Column<ListedLoss>[] = [
  { header: 'File', cell: FileCell },
  { header: 'Unreadable', align: 'right', cell: ({ bytes }) => formatBytes(bytes) },
  {
    header: 'Outlook',
    cell: ({ waits_for: disks }) => (disks.length === 0 ? 'Lost' : `It may return with disk ${disks.join(' or ')}`),
  },
];

export function UnreadableFilesCard({ status: { backups } }: { readonly status: StatusReport }) {
  const load = useLoad(() => control({ verb: 'lost-list', givenUp: false }), []);
  const putBack = (name: string) =>
    startTask(`Repair of lost files from "${name}"`, { verb: 'lost-from-backup', name, unverified: false });
  const buttons = backups?.map(({ name }) => (
    <Button key={name} small icon="history" onClick={() => void runWithToast(() => putBack(name))}>
      Put back from "{name}"
    </Button>
  ));
  const description = load.data?.more === true ? 'These are only the first of them.' : undefined;
  return (
    <Card title="Files that cannot be read" description={description} actions={buttons} flush>
      <Loaded load={load}>
        {({ files }) => (
          <Listing
            label="Unreadable files"
            columns={COLUMNS}
            rows={files}
            rowKey={({ path, ino, snapshot }) => `${path} ${ino} ${snapshot}`}
            empty={<Empty title="No such file was found" />}
          />
        )}
      </Loaded>
    </Card>
  );
}
