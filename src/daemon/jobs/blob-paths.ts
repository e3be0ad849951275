/** Names the files that have data in given blobs. */
import type { Clock } from '../../base/async/clock.js';
import type { BlobId } from '../../base/data/ids.js';
import { filesOfBlobs } from '../../durability/check/files.js';
import type { IndexStore } from '../../index/api/index-store.js';
import { pathsByInode } from './inode-paths.js';

/** Returns the sorted paths of at most `most` such files. A file without a name is left out. */
export async function pathsOfBlobs(index: IndexStore, clock: Clock, blobs: ReadonlySet<BlobId>, most: number): Promise<string[]> {
  const files = await filesOfBlobs({ view: index, pause: () => clock.yield() }, blobs);
  const inos = [...new Set([...files.values()].flat())].slice(0, most);
  const paths = await pathsByInode(index, clock, inos);
  return inos.flatMap((ino) => paths.get(ino) ?? []).sort();
}
