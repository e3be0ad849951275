/** Lists the versions of a file, and restores or deletes one. */
import { Button } from '../ui/button.js';
import { browserNowMs } from '../ui/clock.js';
import { confirm } from '../ui/dialog.js';
import { formatBytes, formatLocalTime } from '../ui/format.js';
import { Badge } from '../ui/indicators.js';
import { ONCE } from '../ui/load.js';
import { Empty, Loaded } from '../ui/states.js';
import { Table, type Column } from '../ui/table.js';
import { toast } from '../ui/toast.js';
import { undoSentences } from '../ui/undo.js';
import { shownName } from '../ui/names.js';
import { usePages } from './pages.js';
import type { ItemProps } from './preview.js';
import { VERSIONS_PAGE, type Version } from './source.js';

const COLUMNS: readonly Column<Version>[] = [
  {
    header: 'Modified',
    cell: ({ modified_at: modified, latest, delete_marker: isMarker, retention, legal_hold: isHeld }) => (
      <>
        {formatLocalTime(modified)}{' '}
        {isMarker ? <Badge tone="warning">Deleted</Badge> : latest && <Badge tone="good">Current</Badge>}{' '}
        {isHeld && <Badge tone="info">Legal hold</Badge>}{' '}
        {retention && retention.until * 1000 > browserNowMs() && (
          <Badge tone="info">Locked until {formatLocalTime(retention.until)}</Badge>
        )}
      </>
    ),
  },
  { header: 'Version', wideOnly: true, cell: ({ id }) => <span class="mono small muted">{id}</span> },
  { header: 'Size', align: 'right', cell: ({ size }) => (size === null ? null : formatBytes(size)) },
];

export function Versions({ source, item, onRestored }: ItemProps & { readonly onRestored: () => void }) {
  const nextOf = (page: readonly Version[]) => (page.length < VERSIONS_PAGE ? undefined : page.at(-1)?.id);
  // The audit log records each listing, so the versions follow only a change of the file.
  const { load, more, isBusy } = usePages(
    (after) => source.versions(item, after),
    nextOf,
    [item.entry.ino, item.entry.modified_at],
    { everyMs: ONCE },
  );
  const name = shownName(item.entry.name);
  const restore = ({ id, modified_at: modified }: Version) =>
    confirm({
      title: 'Restore this version?',
      message: `A copy of the version of ${formatLocalTime(modified)} becomes the current content of "${name}". What it replaces is kept.`,
      confirmLabel: 'Restore',
      danger: false,
      async run() {
        const details = undoSentences(await source.restoreVersion(item, id));
        toast([`"${name}" was restored.`, ...details].join(' '), 'good', details.length > 0);
        onRestored();
      },
    });
  const remove = ({ id, modified_at: modified }: Version) =>
    confirm({
      title: 'Delete this version?',
      message: `The version of ${formatLocalTime(modified)} of "${name}" is deleted for good.`,
      confirmLabel: 'Delete',
      run: () => source.deleteVersion(item, id).then(load.reload),
      done: 'The version is deleted.',
    });
  const actions = (version: Version) =>
    !version.delete_marker && (
      <>
        {!version.latest && (
          <Button small icon="history" onClick={() => restore(version)}>
            Restore
          </Button>
        )}
        <Button
          small
          variant="ghost"
          icon="download"
          label="Download this version"
          href={source.url(item, { version: version.id })}
          download=""
        />
        {!version.latest && (
          <Button small variant="ghost" icon="trash" label="Delete this version" onClick={() => remove(version)} />
        )}
      </>
    );
  const empty = <Empty icon="history" title="This file has no versions" />;
  return (
    <>
      <Loaded load={load}>
        {(pages) => (
          <Table
            label="Versions"
            columns={COLUMNS}
            rows={pages.flat()}
            rowKey={({ id }) => id}
            actions={actions}
            empty={empty}
          />
        )}
      </Loaded>
      {more !== undefined && (
        <Button busy={isBusy} onClick={more}>
          Show older versions
        </Button>
      )}
    </>
  );
}
