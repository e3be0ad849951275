/**
 * Builds one page of a listing from the ranges of a bucket. Each key is asked of its owner once, so none appears twice
 * or is skipped.
 */
import type { KeySpan } from '../../base/data/bucket-layout.js';
import type * as api from '../../engine/namespace/api/object-store.js';
import { pastPrefix, toBytes } from '../../engine/objects/keys.js';
import { inBytes } from '../../engine/objects/listing.js';

/** Lists the keys of `span` up to the end of the range in which it begins, and returns that end. */
export type ListRange<Options, Page> = (
  options: Options,
  span: KeySpan,
) => Promise<{ readonly page: Page; readonly end: string }>;

interface Joined<Item> {
  readonly items: Item[];
  readonly prefixes: string[];
  /** The last item or common prefix, if more follow. */
  readonly last: { readonly key: string; readonly item?: Item } | undefined;
}

async function join<
  Options extends api.ObjectListOptions,
  Page extends { prefixes: readonly string[]; next: unknown },
  Item extends { key: string },
>(given: Options, list: ListRange<Options, Page>, itemsOf: (page: Page) => readonly Item[]): Promise<Joined<Item>> {
  const { prefix, after, limit } = inBytes(given);
  const items: Item[] = [];
  const prefixes: string[] = [];
  let last: Joined<Item>['last'];
  for (let start = after > prefix ? after : prefix, end = pastPrefix(prefix); start < end && limit > 0;) {
    const room = limit - items.length - prefixes.length;
    // A common prefix can span ranges, and is skipped in the later ones. A full page only asks whether anything
    // follows.
    const { page, end: reached } = await list(
      { ...given, after: last?.key ?? given.after, limit: Math.max(1, room) },
      { start, end },
    );
    const item = itemsOf(page).at(-1);
    const common = page.prefixes.at(-1);
    if (room === 0 && (item ?? common) !== undefined) return { items, prefixes, last };
    items.push(...itemsOf(page));
    prefixes.push(...page.prefixes);
    if (item !== undefined) last = { key: item.key, item };
    if (common !== undefined && toBytes(common) > toBytes(last?.key ?? '')) last = { key: common };
    if (page.next !== undefined) return { items, prefixes, last };
    start = reached;
  }
  return { items, prefixes, last: undefined };
}

/** Builds one page of a bucket's objects from the listings of its ranges. */
export async function joinObjects(
  options: api.ObjectListOptions,
  list: ListRange<api.ObjectListOptions, api.ObjectListing>,
): Promise<api.ObjectListing> {
  const { items, prefixes, last } = await join(options, list, (page) => page.objects);
  return { objects: items, prefixes, next: last?.key };
}

/** Works like `joinObjects`, for versions. */
export async function joinVersions<T extends api.ObjectListOptions>(
  options: T,
  list: ListRange<T, api.VersionListing>,
): Promise<api.VersionListing> {
  const { items, prefixes, last } = await join(options, list, (page) => page.versions);
  return { versions: items, prefixes, next: last && { key: last.key, version: last.item?.version } };
}

/** Works like `joinObjects`, for multipart uploads. */
export async function joinUploads<T extends api.ObjectListOptions>(
  options: T,
  list: ListRange<T, api.UploadListing>,
): Promise<api.UploadListing> {
  const { items, prefixes, last } = await join(options, list, (page) => page.uploads);
  return { uploads: items, prefixes, next: last && { key: last.key, id: last.item?.id } };
}
