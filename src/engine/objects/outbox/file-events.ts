/**
 * Derives the events of a transaction that names no key, as those of the mount do. It compares the changed names and
 * inodes with the committed ones, so no operation can bypass it.
 */
import {
  hasName,
  INODE_HAS_XATTRS,
  INODE_COMPLIANCE,
  INODE_LEGAL_HOLD,
  type InodeRow,
} from '../../../metadata/index/schema/inode-row.js';
import { isDirectory, isRegular } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import type { EventName } from '../../namespace/api/outbox.js';
import { newestOlder, olderVersion } from '../history.js';
import { findObject } from '../key-lookup.js';
import { pathToObjectKey, type BucketPath, findBucketPath, placeOfFile } from '../key-places.js';
import { readMetadata } from '../metadata.js';
import type { Emitter } from './emitter.js';
import { isObject } from './walks.js';
import { isBlank, raiseCreated, type WrittenFiles, type WrittenFilesOptions } from './written-files.js';

type Options = WrittenFilesOptions & { readonly written: WrittenFiles };

/** A name that leads to another inode than before. */
interface Renamed {
  readonly parent: Ino;
  readonly name: string;
  readonly old: InodeRow | undefined;
  readonly row: InodeRow | undefined;
  /** The places of `old` and `row`. They differ if the transaction has moved or removed a directory above the name. */
  readonly from: BucketPath | undefined;
  readonly to: BucketPath | undefined;
}

export async function raiseFileEvents(options: Options, emitter: Emitter): Promise<void> {
  const { change } = emitter;
  const names = change.names.size === 0 ? [] : await renamedIn(options, emitter);
  for (const name of names) await left(options, emitter, name);
  for (const name of names) await arrived(options, emitter, name, names);
  for (const [ino, row] of change.inodes) {
    if (row === undefined || !isRegular(row.mode) || !hasName(row) || names.some((name) => name.row?.ino === ino)) {
      continue;
    }
    const old = await change.before(ino);
    if (old === undefined || !hasName(old)) continue;
    if (old.changes !== row.changes || old.etag !== row.etag) await options.written.changed(emitter, old, row);
    else if (!options.written.has(ino)) await attributesChanged(options, emitter, old, row);
  }
}

/** The search for a place reads all directories above it, which a symbolic link or an empty directory does not need. */
const mayHaveKeys = (row: InodeRow | undefined): boolean =>
  row !== undefined && (isObject(row) || (isDirectory(row.mode) && row.size > 0));

async function renamedIn({ metadataStore, before, bucketAt }: Options, { change }: Emitter): Promise<Renamed[]> {
  const names: Renamed[] = [];
  for (const { parent, name, row: entry } of change.names.values()) {
    const was = await metadataStore.dirent(parent, name);
    if (was?.ino === entry?.ino) continue;
    const old = was && (await change.before(was.ino));
    const row = entry && (await change.inode(entry.ino));
    const from = mayHaveKeys(old) ? await findBucketPath(before, bucketAt, parent, name) : undefined;
    const to = mayHaveKeys(row) ? await findBucketPath(change, bucketAt, parent, name) : undefined;
    names.push({ parent, name, old, row, from, to });
  }
  return names;
}

async function left(
  { written, walks, before }: Options,
  emitter: Emitter,
  { parent, name, old, row, from }: Renamed,
): Promise<void> {
  if (old === undefined || !isObject(old)) return;
  await walks.overtake(emitter, parent, name, old);
  if (written.has(old.ino)) await written.announce(emitter, old, from);
  const key = from && pathToObjectKey(from, isDirectory(old.mode));
  if (from === undefined || key === undefined) return;
  const { bucket } = from;
  // A rollback keeps no version, and neither does the rename of a file that nobody has seen.
  if (bucket.versioning && (await olderVersion(emitter.change, bucket.directory, key, old.version)) === undefined) {
    await emitter.forget({ bucket, key, version: old.version });
  }
  if (row && isObject(row) && isDirectory(row.mode) === isDirectory(old.mode)) return;
  // During a restore, a key can have a second file in `.s3-keys`.
  const rest = (await findObject(emitter.change, bucket.directory, key))?.row;
  if (rest !== undefined && rest.ino !== row?.ino) {
    return emitter.raise({ name: 'ObjectCreated:Put', bucket, key, version: rest.version, row: rest });
  }
  const newest = bucket.versioning && (await newestOlder(emitter.change, bucket.directory, key));
  const isMarked =
    newest?.ino === 0 && (await olderVersion(before, bucket.directory, key, newest.version))?.order !== newest.order;
  // The target has no copy of a file that nobody has seen under its old name.
  const vacates = [...emitter.change.names.values()].some((each) => each.row?.ino === old.ino) ? undefined : 'version';
  if (isMarked) {
    await emitter.raise({ name: 'ObjectRemoved:DeleteMarkerCreated', bucket, key, version: newest.version });
  } else {
    await emitter.raise({ name: 'ObjectRemoved:Delete', bucket, key, version: old.version, vacates });
  }
}

async function arrived(
  options: Options,
  emitter: Emitter,
  { row, to }: Renamed,
  names: readonly Renamed[],
): Promise<void> {
  if (row === undefined) return;
  const origin = isDirectory(row.mode) && row.size > 0 ? names.find(({ old }) => old?.ino === row.ino) : undefined;
  if (origin?.old !== undefined) await options.walks.moved(emitter, origin.old, origin.from, to);
  if (to === undefined || !isObject(row)) return;
  if (isBlank(row) && row.ino >= options.metadataStore.counters.nextIno) {
    options.written.created(emitter.change, row.ino);
  } else {
    await raiseCreated(emitter, to, row, isDirectory(row.mode));
  }
}

async function attributesChanged(
  { before, bucketAt }: Options,
  emitter: Emitter,
  old: InodeRow,
  row: InodeRow,
): Promise<void> {
  const isRelocked =
    old.lockedUntilMs !== row.lockedUntilMs || ((old.flags ^ row.flags) & (INODE_COMPLIANCE | INODE_LEGAL_HOLD)) !== 0;
  const mayBeRetagged = ((old.flags | row.flags) & INODE_HAS_XATTRS) !== 0;
  const place = isRelocked || mayBeRetagged ? await placeOfFile(before, bucketAt, old) : undefined;
  const key = place && pathToObjectKey(place);
  if (place === undefined || key === undefined) return;
  const raise = (name: EventName): Promise<void> =>
    emitter.raise({ name, bucket: place.bucket, key, version: row.version, row });
  if (isRelocked) await raise('ObjectRetention:Put');
  const oldTags = (await readMetadata(before, old)).get('tags');
  const tags = (await readMetadata(emitter.change, row)).get('tags');
  if (oldTags !== tags) await raise(tags === undefined ? 'ObjectTagging:Delete' : 'ObjectTagging:Put');
}
