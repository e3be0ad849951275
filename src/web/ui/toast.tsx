/** Short messages about the outcome of an action. */
import { Button } from './button.js';
import { after } from './clock.js';
import { errorMessage } from './format.js';
import { Icon } from './icons.js';
import { toneIcon, type Tone } from './indicators.js';
import { announceChange, ObservableValue, useStore } from './load.js';
import { MessageText } from './message.js';

/** More toasts would cover a phone's screen. */
const TOASTS_MAX = 3;
/** Long enough to read two lines. An error or warning stays until it is dismissed. */
const TOAST_MS = 6000;

const toasts = new ObservableValue<readonly { readonly id: number; readonly message: string; readonly tone: Tone }[]>(
  [],
);
let lastId = 0;

function dismiss(id: number): void {
  toasts.set(toasts.value.filter((shown) => shown.id !== id));
}

/** @param stays the message stays until it is dismissed */
export function toast(message: string, tone: Tone = 'good', stays = tone === 'danger' || tone === 'warning'): void {
  lastId++;
  const id = lastId;
  toasts.set([...toasts.value, { id, message, tone }].slice(-TOASTS_MAX));
  if (!stays) {
    after(TOAST_MS, () => {
      dismiss(id);
    });
  }
}

/** Runs an action, and reports its error or the message `done` in a toast. Returns whether it succeeded. */
export async function runWithToast(action: () => Promise<unknown>, done?: string): Promise<boolean> {
  try {
    await action();
  } catch (error) {
    toast(errorMessage(error), 'danger');
    return false;
  } finally {
    announceChange();
  }
  if (done !== undefined) toast(done);
  return true;
}

/** Shows the current toasts. The shell renders this once. */
export function Toasts() {
  return (
    <div class="toasts" aria-live="polite">
      {useStore(toasts).map(({ id, message, tone }) => (
        <div key={id} class={`toast tone-${tone}`}>
          <Icon name={toneIcon(tone)} size={18} />
          <p class="grow">
            <MessageText text={message} />
          </p>
          <Button
            variant="ghost"
            small
            icon="close"
            label="Dismiss"
            onClick={() => {
              dismiss(id);
            }}
          />
        </div>
      ))}
    </div>
  );
}
