/** A hook that loads a list page by page, on demand. */
import { useRef, useState } from 'preact/hooks';
import { useLoad, type LoadedData } from '../ui/load.js';

/** The result of `usePages`. */
export interface Pages<Page> {
  /** The pages so far. A reload fetches all of them again, so the user's place in the list stays. */
  readonly load: LoadedData<readonly [Page, ...Page[]]>;
  /** Loads the next pages. It is undefined after the last. */
  readonly more: (() => void) | undefined;
  readonly isBusy: boolean;
}

interface PagesOptions {
  /** The pages that are loaded at first, and with each call of `more`. */
  readonly step?: number;
  /** As for `useLoad`. */
  readonly everyMs?: number | undefined;
}

/**
 * Loads the first pages of a list, and further ones on demand.
 * @param nextOf returns the `after` of the page that follows, or undefined if none does
 */
export function usePages<Page extends object>(
  fetchPage: (after: string | undefined, signal?: AbortSignal) => Promise<Page>,
  nextOf: (page: Page) => string | undefined,
  inputs: readonly unknown[],
  { step = 1, everyMs }: PagesOptions = {},
): Pages<Page> {
  const wanted = useRef(step);
  const [, setWanted] = useState(step);
  const fetchAll = async (signal: AbortSignal) => {
    const first = await fetchPage(undefined, signal);
    const pages: [Page, ...Page[]] = [first];
    for (let after = nextOf(first); after !== undefined && pages.length < wanted.current;) {
      const page = await fetchPage(after, signal);
      pages.push(page);
      after = nextOf(page);
    }
    return pages;
  };
  const { data, error, reload } = useLoad(fetchAll, inputs, everyMs);
  const last = data?.at(-1);
  const more = () => {
    wanted.current += step;
    setWanted(wanted.current);
    reload();
  };
  const hasMore = last !== undefined && nextOf(last) !== undefined;
  return {
    // An outdated list must not hide that its reload has failed.
    load: { data: error === undefined ? data : undefined, error, reload },
    more: hasMore ? more : undefined,
    isBusy: hasMore && (data?.length ?? 0) < wanted.current,
  };
}
