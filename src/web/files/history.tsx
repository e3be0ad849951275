/** Lists the versions that a file has in the snapshots, with a download and a restore for each. */
import { useState } from 'preact/hooks';
import type { FileVersionReport } from '../../admin/snapshots/history.js';
import { readHistory } from '../api/history.js';
import { Button } from '../ui/button.js';
import { formatBytes, formatLocalTime, plural } from '../ui/format.js';
import { Badge } from '../ui/indicators.js';
import { useLoad } from '../ui/load.js';
import { Loaded } from '../ui/states.js';
import { Table, type Column } from '../ui/table.js';
import { exactPath, type BrowserPath } from '../ui/names.js';
import { poolSource } from './pool-source.js';
import { RestoreFileDialog } from './restore-dialogs.js';
import type { Item } from './source.js';

const COLUMNS: readonly Column<FileVersionReport>[] = [
  {
    header: 'Modified',
    cell: ({ modified_at: modified, is_present: isPresent, is_damaged: isDamaged }) => (
      <>
        {formatLocalTime(modified)} {isPresent && <Badge tone="good">Current</Badge>}{' '}
        {isDamaged && <Badge tone="warning">Damaged</Badge>}
      </>
    ),
  },
  {
    header: 'Snapshot',
    cell: ({ last, snapshots }) => (
      <span class="break">
        {last?.name ?? 'None has it under this name'}
        {snapshots > 1 && <span class="muted"> and {plural(snapshots - 1, 'older one')}</span>}
      </span>
    ),
  },
  { header: 'Size', align: 'right', cell: ({ type, size }) => (type === 'file' ? formatBytes(size) : type) },
];

export function History({ path }: { readonly path: BrowserPath }) {
  const [restored, setRestored] = useState<Item | undefined>(undefined);
  const load = useLoad(
    (signal) => readHistory({ verb: 'snapshot-versions', ...exactPath(path) }, signal),
    [path.join('/')],
  );
  const itemOf = ({ type, last, is_present: isPresent }: FileVersionReport): Item => ({
    view: { path: path.slice(0, -1), snapshot: isPresent ? undefined : last?.name, deleted: false },
    folder: {},
    entry: { name: path.at(-1) ?? '', type },
  });
  const actions = (version: FileVersionReport) => (
    <>
      {!version.is_present && (
        <Button small icon="history" onClick={() => setRestored(itemOf(version))}>
          Restore
        </Button>
      )}
      {version.type === 'file' && (
        <Button
          small
          variant="ghost"
          icon="download"
          label="Download this version"
          href={poolSource.url(itemOf(version))}
          download=""
        />
      )}
    </>
  );
  return (
    <>
      <Loaded load={load}>
        {({ items }) => (
          <Table
            label="History"
            columns={COLUMNS}
            rows={[...items].reverse()}
            rowKey={({ last }) => last?.name ?? ''}
            actions={actions}
          />
        )}
      </Loaded>
      {load.data?.items.every(({ last }) => last === null) === true && (
        <p class="muted small">If the file was renamed or moved, search for its former name.</p>
      )}
      {restored !== undefined && <RestoreFileDialog item={restored} onClose={() => setRestored(undefined)} />}
    </>
  );
}
