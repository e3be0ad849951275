/** Shows a message of the daemon, with links in place of the commands that the console can stand in for. */
import { messageParts, type OptionLabels } from '../../frontend/console/api/remedies.js';
import { errorMessage, punctuated } from './format.js';

export function MessageText({ text, labels }: { readonly text: string; readonly labels?: OptionLabels }) {
  const parts = messageParts(punctuated(text), labels).map((part, at) => {
    if (part.kind !== 'link') return part.kind === 'words' ? part.text : <code key={at}>{part.text}</code>;
    return (
      <a key={at} class="remedy" href={part.link}>
        {part.text}
      </a>
    );
  });
  return <>{parts}</>;
}

export function ErrorMessage({ error }: { readonly error: unknown }) {
  return <MessageText text={errorMessage(error)} />;
}
