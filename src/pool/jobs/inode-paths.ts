/**
 * Finds the paths of inodes in the index, for `ostraka sync` and for reports. A directory's row names its parent. A
 * file's row does not, so its name is found by a scan of all directory entries, which yields to the event loop after
 * each page.
 */
import type { Clock } from '../../base/async/clock.js';
import { tryDecode } from '../../base/data/bytes.js';
import type { IndexStore, IndexRange } from '../../metadata/index/api/index-store.js';
import { KeyReader } from '../../metadata/index/kv/keys.js';
import { pages } from '../../metadata/index/kv/pages.js';
import { decodeDirent } from '../../metadata/index/schema/dirent-row.js';
import { decodeInode, ROOT_INO } from '../../metadata/index/schema/inode-row.js';
import { TABLES, direntRange, inodeKey, tableRange } from '../../metadata/index/schema/tables.js';
import { decodeVersionLink, versionLinkKey } from '../../metadata/index/schema/version-rows.js';
import { versionIdText } from '../../engine/namespace/api/version-ids.js';
import { findEntryName } from '../../engine/namespace/transactions/entry-names.js';

const PAGE_ROWS = 1000;
/** Deeper paths are longer than PATH_MAX. */
const DEPTH_MAX = 2048;

/** The index, or a view of it. */
type Readable = Pick<IndexStore, 'get' | 'scan'>;

interface Name {
  readonly parent: number;
  readonly name: string;
}

/** One name of each inode in `wanted` within `range`; stops when all are found. */
async function findNames(
  index: Readable,
  clock: Pick<Clock, 'yield'>,
  range: IndexRange,
  wanted: ReadonlySet<number>,
): Promise<Map<number, Name>> {
  const found = new Map<number, Name>();
  for await (const rows of pages(index, { ...range, limit: PAGE_ROWS }, clock)) {
    for (const { key, value } of rows) {
      const { ino } = decodeDirent(value);
      if (!wanted.has(ino) || found.has(ino)) continue;
      const reader = new KeyReader(key);
      found.set(ino, { parent: reader.number(), name: reader.restText() });
    }
    if (found.size === wanted.size) break;
  }
  return found;
}

/**
 * Returns a directory's path relative to the mount point: '' for the root, and undefined if the directory no longer
 * exists.
 */
async function directoryPath(index: Readable, clock: Pick<Clock, 'yield'>, ino: number): Promise<string | undefined> {
  const paths = await directoryPaths(index, clock, [ino]);
  return paths.get(ino);
}

/** Returns the paths of several directories. Only a row without a hint at its name needs a scan of its parent. */
export async function directoryPaths(
  index: Readable,
  clock: Pick<Clock, 'yield'>,
  inos: readonly number[],
): Promise<Map<number, string | undefined>> {
  const names = new Map<number, Name>();
  const visited = new Set([ROOT_INO]);
  const unvisited = (some: Iterable<number>): number[] => [...some].filter((ino) => !visited.has(ino));
  for (let unknown = unvisited(inos); unknown.length > 0;) {
    const parents = new Set<number>();
    const unplaced = new Map<number, Set<number>>();
    for (const ino of unknown) {
      visited.add(ino);
      if (visited.size % PAGE_ROWS === 0) await clock.yield();
      const value = await index.get(inodeKey(ino));
      if (value === undefined) continue;
      const row = decodeInode(ino, value);
      const { parent } = row;
      const name = await findEntryName(index, row);
      parents.add(parent);
      if (name === undefined) unplaced.set(parent, (unplaced.get(parent) ?? new Set()).add(ino));
      else names.set(ino, { parent, name });
    }
    for (const [parent, wanted] of unplaced) {
      for (const [ino, name] of await findNames(index, clock, direntRange(parent, PAGE_ROWS), wanted)) {
        names.set(ino, name);
      }
    }
    unknown = unvisited(parents);
  }
  const pathOf = (ino: number, depth: number): string | undefined => {
    if (ino === ROOT_INO) return '';
    const name = names.get(ino);
    const above = name === undefined || depth === DEPTH_MAX ? undefined : pathOf(name.parent, depth + 1);
    if (name === undefined || above === undefined) return undefined;
    return above === '' ? name.name : `${above}/${name.name}`;
  };
  return new Map(inos.map((ino) => [ino, pathOf(ino, 0)]));
}

/**
 * Returns one path for each file that has a name, relative to the mount point, with one character for each byte.
 * @param inos at most a few thousand
 */
export async function findInodePaths(
  index: Readable,
  clock: Pick<Clock, 'yield'>,
  inos: readonly number[],
): Promise<string[]> {
  return [...(await pathsByInode(index, clock, inos)).values()];
}

/** Like `findInodePaths`, but keyed by inode. The root's path is '', and that of an older version ends with its id. */
export async function pathsByInode(
  index: Readable,
  clock: Pick<Clock, 'yield'>,
  inos: readonly number[],
): Promise<Map<number, string>> {
  const paths = new Map<number, string>();
  if (inos.length === 0) return paths;
  const folders = new Map<number, string | undefined>();
  for (const [ino, { parent, name }] of await findNames(
    index,
    clock,
    tableRange(TABLES.dirent, PAGE_ROWS),
    new Set(inos),
  )) {
    if (!folders.has(parent)) folders.set(parent, await directoryPath(index, clock, parent));
    const folder = folders.get(parent);
    if (folder !== undefined) paths.set(ino, folder === '' ? name : `${folder}/${name}`);
  }
  for (const ino of inos) {
    const key = versionLinkKey(ino);
    const value = paths.has(ino) ? undefined : await index.get(key);
    const version = value && tryDecode(() => decodeVersionLink({ key, value }));
    if (version === undefined) continue;
    if (!folders.has(version.bucket)) folders.set(version.bucket, await directoryPath(index, clock, version.bucket));
    const folder = folders.get(version.bucket);
    const name = `${version.key} (version ${versionIdText(version.version)})`;
    if (folder !== undefined) paths.set(ino, folder === '' ? name : `${folder}/${name}`);
  }
  if (inos.includes(ROOT_INO)) paths.set(ROOT_INO, '');
  return paths;
}
