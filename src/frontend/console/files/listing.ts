/** Lists one page of a directory: as it is, as a snapshot shows it, or with the deleted files of a versioned bucket. */
import { refuse } from '../../../base/errors.js';
import { S_IFDIR, S_IFLNK, S_IFREG } from '../../../engine/namespace/api/modes.js';
import type { ObjectStore } from '../../../engine/namespace/api/object-store.js';
import type { PoolPath, PathEntry, PathStore } from '../../../engine/namespace/api/path-store.js';
import type { Snapshot } from '../../../engine/namespace/api/snapshots.js';
import { pathToObjectKey } from '../../../engine/objects/key-places.js';
import { toBytes, toText } from '../../../engine/objects/keys.js';
import type { EnclosingBucket, EntryReport, ListingReport } from './messages.js';
import { escapeBytes, bytesToText } from './parameters.js';

/** The entries of a page. The browser fetches many pages before it sorts them. */
const PAGE_ENTRIES = 500;

const TYPES: Readonly<Partial<Record<number, EntryReport['type']>>> = {
  [S_IFREG]: 'file',
  [S_IFDIR]: 'directory',
  [S_IFLNK]: 'symlink',
};

/**
 * One page to list: a directory, a prefix of names, and the name after which the page begins. The strings have one
 * character for each byte.
 */
export interface ListRequest {
  readonly path: PoolPath;
  readonly prefix: string;
  readonly after: string;
}

function entryReport({ name, ino, type, details }: PathEntry): EntryReport {
  return {
    name: bytesToText(name),
    type: TYPES[type] ?? 'special',
    ino,
    size: details?.size,
    modified_at: details?.modified.seconds,
    protection: details?.protection,
    customer_key: details?.hasCustomerKey === true ? true : undefined,
    target: details?.target === undefined ? undefined : bytesToText(details.target),
  };
}

async function bucketPlace(paths: PathStore, path: PoolPath): Promise<EnclosingBucket | undefined> {
  const place = await paths.bucketOf(path);
  const prefix = place?.names.length === 0 ? '' : place && pathToObjectKey(place, true);
  if (place === undefined || prefix === undefined) return undefined;
  return { name: place.bucket.name, prefix: toText(prefix), versioned: place.bucket.versioning !== undefined };
}

export async function listDirectory(
  paths: PathStore,
  { path, prefix, after }: ListRequest,
  snapshot?: Snapshot,
): Promise<ListingReport> {
  const { ino, entries, next } = await paths.list(path, { prefix, after, limit: PAGE_ENTRIES }, snapshot);
  const bucket = snapshot === undefined ? await bucketPlace(paths, path) : undefined;
  return { ino, bucket, entries: entries.map(entryReport), next: next && escapeBytes(next) };
}

/**
 * Lists the latest version of each key. The next page begins with the next key, so many versions of one file cost at
 * most one page.
 */
export async function listWithDeleted(
  paths: PathStore,
  store: ObjectStore,
  { path, prefix, after }: ListRequest,
): Promise<ListingReport> {
  const place = await bucketPlace(paths, path);
  const bucket = place?.versioned === true ? store.buckets.get(place.name) : undefined;
  if (place === undefined || bucket === undefined) {
    refuse('EINVAL', 'the directory is not in a bucket that keeps versions');
  }
  const options = { prefix: place.prefix + toText(prefix), delimiter: '/', after: toText(after), limit: PAGE_ENTRIES };
  const { versions, prefixes, next } = await store.versions.list(bucket, options);
  const start = place.prefix.length;
  const files = versions.flatMap((item): EntryReport[] => {
    const common = { name: item.key.slice(start), type: 'file', modified_at: item.modified.seconds } as const;
    return item.isLatest ? [item.isMarker ? { ...common, deleted: true } : { ...common, size: item.size }] : [];
  });
  const directories = prefixes.map((key): EntryReport => ({ name: key.slice(start, -1), type: 'directory' }));
  const entries = [...directories, ...files].filter(({ name }) => name !== '');
  return { bucket: place, entries, next: next && escapeBytes(toBytes(next.key)) };
}
