/** Shows one folder: its path, the ways to look at it, its entries, and the dialogs that these open. */
import type { ComponentChildren } from 'preact';
import { useEffect, useMemo, useRef, useState } from 'preact/hooks';
import { Button } from '../ui/button.js';
import { Checkbox, TextField } from '../ui/field.js';
import { errorText, formatCount } from '../ui/format.js';
import { useStore } from '../ui/load.js';
import { Card } from '../ui/page.js';
import { navigate } from '../ui/router.js';
import { Empty, ErrorState, Loading } from '../ui/states.js';
import { DeleteFileDialog, RestoreFileDialog } from './change-dialogs.js';
import { FileTable, viewLink } from './entry-table.js';
import { FileDialog, type FileDialogAction } from './file-dialog.js';
import { MoveDialog, RenameDialog } from './move-dialogs.js';
import { shownName, type BrowserPath } from './names.js';
import { usePages } from './pages.js';
import { ShareDialog } from './share-dialog.js';
import { hasCode, type FileSource, type Item, type View } from './source.js';
import { uploadRounds } from './upload-queue.js';

interface FolderProps {
  readonly source: FileSource;
  readonly view: View;
  /** The name of the top folder. */
  readonly top: string;
  /** Changes when the page has changed the folder. */
  readonly round: number;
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

interface MoreEntriesProps {
  readonly count: number;
  readonly isBusy: boolean;
  readonly onMore: () => void;
}

/** Says how many entries are shown, with a button that loads more. */
export function MoreEntries({ count, isBusy, onMore }: MoreEntriesProps) {
  return (
    <div class="folder-more">
      <span class="muted small">These are the first {formatCount(count)}.</span>
      <Button busy={isBusy} onClick={onMore}>
        Show more
      </Button>
    </div>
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
        If you may use a bucket of another user, go to its path.
      </Empty>
    );
  }
  return (
    <Empty icon="upload" title="This folder is empty">
      Drop files or folders here to upload them.
    </Empty>
  );
}

export function Folder({ source, view, top, round, snapshotSelector, onGoTo }: FolderProps) {
  const [prefix, setPrefix] = useState('');
  const [open, setOpen] = useState<{ readonly action: FileDialogAction; readonly item: Item } | undefined>(undefined);
  const { load, more, isBusy } = usePages(
    (after, signal) => source.list(view, { prefix, after }, signal),
    ({ next }) => next,
    [prefix, view.snapshot, view.deleted],
  );
  const changes = round + useStore(uploadRounds);
  const firstChanges = useRef(changes);
  useEffect(() => {
    if (changes !== firstChanges.current) load.reload();
  }, [changes]);
  // The checkbox must stay, and keep the focus, while the listing that it asked for is loading.
  const isVersioned = useRef(false);
  if (load.data !== undefined) isVersioned.current = load.data[0].bucket?.versioned === true;
  const count = load.data?.reduce((sum, { entries }) => sum + entries.length, 0) ?? 0;
  // Each poll of the pool's status renders the page, which must not include thousands of rows.
  const table = useMemo(
    () =>
      load.data && (
        <FileTable
          source={source}
          view={view}
          pages={load.data}
          onAction={(action, item) => setOpen({ action, item })}
        />
      ),
    [load.data],
  );
  // The folders above may be outside the bucket, where no deleted files can be listed.
  const linkAbove = (path: BrowserPath) => viewLink({ ...view, deleted: false }, path);
  const dialog = open && { source, item: open.item, onClose: () => setOpen(undefined), onChanged: load.reload };
  const renderDialog = () => {
    if (open === undefined || dialog === undefined) return null;
    if (open.action === 'delete') return <DeleteFileDialog {...dialog} />;
    if (open.action === 'restore') return <RestoreFileDialog {...dialog} />;
    if (open.action === 'rename') return <RenameDialog {...dialog} />;
    if (open.action === 'move') return <MoveDialog {...dialog} />;
    if (open.action === 'share') return <ShareDialog {...dialog} />;
    return <FileDialog {...dialog} first={open.action} onAction={(action) => setOpen({ ...open, action })} />;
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
      {load.data !== undefined && more !== undefined && <MoreEntries count={count} isBusy={isBusy} onMore={more} />}
      {renderDialog()}
    </Card>
  );
}
