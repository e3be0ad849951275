/** Builds one page of a listing from keys in order. It skips the keys below a common prefix instead of reading them. */
import { ALL_KEYS, intersection, type KeySpan } from '../../base/data/bucket-layout.js';
import { KEY_BYTES_MAX } from '../../base/limits.js';
import type { InodeRow } from '../../metadata/index/schema/inode-row.js';
import type { Bucket, ObjectListing, ObjectListOptions } from '../namespace/api/object-store.js';
import type { KeyRange } from '../namespace/tree/mirror-directories.js';
import { summariseObject } from './key-lookup.js';
import type { KeyWalker } from './key-walker.js';
import { pastPrefix, toBytes, toText } from './keys.js';

/** An item of a page. A common prefix has no row. */
export interface ListedKey<Row> {
  readonly key: string;
  readonly row: Row | undefined;
}

/**
 * Converts the options to byte strings. Text beyond the longest key cannot change the result, and would not fit in an
 * index key.
 */
export function inBytes({ prefix, delimiter, after, limit }: ObjectListOptions): ObjectListOptions {
  const bounded = (text: string): string => toBytes(text).slice(0, KEY_BYTES_MAX + 1);
  return { prefix: bounded(prefix), delimiter: toBytes(delimiter), after: bounded(after), limit };
}

type Rows<Row> = (
  from: string,
  end: string,
) => AsyncGenerator<{ readonly key: string; readonly row: Row }, void, undefined>;

/** Leaves out the keys that are in none of the spans. */
export function keysInSpans<Row>(spans: readonly KeySpan[], keys: Rows<Row>): Rows<Row> {
  if (spans[0] === ALL_KEYS) return keys;
  return async function* (from, to) {
    for (const { start, end } of spans.map((span) => intersection(span, { start: from, end: to }))) {
      if (start < end) yield* keys(start, end);
    }
  };
}

/**
 * Returns up to `limit` + 1 items; the last one only shows that more follow.
 * @param keys yields the rows from a key (inclusive) to another (exclusive)
 * @param first the least key to list
 */
export async function collect<Row>(
  keys: Rows<Row>,
  { prefix, delimiter, after, limit }: ObjectListOptions,
  first = `${after}\0`,
): Promise<ListedKey<Row>[]> {
  const items: ListedKey<Row>[] = [];
  for (let from: string | undefined = after === '' || first < prefix ? prefix : first; from !== undefined;) {
    const rows = keys(from, pastPrefix(prefix));
    from = undefined;
    for await (const item of rows) {
      const at = delimiter === '' ? -1 : item.key.indexOf(delimiter, prefix.length);
      const common = at < 0 ? undefined : item.key.slice(0, at + delimiter.length);
      if (common === undefined) items.push(item);
      else if (common > after) items.push({ key: common, row: undefined });
      if (items.length > limit) return items;
      if (common === undefined) continue;
      from = pastPrefix(common);
      break;
    }
  }
  return items;
}

export async function listBucketKeys(
  walker: KeyWalker,
  given: ObjectListOptions,
  spans: readonly KeySpan[] = [ALL_KEYS],
): Promise<ObjectListing> {
  const options = inBytes(given);
  // A PUT can move a key from `.s3-keys` to its path. In this order, one of the two walks finds it.
  const escaped = await collect(keysInSpans(spans, walker.escaped), options);
  const items = merged(await collect(keysInSpans(spans, walker.paths), options), escaped);
  const page = items.slice(0, options.limit);
  const last = page.at(-1);
  return {
    objects: page.flatMap(({ key, row }) => (row === undefined ? [] : summariseObject(key, row))),
    prefixes: page.flatMap(({ key, row }) => (row === undefined ? toText(key) : [])),
    next: last !== undefined && items.length > page.length ? toText(last.key) : undefined,
  };
}

/** If a key is in both lists, the first counts. */
function merged(paths: ListedKey<InodeRow>[], escaped: ListedKey<InodeRow>[]): ListedKey<InodeRow>[] {
  if (escaped.length === 0) return paths;
  return [...new Map([...escaped, ...paths].map((item) => [item.key, item])).values()].sort((a, b) =>
    a.key < b.key ? -1 : 1,
  );
}

export const keyRange = ({ directory }: Bucket, key: string): KeyRange => ({ bucket: directory, key: toBytes(key) });

/** Returns the range of keys that a listing reads. */
export function listedRange(bucket: Bucket, { prefix, delimiter }: ObjectListOptions): KeyRange {
  return { ...keyRange(bucket, prefix), isTree: delimiter !== '/' };
}
