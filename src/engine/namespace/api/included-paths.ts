/** Limits a transfer to several paths. Its tree then has those, and the directories that lead to them. */
import { Buffer } from 'node:buffer';
import { assert } from '../../../base/assert.js';
import { isUuid } from '../../../base/data/ids.js';
import { checksum } from '../../../base/native/checksums.js';
import type { TreeState } from '../../../metadata/index/schema/mirror-rows.js';
import type { BackupExclusions } from './exclusions.js';
import type { PoolPath } from './path-store.js';

export const INCLUDED_PATHS_MAX = 256;

/** Paths from the top of a tree, none of which lies inside another. Undefined stands for the whole tree. */
export type Included = readonly PoolPath[] | undefined;

/** The top of a transfer's tree, and the paths below it to which the transfer is limited. */
export interface PathChoice {
  /** The lowest path that holds all that was chosen. */
  readonly path: PoolPath;
  readonly included?: Included;
}

const beginsWith = (path: PoolPath, start: PoolPath): boolean => start.every((name, depth) => path[depth] === name);

/**
 * Returns the lowest path that holds all the given ones, and those relative to it. The result does not depend on the
 * order of the paths.
 */
export function choosePaths(paths: readonly PoolPath[]): PathChoice {
  const byText = new Map(paths.map((path) => [path.join('/'), path]));
  const sorted = [...byText].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, path]) => path);
  const outer = sorted.filter((path) => !sorted.some((other) => other !== path && beginsWith(path, other)));
  const [first = []] = outer;
  if (outer.length <= 1) return { path: first, included: undefined };
  const depth = first.findIndex((name, at) => outer.some((other) => other[at] !== name));
  return { path: first.slice(0, depth), included: outer.map((path) => path.slice(depth)) };
}

/** Returns the full paths that a transfer is limited to. */
export function chosenPaths({ path, included }: PathChoice): PoolPath[] {
  return included?.map((rest) => [...path, ...rest]) ?? [path];
}

/** Returns the names that a directory of the tree keeps, or undefined if it keeps everything. */
export function includedNames(included: Included, directory: PoolPath): Set<string> | undefined {
  const below = included?.filter((path) => beginsWith(path, directory)) ?? [];
  const names = below.flatMap((path) => path[directory.length] ?? []);
  return names.length === 0 ? undefined : new Set(names);
}

/** Whether a path is an included one, or lies above or below one. */
export function isIncluded(included: Included, path: PoolPath): boolean {
  return included?.some((each) => beginsWith(path, each) || beginsWith(each, path)) ?? true;
}

/**
 * Returns the state of a tree that is limited by included paths or exclusions. A tree with some of the paths is another
 * state than the whole tree, so neither is a base for the other.
 */
export function includedState(state: TreeState, included: Included, exclusions?: BackupExclusions): TreeState {
  if (included === undefined && exclusions === undefined) return state;
  const origin: unknown[] = [state.id, included];
  if (exclusions !== undefined) origin.push(exclusions.top, exclusions.patterns, exclusions.caches);
  const id = checksum(Buffer.from(JSON.stringify(origin))).toString('hex');
  assert(isUuid(id), 'a checksum has the size of an id');
  return { ...state, id };
}
