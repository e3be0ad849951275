/** Deletes the rows in a span of keys that belongs to another partition. Snapshots keep what they show. */
import { must } from '../../../base/assert.js';
import { coversSpan, holds, type KeySpan } from '../../../base/data/bucket-layout.js';
import { CHANGE_STEP_BYTES } from '../../../base/limits.js';
import { changedInode, INODE_HAD_NAMES } from '../../../metadata/index/schema/inode-row.js';
import { replicationKey } from '../../../metadata/index/schema/outbox-rows.js';
import { isDirectory } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import type { Bucket } from '../../namespace/api/object-store.js';
import { deleteVersion } from '../../objects/history.js';
import { walk } from '../../objects/key-lookup.js';
import { escapedKeyPath } from '../../objects/keys.js';
import { replaceMetadata } from '../../objects/metadata.js';
import { endUpload } from '../../objects/multipart.js';
import { MirrorLinks } from '../../history/mirrors/mirror-links.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import { moveStep, type RangeDependencies } from './dependencies.js';
import { SpanRows } from './span-rows.js';

/** The files that one transaction removes after they have moved. */
const MOVE_REMOVALS = 64;

type Removal = (change: MetadataTransaction) => unknown;

/** Removes a file's name or an empty directory, and changes no time. Returns whether it did. */
export async function removeEntry(
  dependencies: RangeDependencies,
  change: MetadataTransaction,
  top: Ino,
  names: readonly string[],
): Promise<boolean> {
  const { parents, entry } = await walk(change, top, names);
  const row = entry !== undefined && parents.length === names.length ? await change.inode(entry.ino) : undefined;
  if (row === undefined || (isDirectory(row.mode) && row.size > 0)) return false;
  const place = { kind: 'name', parent: parents.at(-1) ?? top, name: must(names.at(-1), 'a path has a name') } as const;
  const left = await new MirrorLinks(dependencies, change, top, 0).remove(row, place);
  if (isDirectory(row.mode)) {
    await dependencies.activeInodes.remove(change, left);
  } else if (left.links === 0) {
    await dependencies.activeInodes.unlinked(change, left);
  }
  // Without a cookie, the row may lead here only for the sake of the move, and its other names must become writable
  // again.
  else {
    change.putInode(
      changedInode(left, { flags: left.flags | INODE_HAD_NAMES, parent: row.cookie === 0 ? 0 : left.parent }),
    );
  }
  if (row.quota === row.ino) change.onCommit(() => dependencies.quotas.resume());
  return true;
}

/** A directory that also leads to keys outside the span stays, and only ceases to be an object. */
function directoryRemoval(
  dependencies: RangeDependencies,
  top: Ino,
  span: KeySpan,
  { key, ino }: { key: string; ino: Ino },
): Removal {
  const path = key.slice(0, -1);
  return async (change) => {
    // The digit 0 follows the slash.
    if (
      coversSpan(span, { start: key, end: `${path}0` }) &&
      (await removeEntry(dependencies, change, top, path.split('/')))
    ) {
      return;
    }
    const row = holds(span, key) ? await change.inode(ino) : undefined;
    if (row === undefined || row.etag === '') return;
    change.dropObjectRows(row);
    change.putInode(changedInode(await replaceMetadata(change, row, new Map()), { etag: '', version: 0 }));
    dependencies.xattrs.changedBy(change, ino);
  };
}

async function* removals(
  dependencies: RangeDependencies,
  bucket: Bucket,
  span: KeySpan,
): AsyncGenerator<Removal, void, undefined> {
  const top = bucket.directory;
  const rows = new SpanRows(dependencies, top, span);
  // The older versions go first, because the newest row of a key without a file must be a delete marker.
  for (const removesMarkers of [false, true]) {
    for await (const version of rows.versions()) {
      if ((version.ino === 0) === removesMarkers) {
        yield async (change) => {
          deleteVersion(change, version);
          const row = await change.inode(version.ino);
          if (row !== undefined) await dependencies.activeInodes.unlinked(change, changedInode(row, { links: 0 }));
        };
      }
    }
  }
  for await (const upload of rows.uploads()) yield (change) => endUpload(change, upload);
  const open: { key: string; ino: Ino }[] = [];
  for await (const { key, row } of rows.entries()) {
    while (!key.startsWith(open.at(-1)?.key ?? '')) {
      const innermost = open.pop();
      yield directoryRemoval(dependencies, top, span, must(innermost, 'a directory is open'));
    }
    if (isDirectory(row.mode)) open.push({ key, ino: row.ino });
    else yield (change) => removeEntry(dependencies, change, top, key.split('/'));
  }
  for (const directory of open.reverse()) yield directoryRemoval(dependencies, top, span, directory);
  for await (const { key } of rows.escaped()) {
    yield async (change) => {
      const names = escapedKeyPath(key);
      while (names.length > 0) {
        const isRemoved = await removeEntry(dependencies, change, top, names);
        if (!isRemoved) break;
        names.pop();
      }
    };
  }
  for await (const { key, version } of rows.replications()) {
    yield (change) =>
      change.reports?.removed.push({ bucket, key, version }) ?? change.delete(replicationKey(top, key, version));
  }
}

export async function removeSpan(dependencies: RangeDependencies, bucket: Bucket, span: KeySpan): Promise<void> {
  const waiting: Removal[] = [];
  const step = async (): Promise<void> => {
    const done = await moveStep(dependencies, async (change) => {
      let count = 0;
      while (count < waiting.length && change.entryBytes <= CHANGE_STEP_BYTES) await waiting[count++]?.(change);
      return count;
    });
    waiting.splice(0, done);
    await dependencies.clock.yield();
  };
  for await (const removal of removals(dependencies, bucket, span)) {
    waiting.push(removal);
    if (waiting.length >= MOVE_REMOVALS) await step();
  }
  while (waiting.length > 0) await step();
  await dependencies.objects.uploads.resume();
  dependencies.objects.uploads.changed();
}
