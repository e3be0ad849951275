/** Text with a button that copies it to the clipboard. */
import { useEffect, useRef, useState } from 'preact/hooks';
import { Button } from './button.js';
import { after } from './clock.js';

const FEEDBACK_MS = 2500;

/** Shows a text with a button that copies it. `label` names the button, as in "Copy the link". */
export function Copyable({ text, label = 'Copy' }: { readonly text: string; readonly label?: string }) {
  const code = useRef<HTMLElement>(null);
  const [outcome, setOutcome] = useState<'Copied' | 'Selected' | undefined>(undefined);
  useEffect(
    () =>
      outcome === undefined
        ? undefined
        : after(FEEDBACK_MS, () => {
            setOutcome(undefined);
          }),
    [outcome],
  );
  const select = () => {
    if (code.current !== null) getSelection()?.selectAllChildren(code.current);
    setOutcome('Selected');
  };
  const copy = () => {
    // A page that comes over plain HTTP from another machine has no clipboard. It selects the text for the user to
    // copy.
    if (window.isSecureContext) {
      navigator.clipboard.writeText(text).then(() => {
        setOutcome('Copied');
      }, select);
    } else {
      select();
    }
  };
  return (
    <div class="copyable">
      <code ref={code} class="grow">
        {text}
      </code>
      <span class="muted small nowrap" role="status">
        {outcome}
      </span>
      <Button variant="ghost" small icon={outcome === 'Copied' ? 'check' : 'copy'} label={label} onClick={copy} />
    </div>
  );
}
