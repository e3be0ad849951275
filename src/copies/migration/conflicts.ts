/**
 * Finds out whether a client of this pool has changed a key, so that a run neither covers nor revives it. A write
 * leaves a version without a mark. A deletion leaves a delete marker, or an origin row whose version is gone.
 */
import { originDigest, type OriginRow } from '../../metadata/index/schema/origin-rows.js';
import { toMs } from '../../engine/namespace/api/locks.js';
import { parseSourceId } from '../../engine/namespace/api/migration-marks.js';
import { isCopied, type VersionComparison, type OwnVersion } from './history.js';
import { NULL_ID, type SourceVersion } from './listings.js';

/** The reason that is reported for a key that a client has written. The next two are for other conflicts. */
export const WRITTEN = 'a client has written this key in this pool, and its content stays';
export const HIDDEN = 'a client or a lifecycle rule has deleted this key in this pool, and that delete marker hides it';
export const RESTORED =
  'a client has made an older version current in this pool; it stays, although the source has deleted it';
const DELETED =
  'a client or a lifecycle rule has deleted the newest copy of this key in this pool; --recopy brings the key back';

/** Returns the origin rows whose versions this pool no longer has. */
export function findLostOrigins(rows: readonly OriginRow[], own: readonly OwnVersion[]): OriginRow[] {
  const present = new Set(own.map(({ listed }) => listed.version));
  return rows.filter(({ version }) => !present.has(version));
}

/** Returns new origin rows for the copied versions that have none. */
export function unrecorded(
  rows: readonly OriginRow[],
  own: readonly OwnVersion[],
  { matched }: VersionComparison,
): OriginRow[] {
  const versions = new Set(rows.map(({ version }) => version));
  const origins = new Set(rows.map(({ origin }) => origin));
  const ids = new Map(matched.map(([{ id }, mine]) => [mine, id]));
  return own.flatMap((each) => {
    const { listed, mark } = each;
    const id = mark === undefined ? ids.get(each) : parseSourceId(mark.id);
    if (id === undefined || !isCopied(each) || versions.has(listed.version)) return [];
    const origin = originDigest(id);
    if (origins.has(origin) && !ids.has(each)) return [];
    origins.add(origin);
    return { origin, version: listed.version, modifiedMs: toMs(listed.modified) };
  });
}

/**
 * Returns the versions, without the migration mark on those that a client has restored. Such a version has the mark of
 * its original, but no origin row names it.
 */
export function withoutRestored(own: readonly OwnVersion[], rows: readonly OriginRow[]): OwnVersion[] {
  const copies = new Map(rows.map(({ origin, version }) => [origin, version]));
  return own.map((each) => {
    if (each.mark === undefined) return each;
    const origin = originDigest(parseSourceId(each.mark.id));
    const { version } = each.listed;
    const copy = copies.getOrInsert(origin, version);
    // An older one is a copy that a run has repeated to correct the order.
    return copy === version || (version !== 0 && version < copy) ? each : { ...each, mark: undefined };
  });
}

/** Returns why the source's newer versions must not be appended, if there is a reason. */
export function explainConflict(
  newer: readonly SourceVersion[],
  own: readonly OwnVersion[],
  lost: readonly OriginRow[],
): string | undefined {
  const isWritten = (each: OwnVersion): boolean => !each.listed.isMarker && !isCopied(each);
  const hasNull = newer.some(({ id }) => id === NULL_ID);
  const since = own.slice(own.findLastIndex(({ mark }) => mark !== undefined) + 1);
  if (since.some(isWritten) || (hasNull && own.some((each) => each.listed.version === 0 && isWritten(each)))) {
    return WRITTEN;
  }
  // Both sides may have deleted the key, as they do with the same lifecycle rules.
  if (!since.every(isCopied) && (hasNull || newer.some(({ isMarker }) => !isMarker))) return HIDDEN;
  const top = own.findLast(isCopied)?.listed;
  const wasTop = ({ version, modifiedMs }: OriginRow): boolean =>
    top === undefined || (version === 0 || top.version === 0 ? modifiedMs > toMs(top.modified) : version > top.version);
  const names = new Set(lost.map(({ origin, modifiedMs }) => `${origin} ${modifiedMs}`));
  const wasCopied = ({ id, modifiedMs }: SourceVersion): boolean => names.has(`${originDigest(id)} ${modifiedMs}`);
  return lost.some(wasTop) || (lost.length > 0 && newer.some(wasCopied)) ? DELETED : undefined;
}
