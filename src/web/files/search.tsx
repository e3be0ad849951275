/** Shows the paths below a folder whose names match a text, also those that only snapshots have. */
import { useState } from 'preact/hooks';
import type { FoundPathReport } from '../../admin/snapshots/history.js';
import { readHistory } from '../api/history.js';
import { Dialog } from '../ui/dialog.js';
import { formatCount, formatLocalTime } from '../ui/format.js';
import { Badge, Notice } from '../ui/indicators.js';
import { ONCE, useLoad } from '../ui/load.js';
import { Card } from '../ui/page.js';
import { Empty, Loaded } from '../ui/states.js';
import { Table, type Column } from '../ui/table.js';
import { EntryNameCell } from './entry-table.js';
import { History } from './history.js';
import { exactPath, folderLink, shownName, type BrowserPath } from '../ui/names.js';
import { poolSource } from './pool-source.js';
import { Versions } from './versions.js';

/** Each poll of the pool's status renders the page. */
const FOUND_MAX = 200;

const namesOf = ({ path }: FoundPathReport): BrowserPath => path.split('/').slice(1);

/** Shows the versions of a deleted object that no snapshot has. */
function DeletedVersions({ path, onRestored }: { readonly path: BrowserPath; readonly onRestored: () => void }) {
  const view = { path: path.slice(0, -1), snapshot: undefined, deleted: true };
  const entry = { name: path.at(-1) ?? '', type: 'file' } as const;
  const load = useLoad((signal) => poolSource.list(view, { prefix: entry.name }, signal), [], ONCE);
  return (
    <Loaded load={load}>
      {(folder) => <Versions source={poolSource} item={{ view, folder, entry }} onRestored={onRestored} />}
    </Loaded>
  );
}

const isOnlyInVersions = ({ is_present: isPresent, last }: FoundPathReport): boolean => !isPresent && last === null;

export function FileSearch({ top, text }: { readonly top: BrowserPath; readonly text: string }) {
  const [open, setOpen] = useState<FoundPathReport | undefined>(undefined);
  const load = useLoad(
    (signal) => readHistory({ verb: 'snapshot-find', ...exactPath(top), name: text, limit: FOUND_MAX }, signal),
    [top.join('/'), text],
    // The audit log records each search.
    ONCE,
  );
  const close = () => {
    setOpen(undefined);
    load.reload();
  };
  const pathCell = (found: FoundPathReport) => {
    const { path, type, is_present: isPresent, last } = found;
    const name = <bdi class="file-name">{shownName(path)}</bdi>;
    return (
      <EntryNameCell entry={{ name: path, type }}>
        {type === 'directory' ? (
          <a
            href={folderLink(namesOf(found), {
              snapshot: isPresent ? undefined : last?.name,
              deleted: isOnlyInVersions(found) ? 'yes' : undefined,
            })}
          >
            {name}
          </a>
        ) : (
          <button type="button" onClick={() => setOpen(found)}>
            {name}
          </button>
        )}
        {!isPresent && <Badge tone="warning">Deleted</Badge>}
      </EntryNameCell>
    );
  };
  const columns: Column<FoundPathReport>[] = [
    { header: 'Path', cell: pathCell },
    { header: 'Newest snapshot', align: 'right', cell: ({ last }) => last && formatLocalTime(last.created_at) },
  ];
  return (
    <>
      <Notice>
        These names match <strong>{text}</strong>, now or in a snapshot.{' '}
        {load.data?.state.is_cut === true && `Only the first ${formatCount(FOUND_MAX)} are shown. `}
        <a href={folderLink(top)}>Back to the folder</a>
      </Notice>
      <Card flush>
        <Loaded load={load}>
          {({ items }) => (
            <Table
              label="Found files"
              columns={columns}
              rows={items}
              rowKey={({ path, type }) => `${type} ${path}`}
              empty={<Empty icon="search" title="No name matches" />}
            />
          )}
        </Loaded>
      </Card>
      {open !== undefined && (
        <Dialog wide title={shownName(namesOf(open).at(-1) ?? '')} onClose={close}>
          {isOnlyInVersions(open) ? (
            <DeletedVersions path={namesOf(open)} onRestored={close} />
          ) : (
            <History path={namesOf(open)} />
          )}
        </Dialog>
      )}
    </>
  );
}
