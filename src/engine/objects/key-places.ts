/**
 * Finds the bucket and the key of a name, which is the reverse of `key-lookup.ts`. It follows the hints in the inode
 * rows, so those of a bucket's files must be made valid before its versioning begins.
 */
import type { Clock } from '../../base/async/clock.js';
import { refuse } from '../../base/errors.js';
import { CHANGE_STEP_ROWS, KEY_BYTES_MAX } from '../../base/limits.js';
import { pages } from '../../metadata/index/kv/pages.js';
import { decodeOrder } from '../../metadata/index/schema/dirent-row.js';
import { changedInode, INODE_HAD_NAMES, type InodeRow } from '../../metadata/index/schema/inode-row.js';
import { orderRange, parseOrderKey } from '../../metadata/index/schema/tables.js';
import { isDirectory, S_IFDIR, S_IFREG } from '../namespace/api/modes.js';
import type { Ino } from '../namespace/api/namespace.js';
import { ObjectError, type Bucket } from '../namespace/api/object-store.js';
import { DIRECTORY_DEPTH_MAX } from '../namespace/limits.js';
import { findEntryName } from '../namespace/transactions/entry-names.js';
import type { MetadataStore } from '../namespace/transactions/metadata-store.js';
import type { MetadataTransaction } from '../namespace/transactions/metadata-transaction.js';
import { findAtPath, findEscaped } from './key-lookup.js';
import { CONTINUED, ESCAPED_KEYS_DIRECTORY, escapedKeyPath, isText, keyToPath, toText, unescapeKey } from './keys.js';

/** A name in a bucket. */
export interface BucketPath {
  readonly bucket: Bucket;
  /** The path from the bucket's directory. */
  readonly names: readonly string[];
}

/** A transaction, or the committed state. */
export type PlaceReader = Pick<MetadataTransaction, 'inode' | 'get' | 'scan'>;

/** Returns the bucket with this directory, if it is of interest. */
export type BucketAt = (directory: Ino) => Bucket | undefined;

/** Returns the key of a file or a directory, or undefined if no key maps to its path. */
export function pathToObjectKey({ bucket, names }: BucketPath, isDir = false): string | undefined {
  const escaped = names[0] === ESCAPED_KEYS_DIRECTORY;
  const steps = names.slice(1).map((name, at) => (at < names.length - 2 ? name.slice(0, -CONTINUED.length) : name));
  const key = escaped ? unescapeKey(steps.join('')) : names.join('/') + (isDir ? '/' : '');
  if (key === '' || key.length > KEY_BYTES_MAX || !isText(key) || (escaped && isDir)) return undefined;
  return (escaped ? escapedKeyPath(key) : keyToPath(bucket.directory, key))?.join('/') === names.join('/')
    ? key
    : undefined;
}

/** Returns true if the key has a file both at its path and below `.s3-keys`. */
export async function hasTwoFiles(change: MetadataTransaction, { directory }: Bucket, key: string): Promise<boolean> {
  return (
    (await findEscaped(change, directory, key)) !== undefined &&
    (await findAtPath(change, directory, key)) !== undefined
  );
}

/**
 * Returns the bucket above a directory, and the directories between the two from the top down, with the given one last.
 */
async function ancestry(change: PlaceReader, bucketAt: BucketAt, ino: Ino): Promise<[Bucket, InodeRow[]] | undefined> {
  const rows: InodeRow[] = [];
  for (let at = ino; rows.length < DIRECTORY_DEPTH_MAX;) {
    const bucket = bucketAt(at);
    if (bucket !== undefined) return [bucket, rows.reverse()];
    const row = at === 0 ? undefined : await change.inode(at);
    if (row === undefined || row.parent === at) return undefined;
    rows.push(row);
    at = row.parent;
  }
  return undefined;
}

/**
 * Finds the name of an inode in the directory that its row hints at. A repair by `check` can outdate a hint, so this
 * falls back on a search.
 */
export async function findNameByHint(change: PlaceReader, row: InodeRow): Promise<string | undefined> {
  const name = await findEntryName(change, row);
  // The hint of such a file may lead to a name that it lost before versioning began.
  if (name !== undefined || (row.version === 0 && (row.flags & INODE_HAD_NAMES) !== 0)) return name;
  for await (const rows of pages(change, orderRange(row.parent, 0, CHANGE_STEP_ROWS))) {
    for (const order of rows.map(({ value }) => decodeOrder(value))) {
      if (order.ino === row.ino) return order.name;
    }
  }
  return undefined;
}

/** Returns the bucket that contains a name, and the names that lead to it. Undefined outside all buckets. */
export async function findBucketPath(
  change: PlaceReader,
  bucketAt: BucketAt,
  parent: Ino,
  name: string,
): Promise<BucketPath | undefined> {
  const [bucket, rows = []] = (await ancestry(change, bucketAt, parent)) ?? [];
  if (bucket === undefined) return undefined;
  const names: string[] = [];
  for (const row of rows) {
    names.push((await findNameByHint(change, row)) ?? refuse('EIO', `directory ${row.ino} has no name`));
  }
  return { bucket, names: [...names, name] };
}

/** Resolves with the bucket and the path of a file, or with undefined if it has no known name in a bucket. */
export async function placeOfFile(
  change: PlaceReader,
  bucketAt: BucketAt,
  row: InodeRow,
): Promise<BucketPath | undefined> {
  const name = (await ancestry(change, bucketAt, row.parent)) && (await findNameByHint(change, row));
  return name === undefined ? undefined : findBucketPath(change, bucketAt, row.parent, name);
}

/** The entries of a directory that follow a cookie. */
interface Unvisited {
  readonly ino: Ino;
  readonly names: readonly string[];
  readonly after: number;
}

/**
 * Gives every file of a bucket without versioning a valid hint and the null version, in bounded steps. The caller must
 * meanwhile keep the mount from making hard links and moving directories there.
 * @param current returns the bucket, or undefined to end the work
 * @throws ObjectError InvalidBucketState if a file cannot have versions
 */
export async function prepareFiles(
  metadataStore: MetadataStore,
  clock: Pick<Clock, 'yield'>,
  directory: Ino,
  current: () => Bucket | undefined,
): Promise<void> {
  const left: Unvisited[] = [{ ino: directory, names: [], after: 0 }];
  for (let next = left.pop(); next !== undefined && current() !== undefined; next = left.pop()) {
    const unvisited = next;
    const { value } = await metadataStore.change(async (change) => {
      const bucket = current();
      return bucket === undefined ? [] : prepareEntries(change, bucket, unvisited);
    });
    left.push(...value);
    await clock.yield();
  }
}

async function prepareEntries(
  change: MetadataTransaction,
  bucket: Bucket,
  { ino, names, after }: Unvisited,
): Promise<Unvisited[]> {
  const rows = await change.scan(orderRange(ino, after, CHANGE_STEP_ROWS));
  const last = rows.length < CHANGE_STEP_ROWS ? undefined : rows.at(-1);
  const left: Unvisited[] = last === undefined ? [] : [{ ino, names, after: parseOrderKey(last.key).cookie }];
  for (const { key, value } of rows) {
    const entry = decodeOrder(value);
    const row = entry.type === S_IFDIR || entry.type === S_IFREG ? await change.inode(entry.ino) : undefined;
    if (row === undefined) continue;
    const place = { bucket, names: [...names, entry.name] };
    if (!isDirectory(row.mode)) await checkVersionable(change, place, row);
    else if (row.size > 0) left.push({ ino: row.ino, names: place.names, after: 0 });
    const { cookie } = parseOrderKey(key);
    if (row.parent !== ino || row.cookie !== cookie || row.version !== 0) {
      change.putInode(changedInode(row, { parent: ino, cookie, version: 0 }));
    }
  }
  return left;
}

async function checkVersionable(change: MetadataTransaction, place: BucketPath, row: InodeRow): Promise<void> {
  const refusal = (reason: string, hint: string): ObjectError =>
    new ObjectError(
      'InvalidBucketState',
      `the bucket cannot have versions: ${JSON.stringify(toText(place.names.join('/')))} ${reason}`,
      hint,
    );
  if (row.links > 1) throw refusal('has several hard links', 'Replace each hard link in the bucket by a copy.');
  const key = place.names[0] === ESCAPED_KEYS_DIRECTORY ? pathToObjectKey(place) : undefined;
  if (key !== undefined && (await hasTwoFiles(change, place.bucket, key))) {
    throw refusal('has the same key as another file', 'Remove or rename one of the two.');
  }
}
