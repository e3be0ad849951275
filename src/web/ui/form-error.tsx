/** Finds the field of a form that an error concerns, and words the error for that form. */
import { createContext, type ComponentChildren } from 'preact';
import { ApiError } from '../api/client.js';
import { errorMessage } from './format.js';
import { MessageText } from './message.js';

export interface FormError {
  /** The id of the control beside which it stands. Without one, it stands below the form. */
  readonly controlId: string | undefined;
  readonly content: ComponentChildren;
}

/** Gives the fields of a form the error of its last submission. */
export const FormErrorContext = createContext<FormError | undefined>(undefined);

type Control = HTMLInputElement | HTMLSelectElement | HTMLTextAreaElement;

/** The error concerns the field that it names, or else the only one whose text it quotes or has in a path. */
function findControl(controls: readonly Control[], error: unknown): Control | undefined {
  if (!(error instanceof ApiError)) return undefined;
  const names = error.field?.split('.') ?? [];
  const named = controls.find(({ name }) => names.includes(name));
  const quoted = controls.filter(({ type, value }) => {
    const text = type === 'text' ? value.trim() : '';
    const forms = text.startsWith('/') ? [text] : [`"${text}"`, `/${text} `];
    return text.length > 1 && forms.some((form) => error.message.includes(form));
  });
  return named ?? (quoted.length === 1 ? quoted[0] : undefined);
}

export function placeError(form: HTMLFormElement, error: unknown): FormError {
  const controls = [...form.querySelectorAll<Control>('input, select, textarea')];
  const labels = new Map(
    controls.map(({ dataset, labels: all }) => [dataset.option ?? '', all?.[0]?.textContent ?? '']),
  );
  const control = findControl(controls, error);
  const brief = control !== undefined && error instanceof ApiError ? error.brief : undefined;
  return { controlId: control?.id, content: <MessageText text={brief ?? errorMessage(error)} labels={labels} /> };
}
