/**
 * The dialogs that delete, restore from a snapshot, and ask for a name. Closing one stops its work after the present
 * step.
 */
import { useEffect, useMemo, useState } from 'preact/hooks';
import type { RestoreFailure } from '../../admin/snapshots/reports.js';
import { inAllPartitions } from '../api/partitions.js';
import { FormDialog } from '../ui/dialog.js';
import { Select, TextField } from '../ui/field.js';
import { plural, sentence } from '../ui/format.js';
import { useIsCluster } from '../ui/pool-status.js';
import { toast } from '../ui/toast.js';
import type { DialogProps } from './preview.js';
import { escapeName, shownName } from './names.js';
import { itemPath } from './source.js';
import { taskPages } from '../../admin/paging.js';

/** The failures of a restore that its error names. */
const FAILURES_SHOWN_MAX = 5;

/** Returns a signal that aborts when the dialog has closed. */
function useClosing(): AbortSignal {
  const controller = useMemo(() => new AbortController(), []);
  useEffect(() => () => controller.abort(), [controller]);
  return controller.signal;
}

/** Returns a file name that the user has typed, if it is valid. @throws Error */
export function checkTypedName(name: string): string {
  if (name.includes('/') || name === '.' || name === '..') {
    throw new Error('A name cannot contain a slash, or be "." or "..".');
  }
  return name;
}

export function DeleteFileDialog({ source, item, onClose, onChanged }: DialogProps) {
  const [removed, setRemoved] = useState(0);
  const closing = useClosing();
  const name = shownName(item.entry.name);
  const isFolder = item.entry.type === 'directory';
  const remove = async () => {
    try {
      for await (const count of source.remove(item)) {
        if (closing.aborted) return;
        setRemoved((before) => before + count);
      }
      toast(`"${name}" was deleted.`);
    } finally {
      onChanged();
    }
  };
  return (
    <FormDialog
      danger
      title={`Delete "${name}"?`}
      submitLabel="Delete"
      onSubmit={remove}
      onClose={() => closing.aborted || onClose()}
    >
      <p>
        {isFolder && 'This deletes the folder and everything in it. '}
        {item.folder.bucket?.versioned === true
          ? 'If the bucket has versioning enabled, a deleted file can be restored from its versions.'
          : 'Only an earlier snapshot or backup can bring it back.'}
      </p>
      {isFolder && removed > 0 && <p class="muted">Deleted so far: {plural(removed, 'item')}.</p>}
    </FormDialog>
  );
}

const TARGETS = [
  { value: 'place', label: 'Its original place' },
  { value: 'copy', label: 'A copy with another name' },
] as const;

/**
 * Returns a function that restores a path of a snapshot, the line that shows its progress, and the signal of
 * `useClosing`.
 */
function useRestore(snapshot: string, subject: string) {
  const [files, setFiles] = useState(0);
  const closing = useClosing();
  const restore = async (path: string[], to: string[]) => {
    // Only names that are not UTF-8 are escaped, so that the audit log shows the others as they are.
    const paths = /\p{Cs}/u.test(path.join('/'))
      ? { path: path.map(escapeName), to: to.map(escapeName), escaped: true }
      : { path, to };
    const request = { verb: 'snapshot-restore', name: snapshot, omissions: true, ...paths } as const;
    const counts = await inAllPartitions(request, async (control) => {
      const failures: RestoreFailure[] = [];
      const omissions: RestoreFailure[] = [];
      let state = { files: 0, failed: 0, omitted: 0, versions: 0 };
      for await (const page of taskPages({ request: control }, request)) {
        for (const each of page.items) {
          const shown = 'kind' in each ? omissions : failures;
          if (shown.length < FAILURES_SHOWN_MAX) shown.push(each);
        }
        state = page.state;
        setFiles(state.files);
        if (closing.aborted && !page.done) return undefined;
      }
      const reasons = [...failures, ...omissions]
        .map((failure) => sentence(`${shownName(failure.path)}: ${failure.reason}`))
        .join(' ');
      if (state.failed > 0) throw new Error(`${plural(state.failed, 'item')} could not be restored. ${reasons}`);
      if (state.omitted > 0) {
        throw new Error(`${subject} was restored with ${plural(state.omitted, 'omission')}. ${reasons}`);
      }
      return state.files + state.versions;
    });
    if (counts.includes(undefined)) return;
    toast(
      counts.every((count) => count === 0) ? `${subject} is already as in the snapshot.` : `${subject} was restored.`,
    );
  };
  return { restore, closing, progress: files > 0 && <p class="muted">Restored so far: {plural(files, 'item')}.</p> };
}

export function RestoreFileDialog({ item, onClose }: Pick<DialogProps, 'item' | 'onClose'>) {
  const { snapshot = '', path: folder } = item.view;
  const name = shownName(item.entry.name);
  const [target, setTarget] = useState<'place' | 'copy'>('place');
  const [copy, setCopy] = useState(name.replace(/(?<=.)(\.\w+)?$/, ' (restored)$1'));
  const { restore, closing, progress } = useRestore(snapshot, `"${name}"`);
  const submit = () =>
    restore([...itemPath(item)], [...folder, target === 'place' ? item.entry.name : checkTypedName(copy)]);
  return (
    <FormDialog
      title={`Restore "${name}"?`}
      submitLabel="Restore"
      onSubmit={submit}
      onClose={() => closing.aborted || onClose()}
    >
      <p>
        The pool copies it from the snapshot "{snapshot}". A file that now has the same path is replaced.
        {item.entry.type === 'directory' && ' Files that were added to the folder later stay.'}
      </p>
      <Select label="Restore to" options={TARGETS} value={target} onChange={setTarget} />
      {target === 'copy' && <TextField label="Name of the copy" required value={copy} onChange={setCopy} />}
      {progress}
    </FormDialog>
  );
}

const WHOLE_TARGETS = [
  { value: 'copy', label: 'A new folder' },
  { value: 'place', label: 'The original places' },
] as const;

/** Restores a whole snapshot, in place or into a new folder. */
export function RestoreAllDialog({ snapshot, onClose }: { readonly snapshot: string; readonly onClose: () => void }) {
  const [target, setTarget] = useState<'place' | 'copy'>('copy');
  const [copy, setCopy] = useState(`restored-${snapshot}`);
  const { restore, closing, progress } = useRestore(snapshot, 'Everything');
  return (
    <FormDialog
      title={`Restore everything from "${snapshot}"?`}
      submitLabel="Restore"
      danger={target === 'place'}
      onSubmit={() => restore([], target === 'place' ? [] : [checkTypedName(copy)])}
      onClose={() => closing.aborted || onClose()}
    >
      <p>
        A file that now has the same path is replaced. Files that were added later stay.
        {useIsCluster() && ' A cluster restores all partitions that its name stands for.'} To restore less, browse the
        snapshot.
      </p>
      <Select label="Restore to" options={WHOLE_TARGETS} value={target} onChange={setTarget} />
      {target === 'copy' && <TextField label="Name of the folder" required value={copy} onChange={setCopy} />}
      {progress}
    </FormDialog>
  );
}

/** The properties of the `NameDialog` that takes a snapshot. */
export const SNAPSHOT_DIALOG = {
  title: 'Take a snapshot of the pool',
  label: 'Name',
  submitLabel: 'Take it',
  hint: 'The default is the time.',
  isOptional: true,
} as const;

interface NameDialogProps {
  readonly title: string;
  readonly label: string;
  readonly submitLabel: string;
  readonly hint?: string;
  readonly isOptional?: boolean;
  readonly onSubmit: (text: string) => unknown;
  readonly onClose: () => void;
}

export function NameDialog({ label, hint, isOptional = false, onSubmit, ...dialog }: NameDialogProps) {
  const [text, setText] = useState('');
  return (
    <FormDialog {...dialog} onSubmit={() => onSubmit(text)}>
      <TextField label={label} hint={hint} required={!isOptional} value={text} onChange={setText} />
    </FormDialog>
  );
}
