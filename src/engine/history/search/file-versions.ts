/** Finds the distinct contents that a path has had. It compares rows and extents, and reads no data. */
import { isDeepStrictEqual } from 'node:util';
import { refuse } from '../../../base/errors.js';
import type { InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { symlinkKey } from '../../../metadata/index/schema/tables.js';
import { sameTime } from '../../namespace/api/file-times.js';
import { fileType, S_IFDIR } from '../../namespace/api/modes.js';
import type { FileVersion } from '../../namespace/api/path-history.js';
import type { States } from '../../namespace/transactions/timeline.js';
import { summariseObject } from '../../objects/key-lookup.js';
import { mayDiffer, type SentFile } from '../mirrors/content-pieces.js';
import type { RestorePath } from '../snapshots/restore-run.js';
import { PRESENT, SavedState } from '../snapshots/saved-state.js';
import type { UnreadableFiles } from '../snapshots/unreadable-files.js';
import type { TreeHistory } from './tree-history.js';

interface Version {
  /** The last state that has it. */
  file: SentFile;
  states: States;
}

/** A restored file is a new inode with the extents of the old one. One with very many counts as different. */
async function isSharedCopy(a: SentFile, b: SentFile): Promise<boolean> {
  const { size } = a.row;
  const contentOf = async ({ state, row }: SentFile): Promise<unknown> => {
    const { extents, end } = await state.extents(row, { start: 0, end: size });
    const target = await state.get(symlinkKey(row.ino));
    return end < size ? undefined : { extents, target, type: fileType(row.mode), rdev: row.rdev };
  };
  const content = await contentOf(a);
  return content !== undefined && isDeepStrictEqual(content, await contentOf(b));
}

async function isSameVersion(a: SentFile, b: SentFile): Promise<boolean> {
  if (a.row.size !== b.row.size) return false;
  if (a.row.ino === b.row.ino) return !(await mayDiffer(a, b));
  return sameTime(a.row.mtime, b.row.mtime) && isSharedCopy(a, b);
}

/** The versions that a file is compared with. A restore brings back an older one than the last. */
const COMPARED_VERSIONS_MAX = 64;

/**
 * Resolves with the distinct contents that a path has in the snapshots and in the live tree.
 * @param tree its source must not change meanwhile
 */
export async function fileVersions(
  tree: TreeHistory,
  path: RestorePath,
  unreadable: UnreadableFiles,
): Promise<FileVersion[]> {
  const { timeline, clock } = tree;
  const { links } = await tree.resolve(path);
  const files = links.filter(({ type }) => type !== S_IFDIR);
  if (files.length === 0 && (links.length > 0 || path.length === 0)) refuse('EISDIR', 'the path is a directory');
  const hint = 'Give the path from the root of the pool. "ostraka versions" lists the older versions of an S3 object.';
  if (files.length === 0) refuse('ENOENT', 'neither the pool nor a snapshot has this path', hint);

  const seen: { row: InodeRow; states: States }[] = [];
  for (const link of files) {
    for (const { row, states } of await tree.inodeRows(link.ino)) {
      if ((states & link.states) !== 0n) seen.push({ row, states: states & link.states });
    }
    await tree.pause();
  }
  seen.sort((a, b) => (a.states < b.states ? -1 : 1));

  const versions: Version[] = [];
  const findEqual = async (file: SentFile): Promise<Version | undefined> => {
    for (const version of versions.slice(-COMPARED_VERSIONS_MAX).reverse()) {
      await tree.pause();
      if (await isSameVersion(version.file, file)) return version;
    }
    return undefined;
  };
  for (const { row, states } of seen) {
    const newest = (states & timeline.live) === 0n ? timeline.newestIn(states) : undefined;
    const file = { row, state: new SavedState(timeline.source, newest ?? PRESENT, clock) };
    const equal = await findEqual(file);
    if (equal === undefined) versions.push({ file, states });
    else Object.assign(equal, { file, states: equal.states | states });
  }
  const found: FileVersion[] = [];
  for (const { file, states } of versions) {
    found.push({
      type: fileType(file.row.mode),
      size: summariseObject('', file.row).size,
      mtime: file.row.mtime,
      snapshots: timeline.snapshotsIn(states),
      isPresent: (states & timeline.live) !== 0n,
      lacksData: await unreadable.has(file.state, file.row),
    });
  }
  return found;
}
