/** Labelled form fields. Each takes its `value` and reports a new one to `onChange`. */
import type { ComponentChildren } from 'preact';
import { useContext, useId, useState } from 'preact/hooks';
import { FormErrorContext } from './form-error.js';

interface FieldProps<Value> {
  readonly label: string;
  /** The field of the request that gets the value. An error about it is shown here. */
  readonly name?: string;
  /** The option of the command that does the same. A message that names it shows the label instead. */
  readonly option?: string;
  /** Leaves the label to screen readers, as for a search box. */
  readonly hideLabel?: boolean;
  readonly hint?: ComponentChildren;
  readonly error?: string | undefined;
  readonly required?: boolean;
  readonly disabled?: boolean;
  readonly value: Value;
  readonly onChange: (value: Value) => void;
}

interface TextProps extends FieldProps<string> {
  readonly placeholder?: string;
  readonly mono?: boolean;
}

/**
 * Keeps the values of a form. `field` returns the properties of one. `changes` has only the values that the user has
 * changed, so that saving them undoes nothing that somebody else has changed meanwhile.
 */
export function useForm<Form extends object>(initial: Form) {
  const [first] = useState(initial);
  const [form, setForm] = useState(initial);
  const field = <Name extends keyof Form & string>(name: Name) => ({
    name,
    value: form[name],
    onChange: (value: Form[Name]) => setForm((last) => ({ ...last, [name]: value })),
  });
  const changed = Object.entries(form).filter(([name, value]) => value !== first[name as keyof Form]);
  return { form, field, changes: Object.fromEntries(changed) as Partial<Form> };
}

/** Returns the attributes that tie a control to its label and hint, and a function that puts these around it. */
function useField<Value>(props: FieldProps<Value>) {
  const { label, name, option, hideLabel = false, hint, required, disabled } = props;
  const id = useId();
  const refusal = useContext(FormErrorContext);
  const error = props.error ?? (refusal?.controlId === id ? refusal.content : undefined);
  const note = error ?? hint;
  const attributes = {
    id,
    name,
    'data-option': option,
    required,
    disabled,
    'aria-invalid': error !== undefined,
    'aria-describedby': note === undefined ? undefined : `${id}-note`,
  };
  const noteElement = note !== undefined && (
    <p
      id={`${id}-note`}
      class={error === undefined ? 'hint' : 'field-error'}
      role={error === undefined ? undefined : 'alert'}
    >
      {note}
    </p>
  );
  const wrap = (control: ComponentChildren) => (
    <div class="field">
      <label for={id} class={hideLabel ? 'visually-hidden' : undefined}>
        {label}
      </label>
      {control}
      {noteElement}
    </div>
  );
  return { attributes, wrap, noteElement };
}

interface TextFieldProps extends TextProps {
  readonly type?: 'text' | 'password' | 'number' | 'search' | 'date' | 'datetime-local';
  readonly autocomplete?: string;
  readonly min?: number;
  readonly max?: number;
}

export function TextField(props: TextFieldProps) {
  const { attributes, wrap } = useField(props);
  const { value, placeholder, min, max, autocomplete = 'off' } = props;
  // Preact types each kind of input separately, and accepts no union of them.
  const type = (props.type ?? 'text') as 'text';
  return wrap(
    <input
      {...attributes}
      value={value}
      placeholder={placeholder}
      min={min}
      max={max}
      autocomplete={autocomplete}
      type={type}
      class={props.mono === true ? 'input mono' : 'input'}
      spellcheck={false}
      autocapitalize="off"
      onInput={(event) => {
        props.onChange(event.currentTarget.value);
      }}
    />,
  );
}

export function TextArea(props: TextProps & { readonly rows?: number }) {
  const { attributes, wrap } = useField(props);
  const { value, placeholder, rows = 8 } = props;
  return wrap(
    <textarea
      {...attributes}
      value={value}
      placeholder={placeholder}
      rows={rows}
      class={props.mono === true ? 'input mono' : 'input'}
      spellcheck={false}
      onInput={(event) => {
        props.onChange(event.currentTarget.value);
      }}
    />,
  );
}

export function Select<Value extends string>(
  props: FieldProps<Value> & { readonly options: readonly { readonly value: Value; readonly label: string }[] },
) {
  const { attributes, wrap } = useField(props);
  return wrap(
    <select
      {...attributes}
      class="input"
      value={props.value}
      onChange={(event) => {
        props.onChange(event.currentTarget.value as Value);
      }}
    >
      {props.options.map(({ value, label }) => (
        <option key={value} value={value}>
          {label}
        </option>
      ))}
    </select>,
  );
}

export function Checkbox(props: FieldProps<boolean>) {
  const { attributes, noteElement } = useField(props);
  return (
    <div class="checkbox">
      <input
        {...attributes}
        type="checkbox"
        checked={props.value}
        onChange={(event) => {
          props.onChange(event.currentTarget.checked);
        }}
      />
      <label for={attributes.id} class={props.hideLabel === true ? 'visually-hidden' : undefined}>
        {props.label}
      </label>
      {noteElement}
    </div>
  );
}
