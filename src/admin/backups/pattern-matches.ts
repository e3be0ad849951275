/** Finds what each pattern of a backup matches among the present files. */
import * as v from 'valibot';
import { about, count, flag, type Infer, text, texts } from '../../base/data/schemas.js';
import { nameFromStored } from '../../base/printable.js';
import type { BackupSettings } from '../../copies/backup/backup-service.js';
import { type BackupContext, stored } from '../../copies/backup/common/backup-context.js';
import { listPathDirectories } from '../../engine/history/mirrors/tree-settings.js';
import { isAnchored, PathMatcher } from '../../engine/namespace/api/exclusions.js';
import { chosenPaths } from '../../engine/namespace/api/included-paths.js';
import { isDirectory } from '../../engine/namespace/api/modes.js';
import type { PoolPath } from '../../engine/namespace/api/path-store.js';
import { pages } from '../../metadata/index/kv/pages.js';
import { parseDirent } from '../../metadata/index/schema/dirent-row.js';
import { direntRange } from '../../metadata/index/schema/tables.js';
import { ignoreReportedElsewhere } from '../../base/expected-errors.js';

/**
 * The search for what the patterns of a backup match. The operator waits for it, and it holds the directories of one
 * level in memory. A page is matched against every pattern before the event loop gets its turn.
 */
const PATTERN_SEARCH = { names: 200_000, timeMs: 3000, pageRows: 128, examples: 3 } as const;

export const patternMatchesSchema = v.object({
  pattern: text,
  count: about('The names that it matches. A directory stands for all that it holds.', count),
  examples: about('The first of them. A directory ends with a slash.', texts),
  is_complete: about('False if the search has ended early, so that there may be more.', flag),
});
export type PatternMatches = Infer<typeof patternMatchesSchema>;

/** The search for one pattern. */
class Search {
  readonly found: { pattern: string; count: number; examples: string[]; is_complete: boolean };
  readonly #matcher: PathMatcher;
  /** For each directory that an anchored pattern leads through, what its path must match. */
  readonly #ways: PathMatcher[] = [];
  /** Whether it can match below those directories, at any depth. */
  readonly #goesDeeper: boolean;

  constructor(pattern: string) {
    this.found = { pattern, count: 0, examples: [], is_complete: true };
    // A negation is shown with what it brings back.
    const positive = pattern.replace(/^!/, '').replace(/^[!#]/, '\\$&');
    this.#matcher = new PathMatcher([positive]);
    const names = isAnchored(positive) ? positive.split('/').filter((name) => name !== '') : ['**'];
    const anyDepth = names.indexOf('**');
    this.#goesDeeper = anyDepth >= 0;
    const directories = names.slice(0, anyDepth);
    for (const depth of directories.keys()) {
      this.#ways.push(new PathMatcher([`/${directories.slice(0, depth + 1).join('/')}/`]));
    }
  }

  get isNarrow(): boolean {
    return !this.#goesDeeper;
  }

  /** Counts the entry if it matches. Returns true if it is a directory in which the search must go on. */
  visit(path: PoolPath, isFolder: boolean): boolean {
    if (this.#matcher.excludes(path, isFolder)) {
      this.found.count++;
      const example = `/${nameFromStored(path.join('/'))}${isFolder ? '/' : ''}`;
      if (this.found.examples.length < PATTERN_SEARCH.examples) this.found.examples.push(example);
      return false;
    }
    if (!isFolder) return false;
    if (path.length === 0) return true;
    return this.#ways[path.length - 1]?.excludes(path, true) ?? this.#goesDeeper;
  }
}

interface Directory {
  readonly ino: number;
  readonly path: PoolPath;
  readonly searches: readonly Search[];
}

/** Reads the directories level by level. Those that are left in the queue are not read, or not to their end. */
async function walk({ pool, clock }: BackupContext, queue: Directory[], namesMax: number): Promise<void> {
  const endMs = clock.monotonicMs() + PATTERN_SEARCH.timeMs;
  let names = 0;
  for (let directory = queue[0]; directory !== undefined; directory = queue[0]) {
    for await (const rows of pages(pool.index, direntRange(directory.ino, PATTERN_SEARCH.pageRows))) {
      if (names >= namesMax || clock.monotonicMs() > endMs) return;
      names += rows.length;
      for (const { name, ino, type } of rows.map(parseDirent)) {
        const path = [...directory.path, name];
        const searches = directory.searches.filter((search) => search.visit(path, isDirectory(type)));
        if (searches.length > 0) queue.push({ ino, path, searches });
      }
      await clock.yield();
    }
    queue.shift();
  }
}

async function searchTogether(
  backupContext: BackupContext,
  paths: readonly PoolPath[],
  all: Search[],
  namesMax: number,
): Promise<void> {
  const queue: Directory[] = [];
  for (const path of paths) {
    const searches = all.filter((search) => search.visit(path, true));
    const directories = await listPathDirectories(backupContext.pool.namespace.metadataStore, path);
    const top = directories[path.length];
    if (top !== undefined && searches.length > 0) queue.push({ ino: top.ino, path, searches });
  }
  await walk(backupContext, queue, namesMax).catch(ignoreReportedElsewhere);
  for (const { searches } of queue) {
    for (const { found } of searches) found.is_complete = false;
  }
}

/**
 * Returns what each exclusion pattern matches. Each pattern is taken by itself, within the directories that the backup
 * copies.
 */
export async function patternMatches(
  backupContext: BackupContext,
  settings: Pick<BackupSettings, 'path' | 'included' | 'exclude'>,
  namesMax: number = PATTERN_SEARCH.names,
): Promise<PatternMatches[]> {
  const searches = (settings.exclude ?? []).map((pattern) => new Search(pattern));
  const paths = chosenPaths(settings).map(stored);
  // A pattern that names its place gets its answer, however large the rest of the pool is.
  const narrow = searches.filter(({ isNarrow }) => isNarrow);
  const wide = searches.filter(({ isNarrow }) => !isNarrow);
  await searchTogether(backupContext, paths, narrow, namesMax);
  await searchTogether(backupContext, paths, wide, namesMax);
  return searches.map(({ found }) => found);
}
