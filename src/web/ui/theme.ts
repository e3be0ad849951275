/** The choice between the light and the dark theme. The browser remembers it. */
import { ObservableValue } from './load.js';

export type Theme = 'system' | 'light' | 'dark';

const STORAGE_KEY = 'ostraka-theme';

/** Returns undefined if the browser's settings forbid storage. */
function withStorage<Result>(use: (storage: Storage) => Result): Result | undefined {
  try {
    return use(localStorage);
  } catch (error) {
    if (error instanceof DOMException) return undefined;
    throw error;
  }
}

export const theme = new ObservableValue<Theme>('system');

function apply(chosen: Theme): void {
  document.documentElement.setAttribute('data-theme', chosen);
  theme.set(chosen);
}

export function restoreTheme(): void {
  const stored = withStorage((storage) => storage.getItem(STORAGE_KEY));
  if (stored === 'light' || stored === 'dark') apply(stored);
}

export function chooseTheme(chosen: Theme): void {
  withStorage((storage) => {
    storage.setItem(STORAGE_KEY, chosen);
  });
  apply(chosen);
}
