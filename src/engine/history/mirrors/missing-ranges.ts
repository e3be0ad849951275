/** Converts between the files of a snapshot and a list of missing files. */
import type { Clock } from '../../../base/async/clock.js';
import { ignoreFailure } from '../../../base/errors.js';
import { GIVEN_UP } from '../../../metadata/index/schema/extent-row.js';
import { type MissingFile, type MissingFiles, MissingList } from '../../namespace/api/missing-files.js';
import { S_IFREG } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import type { NamePlace, VersionPlace } from '../../namespace/api/tree-changes.js';
import { knownLostBlobs } from '../../namespace/content/known-losses.js';
import type { Span } from '../../namespace/content/saved-ranges.js';
import { readExtents, type ReadDependencies } from './extent-reads.js';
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

/**
 * Lists each name of the files whose data was given up, or is known to be lost. It reads only blobs that are known to
 * be damaged.
 */
export async function knownMissingIn(
  dependencies: ReadDependencies & { readonly clock: Pick<Clock, 'yield'> },
  tree: SavedTree,
): Promise<MissingFiles> {
  const { metadataStore, storage, clock } = dependencies;
  const missing = new MissingList();
  const lost = await knownLostBlobs({ index: metadataStore.index, storage }, clock);
  if (metadataStore.features.has('lost-data')) lost.add(GIVEN_UP);
  if (lost.size === 0) return missing;
  await tree.walk(async ({ ino, type, place }) => {
    const row = type === S_IFREG ? await tree.state.linkedInode(ino) : undefined;
    if (row === undefined) return;
    let start = 0;
    while (start < row.size) {
      const { extents, end } = await metadataStore.exclusively(() => tree.state.extents(row, { start, end: row.size }));
      for (const { offset, bytes } of extents.filter((extent) => extent.kind === 'blob' && lost.has(extent.blob))) {
        const range = { start: offset, end: offset + bytes };
        // The extent may lie in a part of its blob that is left.
        const readable = await readExtents(dependencies, tree.state, row, range).catch(ignoreFailure);
        if (!readable) {
          missing.add(await missingAt(tree, place, range));
        }
      }
      start = end;
      await tree.pause();
    }
  });
  return missing;
}
