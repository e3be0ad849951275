/** Shows one folder of a point in time, and restores or downloads the entries that the operator selects. */
import { useState } from 'preact/hooks';
import type { FileReport } from '../../copies/backup/restore/browse/file-report.js';
import { api, ApiError, contentUrl, control } from '../api/client.js';
import { EntryNameCell, factColumns, sortedEntries } from '../files/entry-table.js';
import { Breadcrumbs } from '../files/folder.js';
import { escapeName, escapePath, pathOfLink, shownName, type BrowserPath } from '../ui/names.js';
import { usePages } from '../files/pages.js';
import type { ListedEntry } from '../files/source.js';
import { Button } from '../ui/button.js';
import { Checkbox } from '../ui/field.js';
import { formatCount, formatLocalTime } from '../ui/format.js';
import { Notice } from '../ui/indicators.js';
import { ONCE } from '../ui/load.js';
import { Card, Page } from '../ui/page.js';
import { href } from '../ui/router.js';
import { saveUrl } from '../ui/save.js';
import { Empty, Loaded } from '../ui/states.js';
import { Table } from '../ui/table.js';
import { runWithToast } from '../ui/toast.js';
import { RestoreBackupDialog } from './restore-dialog.js';

/** A restore takes this many paths, and the head of a request has room for a URL of this length. */
const SELECTED_MAX = 256;
const URL_LENGTH_MAX = 24_000;

interface Place {
  readonly name: string;
  readonly point: string;
  readonly path: BrowserPath;
}

const linkTo = ({ name, point }: Place, path: BrowserPath): string =>
  [href(['backups', name, point]), ...path.map(escapeName)].join('/');

/** A request cannot carry a byte that is not UTF-8, but the daemon also finds a name as it is shown. */
function typedPath(path: BrowserPath): string {
  const names = path.map((name) => (/\p{Cs}/u.test(name) ? shownName(name.replaceAll('\\', '\\x5c')) : name));
  return `/${names.join('/')}`;
}

function entryOf({ path, type, size, modified_at, target }: FileReport): ListedEntry {
  return {
    name: path.slice(path.lastIndexOf('/') + 1),
    type,
    size: type === 'file' ? size : undefined,
    modified_at,
    target,
  };
}

async function fetchPage({ name, point, path }: Place, after: string | undefined) {
  const { items, next, ...rest } = await control({
    verb: 'backup-files',
    name,
    point,
    path: typedPath(path),
    after,
  });
  return { ...rest, entries: items.map(entryOf), next: next ?? undefined };
}

function tooMany(): never {
  throw new ApiError('E2BIG', 'Too many entries are selected. Select fewer, or the whole folder.', 400);
}

/** A browser does not say why a download fails, so this first asks the server whether it can send the files. */
async function download({ name, point, path }: Place, names: readonly string[]): Promise<void> {
  const query = { backup: name, point, path: escapePath(path), names: escapePath(names) };
  const url = contentUrl('/api/files/backup', query);
  if (url.length > URL_LENGTH_MAX) tooMany();
  await api('GET', '/api/files/backup-check', { query });
  saveUrl(url);
}

function PointFolder(place: Place) {
  const { name, point, path } = place;
  const { load, more, isBusy } = usePages(
    (after) => fetchPage(place, after),
    ({ next }) => next,
    [],
    { step: 10, everyMs: ONCE },
  );
  const [selected, setSelected] = useState<readonly string[]>([]);
  const [isRestoring, setRestoring] = useState(false);
  const [isPreparing, setPreparing] = useState(false);
  const report = load.data?.[0].point;
  const entries = sortedEntries(load.data ?? []);
  const unlisted = new Set(load.data?.flatMap(({ incomplete }) => incomplete?.paths ?? []));
  const chosenPaths = selected.length === 0 ? [path] : selected.map((each) => [...path, each]);
  const subject = selected.length === 0 ? 'this folder' : `${selected.length} selected`;

  const save = async (names: readonly string[]) => {
    setPreparing(true);
    await runWithToast(() => download(place, names));
    setPreparing(false);
  };
  const nameCell = (entry: ListedEntry) => {
    const isSelected = selected.includes(entry.name);
    const label = <bdi class="file-name">{shownName(entry.name)}</bdi>;
    const toggle = () =>
      setSelected(isSelected ? selected.filter((each) => each !== entry.name) : [...selected, entry.name]);
    return (
      <div class="selectable">
        <Checkbox
          label={`Select ${shownName(entry.name)}`}
          hideLabel
          disabled={!isSelected && selected.length >= SELECTED_MAX}
          value={isSelected}
          onChange={toggle}
        />
        <EntryNameCell entry={entry}>
          {entry.type === 'directory' ? <a href={linkTo(place, [...path, entry.name])}>{label}</a> : label}
        </EntryNameCell>
      </div>
    );
  };
  const rowActions = (entry: ListedEntry) =>
    entry.type !== 'special' && (
      <Button
        small
        variant="ghost"
        icon="download"
        label={`Download ${shownName(entry.name)}`}
        onClick={() => void save([entry.name])}
      />
    );
  const actions = report && (
    <>
      <Button icon="download" busy={isPreparing} onClick={() => void save(selected)}>
        {`Download ${subject}`}
      </Button>
      <Button variant="primary" icon="history" onClick={() => setRestoring(true)}>
        {`Restore ${subject}`}
      </Button>
    </>
  );
  return (
    <Page
      title={`Point ${point} of "${name}"`}
      back={{ label: 'Points in time', href: href(['backups', name]) }}
      description={report && `It has the state of ${formatLocalTime(report.at)}.`}
      actions={actions}
    >
      {unlisted.size > 0 && (
        <Notice tone="danger">
          <span class="break">
            The list is incomplete, because the backup cannot read {[...unlisted].map(shownName).join(', ')}.
          </span>
        </Notice>
      )}
      <Card flush>
        <div class="folder-bar">
          <Breadcrumbs top={name} path={path} linkTo={(above) => linkTo(place, above)} />
        </div>
        <Loaded load={load}>
          {() => (
            <div class="entries">
              <Table
                label="Files"
                columns={[{ header: 'Name', cell: nameCell }, ...factColumns((entry: ListedEntry) => entry)]}
                rows={entries}
                rowKey={(entry) => entry.name}
                actions={rowActions}
                empty={unlisted.size === 0 && <Empty icon="folder" title="This folder was empty" />}
              />
            </div>
          )}
        </Loaded>
        {more !== undefined && (
          <div class="folder-more">
            <span class="muted small">These are the first {formatCount(entries.length)}.</span>
            <Button busy={isBusy} onClick={more}>
              Show more
            </Button>
          </div>
        )}
      </Card>
      {isRestoring && report !== undefined && (
        <RestoreBackupDialog
          name={name}
          point={report}
          paths={chosenPaths.map(typedPath)}
          onClose={() => setRestoring(false)}
        />
      )}
    </Page>
  );
}

/**
 * Shows the folder of a restore point that the address names. The router cannot carry a name that is not UTF-8, so the
 * path comes from the link itself.
 */
export function PointBrowser() {
  const [name = '', point = '', ...path] = pathOfLink(location.hash);
  return <PointFolder key={location.hash} name={name} point={point} path={path} />;
}
