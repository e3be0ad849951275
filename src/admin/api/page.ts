/** Lists that are sorted by name and sent in pages. */
import * as v from 'valibot';
import { about, text } from '../../base/data/schemas.js';

/** The most items in one page of a list. The path of a bucket, or a role with its lists, may take several KiB. */
const PAGE_ITEMS = 100;

export interface ListPage<T> {
  readonly items: readonly T[];
  readonly next: string | null;
}

/** The request field that chooses a page. */
export const pageFields = { after: about('The `next` of the previous page.', v.optional(text, '')) };

export function pageSchema<Item extends v.GenericSchema>(
  item: Item,
): v.GenericSchema<unknown, ListPage<v.InferOutput<Item>>> {
  return v.object({
    items: v.array(item),
    next: about('The value of `after` for the next page, or null.', v.nullable(text)),
  });
}

export const getName = ({ name }: { readonly name: string }): string => name;

/** Returns the page that follows the name `after`, with a report of each item. */
export function buildPage<T, Report>(
  all: readonly T[],
  keyOf: (item: T) => string,
  after: string,
  report: (item: T) => Report,
): ListPage<Report> {
  const rest = all.filter((item) => keyOf(item) > after).sort((a, b) => (keyOf(a) < keyOf(b) ? -1 : 1));
  const last = rest.length > PAGE_ITEMS ? rest[PAGE_ITEMS - 1] : undefined;
  return { items: rest.slice(0, PAGE_ITEMS).map(report), next: last === undefined ? null : keyOf(last) };
}
