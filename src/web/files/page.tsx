/** The Files page. The fragment names the folder, and the snapshot or the deleted files to show. */
import { useRef, useState } from 'preact/hooks';
import type { SnapshotReport, ListedSnapshot } from '../../admin/snapshots/reports.js';
import { partitionName } from '../../pool/config/partition-name.js';
import { chosenPartition } from '../api/client.js';
import { controlAll } from '../api/partitions.js';
import { listSnapshots } from '../api/snapshots.js';
import { Button } from '../ui/button.js';
import { Select } from '../ui/field.js';
import { formatLocalTime } from '../ui/format.js';
import { Icon } from '../ui/icons.js';
import { Notice } from '../ui/indicators.js';
import { useLoad } from '../ui/load.js';
import { Menu } from '../ui/menu.js';
import { Page, type PageProps } from '../ui/page.js';
import { usePoolPath } from '../ui/pool-status.js';
import { navigate } from '../ui/router.js';
import { runWithToast, toast } from '../ui/toast.js';
import { checkTypedName, NameDialog, SNAPSHOT_DIALOG } from './change-dialogs.js';
import { useDrop, type Chosen } from './drop.js';
import { zipChoice } from './entry-table.js';
import './files.css';
import { Folder } from './folder.js';
import { folderLink, pathOfLink, shownName } from '../ui/names.js';
import { poolSource } from './pool-source.js';
import { s3Source } from './s3-source.js';
import { FileSearch } from './search.js';
import type { View } from './source.js';
import { UploadList } from './upload-list.js';
import { enqueue } from './upload-queue.js';

const PURGED = { running: 'is being purged', done: 'was purged', incomplete: 'was purged in part' } as const;

function SnapshotSelector({ view, snapshots }: { readonly view: View; readonly snapshots: readonly SnapshotReport[] }) {
  if (snapshots.length === 0) return null;
  const past = snapshots.map(({ name, created_at: created }) => ({
    value: name,
    label: `${name} · ${formatLocalTime(created)}`,
  }));
  const choose = (name: string) => navigate(folderLink(view.path, { snapshot: name || undefined }));
  return (
    <Select
      label="Snapshot"
      hideLabel
      options={[{ value: '', label: 'Current files' }, ...past]}
      value={view.snapshot ?? ''}
      onChange={choose}
    />
  );
}

function UploadButton({ onChosen }: { readonly onChosen: (files: Chosen[]) => void }) {
  const input = useRef<HTMLInputElement>(null);
  const choose = ({ currentTarget }: { currentTarget: HTMLInputElement }) => {
    onChosen(Array.from(currentTarget.files ?? [], (file) => ({ path: [file.name], file })));
    currentTarget.value = '';
  };
  return (
    <>
      <Button variant="primary" icon="upload" onClick={() => input.current?.click()}>
        Upload
      </Button>
      <input ref={input} type="file" multiple hidden onChange={choose} />
    </>
  );
}

const DIALOGS = {
  folder: { title: 'New folder', label: 'Name', submitLabel: 'Create' },
  path: { title: 'Go to a path', label: 'Path', submitLabel: 'Go', hint: 'Begin at the top, as in photos/summer.' },
  search: {
    title: 'Search below this folder',
    label: 'Part of the name',
    submitLabel: 'Search',
    hint: 'The search includes the deleted files that a snapshot has. * stands for any text.',
  },
  snapshot: SNAPSHOT_DIALOG,
} as const;

export function FilesPage({ session, route }: PageProps) {
  const isOperator = session.role === 'operator';
  const source = isOperator ? poolSource : s3Source;
  const snapshot = (isOperator && route.query.get('snapshot')) || undefined;
  const view: View = {
    path: pathOfLink(location.hash),
    snapshot,
    deleted: snapshot === undefined && route.query.has('deleted'),
  };
  const searched = (isOperator && route.query.get('find')) || undefined;
  const [dialog, setDialog] = useState<keyof typeof DIALOGS | undefined>(undefined);
  const poolPath = usePoolPath();
  const snapshots = useLoad(() => (isOperator ? listSnapshots(false) : Promise.resolve([])), []);
  const lacking = gapsText(snapshots.data?.find(({ name }) => name === snapshot));
  const canAdd = snapshot === undefined && searched === undefined && (isOperator || view.path.length > 0);
  const upload = (files: Chosen[] | Promise<Chosen[]>) =>
    void runWithToast(async () => enqueue(source, view.path, await files));
  const isDragging = useDrop(canAdd ? upload : undefined);
  const top = isOperator ? partitionName(session.pool, session.cluster ? chosenPartition : 0) : 'Buckets';
  const submit = async (text: string) => {
    if (dialog === 'path') return navigate(folderLink(poolPath(text).split('/').filter(Boolean), { snapshot }));
    if (dialog === 'search') return navigate(folderLink(view.path, { find: text }));
    if (dialog === 'folder') {
      await source.makeFolder([...view.path, checkTypedName(text)]);
    } else {
      toast(
        `The snapshot "${(await controlAll({ verb: 'snapshot-create', name: text || undefined })).name}" was taken.`,
      );
    }
  };
  const actions = (
    <>
      {isOperator && (
        <Button icon="search" onClick={() => setDialog('search')}>
          Search
        </Button>
      )}
      {canAdd && (
        <Button icon="folder-plus" onClick={() => setDialog('folder')}>
          New folder
        </Button>
      )}
      {canAdd && <UploadButton onChosen={upload} />}
      <Menu
        label="More actions"
        items={[
          { label: 'Go to a path', icon: 'search', onSelect: () => setDialog('path') },
          zipChoice(source, view),
          isOperator && { label: 'Take a snapshot', icon: 'clock', onSelect: () => setDialog('snapshot') },
        ]}
      />
    </>
  );
  return (
    <Page title="Files" actions={actions}>
      {snapshot !== undefined && (
        <Notice>
          These are the files of the snapshot <strong>{snapshot}</strong>. You can download and restore them.{' '}
          <a href={folderLink(view.path)}>Back to the current files</a>
        </Notice>
      )}
      {lacking !== '' && <Notice tone="warning">{lacking}</Notice>}
      {snapshots.error !== undefined && <Notice tone="warning">The list of snapshots could not be loaded.</Notice>}
      <UploadList />
      {searched !== undefined && <FileSearch top={view.path} text={searched} />}
      {searched === undefined && (
        <Folder
          key={folderLink(view.path)}
          source={source}
          view={view}
          top={top}
          snapshotSelector={<SnapshotSelector view={view} snapshots={snapshots.data ?? []} />}
          onGoTo={() => setDialog('path')}
        />
      )}
      {dialog !== undefined && (
        <NameDialog {...DIALOGS[dialog]} onSubmit={submit} onClose={() => setDialog(undefined)} />
      )}
      {isDragging && (
        <div class="drop-zone">
          <Icon name="upload" size={36} />
          <strong>
            Drop to upload into <bdi>{shownName(view.path.at(-1) ?? top)}</bdi>
          </strong>
        </div>
      )}
    </Page>
  );
}

/** Returns a sentence for each path that is excluded or purged from a snapshot, and an empty text if it is complete. */
function gapsText(snapshot: ListedSnapshot | undefined): string {
  const { excluded = [], purges = [] } = snapshot ?? {};
  const sentences = excluded.map((path) => `The contents of ${shownName(path)} are excluded from this snapshot.`);
  for (const { path, at, state } of purges) {
    const subject = path === null ? 'An unknown path' : shownName(path);
    sentences.push(
      `${subject} ${PURGED[state]} from this snapshot${path === null ? '' : ` (${formatLocalTime(at)})`}.`,
    );
  }
  return sentences.join(' ');
}
