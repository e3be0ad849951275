/**
 * Compares the history of a key at the source with the one in this pool. Both are the only record of a migration's progress, so a run that
 * was killed leaves nothing to repair. README.md describes the mark that tells a copied version from one that a client has written.
 */
import type { Time } from '../base/async/clock.js';
import { sha256Of } from '../base/crypto/sha256.js';
import { percentEncode } from '../frontend/s3/protocol/request-uri.js';
import { decodeTags, TAGS } from '../frontend/s3/protocol/tags.js';
import { toMs } from '../namespace/api/locks.js';
import type { ListedVersion, ObjectInfo, ObjectLock } from '../namespace/api/object-store.js';
import { NULL_ID, type SourceVersion } from './listings.js';

/** The entry of an object's metadata that holds the mark. The S3 API neither shows nor copies it. */
export const MARK_ENTRY = 'migrated';

/** What can change in a version. */
export interface Mutable {
  /** In the stored form, or empty. */
  readonly tags: string;
  readonly lock: ObjectLock;
}

/** The digests of what the source had when the version was last copied or updated. */
export interface Mark {
  readonly id: string;
  readonly tags: string;
  readonly lock: string;
  /** The source has twice sent the same bytes, which contradict its own ETag or checksum. */
  readonly isSuspect: boolean;
}

export interface OwnVersion {
  readonly listed: ListedVersion;
  readonly info?: ObjectInfo | undefined;
  readonly mark?: Mark | undefined;
}

export const timeOf = (ms: number): Time => ({ seconds: Math.floor(ms / 1000), nanoseconds: (ms % 1000) * 1e6 });

export const digestOf = (text: string): string => (text === '' ? '-' : sha256Of(text).toString('base64url').slice(0, 12));

export const storedTags = (tags: readonly (readonly string[])[]): string =>
  tags
    .map((tag) => tag.map(percentEncode).join('='))
    .sort()
    .join('&');

export function digestsOf({ tags, lock: { retention, legalHold } }: Mutable): Pick<Mark, 'tags' | 'lock'> {
  const lock = (retention === undefined ? '' : `${retention.mode} ${retention.untilMs}`) + (legalHold ? ' hold' : '');
  return { tags: digestOf(storedTags(decodeTags(tags))), lock: digestOf(lock) };
}

export const mutableOf = ({ metadata, lock }: ObjectInfo): Mutable => ({ tags: metadata.get(TAGS) ?? '', lock });

type Content = Pick<ObjectInfo, 'key' | 'modified' | 'etag'>;

const contentDigest = ({ key, modified, etag }: Content): string => digestOf(`${toMs(modified)} ${etag} ${key}`);

export function markText(content: Content, { id, tags, lock, isSuspect }: Mark): string {
  return `${id} ${contentDigest(content)} ${tags} ${lock}${isSuspect ? ' suspect' : ''}`;
}

/** A file that was written to, copied or renamed through the mount keeps its attributes, but the mark then does not count. */
export function markOf(info: ObjectInfo): Mark | undefined {
  const [id = '', content, tags = '', lock = '', note] = info.metadata.get(MARK_ENTRY)?.split(' ') ?? [];
  return content === contentDigest(info) ? { id, tags, lock, isSuspect: note === 'suspect' } : undefined;
}

/** A delete marker has no metadata. One from the source has a time in whole milliseconds, and no other has (`markerTime`). */
export const isCopied = ({ listed, mark }: OwnVersion): boolean =>
  listed.isMarker ? listed.modified.nanoseconds % 1e6 === 0 : mark !== undefined;

/** Returns the conflict if the source's current version was copied, and a delete marker of this pool's own lies on top. */
export function markerConflict(
  there: readonly SourceVersion[],
  top: ListedVersion | undefined,
  newer: readonly SourceVersion[],
): string | undefined {
  const isHidden = newer.length === 0 && there.at(-1)?.isMarker === false && top?.isMarker === true && !isCopied({ listed: top });
  return isHidden ? 'a client or a lifecycle rule has deleted this key in this pool, and that delete marker hides its copy' : undefined;
}

export interface Comparison {
  readonly matched: readonly (readonly [SourceVersion, OwnVersion])[];
  /** The source's versions that are newer than every matched one. */
  readonly newer: readonly SourceVersion[];
  /** Its other versions that this pool lacks. A history only grows at its end, so they cannot be added. */
  readonly gaps: readonly SourceVersion[];
  /** The versions that only this pool has. */
  readonly extra: readonly OwnVersion[];
}

/**
 * Matches versions in their order by ETag, size and time. Some listings have only whole seconds. Ids only tell equal versions apart, so
 * that a source whose ids have changed, such as this very pool after it has taken over the old address, does not seem to have lost everything.
 */
export function compareHistories(there: readonly SourceVersion[], here: readonly OwnVersion[]): Comparison {
  const ids = new Set(there.map(({ id }) => percentEncode(id)));
  const places = new Map<string, number[]>();
  for (const [at, { listed }] of here.entries()) {
    const print = `${listed.version === 0} ${listed.modified.seconds} ${listed.isMarker ? '' : `${listed.size} ${listed.etag}`}`;
    const equal = places.get(print) ?? [];
    equal.push(at);
    places.set(print, equal);
  }
  const matched: [SourceVersion, OwnVersion][] = [];
  const [gaps, newer]: [SourceVersion[], SourceVersion[]] = [[], []];
  let last = -1;
  for (const version of there) {
    const print = `${version.id === NULL_ID} ${timeOf(version.modifiedMs).seconds} ${version.isMarker ? '' : `${version.size} ${version.etag}`}`;
    const fits = (id: string | undefined): boolean => id === undefined || id === percentEncode(version.id) || !ids.has(id);
    const at = places.get(print)?.find((each) => each > last && fits(here[each]?.mark?.id)) ?? -1;
    const own = here[at];
    if (own === undefined) newer.push(version);
    else {
      last = at;
      matched.push([version, own]);
      for (const gap of newer.splice(0)) gaps.push(gap);
    }
  }
  const used = new Set(matched.map(([, own]) => own));
  return { matched, newer, gaps, extra: here.filter((own) => !used.has(own)) };
}
