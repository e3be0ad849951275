/** The dialogs that restore from a snapshot. */
import { useState } from 'preact/hooks';
import type { OverwriteRule } from '../../engine/namespace/api/undo.js';
import { hasSeveralPartitions } from '../api/client.js';
import { startTask } from '../tasks/requests.js';
import { FormDialog } from '../ui/dialog.js';
import { Select, TextField } from '../ui/field.js';
import { useIsCluster } from '../ui/pool-status.js';
import { KEPT_TEXT, OVERWRITE_OPTIONS } from '../ui/undo.js';
import { checkTypedName } from './change-dialogs.js';
import { requestPaths, shownName, type BrowserPath } from '../ui/names.js';
import type { DialogProps } from './preview.js';
import { itemPath } from './source.js';
import { useVacantName } from './vacant-name.js';

const TARGETS = [
  { value: 'place', label: 'Its original place' },
  { value: 'copy', label: 'A copy with another name' },
] as const;
const WHOLE_TARGETS = [
  { value: 'copy', label: 'A new folder' },
  { value: 'place', label: 'The original places' },
] as const;

const COPY_TEXT = 'The name must be new, and nothing is replaced.';

function OverwriteSelect(field: { readonly value: OverwriteRule; readonly onChange: (rule: OverwriteRule) => void }) {
  return <Select label="Files that exist" options={OVERWRITE_OPTIONS} {...field} />;
}

/** @param overwrite undefined for a copy, which needs a new name */
async function restore(snapshot: string, path: BrowserPath, to: BrowserPath, overwrite: OverwriteRule | undefined) {
  const rule = overwrite === undefined ? { copy: true } : { overwrite };
  const request = {
    verb: 'snapshot-restore',
    name: snapshot,
    omissions: true,
    ...requestPaths(path, to),
    ...rule,
  } as const;
  const subject = path.length === 0 ? 'everything' : `"${shownName(path.at(-1) ?? '')}"`;
  const copy = overwrite === undefined ? ` as "${shownName(to.at(-1) ?? '')}"` : '';
  const title = `Restore of ${subject}${copy} from the snapshot "${snapshot}"`;
  await startTask(title, request, (await hasSeveralPartitions()) ? 'all' : undefined);
}

export function RestoreFileDialog({ item, onClose }: Pick<DialogProps, 'item' | 'onClose'>) {
  const { snapshot = '', path: folder } = item.view;
  const name = shownName(item.entry.name);
  const [target, setTarget] = useState<'place' | 'copy'>('place');
  const copy = useVacantName(folder, (suffix) =>
    name.replace(/(?<=.)(\.\w+)?$/, ` (restored${suffix.replace('-', ' ')})$1`),
  );
  const [overwrite, setOverwrite] = useState<OverwriteRule>('always');
  const isFolder = item.entry.type === 'directory';
  const submit = () => {
    const path = itemPath(item);
    if (target === 'place') return restore(snapshot, path, path, overwrite);
    return restore(snapshot, path, [...folder, checkTypedName(copy.value)], undefined);
  };
  return (
    <FormDialog title={`Restore "${name}"?`} submitLabel="Restore" onSubmit={submit} onClose={onClose}>
      <p>
        The pool copies it from the snapshot "{snapshot}". {target === 'copy' ? COPY_TEXT : KEPT_TEXT}
        {isFolder && target === 'place' && ' Files that were added to the folder later stay.'}
      </p>
      <Select label="Restore to" options={TARGETS} value={target} onChange={setTarget} />
      {target === 'copy' && <TextField label="Name of the copy" name="name" required {...copy} />}
      {isFolder && target === 'place' && <OverwriteSelect value={overwrite} onChange={setOverwrite} />}
    </FormDialog>
  );
}

/** Restores a whole snapshot, in place or into a new folder. */
export function RestoreAllDialog({ snapshot, onClose }: { readonly snapshot: string; readonly onClose: () => void }) {
  const [target, setTarget] = useState<'place' | 'copy'>('copy');
  const copy = useVacantName([], (suffix) => `restored-${snapshot}${suffix}`);
  const [overwrite, setOverwrite] = useState<OverwriteRule>('always');
  const submit = () =>
    target === 'place'
      ? restore(snapshot, [], [], overwrite)
      : restore(snapshot, [], [checkTypedName(copy.value)], undefined);
  return (
    <FormDialog
      title={`Restore everything from "${snapshot}"?`}
      submitLabel="Restore"
      danger={target === 'place'}
      onSubmit={submit}
      onClose={onClose}
    >
      <p>
        {target === 'copy' ? COPY_TEXT : `${KEPT_TEXT} Files that were added later stay.`}
        {useIsCluster() && ' A cluster restores all partitions that its name stands for.'} To restore less, browse the
        snapshot.
      </p>
      <Select label="Restore to" options={WHOLE_TARGETS} value={target} onChange={setTarget} />
      {target === 'copy' && <TextField label="Name of the folder" name="name" required {...copy} />}
      {target === 'place' && <OverwriteSelect value={overwrite} onChange={setOverwrite} />}
    </FormDialog>
  );
}
