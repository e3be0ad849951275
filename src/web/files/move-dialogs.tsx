/** The dialogs that rename a file or a folder, and move it to another folder. */
import { useState } from 'preact/hooks';
import { fieldError, hasCode } from '../api/client.js';
import { Button } from '../ui/button.js';
import { FormDialog } from '../ui/dialog.js';
import { TextField } from '../ui/field.js';
import { errorText } from '../ui/format.js';
import { Loaded } from '../ui/states.js';
import { toast } from '../ui/toast.js';
import { checkTypedName } from './change-dialogs.js';
import { sortedEntries } from './entry-table.js';
import type { DialogProps } from './preview.js';
import { shownName, type BrowserPath } from '../ui/names.js';
import { usePages } from './pages.js';
import { itemPath } from './source.js';
import { followRename } from './upload-queue.js';

const shownPath = (path: BrowserPath): string => `/${path.map(shownName).join('/')}`;

async function rename({ source, item }: DialogProps, to: BrowserPath, done: string): Promise<void> {
  try {
    await source.rename?.(item, to);
    followRename(itemPath(item), to);
    toast(done);
  } catch (error) {
    if (hasCode(error, 'EEXIST')) {
      throw fieldError('name', `${shownPath(to)} exists already. Nothing was changed.`);
    }
    if (hasCode(error, 'EXDEV')) {
      throw new Error(
        `${errorText(error)} Download it, upload it to the new place, and delete it here. "mv" on the mount does the same.`,
        { cause: error },
      );
    }
    throw error;
  }
}

export function RenameDialog(props: DialogProps) {
  const { view, entry } = props.item;
  const old = shownName(entry.name);
  const [name, setName] = useState(old);
  const submit = () =>
    rename(props, [...view.path, checkTypedName(name)], `"${old}" is now called "${shownName(name)}".`);
  return (
    <FormDialog
      title={`Rename "${old}"`}
      submitLabel="Rename"
      disabled={name === old}
      onSubmit={submit}
      onClose={props.onClose}
    >
      <TextField label="New name" name="name" required value={name} onChange={setName} />
    </FormDialog>
  );
}

export function MoveDialog(props: DialogProps) {
  const { source, item } = props;
  const name = shownName(item.entry.name);
  const [path, setPath] = useState(item.view.path);
  const { load, more, isBusy } = usePages(
    (after, signal) => source.list({ path, snapshot: undefined, deleted: false }, { prefix: '', after }, signal),
    ({ next }) => next,
    [path],
    { step: 10 },
  );
  const isSame = (a: BrowserPath, b: BrowserPath) => a.join('/') === b.join('/');
  const folders = sortedEntries(load.data ?? []).filter(
    (each) => each.type === 'directory' && !isSame([...path, each.name], itemPath(item)),
  );
  const leavesBucket = load.data !== undefined && load.data[0].bucket?.name !== item.folder.bucket?.name;
  return (
    <FormDialog
      title={`Move "${name}"`}
      submitLabel="Move here"
      disabled={isSame(path, item.view.path)}
      onSubmit={() => rename(props, [...path, item.entry.name], `"${name}" was moved to ${shownPath(path)}.`)}
      onClose={props.onClose}
    >
      <div class="row">
        <Button
          small
          icon="left"
          label="Go up"
          disabled={path.length === 0}
          onClick={() => setPath(path.slice(0, -1))}
        />
        <strong class="grow break" role="status">
          <bdi>{shownPath(path)}</bdi>
        </strong>
      </div>
      <Loaded load={load}>
        {() =>
          folders.length === 0 && more === undefined ? (
            <p class="muted">There are no other folders here.</p>
          ) : (
            <ul class="folder-choices" aria-label="Folders">
              {folders.map((folder) => (
                <li key={folder.name}>
                  <Button variant="ghost" icon="folder" onClick={() => setPath([...path, folder.name])}>
                    <bdi>{shownName(folder.name)}</bdi>
                  </Button>
                </li>
              ))}
              {more !== undefined && (
                <li>
                  <Button variant="ghost" icon="more" busy={isBusy} onClick={more}>
                    Look for more folders
                  </Button>
                </li>
              )}
            </ul>
          )
        }
      </Loaded>
      {leavesBucket && (
        <p class="muted">This move enters or leaves a bucket, which changes who can read it through S3.</p>
      )}
    </FormDialog>
  );
}
