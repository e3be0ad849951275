/**
 * Lists the keys of a bucket with their histories, at the source and in this pool, and pairs the two. A history begins
 * with its oldest entry, and has at most the newest KEY_VERSIONS_MAX.
 */
import { Buffer } from 'node:buffer';
import { inParallel } from '../../base/async/in-parallel.js';
import { asOperatingError, refuse } from '../../base/errors.js';
import { parseQuery } from '../../frontend/s3/protocol/request-uri.js';
import { parseTimestamp } from '../../frontend/s3/protocol/timestamp.js';
import type { XmlElement } from '../../frontend/s3/protocol/xml.js';
import type { Bucket, ListedVersion, ObjectStore, VersionListing } from '../../engine/namespace/api/object-store.js';
import { parseVersionId } from '../../engine/namespace/api/version-ids.js';
import { KEY_VERSIONS_MAX, PAGE_ENTRIES, RUNS_MAX } from './limits.js';
import { responseEtag, responseHeader, ifAbsent, Refusal, type SourceRequest, type MigrationSource } from './source.js';
import { ignoreReportedElsewhere } from '../../base/expected-errors.js';

/** A page of this length fits the limits of the XML parser, even with the longest keys. */
const SHORT_PAGE_ENTRIES = 200;
/** The id that S3 gives a version that was written without versioning. */
export const NULL_ID = 'null';
const PROBES_AT_ONCE = 8;

/** A version or a delete marker at the source. */
export interface SourceVersion {
  readonly key: string;
  readonly id: string;
  readonly isMarker: boolean;
  readonly isLatest: boolean;
  readonly modifiedMs: number;
  /** Without quotes. */
  readonly etag: string;
  readonly size: number;
  readonly storageClass: string;
  /**
   * MinIO can list the tags and the lock too, which saves requests for each version. The headers have names in lower
   * case.
   */
  readonly listed: { readonly tags: string; readonly headers: ReadonlyMap<string, string> } | undefined;
}

export interface SourceBucket {
  readonly source: MigrationSource;
  readonly name: string;
  /** Some servers cannot list versions, so only a bucket with versioning is asked for them. */
  readonly isVersioned: boolean;
}

/** A key with its history at the source (`there`) and in this pool (`here`). */
export interface KeyOnBothSides {
  readonly key: string;
  readonly there: readonly SourceVersion[];
  readonly here: readonly ListedVersion[];
}

const compare = (a: string, b: string): number => (a === b ? 0 : Buffer.compare(Buffer.from(a), Buffer.from(b)));
/** Returns the text of the first child element with this name. */
export const childText = (parent: XmlElement | undefined, name: string): string | undefined =>
  parent?.all(name)[0]?.text;
const invalid = (what: string): never => refuse('EBADMSG', `the listing of the source ${what}`);

function flagOf(parent: XmlElement, name: string): boolean | undefined {
  const text = childText(parent, name)?.trim().toLowerCase();
  if (!text) return undefined;
  return /^(?:true|false|0|1)$/.test(text)
    ? text === 'true' || text === '1'
    : invalid(`has an ${name} that is neither true nor false`);
}

export async function bucketNames(source: MigrationSource): Promise<string[]> {
  const names: string[] = [];
  for (let token: string | undefined; ;) {
    const page = await source.xml({ path: '/', query: { 'continuation-token': token } }, 'ListAllMyBucketsResult');
    const found = (page.all('Buckets')[0]?.children ?? []).map((bucket) => childText(bucket, 'Name') ?? '');
    names.push(...found);
    if (names.length > RUNS_MAX) {
      refuse('E2BIG', `the source has more than ${RUNS_MAX} buckets`, 'Choose some with --bucket.');
    }
    token = childText(page, 'ContinuationToken');
    if (!token || found.length === 0) return names;
  }
}

function entryOf(entry: XmlElement, decode: (text: string) => string): SourceVersion {
  const isMarker = entry.name === 'DeleteMarker';
  const size = Number(childText(entry, 'Size') ?? (isMarker ? 0 : NaN));
  const modifiedMs = parseTimestamp(childText(entry, 'LastModified') ?? '');
  const key = decode(childText(entry, 'Key') ?? '');
  if (key === '' || modifiedMs === undefined || !Number.isSafeInteger(size) || size < 0) {
    return invalid('has an entry without a key, a time or a size');
  }
  const headers = entry.all('UserMetadata')[0]?.children.map(({ name, text }) => [name.toLowerCase(), text] as const);
  // Releases of MinIO without this element do not list the tags.
  const isComplete = entry.all('Internal').length > 0;
  return {
    key,
    size,
    modifiedMs: Math.max(0, modifiedMs),
    id: childText(entry, 'VersionId') || NULL_ID,
    isMarker,
    isLatest: flagOf(entry, 'IsLatest') !== false,
    etag: (childText(entry, 'ETag') ?? '').replaceAll('"', ''),
    storageClass: childText(entry, 'StorageClass') || 'STANDARD',
    listed: isComplete ? { tags: childText(entry, 'UserTags') ?? '', headers: new Map(headers) } : undefined,
  };
}

/**
 * Some servers list all delete markers before or after all versions. Their times then give the order, and the document
 * breaks ties.
 */
function interleaved(entries: SourceVersion[]): SourceVersion[] {
  const split = entries.findIndex(({ isMarker }) => isMarker !== entries[0]?.isMarker);
  const first = entries.slice(0, split);
  const second = entries.slice(split);
  if (split < 0 || second.some(({ isMarker }) => isMarker === entries[0]?.isMarker)) return entries;
  const precedes = (a: SourceVersion, b: SourceVersion): boolean =>
    (compare(a.key, b.key) || Number(b.isLatest) - Number(a.isLatest) || b.modifiedMs - a.modifiedMs) < 0;
  const merged: SourceVersion[] = [];
  for (const entry of first) {
    while (second[0] !== undefined && precedes(second[0], entry)) {
      merged.push(second[0]);
      second.shift();
    }
    merged.push(entry);
  }
  return [...merged, ...second];
}

interface Page {
  readonly entries: readonly SourceVersion[];
  readonly prefixes: readonly string[];
  readonly next: SourceRequest['query'];
}

async function readPage({ source, name, isVersioned }: SourceBucket, query: SourceRequest['query']): Promise<Page> {
  const read = (more: SourceRequest['query']): Promise<XmlElement> =>
    source.xml(
      {
        path: `/${name}`,
        query: {
          ...(isVersioned ? { versions: '' } : { 'list-type': '2' }),
          'encoding-type': 'url',
          ...query,
          ...more,
        },
      },
      isVersioned ? 'ListVersionsResult' : 'ListBucketResult',
    );
  const page = await read({}).catch((thrown: unknown) => {
    // Metadata can make a page too large, or give it names that XML does not allow.
    if (!['E2BIG', 'EBADMSG'].includes(asOperatingError(thrown).code)) throw thrown;
    return read({ 'max-keys': String(SHORT_PAGE_ENTRIES), metadata: undefined });
  });
  const decode = (text: string): string =>
    childText(page, 'EncodingType') === 'url' ? (parseQuery(`k=${text.replaceAll('&', '%26')}`).get('k') ?? '') : text;
  const listed = page.children.filter((child) => ['Contents', 'Version', 'DeleteMarker'].includes(child.name));
  const entries = interleaved(listed.map((entry) => entryOf(entry, decode)));
  const hasMore =
    flagOf(page, 'IsTruncated') ?? Boolean(childText(page, isVersioned ? 'NextKeyMarker' : 'NextContinuationToken'));
  const prefixes = page.all('CommonPrefixes').map((each) => decode(childText(each, 'Prefix') ?? ''));
  if (!hasMore) return { entries, prefixes, next: undefined };
  // Ceph encodes the keys but not the marker, which then reads exactly like the last key.
  const marker = childText(page, 'NextKeyMarker') ?? '';
  const next = isVersioned
    ? {
        'key-marker': marker === entries.at(-1)?.key ? marker : decode(marker),
        'version-id-marker': childText(page, 'NextVersionIdMarker') || undefined,
      }
    : { 'continuation-token': childText(page, 'NextContinuationToken') ?? '' };
  if (Object.entries(next).every(([field, value]) => (value ?? '') === (query?.[field] ?? ''))) {
    invalid('does not advance');
  }
  return { entries, prefixes, next };
}

/** Whether the source can list a bucket's versions. Some servers have versioning, but cannot list as S3 does. */
export async function listsVersions({ source, name }: Omit<SourceBucket, 'isVersioned'>): Promise<boolean> {
  return (await source.setting({ path: `/${name}`, query: { versions: '', 'max-keys': '1' } })) !== undefined;
}

/**
 * Orders a key's entries, given from the oldest as listed. The one that the source calls the latest is last, and times
 * order the others. Another pool lists them exactly, while its files can have any time.
 */
function ordered({ isSeaweedfs }: MigrationSource, entries: SourceVersion[]): SourceVersion[] {
  const isPool = entries.every(({ id }) => parseVersionId(id) !== undefined);
  // SeaweedFS lists whole seconds, and the null version anywhere among its equals. It is usually from before the
  // versioning.
  const timeOf = ({ id, modifiedMs }: SourceVersion): number => modifiedMs - Number(isSeaweedfs && id === NULL_ID);
  return entries.sort((a, b) => Number(a.isLatest) - Number(b.isLatest) || (isPool ? 0 : timeOf(a) - timeOf(b)));
}

/**
 * Asks the source which version it serves, if its listing leaves a doubt, and puts that one last.
 * @throws OperatingError ESTALE if the history lacks it
 */
export async function withCurrentLast(
  { source, name }: SourceBucket,
  there: readonly SourceVersion[],
): Promise<readonly SourceVersion[]> {
  const last = there.at(-1);
  if (
    last === undefined ||
    there.every((each) => each.isLatest === (each === last) && each.modifiedMs <= last.modifiedMs)
  ) {
    return there;
  }
  const response = await source.head({ path: `/${name}/${last.key}` }).catch((thrown: unknown) => {
    if (!(thrown instanceof Refusal)) throw thrown;
    return thrown;
  });
  if (response instanceof Refusal && response.status !== 404 && last.isLatest) return there;
  if (response instanceof Refusal && response.status !== 404) throw response;
  const current =
    response instanceof Refusal
      ? there.findLast(({ isMarker }) => isMarker)
      : (there.find(({ id }) => id === responseHeader(response, 'x-amz-version-id')) ??
        there.findLast(({ etag }) => etag === responseEtag(response)));
  if (current === undefined) return refuse('ESTALE', 'the source has not listed its current version');
  return [
    ...ordered(
      source,
      there.filter((each) => each !== current).map((each) => ({ ...each, isLatest: false })),
    ),
    current,
  ];
}

/** Lists one key alone. A history that is longer than a page is cut. */
export async function historyAtSource(bucket: SourceBucket, key: string): Promise<SourceVersion[]> {
  const { entries } = await readPage(bucket, { prefix: key, delimiter: '/', 'max-keys': String(PAGE_ENTRIES) });
  return ordered(bucket.source, entries.filter((entry) => entry.key === key).reverse());
}

const BEFORE_SLASH = Array.from({ length: '/'.charCodeAt(0) - 1 }, (_, at) => String.fromCharCode(at + 1));

/**
 * SeaweedFS fills a page of versions in the order of its directories, where `a/1` precedes `a-1`, and that precedes
 * `a`. It then sorts the page and continues after the last key. This lists the keys that a page from `start` to `end`
 * can have skipped.
 */
async function* skippedKeys(
  bucket: SourceBucket,
  prefix: string,
  start: string,
  end: string,
): AsyncGenerator<KeyOnBothSides[], void, undefined> {
  for (let at = Math.max(1, prefix.length); at < end.length; at++) {
    const key = end.slice(0, at);
    if (end.charAt(at) > '/' || start.startsWith(`${key}/`)) continue;
    const there = compare(key, start) >= 0 ? await historyAtSource(bucket, key) : [];
    if (there.length > 0 && there.length < PAGE_ENTRIES) yield [{ key, there, here: [] }];
    if (end[at] !== '/') continue;
    const { entries, prefixes, next } = await readPage(bucket, {
      prefix: key,
      delimiter: '/',
      'max-keys': String(PAGE_ENTRIES),
    });
    const seen = new Set([...entries.map((entry) => entry.key), ...prefixes].map((name) => name[at]));
    for (const character of BEFORE_SLASH.filter((each) => next !== undefined || seen.has(each))) {
      for await (const batch of sourceKeys(bucket, { prefix: key + character })) {
        yield batch.filter((pair) => pair.key.startsWith(key + character) && compare(pair.key, start) >= 0);
      }
    }
  }
}

function directoriesOf(key: string): string[] {
  const slashes = [...key.matchAll(/(?<=[^/])\//g)];
  return slashes.map(({ index }) => key.slice(0, index));
}

/** Returns the null version of a key, if that is its current one and has content. */
async function unlistedObject({ source, name }: SourceBucket, key: string): Promise<SourceVersion | undefined> {
  const response = await source.head({ path: `/${name}/${key}` }).catch((thrown: unknown) => {
    // The keys may be allowed to read only what lies below it.
    if (!(thrown instanceof Refusal) || ![403, 404, 405].includes(thrown.status)) throw thrown;
  });
  if (response === undefined) return undefined;
  const size = Number(responseHeader(response, 'content-length') ?? 0);
  const id = responseHeader(response, 'x-amz-version-id') || NULL_ID;
  if (size === 0 || id !== NULL_ID) return undefined;
  const modifiedMs = Date.parse(responseHeader(response, 'last-modified') ?? '') || 0;
  const etag = responseEtag(response) ?? '';
  return {
    key,
    id,
    size,
    modifiedMs,
    etag,
    isMarker: false,
    isLatest: true,
    storageClass: 'STANDARD',
    listed: undefined,
  };
}

/**
 * Once SeaweedFS has `a/b`, it lists the object `a` as `a/` or not at all, but still serves it. This asks for each
 * directory of a page by its name.
 * @param previous the last key of the page before
 */
async function withHiddenObjects(
  bucket: SourceBucket,
  entries: readonly SourceVersion[],
  previous: string,
): Promise<SourceVersion[]> {
  const directories = new Set(entries.flatMap(({ key }) => directoriesOf(key)));
  for (const key of directoriesOf(previous)) directories.delete(key);
  const hidden: SourceVersion[] = [];
  await inParallel([...directories], PROBES_AT_ONCE, async (key) => {
    const found = await unlistedObject(bucket, key);
    if (found !== undefined) hidden.push(found);
  });
  const misnamed = new Set(hidden.map(({ key }) => `${key}/`));
  return [...hidden, ...entries.filter(({ key, size }) => size === 0 || !misnamed.has(key))];
}

/** Yields the histories of the source's keys, in sorted batches. It reads one page ahead. */
export async function* sourceKeys(
  bucket: SourceBucket,
  options: SourceRequest['query'] = {},
): AsyncGenerator<KeyOnBothSides[], void, undefined> {
  const fixed = { 'max-keys': String(PAGE_ENTRIES), ...options };
  const histories = new Map<string, Map<string, SourceVersion>>();
  const take = (isWanted: (key: string) => boolean): KeyOnBothSides[] =>
    [...histories].flatMap(([key, history]) => {
      if (!isWanted(key)) return [];
      histories.delete(key);
      return { key, there: ordered(bucket.source, [...history.values()].reverse()), here: [] };
    });
  const sorted = (batch: KeyOnBothSides[]): KeyOnBothSides[] => batch.sort((a, b) => compare(a.key, b.key));
  let start = '';
  let previous = options.prefix ?? '';
  for (let reading: Promise<Page> | undefined = readPage(bucket, fixed); reading !== undefined;) {
    const { entries, next }: Page = await reading;
    reading = next && readPage(bucket, { ...fixed, ...next });
    reading?.catch(ignoreReportedElsewhere);
    const all = bucket.source.isSeaweedfs ? await withHiddenObjects(bucket, entries, previous) : entries;
    previous = entries.at(-1)?.key ?? previous;
    for (const entry of all) {
      // A server may repeat versions at the start of a page.
      const history = histories.get(entry.key) ?? new Map<string, SourceVersion>();
      if (history.size < KEY_VERSIONS_MAX) history.set(entry.id, entry);
      histories.set(entry.key, history);
    }
    if (next !== undefined && entries.length === 0) continue;
    const unfinished = next && entries.at(-1)?.key;
    if (unfinished !== undefined && bucket.isVersioned && bucket.source.isSeaweedfs) {
      for await (const skipped of skippedKeys(bucket, options.prefix ?? '', start, unfinished)) {
        for (const { key } of skipped) histories.delete(key);
        yield sorted([...take((key) => compare(key, skipped[0]?.key ?? '') < 0), ...skipped]);
      }
      start = unfinished;
    }
    yield sorted(take((key) => key !== unfinished));
  }
}

/**
 * Asks the source for an object by its name, because MinIO does not list `a/b` while it has `a`.
 * @param id the default is the current version
 */
export async function etagAtSource(
  { source, name, isVersioned }: SourceBucket,
  key: string,
  id?: string,
): Promise<string | undefined> {
  const response = await source
    .head({ path: `/${name}/${key}`, query: { versionId: isVersioned ? id : undefined } })
    .catch(ifAbsent);
  return response && responseEtag(response);
}

async function* ownKeys(
  store: ObjectStore,
  bucket: Bucket | undefined,
  after: string,
): AsyncGenerator<KeyOnBothSides, void, undefined> {
  let history: ListedVersion[] = [];
  const finished = (): KeyOnBothSides[] =>
    history[0] === undefined ? [] : [{ key: history[0].key, there: [], here: history.reverse() }];
  for (
    let next: VersionListing['next'] = { key: after, version: undefined };
    bucket !== undefined && next !== undefined;
  ) {
    const options = {
      prefix: '',
      delimiter: '',
      after: next.key,
      afterVersion: next.version,
      limit: SHORT_PAGE_ENTRIES,
    };
    const page: VersionListing = await store.versions.list(bucket, options);
    for (const version of page.versions) {
      if (history[0]?.key !== version.key) {
        yield* finished();
        history = [];
      }
      if (history.length < KEY_VERSIONS_MAX) history.push(version);
    }
    ({ next } = page);
  }
  yield* finished();
}

/**
 * Yields each key of either side. If the source lists a key too late, that key is first yielded as if the source lacked
 * it.
 * @param bucket is undefined in a dry run for a bucket that does not exist
 */
export async function* pairedKeys(
  batches: AsyncIterable<readonly KeyOnBothSides[]>,
  store: ObjectStore,
  bucket: Bucket | undefined,
): AsyncGenerator<KeyOnBothSides, void, undefined> {
  let after = '';
  for await (const batch of batches) {
    const late = batch.filter(({ key }) => compare(key, after) <= 0);
    for (const pair of late) {
      yield { ...pair, here: bucket ? (await store.versions.of(bucket, pair.key, KEY_VERSIONS_MAX)).reverse() : [] };
    }
    const rest = batch.slice(late.length).reverse();
    const last = rest[0]?.key;
    if (last === undefined) continue;
    for await (const own of ownKeys(store, bucket, after)) {
      if (compare(own.key, last) > 0) break;
      while (compare(rest.at(-1)?.key ?? own.key, own.key) < 0) yield* rest.splice(-1);
      yield { ...own, there: rest.at(-1)?.key === own.key ? (rest.pop()?.there ?? []) : [] };
    }
    yield* rest.reverse();
    after = last;
    await store.settled();
  }
  yield* ownKeys(store, bucket, after);
}
