/** The dialog of one file, with its preview, details and versions. */
import { useState } from 'preact/hooks';
import { Button } from '../ui/button.js';
import { Dialog } from '../ui/dialog.js';
import { Tabs } from '../ui/page.js';
import { Details } from './details.js';
import { History } from './history.js';
import { shownName } from '../ui/names.js';
import { Preview, type DialogProps } from './preview.js';
import { type FileSource, type Item, itemPath } from './source.js';
import { Versions } from './versions.js';

const LABELS = { preview: 'Preview', details: 'Details', versions: 'Versions', history: 'History' } as const;

/** A tab of the dialog of a file. */
export type Tab = keyof typeof LABELS;
export type FileDialogAction = Tab | 'share' | 'restore' | 'delete' | 'rename' | 'move';

export const canDownload = ({ entry }: Item): boolean =>
  entry.type === 'file' && entry.deleted !== true && entry.customer_key !== true;
/** A link leads to the S3 server, which has only the present files of buckets. */
export const canShare = (item: Item): boolean => canDownload(item) && item.folder.bucket !== undefined;

/** Returns the tabs that the dialog of an entry has. Only the operator sees the history in the snapshots. */
export function listFileTabs({ isWholePool }: FileSource, { entry, folder }: Item): readonly Tab[] {
  if (entry.type !== 'file') return entry.type === 'directory' ? [] : ['details'];
  if (entry.deleted === true) return ['versions'];
  const tabs: Tab[] = ['preview', 'details'];
  if (folder.bucket?.versioned === true) tabs.push('versions');
  if (isWholePool) tabs.push('history');
  return tabs;
}

export function FileDialog(
  props: DialogProps & { readonly first: Tab; readonly onAction: (action: FileDialogAction) => void },
) {
  const { source, item, onClose, onAction } = props;
  const [tab, setTab] = useState(props.first);
  const tabs = listFileTabs(source, item).map((id) => ({ id, label: LABELS[id] }));
  const footer = (
    <>
      {item.view.snapshot !== undefined && (
        <Button icon="history" onClick={() => onAction('restore')}>
          Restore
        </Button>
      )}
      {canShare(item) && (
        <Button icon="link" onClick={() => onAction('share')}>
          Share a link
        </Button>
      )}
      {canDownload(item) && (
        <Button variant="primary" icon="download" href={source.url(item)} download="">
          Download
        </Button>
      )}
    </>
  );
  return (
    <Dialog
      wide
      title={shownName(item.entry.name)}
      onClose={onClose}
      footer={canDownload(item) || item.view.snapshot !== undefined ? footer : undefined}
    >
      {tabs.length > 1 && <Tabs label="About the file" tabs={tabs} current={tab} onSelect={setTab} />}
      {tab === 'preview' && <Preview source={source} item={item} />}
      {tab === 'details' && <Details source={source} item={item} />}
      {tab === 'versions' && <Versions source={source} item={item} onRestored={onClose} />}
      {tab === 'history' && <History path={itemPath(item)} />}
    </Dialog>
  );
}
