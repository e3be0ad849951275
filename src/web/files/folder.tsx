/** Shows one folder: its path, the ways to look at it, its entries, and the dialogs that these open. */
import type { ComponentChildren } from 'preact';
import { useEffect, useMemo, useRef, useState, useLayoutEffect } from 'preact/hooks';
import { hasCode } from '../api/client.js';
import { Button } from '../ui/button.js';
import { Checkbox, TextField } from '../ui/field.js';
import { errorText, formatCount } from '../ui/format.js';
import { Card } from '../ui/page.js';
import { navigate } from '../ui/router.js';
import { Empty, ErrorState, Loading } from '../ui/states.js';
import { DeleteFileDialog } from './change-dialogs.js';
import { FileTable, sortedEntries, viewLink } from './entry-table.js';
import { FileDialog, type FileDialogAction } from './file-dialog.js';
import { MoveDialog, RenameDialog } from './move-dialogs.js';
import { shownName, type BrowserPath } from '../ui/names.js';
import { usePages } from './pages.js';
import { RestoreFileDialog } from './restore-dialogs.js';
import { ShareDialog } from './share-dialog.js';
import { type FileSource, type Item, type View } from './source.js';

/** The pages of 500 entries that are fetched and sorted at a time. */
const SORTED_PAGES = 40;
/** More rows at once would freeze the page for seconds. */
const ALL_ROWS_MAX = 5000;
/** A slow browser draws this many rows without delay. */
const ROWS_STEP = 200;
/** The places of the folders that were seen last. */
const PLACES_MAX = 100;

const places = new Map<string, { rows: number; top: number }>();

interface FolderProps {
  readonly source: FileSource;
  readonly view: View;
  /** The name of the top folder. */
  readonly top: string;
  readonly snapshotSelector: ComponentChildren;
  readonly onGoTo: () => void;
}

interface BreadcrumbsProps {
  readonly top: string;
  readonly path: BrowserPath;
  readonly linkTo: (path: BrowserPath) => string;
}

export function Breadcrumbs({ top, path, linkTo }: BreadcrumbsProps) {
  const names = [top, ...path.map(shownName)];
  const current = useRef<HTMLSpanElement>(null);
  useEffect(() => {
    // The link that led here is gone, so the keyboard continues from the folder's name.
    if (document.activeElement === document.body) current.current?.focus({ preventScroll: true });
  }, []);
  return (
    <nav class="breadcrumbs" aria-label="Folder">
      <ol>
        {names.map((name, depth) => (
          <li key={depth}>
            {depth < path.length ? (
              <a href={linkTo(path.slice(0, depth))}>
                <bdi>{name}</bdi>
              </a>
            ) : (
              <span ref={current} aria-current="location" tabIndex={-1}>
                <bdi>{name}</bdi>
              </span>
            )}
          </li>
        ))}
      </ol>
    </nav>
  );
}

function Failure({
  error,
  retry,
  view,
  onGoTo,
}: Pick<FolderProps, 'view' | 'onGoTo'> & { readonly error: unknown; readonly retry: () => void }) {
  if (hasCode(error, 'AccessDenied')) {
    return (
      <Empty icon="lock" title="You may not list this folder" action={<Button onClick={onGoTo}>Type a path</Button>}>
        {errorText(error)} If your policies allow only one folder, type its path.
      </Empty>
    );
  }
  if (!hasCode(error, 'ENOENT', 'ENOTDIR', 'NoSuchBucket')) return <ErrorState error={error} retry={retry} />;
  const title = view.snapshot === undefined ? 'There is no such folder' : 'The snapshot has no such folder';
  return (
    <Empty
      icon="search"
      title={title}
      action={<Button href={viewLink({ ...view, deleted: false }, [])}>Go to the top</Button>}
    >
      {errorText(error)}
    </Empty>
  );
}

function Nothing({ source, view, prefix }: Pick<FolderProps, 'source' | 'view'> & { readonly prefix: string }) {
  if (prefix !== '') {
    return (
      <Empty icon="search" title="No name begins like this">
        The filter tells capital letters from small ones.
      </Empty>
    );
  }
  if (view.snapshot !== undefined) return <Empty icon="folder" title="This folder was empty" />;
  if (!source.isWholePool && view.path.length === 0) {
    return (
      <Empty icon="bucket" title="You have no buckets">
        If a bucket's own policy admits you, go to its path.
      </Empty>
    );
  }
  return (
    <Empty icon="upload" title="This folder is empty">
      Drop files or folders here to upload them.
    </Empty>
  );
}

export function Folder({ source, view, top, snapshotSelector, onGoTo }: FolderProps) {
  const [prefix, setPrefix] = useState('');
  const [open, setOpen] = useState<{ readonly action: FileDialogAction; readonly item: Item } | undefined>(undefined);
  const { load, more, isBusy } = usePages(
    (after, signal) => source.list(view, { prefix, after }, signal),
    ({ next }) => next,
    [prefix, view.snapshot, view.deleted],
    { step: SORTED_PAGES },
  );
  // The checkbox must stay, and keep the focus, while the listing that it asked for is loading.
  const isVersioned = useRef(false);
  if (load.data !== undefined) isVersioned.current = load.data[0].bucket?.versioned === true;
  const entries = useMemo(() => sortedEntries(load.data ?? []), [load.data]);
  const count = entries.length;
  const [rows, setRows] = usePlace(viewLink(view, view.path), count > 0);
  // Each poll of the pool's status renders the page, which must not include thousands of rows.
  const table = useMemo(
    () =>
      load.data && (
        <FileTable
          source={source}
          view={view}
          folder={load.data[0]}
          entries={entries.slice(0, rows)}
          onAction={(action, item) => setOpen({ action, item })}
        />
      ),
    [entries, rows],
  );
  // The folders above may be outside the bucket, where no deleted files can be listed.
  const linkAbove = (path: BrowserPath) => viewLink({ ...view, deleted: false }, path);
  const renderDialog = () => {
    if (open === undefined) return null;
    const dialog = { source, item: open.item, onClose: () => setOpen(undefined) };
    if (open.action === 'delete') return <DeleteFileDialog {...dialog} />;
    if (open.action === 'restore') return <RestoreFileDialog {...dialog} />;
    if (open.action === 'rename') return <RenameDialog {...dialog} />;
    if (open.action === 'move') return <MoveDialog {...dialog} />;
    if (open.action === 'share') return <ShareDialog {...dialog} />;
    // The other dialogs act only on the very file that the user has chosen.
    const { name, type } = open.item.entry;
    const entry = entries.find((each) => each.name === name && each.type === type) ?? open.item.entry;
    const item = { ...open.item, entry };
    return <FileDialog {...dialog} item={item} first={open.action} onAction={(action) => setOpen({ item, action })} />;
  };
  return (
    <Card flush>
      <div class="folder-bar">
        <Breadcrumbs top={top} path={view.path} linkTo={linkAbove} />
        <div class="folder-tools">
          {(isVersioned.current || view.deleted) && (
            <Checkbox
              label="Show deleted files"
              value={view.deleted}
              onChange={(deleted) => navigate(viewLink({ ...view, deleted }, view.path))}
            />
          )}
          {snapshotSelector}
          <TextField
            type="search"
            label="Names that begin with"
            hideLabel
            placeholder="Name begins with…"
            value={prefix}
            onChange={setPrefix}
          />
          <Button variant="ghost" icon="refresh" label="Refresh" onClick={load.reload} />
        </div>
      </div>
      {load.error !== undefined && <Failure error={load.error} retry={load.reload} view={view} onGoTo={onGoTo} />}
      {load.error === undefined && load.data === undefined && <Loading />}
      {load.data !== undefined && count === 0 && more === undefined && (
        <Nothing source={source} view={view} prefix={prefix} />
      )}
      {count > 0 && table}
      {count > rows && (
        <div class="folder-more">
          <span class="muted small">
            These are the first {formatCount(rows)} of {more && 'over '}
            {formatCount(count)}.
          </span>
          <Button onClick={() => setRows(rows + ROWS_STEP)}>Show more</Button>
          {count <= rows + ALL_ROWS_MAX && <Button onClick={() => setRows(count + ROWS_STEP)}>Show all</Button>}
        </div>
      )}
      {more !== undefined && (
        <div class="folder-more">
          <span class="muted small">
            Only {formatCount(count)} entries are loaded and sorted. Use the filter to find the others.
          </span>
          <Button busy={isBusy} onClick={more}>
            Load more
          </Button>
        </div>
      )}
      {renderDialog()}
    </Card>
  );
}

/** Returns the number of rows to show, and the function that changes it. @param isShown the rows are on the page */
function usePlace(folder: string, isShown: boolean): readonly [number, (rows: number) => void] {
  const [place] = useState(() => places.get(folder) ?? { rows: ROWS_STEP, top: 0 });
  const [rows, setRows] = useState(place.rows);
  useEffect(() => {
    place.rows = rows;
    places.delete(folder);
    places.set(folder, place);
    for (const old of [...places.keys()].slice(0, -PLACES_MAX)) places.delete(old);
  }, [rows]);
  useLayoutEffect(() => {
    if (!isShown) return undefined;
    window.scrollTo(0, place.top);
    const remember = () => (place.top = window.scrollY);
    window.addEventListener('scroll', remember);
    return () => window.removeEventListener('scroll', remember);
  }, [isShown]);
  return [rows, setRows];
}
