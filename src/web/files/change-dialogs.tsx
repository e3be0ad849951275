/**
 * The dialogs that delete, restore from a snapshot, and ask for a name. Closing one stops its work after the present
 * step.
 */
import { useEffect, useMemo, useState } from 'preact/hooks';
import type { RestoreFailure, RestoreState } from '../../admin/snapshots/reports.js';
import type { OverwriteRule } from '../../engine/namespace/api/undo.js';
import { inAllPartitions } from '../api/partitions.js';
import { FormDialog } from '../ui/dialog.js';
import { Select, TextField } from '../ui/field.js';
import { plural, sentence } from '../ui/format.js';
import { useIsCluster } from '../ui/pool-status.js';
import { toast } from '../ui/toast.js';
import { KEPT_TEXT, OVERWRITE_OPTIONS, undoSentences } from '../ui/undo.js';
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

const COPY_TEXT = 'The name must be new, and nothing is replaced.';

function OverwriteSelect(field: { readonly value: OverwriteRule; readonly onChange: (rule: OverwriteRule) => void }) {
  return <Select label="Files that exist" options={OVERWRITE_OPTIONS} {...field} />;
}

/**
 * Returns a function that restores a path of a snapshot, the line that shows its progress, and the signal of
 * `useClosing`.
 */
function useRestore(snapshot: string, subject: string) {
  const [files, setFiles] = useState(0);
  const closing = useClosing();
  /** @param overwrite undefined for a copy, which needs a new name */
  const restore = async (path: string[], to: string[], overwrite: OverwriteRule | undefined) => {
    // Only names that are not UTF-8 are escaped, so that the audit log shows the others as they are.
    const paths = /\p{Cs}/u.test(path.join('/'))
      ? { path: path.map(escapeName), to: to.map(escapeName), escaped: true }
      : { path, to };
    const rule = overwrite === undefined ? { copy: true } : { overwrite };
    const request = { verb: 'snapshot-restore', name: snapshot, omissions: true, ...paths, ...rule } as const;
    const states = await inAllPartitions(request, async (control) => {
      const failures: RestoreFailure[] = [];
      const omissions: RestoreFailure[] = [];
      let state: RestoreState = { files: 0, bytes: 0, unchanged: 0, failed: 0, omitted: 0, versions: 0 };
      for await (const page of taskPages({ request: control }, request)) {
        for (const each of page.items) {
          if ('replaced' in each) continue;
          const shown = 'kind' in each ? omissions : failures;
          if (shown.length < FAILURES_SHOWN_MAX) shown.push(each);
        }
        state = page.state;
        setFiles(state.files);
        if (closing.aborted && !page.done) return undefined;
      }
      const flaws = [...failures, ...omissions].map(({ path: at, reason }) => sentence(`${shownName(at)}: ${reason}`));
      const reasons = [...flaws, ...undoSentences(state)].join(' ');
      if (state.failed > 0) throw new Error(`${plural(state.failed, 'item')} could not be restored. ${reasons}`);
      if (state.omitted > 0) {
        throw new Error(`${subject} was restored with ${plural(state.omitted, 'omission')}. ${reasons}`);
      }
      return state;
    });
    const ended = states.filter((state) => state !== undefined);
    if (ended.length < states.length) return;
    const hasChanged = ended.some(({ files, versions }) => files + versions > 0);
    const hasSkipped = ended.some(({ skipped = 0 }) => skipped > 0);
    const unchanged = hasSkipped ? 'Nothing was restored.' : `${subject} is already as in the snapshot.`;
    const details = ended.flatMap(undoSentences);
    toast([hasChanged ? `${subject} was restored.` : unchanged, ...details].join(' '), 'good', details.length > 0);
  };
  return { restore, closing, progress: files > 0 && <p class="muted">Restored so far: {plural(files, 'item')}.</p> };
}

export function RestoreFileDialog({ item, onClose }: Pick<DialogProps, 'item' | 'onClose'>) {
  const { snapshot = '', path: folder } = item.view;
  const name = shownName(item.entry.name);
  const [target, setTarget] = useState<'place' | 'copy'>('place');
  const [copy, setCopy] = useState(name.replace(/(?<=.)(\.\w+)?$/, ' (restored)$1'));
  const { restore, closing, progress } = useRestore(snapshot, `"${name}"`);
  const [overwrite, setOverwrite] = useState<OverwriteRule>('always');
  const isFolder = item.entry.type === 'directory';
  const submit = () => {
    const path = [...itemPath(item)];
    if (target === 'place') return restore(path, [...folder, item.entry.name], overwrite);
    return restore(path, [...folder, checkTypedName(copy)], undefined);
  };
  return (
    <FormDialog
      title={`Restore "${name}"?`}
      submitLabel="Restore"
      onSubmit={submit}
      onClose={() => closing.aborted || onClose()}
    >
      <p>
        The pool copies it from the snapshot "{snapshot}". {target === 'copy' ? COPY_TEXT : KEPT_TEXT}
        {isFolder && target === 'place' && ' Files that were added to the folder later stay.'}
      </p>
      <Select label="Restore to" options={TARGETS} value={target} onChange={setTarget} />
      {target === 'copy' && <TextField label="Name of the copy" required value={copy} onChange={setCopy} />}
      {isFolder && target === 'place' && <OverwriteSelect value={overwrite} onChange={setOverwrite} />}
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
  const [overwrite, setOverwrite] = useState<OverwriteRule>('always');
  return (
    <FormDialog
      title={`Restore everything from "${snapshot}"?`}
      submitLabel="Restore"
      danger={target === 'place'}
      onSubmit={() =>
        target === 'place' ? restore([], [], overwrite) : restore([], [checkTypedName(copy)], undefined)
      }
      onClose={() => closing.aborted || onClose()}
    >
      <p>
        {target === 'copy' ? COPY_TEXT : `${KEPT_TEXT} Files that were added later stay.`}
        {useIsCluster() && ' A cluster restores all partitions that its name stands for.'} To restore less, browse the
        snapshot.
      </p>
      <Select label="Restore to" options={WHOLE_TARGETS} value={target} onChange={setTarget} />
      {target === 'copy' && <TextField label="Name of the folder" required value={copy} onChange={setCopy} />}
      {target === 'place' && <OverwriteSelect value={overwrite} onChange={setOverwrite} />}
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
