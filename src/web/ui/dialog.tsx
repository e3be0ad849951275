/** Modal dialogs. A dialog is open for as long as it is rendered, and the browser keeps the focus inside it. */
import type { ComponentChildren } from 'preact';
import { useId, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { Button } from './button.js';
import { TextField } from './field.js';
import { errorText } from './format.js';
import { Notice } from './indicators.js';
import { ObservableValue, useStore } from './load.js';

interface DialogProps {
  readonly title: string;
  readonly wide?: boolean;
  readonly onClose: () => void;
  readonly children?: ComponentChildren;
}

export function Dialog({
  title,
  wide = false,
  onClose,
  children,
  footer,
}: DialogProps & { readonly footer?: ComponentChildren }) {
  const element = useRef<HTMLDialogElement>(null);
  const id = useId();
  useLayoutEffect(() => {
    const dialog = element.current;
    const opener = document.activeElement;
    dialog?.showModal();
    dialog?.querySelector<HTMLElement>('form :is(input, select, textarea):enabled')?.focus();
    return () => {
      dialog?.close();
      if (opener instanceof HTMLElement) opener.focus();
    };
  }, []);
  return (
    <dialog
      ref={element}
      class={wide ? 'dialog wide' : 'dialog'}
      aria-labelledby={id}
      onClose={(event) => {
        if (event.currentTarget.isConnected) onClose();
      }}
    >
      <div class="dialog-header">
        <h2 id={id}>{title}</h2>
        <Button variant="ghost" small icon="close" label="Close" onClick={onClose} />
      </div>
      <div class="dialog-body stack">
        {children}
        {footer !== undefined && <div class="dialog-footer">{footer}</div>}
      </div>
    </dialog>
  );
}

interface FormDialogProps extends DialogProps {
  readonly submitLabel: string;
  readonly danger?: boolean;
  /** Disables the submit button. */
  readonly disabled?: boolean;
  /** The dialog calls `onClose` once this resolves. If it throws, the dialog stays open and shows the error. */
  readonly onSubmit: () => unknown;
}

export function FormDialog({
  submitLabel,
  danger = false,
  disabled = false,
  onSubmit,
  children,
  ...dialog
}: FormDialogProps) {
  const [busy, setBusy] = useState(false);
  const [error, setError] = useState<string | undefined>(undefined);
  const submit = async () => {
    setBusy(true);
    setError(undefined);
    try {
      await onSubmit();
      dialog.onClose();
    } catch (thrown) {
      setError(errorText(thrown));
    }
    setBusy(false);
  };
  return (
    <Dialog {...dialog}>
      <form
        class="stack"
        onSubmit={(event) => {
          event.preventDefault();
          if (!busy && !disabled) void submit();
        }}
      >
        {children}
        {error !== undefined && <Notice tone="danger">{error}</Notice>}
        <div class="dialog-footer">
          <Button onClick={dialog.onClose}>Cancel</Button>
          <Button type="submit" variant={danger ? 'danger' : 'primary'} busy={busy} disabled={disabled}>
            {submitLabel}
          </Button>
        </div>
      </form>
    </Dialog>
  );
}

interface Question {
  readonly title: string;
  /** Says what will happen, and whether it can be undone. */
  readonly message: ComponentChildren;
  /** The verb on the button, such as "Delete". */
  readonly confirmLabel: string;
  /** False for an action that destroys nothing. */
  readonly danger?: boolean;
  /** A name that the user must type first. */
  readonly typed?: string;
}

type OpenQuestion = Question & { readonly id: number; readonly answer: (confirmed: boolean) => void };

const openQuestion = new ObservableValue<OpenQuestion | undefined>(undefined);
let lastId = 0;

/** Asks before a destructive action, and resolves to whether the user agreed. */
export function confirm(question: Question): Promise<boolean> {
  openQuestion.value?.answer(false);
  return new Promise((resolve) => {
    lastId++;
    const id = lastId;
    const answer = (confirmed: boolean) => {
      if (openQuestion.value?.id === id) openQuestion.set(undefined);
      resolve(confirmed);
    };
    openQuestion.set({ ...question, id, answer });
  });
}

function Confirmation({ title, message, confirmLabel, danger = true, typed, answer }: OpenQuestion) {
  const [text, setText] = useState('');
  return (
    <FormDialog
      title={title}
      submitLabel={confirmLabel}
      danger={danger}
      disabled={typed !== undefined && text !== typed}
      onSubmit={() => {
        answer(true);
      }}
      onClose={() => {
        answer(false);
      }}
    >
      <div>{message}</div>
      {typed !== undefined && <TextField label={`Type ${typed} to confirm`} value={text} onChange={setText} />}
    </FormDialog>
  );
}

/** Shows the dialog that `confirm` has opened. The shell renders this once. */
export function Confirmations() {
  const question = useStore(openQuestion);
  return question === undefined ? null : <Confirmation key={question.id} {...question} />;
}
