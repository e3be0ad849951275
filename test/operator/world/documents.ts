/** The tree /docs, which snapshots and backups copy. It changes only between commands, so its state is known. */
import { hash } from 'node:crypto';
import { mkdir, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { differences, digests } from '../../support/tree.js';
import { claim } from '../claims.js';
import type { Dice } from '../dice.js';

/** Maps the path of each file to its SHA-256. */
export type State = ReadonlyMap<string, string>;

export const FOLDERS = ['taxes', 'photos', 'old letters'];
/** Only the mode of its top folder keeps other users from this file. */
export const PRIVATE_FILE = 'private/2031/salaries';

export class Documents {
  state: State = new Map();

  constructor(readonly root: string) {}

  async setUp(dice: Dice): Promise<void> {
    for (const folder of FOLDERS) {
      await mkdir(join(this.root, folder), { recursive: true });
      await this.#write(`${folder}/first`, dice.bytes(200_000));
    }
    await mkdir(join(this.root, 'private'), { mode: 0o700 });
    await mkdir(join(this.root, dirname(PRIVATE_FILE)));
    await this.#write(PRIVATE_FILE, dice.bytes(500));
  }

  /** Writes a file in each folder, and sometimes deletes one. */
  async edit(dice: Dice): Promise<void> {
    const somePath = (folder: string): string => `${folder}/${dice.pick(['a', 'b c', 'café'])}`;
    const deleted = somePath(dice.pick(FOLDERS));
    await rm(join(this.root, deleted), { force: true });
    this.state = new Map([...this.state].filter(([path]) => path !== deleted));
    for (const folder of FOLDERS) await this.#write(somePath(folder), dice.bytes(dice.pick([10, 5000, 140_000])));
  }

  async #write(path: string, content: Buffer): Promise<void> {
    await writeFile(join(this.root, path), content);
    this.state = new Map(this.state).set(path, hash('sha256', content));
  }
}

/** Returns the files that are at or below these paths. */
export function within(state: State, tops: readonly string[]): State {
  return new Map([...state].filter(([path]) => tops.some((top) => `${path}/`.startsWith(`${top}/`))));
}

export async function claimTree(directory: string, state: State): Promise<void> {
  claim(`the differences in ${directory}`, differences(state, await digests(directory)), []);
}

/** For a copy whose layout the command chooses. */
export async function claimContents(directory: string, state: State): Promise<void> {
  const found = [...(await digests(directory)).values()];
  const lacking = [...state].filter(([, digest]) => !found.includes(digest)).map(([path]) => path);
  claim(`the files that ${directory} lacks`, lacking, []);
  claim(`the number of files in ${directory}`, found.length, state.size);
}
