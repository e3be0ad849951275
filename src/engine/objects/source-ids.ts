/** Finds a migrated version by the id that it had at its source. */
import { Buffer } from 'node:buffer';
import type { Clock } from '../../base/async/clock.js';
import { CHANGE_STEP_ROWS } from '../../base/limits.js';
import { pages } from '../../metadata/index/kv/pages.js';
import { decodeBytes } from '../../metadata/index/schema/dirent-row.js';
import { decodeOrigin, originDigest, originKey, recordedKey } from '../../metadata/index/schema/origin-rows.js';
import { xattrKey } from '../../metadata/index/schema/tables.js';
import { decodeVersion, versionRange } from '../../metadata/index/schema/version-rows.js';
import { MARK_ENTRY, readMigrationMark, parseSourceId } from '../namespace/api/migration-marks.js';
import type { Ino } from '../namespace/api/namespace.js';
import type { VersionId } from '../namespace/api/object-store.js';
import type { MetadataStore } from '../namespace/transactions/metadata-store.js';
import { findObject, summariseObject } from './key-lookup.js';
import { keyBytes } from './keys.js';

interface Dependencies {
  readonly metadataStore: MetadataStore;
  readonly clock: Pick<Clock, 'yield'>;
}

/** A restored version repeats the mark of its original, so the oldest one counts. */
async function findByMark(
  { metadataStore, clock }: Dependencies,
  bucket: Ino,
  key: string,
  id: string,
): Promise<VersionId | undefined> {
  const { index } = metadataStore;
  const hasId = async (ino: Ino): Promise<boolean> => {
    const value = await index.get(xattrKey(ino, `user.s3.${MARK_ENTRY}`));
    const text = value && Buffer.from(decodeBytes(value, 'xattr')).toString('latin1');
    if (text === undefined || parseSourceId(text) !== id) return false;
    const row = await metadataStore.exclusively(() => metadataStore.inode(ino));
    return (
      row !== undefined &&
      readMigrationMark({ ...summariseObject(key, row), metadata: new Map([[MARK_ENTRY, text]]) }) !== undefined
    );
  };
  const current = async (): Promise<VersionId | undefined> => {
    const row = (await metadataStore.exclusively(() => findObject(metadataStore, bucket, key)))?.row;
    return row !== undefined && (await hasId(row.ino)) ? row.version : undefined;
  };
  let found = await current();
  for await (const rows of pages(index, versionRange(bucket, key, CHANGE_STEP_ROWS), clock)) {
    for (const { ino, version } of rows.map(decodeVersion)) {
      if (ino !== 0 && (await hasId(ino))) found = version;
    }
  }
  // The version may have become the current one meanwhile.
  return found ?? current();
}

/**
 * Resolves with the id of the version that was copied from the source's version `id`. The origin rows stay behind when
 * a bucket is restored or moved, and older releases wrote none. The marks are then searched.
 */
export async function findBySourceId(
  dependencies: Dependencies,
  bucket: Ino,
  text: string,
  id: string,
): Promise<VersionId | undefined> {
  const { index } = dependencies.metadataStore;
  const key = originKey(bucket, text, originDigest(id));
  const value = await index.get(key);
  if (value !== undefined) return decodeOrigin({ key, value }).version;
  return (await index.get(recordedKey(bucket))) === undefined
    ? findByMark(dependencies, bucket, keyBytes(text), id)
    : undefined;
}
