/** The dialogs that delete, and ask for a name. Closing one stops its work after the present step. */
import { useEffect, useMemo, useState } from 'preact/hooks';
import { fieldError } from '../api/client.js';
import { FormDialog } from '../ui/dialog.js';
import { TextField } from '../ui/field.js';
import { plural } from '../ui/format.js';
import { toast } from '../ui/toast.js';
import type { DialogProps } from './preview.js';
import { shownName } from '../ui/names.js';

/** Returns a signal that aborts when the dialog has closed. */
function useClosing(): AbortSignal {
  const controller = useMemo(() => new AbortController(), []);
  useEffect(() => () => controller.abort(), [controller]);
  return controller.signal;
}

/** Returns a file name that the user has typed into the field `name`, without the spaces around it. @throws ApiError */
export function checkTypedName(typed: string): string {
  const name = typed.trim();
  if (name.includes('/') || ['', '.', '..'].includes(name)) {
    throw fieldError('name', 'A name cannot contain a slash, or be empty, "." or "..".');
  }
  return name;
}

export function DeleteFileDialog({ source, item, onClose }: DialogProps) {
  const [removed, setRemoved] = useState(0);
  const closing = useClosing();
  const name = shownName(item.entry.name);
  const isFolder = item.entry.type === 'directory';
  const remove = async () => {
    for await (const count of source.remove(item)) {
      if (closing.aborted) return;
      setRemoved((before) => before + count);
    }
    toast(`"${name}" was deleted.`);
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
    <FormDialog {...dialog} onSubmit={() => onSubmit(text.trim())}>
      <TextField name="name" label={label} hint={hint} required={!isOptional} value={text} onChange={setText} />
    </FormDialog>
  );
}
