/** Shows the paths below a folder whose names match a text, also those that only snapshots have. */
import { useState } from 'preact/hooks';
import type { FoundPathReport } from '../../admin/snapshots/history.js';
import { readHistory } from '../api/history.js';
import { Dialog } from '../ui/dialog.js';
import { formatCount, formatLocalTime } from '../ui/format.js';
import { Badge, Notice } from '../ui/indicators.js';
import { useLoad } from '../ui/load.js';
import { Card } from '../ui/page.js';
import { Empty, Loaded } from '../ui/states.js';
import { Table, type Column } from '../ui/table.js';
import { EntryNameCell } from './entry-table.js';
import { History } from './history.js';
import { exactPath, folderLink, shownName, type BrowserPath } from './names.js';

/** Each poll of the pool's status renders the page. */
const FOUND_MAX = 200;

const namesOf = ({ path }: FoundPathReport): BrowserPath => path.split('/').slice(1);

export function FileSearch({ top, text }: { readonly top: BrowserPath; readonly text: string }) {
  const [open, setOpen] = useState<BrowserPath | undefined>(undefined);
  const load = useLoad(
    (signal) => readHistory({ verb: 'snapshot-find', ...exactPath(top), name: text, limit: FOUND_MAX }, signal),
    [top.join('/'), text],
  );
  const pathCell = (found: FoundPathReport) => {
    const { path, type, is_present: isPresent, last } = found;
    const name = <bdi class="file-name">{shownName(path)}</bdi>;
    return (
      <EntryNameCell entry={{ name: path, type }}>
        {type === 'directory' ? (
          <a href={folderLink(namesOf(found), { snapshot: isPresent ? undefined : last?.name })}>{name}</a>
        ) : (
          <button type="button" onClick={() => setOpen(namesOf(found))}>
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
        <Dialog wide title={shownName(open.at(-1) ?? '')} onClose={() => setOpen(undefined)}>
          <History path={open} onChanged={load.reload} />
        </Dialog>
      )}
    </>
  );
}
