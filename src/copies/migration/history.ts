/**
 * Compares the history of a key at the source with the one in this pool. Both are the record of a migration's progress,
 * so a run that was killed leaves nothing to repair. README.md describes the mark that tells a copied version from one
 * that a client has written.
 */
import type { Time } from '../../base/async/clock.js';
import { percentEncode } from '../../base/values/percent-encoding.js';
import { decodeTags, TAGS } from '../../frontend/s3/protocol/tags.js';
import { shortDigest, type MigrationMark } from '../../engine/namespace/api/migration-marks.js';
import type { ListedVersion, ObjectInfo, ObjectLock } from '../../engine/namespace/api/object-store.js';
import { NULL_ID, type SourceVersion } from './listings.js';

/** What can change in a version. */
export interface Mutable {
  /** In the stored form, or empty. */
  readonly tags: string;
  readonly lock: ObjectLock;
}

/** A version or a delete marker in this pool, with its migration mark if it was copied from the source. */
export interface OwnVersion {
  readonly listed: ListedVersion;
  readonly info?: ObjectInfo | undefined;
  readonly mark?: MigrationMark | undefined;
}

export const msToTime = (ms: number): Time => ({ seconds: Math.floor(ms / 1000), nanoseconds: (ms % 1000) * 1e6 });

/** Encodes tags like the query of a URL, in sorted order. */
export const storedTags = (tags: readonly (readonly string[])[]): string =>
  tags
    .map((tag) => tag.map(percentEncode).join('='))
    .sort()
    .join('&');

/** Returns the digests of a version's tags and lock, as a migration mark stores them. */
export function digestMutableParts({
  tags,
  lock: { retention, legalHold },
}: Mutable): Pick<MigrationMark, 'tags' | 'lock'> {
  const lock = (retention === undefined ? '' : `${retention.mode} ${retention.untilMs}`) + (legalHold ? ' hold' : '');
  return { tags: shortDigest(storedTags(decodeTags(tags))), lock: shortDigest(lock) };
}

/** Returns the tags and the lock of a version. */
export const mutableParts = ({ metadata, lock }: ObjectInfo): Mutable => ({ tags: metadata.get(TAGS) ?? '', lock });

/**
 * Whether a version was copied from the source, and not written by a client. A delete marker has no metadata. One from
 * the source has a time in whole milliseconds, and no other has (`markerTime`).
 */
export const isCopied = ({ listed, mark }: OwnVersion): boolean =>
  listed.isMarker ? listed.modified.nanoseconds % 1e6 === 0 : mark !== undefined;

/** The versions of one key, divided by which side has them. */
export interface VersionComparison {
  readonly matched: readonly (readonly [SourceVersion, OwnVersion])[];
  /** The source's versions that are newer than every matched one. */
  readonly newer: readonly SourceVersion[];
  /** The source's other versions that this pool lacks. A history only grows at its end, so they cannot be added. */
  readonly gaps: readonly SourceVersion[];
  /** The versions that only this pool has. */
  readonly extra: readonly OwnVersion[];
}

/**
 * Matches versions in their order by ETag, size and time. Some listings have only whole seconds. Ids only tell equal
 * versions apart, so that a source whose ids have changed, such as this very pool after it has taken over the old
 * address, does not seem to have lost everything.
 */
export function compareHistories(there: readonly SourceVersion[], here: readonly OwnVersion[]): VersionComparison {
  const ids = new Set(there.map(({ id }) => percentEncode(id)));
  const places = new Map<string, number[]>();
  for (const [at, { listed }] of here.entries()) {
    const print = `${listed.version === 0} ${listed.modified.seconds} ${listed.isMarker ? '' : `${listed.size} ${listed.etag}`}`;
    const equal = places.getOrInsert(print, []);
    equal.push(at);
  }
  const matched: [SourceVersion, OwnVersion][] = [];
  const used = new Set<number>();
  const match = (version: SourceVersion, after: number): number | undefined => {
    const print = `${version.id === NULL_ID} ${msToTime(version.modifiedMs).seconds} ${version.isMarker ? '' : `${version.size} ${version.etag}`}`;
    const fits = (id: string | undefined): boolean =>
      id === undefined || id === percentEncode(version.id) || !ids.has(id);
    const at = places.get(print)?.find((each) => each > after && !used.has(each) && fits(here[each]?.mark?.id)) ?? -1;
    const own = here[at];
    if (own === undefined) return undefined;
    used.add(at);
    matched.push([version, own]);
    return at;
  };
  const gaps: SourceVersion[] = [];
  const newer: SourceVersion[] = [];
  let last = -1;
  for (const version of there) {
    const at = match(version, last);
    if (at === undefined) {
      newer.push(version);
    } else {
      for (const gap of newer.splice(0)) gaps.push(gap);
    }
    last = at ?? last;
  }
  // An earlier run may have had other evidence of the order. Only the current version is copied again for that.
  const isLacking = (version: SourceVersion): boolean => version === there.at(-1) || match(version, -1) === undefined;
  const lacking = { gaps: gaps.filter(isLacking), newer: newer.filter(isLacking) };
  return { matched, ...lacking, extra: here.filter((_, at) => !used.has(at)) };
}
