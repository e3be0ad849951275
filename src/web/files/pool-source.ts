/** The operator's files: the whole tree, through the routes below /api/files and the control requests. */
import type { RemovalReport, TagsReport, StartedUploadReport } from '../../frontend/console/files/messages.js';
import { api, ApiError, contentUrl, control, type Query, type RequestOptions } from '../api/client.js';
import { afterVersion } from '../../admin/paging.js';
import { escapeName, escapePath } from '../ui/names.js';
import { itemObjectAddress, itemPath, type FileSource, type Item, type FolderListing } from './source.js';

/** The progress bar moves once for each part. */
const PART_BYTES = 4 * 1024 * 1024;

async function call<Answer>(method: string, route: string, query: Query, options?: RequestOptions): Promise<Answer> {
  const response = await api(method, `/api/files/${route}`, { ...options, query });
  return (await response.json()) as Answer;
}

const fileQuery = (item: Item): Query => ({ path: escapePath(itemPath(item)), snapshot: item.view.snapshot });

/**
 * Returns the inode numbers of an entry and its folder. A listing with deleted files has none, so they are looked up.
 */
export async function fetchItemInodes({
  view,
  folder,
  entry,
}: Item): Promise<{ readonly folder: number; readonly file: number }> {
  if (folder.ino !== undefined && entry.ino !== undefined) return { folder: folder.ino, file: entry.ino };
  const { ino, entries } = await call<FolderListing>('GET', 'list', {
    path: escapePath(view.path),
    prefix: escapeName(entry.name),
  });
  // A bucket can have a key and a prefix of one name. Deleting the one must not remove the other.
  const file = entries.find(({ name, type }) => name === entry.name && type === entry.type)?.ino;
  if (ino === undefined || file === undefined) {
    throw new ApiError('ENOENT', 'There is no such file or folder any more.', 404);
  }
  return { folder: ino, file };
}

export const poolSource: FileSource = {
  isWholePool: true,

  list({ path, snapshot, deleted }, { prefix, after }, signal) {
    const query = {
      path: escapePath(path),
      snapshot,
      deleted: deleted ? '' : undefined,
      prefix: escapeName(prefix),
      after,
    };
    return call('GET', 'list', query, { signal });
  },

  url(item, { version, inline } = {}) {
    if (version === undefined) return contentUrl('/api/files/content', fileQuery(item), inline);
    return contentUrl('/api/files/version', { ...itemObjectAddress(item), id: version }, inline);
  },

  async head(item, bytes, signal) {
    const headers = { range: `bytes=0-${bytes - 1}` };
    return (await api('GET', '/api/files/content', { query: fileQuery(item), headers, signal })).arrayBuffer();
  },

  async tags(item) {
    return (await call<TagsReport>('GET', 'tags', fileQuery(item))).tags;
  },

  async versions(item, id) {
    const object = itemObjectAddress(item);
    const after = id === undefined ? undefined : afterVersion({ key: object.key, id });
    return (await control({ verb: 'version-list', ...object, below: false, after })).items;
  },

  async restoreVersion(item, id) {
    const { undo = [] } = await control({ verb: 'version-restore', ...itemObjectAddress(item), id });
    return { replaced: undo.length, undo };
  },

  deleteVersion: (item, id) =>
    control({ verb: 'version-delete', ...itemObjectAddress(item), id, bypassGovernance: false }),

  async share(item, seconds, options) {
    const { folder, file } = await fetchItemInodes(item);
    const object = await control({ verb: 'share-locate', ino: folder, name: item.entry.name, file });
    return control({ verb: 'share', ...object, seconds, ...options });
  },

  async makeFolder(path) {
    await call('POST', 'directory', { path: escapePath(path) });
  },

  async *remove(item) {
    const query = { path: escapePath(itemPath(item)), ino: (await fetchItemInodes(item)).file };
    for (let step = { removed: 0, done: false }; !step.done; yield step.removed) {
      step = await call<RemovalReport>('DELETE', 'entry', query);
    }
  },

  async rename(item, to) {
    await call('POST', 'rename', {
      path: escapePath(itemPath(item)),
      ino: (await fetchItemInodes(item)).file,
      to: escapePath(to),
    });
  },

  async archiveUrl({ path, snapshot }) {
    const query = { path: escapePath(path), snapshot };
    await call('GET', 'archive-check', query);
    return contentUrl('/api/files/archive', query);
  },

  async upload(path, file, overwrite) {
    const { id } = await call<StartedUploadReport>('POST', 'upload', {
      path: escapePath(path),
      size: file.size,
      overwrite: String(overwrite),
    });
    return {
      partBytes: PART_BYTES,
      send: (offset, body, signal) => call('PUT', 'upload', { id, offset }, { body, signal }),
      finish: (final, within) => call('POST', 'finish', { id, path: escapePath(final), within: escapePath(within) }),
      cancel: () => call('DELETE', 'upload', { id }),
    };
  },
};
