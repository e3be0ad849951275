/** Runs the same program on the mount and on the local file system, and requires the same result. */
import type t from 'tap';
import { mkdir } from 'node:fs/promises';
import { describeFully } from './metadata.js';
import { shell, type Place } from './place.js';
import { differences } from './tree.js';

/** This is long enough for a build on a busy machine. */
const LIMIT_MS = 600_000;

export interface Twice {
  /** The directory on the mount. */
  readonly ours: string;
  /** The directory on the local file system. */
  readonly local: string;
}

/**
 * Runs a script in a new directory on each file system, and asserts that it prints the same. `$1` is the shared `input`
 * directory.
 * @returns the two directories
 */
export async function runTwice(
  checks: Pick<typeof t, 'equal'>,
  place: Place,
  name: string,
  script: string,
  input: string,
): Promise<Twice> {
  const both = { ours: place.at(name), local: place.beside(name) };
  const said: string[] = [];
  for (const folder of [both.local, both.ours]) {
    await mkdir(folder);
    said.push((await shell(script, [input], { cwd: folder, limitMs: LIMIT_MS })).stdout);
  }
  checks.equal(said[1], said[0], `${name}: the same output`);
  return both;
}

/** Asserts that modes, owners, links, attributes, ACLs and content are equal, except for paths that match `unless`. */
export async function sameTrees(checks: Pick<typeof t, 'same'>, { ours, local }: Twice, unless = /^$/): Promise<void> {
  const [want, got] = [await describeFully(local), await describeFully(ours)].map(
    (tree) =>
      new Map(
        [...tree]
          .filter(([path]) => !unless.test(path))
          .map(([path, line]) => [path, line.replace(/ mtime -?\d+/, '')]),
      ),
  );
  checks.same(
    differences(want ?? new Map<string, string>(), got ?? new Map<string, string>()),
    [],
    `${want?.size} files and folders`,
  );
}
