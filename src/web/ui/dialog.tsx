/** Modal dialogs. A dialog is open for as long as it is rendered, and the browser keeps the focus inside it. */
import type { ComponentChildren } from 'preact';
import { useEffect, useId, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { Button } from './button.js';
import { TextField } from './field.js';
import { FormErrorContext, placeError, type FormError } from './form-error.js';
import { errorMessage } from './format.js';
import { Notice } from './indicators.js';
import { announceChange, ObservableValue, useStore } from './load.js';
import { useRoute } from './router.js';
import { toast } from './toast.js';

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
  const route = useRoute();
  const [firstRoute] = useState(route);
  // After Back, the dialog would act on something that the page no longer shows.
  useEffect(() => {
    if (route !== firstRoute) onClose();
  }, [route]);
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
  /**
   * The dialog calls `onClose` once this resolves, unless it resolves with false. If it throws, the dialog stays open
   * and shows the error beside its field.
   */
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
  const [error, setError] = useState<FormError | undefined>(undefined);
  const submit = async (form: HTMLFormElement) => {
    setBusy(true);
    setError(undefined);
    try {
      const result = await onSubmit();
      if (result !== false) dialog.onClose();
    } catch (thrown) {
      const placed = placeError(form, thrown);
      setError(placed);
      document.getElementById(placed.controlId ?? '')?.focus();
      if (!form.isConnected) toast(errorMessage(thrown), 'danger');
    }
    setBusy(false);
    announceChange();
  };
  return (
    <Dialog {...dialog}>
      <form
        class="stack"
        onSubmit={(event) => {
          event.preventDefault();
          if (!busy && !disabled) void submit(event.currentTarget);
        }}
      >
        <FormErrorContext.Provider value={error}>{children}</FormErrorContext.Provider>
        {error !== undefined && error.controlId === undefined && <Notice tone="danger">{error.content}</Notice>}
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
  /** The action. Its error stays in the dialog. */
  readonly run: () => Promise<unknown>;
  /** The message of its success. */
  readonly done?: string;
}

const openQuestion = new ObservableValue<(Question & { readonly id: number }) | undefined>(undefined);
let lastId = 0;

/** Asks before a destructive action, and runs it if the user agrees. */
export function confirm(question: Question): void {
  lastId++;
  openQuestion.set({ ...question, id: lastId });
}

function Confirmation({
  id,
  title,
  message,
  confirmLabel,
  danger = true,
  typed,
  run,
  done,
}: Question & { id: number }) {
  const [text, setText] = useState('');
  const submit = async () => {
    await run();
    if (done !== undefined) toast(done);
  };
  return (
    <FormDialog
      title={title}
      submitLabel={confirmLabel}
      danger={danger}
      disabled={typed !== undefined && text !== typed}
      onSubmit={submit}
      onClose={() => {
        if (openQuestion.value?.id === id) openQuestion.set(undefined);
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
