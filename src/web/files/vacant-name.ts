/** Proposes a name for a restore to a new place. */
import { useState } from 'preact/hooks';
import { control } from '../api/client.js';
import { listTasks } from '../tasks/requests.js';
import { ONCE, useLoad } from '../ui/load.js';
import { escapeName, type BrowserPath } from '../ui/names.js';

/** After so many names that are taken, the user has to choose one. */
const TRIES_MAX = 100;

/** Returns true if a path does not exist, or is an empty folder. */
export async function isPathVacant(path: BrowserPath): Promise<boolean> {
  return (await control({ verb: 'snapshot-vacant', to: path.map(escapeName), escaped: true })).vacant;
}

/**
 * Returns the first name that neither a file nor a running restore has taken.
 * @param nameWith gets an empty suffix, and then "-2", "-3" and so on
 */
export async function findVacantName(folder: BrowserPath, nameWith: (suffix: string) => string): Promise<string> {
  const running = (await listTasks()).filter(({ state }) => state === 'running');
  for (let count = 1; count < TRIES_MAX; count++) {
    const name = nameWith(count === 1 ? '' : `-${count}`);
    const isClaimed = running.some(({ request }) => request.into === `/${[...folder, name].join('/')}`);
    if (!isClaimed && (await isPathVacant([...folder, name]))) return name;
  }
  return nameWith('');
}

/** Returns the properties of a field that has the result of `findVacantName` until the user types another name. */
export function useVacantName(folder: BrowserPath, nameWith: (suffix: string) => string) {
  const { data: proposed, error } = useLoad(() => findVacantName(folder, nameWith), [], ONCE);
  const [typed, setTyped] = useState<string | undefined>(undefined);
  return {
    value: typed ?? proposed ?? nameWith(''),
    onChange: setTyped,
    disabled: proposed === undefined && error === undefined,
  };
}
