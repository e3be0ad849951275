/** Converts between the files of a snapshot and a list of missing files. */
import { GIVEN_UP, type BlobExtent } from '../../../metadata/index/schema/extent-row.js';
import { type MissingFile, type MissingFiles, MissingList } from '../../namespace/api/missing-files.js';
import { S_IFREG } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import type { NamePlace, VersionPlace } from '../../namespace/api/tree-changes.js';
import type { UnreadableData } from '../../namespace/read/unreadable-data.js';
import type { CoreDependencies } from '../../namespace/inodes/core-dependencies.js';
import type { OffsetSpan } from '../../namespace/content/saved-ranges.js';
import { findLinkedInode, type SavedTree } from './saved-tree.js';

export async function describeMissingRange(
  tree: SavedTree,
  place: NamePlace | VersionPlace,
  range: OffsetSpan,
): Promise<MissingFile> {
  return { ...(await tree.pathOf(place)), range };
}

/** Returns the missing range of each listed file that the tree has. */
export async function rangesByInode(tree: SavedTree, { files }: MissingFiles): Promise<Map<Ino, OffsetSpan>> {
  const ranges = new Map<Ino, OffsetSpan>();
  for (const { path, version, range } of files) {
    const ino = await findLinkedInode(tree.state, tree.top, { path, version });
    if (ino !== 0 && range !== undefined) ranges.set(ino, range);
    await tree.pause();
  }
  return ranges;
}

/**
 * Lists each name of the files whose data was given up, or is known to be lost. It reads only blobs that are known to
 * be damaged.
 */
export async function listKnownMissing(
  { metadataStore, unreadable }: Pick<CoreDependencies, 'metadataStore'> & { readonly unreadable: UnreadableData },
  tree: SavedTree,
): Promise<MissingFiles> {
  const missing = new MissingList();
  if (!metadataStore.features.has('lost-data') && !(await unreadable.mayExist())) return missing;
  const isLost = async (extent: BlobExtent): Promise<boolean> =>
    extent.blob === GIVEN_UP || (await unreadable.judge(extent))?.offlineDisks.length === 0;
  await tree.walk(async ({ ino, type, place }) => {
    const row = type === S_IFREG ? await tree.state.linkedInode(ino) : undefined;
    if (row === undefined) return;
    let start = 0;
    while (start < row.size) {
      const { extents, end } = await metadataStore.exclusively(() => tree.state.extents(row, { start, end: row.size }));
      for (const extent of extents) {
        if (extent.kind !== 'blob' || !(await isLost(extent))) continue;
        missing.add(
          await describeMissingRange(tree, place, { start: extent.offset, end: extent.offset + extent.bytes }),
        );
      }
      start = end;
      await tree.pause();
    }
  });
  return missing;
}
