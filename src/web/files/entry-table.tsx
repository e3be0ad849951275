/** The table of a folder's entries, with the actions on each. */
import type { ComponentChildren } from 'preact';
import { Button } from '../ui/button.js';
import { formatBytes, formatLocalTime, plural } from '../ui/format.js';
import { Icon, type IconName } from '../ui/icons.js';
import { Badge } from '../ui/indicators.js';
import { Menu, type MenuItem } from '../ui/menu.js';
import { saveUrl } from '../ui/save.js';
import { Table, type Column } from '../ui/table.js';
import { runWithToast } from '../ui/toast.js';
import { canDownload, canShare, listFileTabs, type FileDialogAction } from './file-dialog.js';
import { folderLink, guessFileKind, shownName, type BrowserPath } from '../ui/names.js';
import { itemPath, type ListedEntry, type FileSource, type Item, type FolderListing, type View } from './source.js';

interface EntryTableProps {
  readonly source: FileSource;
  readonly view: View;
  readonly folder: Item['folder'];
  readonly entries: readonly ListedEntry[];
  readonly onAction: (action: FileDialogAction, item: Item) => void;
}

const collator = new Intl.Collator(undefined, { numeric: true });

/** Returns the link to another folder that is shown in the same way. */
export function viewLink({ snapshot, deleted }: View, path: BrowserPath): string {
  return folderLink(path, { snapshot, deleted: deleted ? 'yes' : undefined });
}

/** Returns the menu item that downloads a folder as a ZIP archive, or false if the source cannot do that. */
export function zipChoice({ archiveUrl }: FileSource, view: View): MenuItem | false {
  if (archiveUrl === undefined) return false;
  return {
    label: 'Download as ZIP',
    icon: 'download',
    onSelect: () => void runWithToast(async () => saveUrl(await archiveUrl(view))),
  };
}

/** Returns the entries of all pages as people expect them: the folders first, and IMG_2 before IMG_10. */
export function sortedEntries(pages: readonly Pick<FolderListing, 'entries'>[]): ListedEntry[] {
  const rank = ({ type }: ListedEntry) => Number(type !== 'directory');
  return pages.flatMap((page) => page.entries).sort((a, b) => rank(a) - rank(b) || collator.compare(a.name, b.name));
}

function sizeOf({ type, size }: ListedEntry): string | null {
  if (size === undefined) return null;
  if (type === 'directory') return plural(size, 'item');
  return type === 'file' ? formatBytes(size) : null;
}

function iconOf({ type, name }: ListedEntry): IconName {
  if (type === 'directory') return 'folder';
  return type === 'symlink' ? 'link' : guessFileKind(name);
}

interface EntryNameProps {
  readonly entry: ListedEntry;
  readonly icon?: IconName | undefined;
  /** The name itself. */
  readonly children: ComponentChildren;
}

export function EntryNameCell({ entry, icon = iconOf(entry), children }: EntryNameProps) {
  return (
    <div class={`entry ${entry.type}`}>
      <Icon name={icon} size={18} />
      <div>
        {children}
        {entry.target !== undefined && <bdi class="file-name muted"> → {shownName(entry.target)}</bdi>}
        {entry.deleted === true && <Badge tone="warning">Deleted</Badge>}
        {entry.protection !== undefined && <Badge>Locked</Badge>}
        {entry.customer_key === true && <Badge>SSE-C</Badge>}
        {entry.ino !== undefined && entry.modified_at === undefined && <Badge tone="danger">Damaged</Badge>}
        <p class="entry-facts small muted">{[sizeOf(entry), timeOf(entry)].filter(Boolean).join(' · ')}</p>
      </div>
    </div>
  );
}

/** Returns the columns for the size and the time of an entry. On a phone, `EntryNameCell` shows these facts instead. */
export function factColumns<Row>(entryOf: (row: Row) => ListedEntry): Column<Row>[] {
  const column = (header: string, factOf: (entry: ListedEntry) => string | null): Column<Row> => ({
    header,
    align: 'right',
    wideOnly: true,
    cell: (row) => <span class="muted">{factOf(entryOf(row))}</span>,
  });
  return [column('Size', sizeOf), column('Modified', timeOf)];
}

export function FileTable({ source, view, folder, entries, onAction }: EntryTableProps) {
  const areBuckets = !source.isWholePool && view.path.length === 0;
  const nameCell = (item: Item) => {
    const { entry } = item;
    const [tab] = listFileTabs(source, item);
    const name = <bdi class="file-name">{shownName(entry.name)}</bdi>;
    return (
      <EntryNameCell entry={entry} icon={areBuckets ? 'bucket' : undefined}>
        {tab === undefined ? (
          <a href={viewLink(view, itemPath(item))}>{name}</a>
        ) : (
          <button type="button" onClick={() => onAction(tab, item)}>
            {name}
          </button>
        )}
      </EntryNameCell>
    );
  };
  const columns = [{ header: 'Name', cell: nameCell }, ...factColumns(({ entry }: Item) => entry)];
  const actions = (item: Item) => {
    const name = shownName(item.entry.name);
    const choice = (action: FileDialogAction, label: string, icon: IconName) => ({
      label,
      icon,
      onSelect: () => onAction(action, item),
    });
    const isPast = view.snapshot !== undefined;
    const canMove = source.rename !== undefined && !isPast && item.entry.deleted !== true;
    const items = [
      listFileTabs(source, item).includes('details') && choice('details', 'Details', 'info'),
      listFileTabs(source, item).includes('versions') && choice('versions', 'Versions', 'history'),
      listFileTabs(source, item).includes('history') && choice('history', 'History', 'clock'),
      canShare(item) && choice('share', 'Share a link', 'link'),
      item.entry.type === 'directory' && zipChoice(source, { ...view, path: itemPath(item) }),
      canMove && choice('rename', 'Rename', 'edit'),
      canMove && choice('move', 'Move', 'swap'),
      !isPast && item.entry.deleted !== true && { ...choice('delete', 'Delete', 'trash'), danger: true },
    ];
    return (
      <>
        {isPast && (
          <Button
            small
            variant="ghost"
            icon="history"
            label={`Restore ${name}`}
            onClick={() => onAction('restore', item)}
          />
        )}
        {canDownload(item) && (
          <Button
            small
            variant="ghost"
            icon="download"
            label={`Download ${name}`}
            href={source.url(item)}
            download=""
          />
        )}
        <Menu label={`Actions for ${name}`} items={items} />
      </>
    );
  };
  const rows = entries.map((entry) => ({ view, folder, entry }));
  const rowKey = ({ entry }: Item) => `${entry.type}/${entry.name}`;
  return (
    <div class="entries">
      <Table label="Files" columns={columns} rows={rows} rowKey={rowKey} actions={areBuckets ? undefined : actions} />
    </div>
  );
}

function timeOf({ modified_at: modified }: ListedEntry): string | null {
  return modified === undefined ? null : formatLocalTime(modified);
}
