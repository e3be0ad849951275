/** A hook that loads a list page by page, on demand. */
import { useMemo, useState } from 'preact/hooks';
import { useLoad, type LoadedData } from '../ui/load.js';
import { runWithToast } from '../ui/toast.js';

/** The result of `usePages`. */
export interface Pages<Page> {
  /** The pages so far. A reload starts again with the first. */
  readonly load: LoadedData<readonly [Page, ...Page[]]>;
  /** Loads the next page. It is undefined after the last. */
  readonly more: (() => void) | undefined;
  readonly isBusy: boolean;
}

/**
 * Loads the first page of a list, and further ones on demand.
 * @param nextOf returns the `after` of the page that follows, or undefined if none does
 */
export function usePages<Page extends object>(
  fetchPage: (after: string | undefined, signal?: AbortSignal) => Promise<Page>,
  nextOf: (page: Page) => string | undefined,
  inputs: readonly unknown[],
): Pages<Page> {
  const { data: first, error, reload } = useLoad((signal) => fetchPage(undefined, signal), inputs);
  const [later, setLater] = useState<{ first?: Page | undefined; pages: readonly Page[] }>({ pages: [] });
  const [isBusy, setBusy] = useState(false);
  const pages = later.first === first ? later.pages : [];
  const next = first && nextOf(pages.at(-1) ?? first);
  const more = async () => {
    setBusy(true);
    await runWithToast(async () => setLater({ first, pages: [...pages, await fetchPage(next)] }));
    setBusy(false);
  };
  // An outdated list must not hide that its reload has failed.
  const data = useMemo(
    () => (first === undefined || error !== undefined ? undefined : ([first, ...pages] as const)),
    [first, later, error],
  );
  return { load: { data, error, reload }, more: next === undefined ? undefined : () => void more(), isBusy };
}
