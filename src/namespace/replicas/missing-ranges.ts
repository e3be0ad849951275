/** Converts between the files of a snapshot and a list of missing files. */
import { GIVEN_UP } from '../../index/schema/extent-row.js';
import { type MissingFile, type MissingFiles, MissingList } from '../api/missing-files.js';
import { S_IFREG } from '../api/modes.js';
import type { Ino } from '../api/namespace.js';
import type { NamePlace, VersionPlace } from '../api/tree-changes.js';
import type { Span } from '../content/saved-ranges.js';
import type { MetadataStore } from '../transactions/metadata-store.js';
import { inodeAt, type SavedTree } from './saved-tree.js';

export async function missingAt(tree: SavedTree, place: NamePlace | VersionPlace, range: Span): Promise<MissingFile> {
  return { ...(await tree.pathOf(place)), range };
}

/** Returns the missing range of each listed file that the tree has. */
export async function rangesByInode(tree: SavedTree, { files }: MissingFiles): Promise<Map<Ino, Span>> {
  const ranges = new Map<Ino, Span>();
  for (const { path, version, range } of files) {
    const ino = await inodeAt(tree.state, tree.top, { path, version });
    if (ino !== 0 && range !== undefined) ranges.set(ino, range);
    await tree.pause();
  }
  return ranges;
}

/** Lists each name of the files that have given-up ranges. It reads no data. */
export async function givenUpIn(metadataStore: MetadataStore, tree: SavedTree): Promise<MissingFiles> {
  const missing = new MissingList();
  if (!metadataStore.features.has('lost-data')) return missing;
  await tree.walk(async ({ ino, type, place }) => {
    const row = type === S_IFREG ? await tree.state.linkedInode(ino) : undefined;
    for (let start = 0; row !== undefined && start < row.size; await tree.pause()) {
      const { extents, end } = await metadataStore.exclusively(() => tree.state.extents(row, { start, end: row.size }));
      for (const { offset, bytes } of extents.filter((extent) => extent.kind === 'blob' && extent.blob === GIVEN_UP))
        missing.add(await missingAt(tree, place, { start: offset, end: offset + bytes }));
      start = end;
    }
  });
  return missing;
}
