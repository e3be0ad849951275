/** Routing by the URL's fragment, as in `#/files/photos/2031?snapshot=daily`. */
import { ObservableValue, useStore } from './load.js';

export interface BrowserRoute {
  /** The first segment: "files" in the example. */
  readonly page: string;
  /** The decoded segments after it. Empty ones are kept, because an S3 key may have them. */
  readonly segments: readonly string[];
  readonly query: URLSearchParams;
}

type Query = Readonly<Record<string, string | undefined>>;

function decode(segment: string): string {
  try {
    return decodeURIComponent(segment);
  } catch (error) {
    if (error instanceof URIError) return segment;
    throw error;
  }
}

function currentRoute(): BrowserRoute {
  const [path = '', ...query] = location.hash.replace(/^#\/?/, '').split('?');
  const [page = '', ...segments] = path.split('/').map(decode);
  return {
    page,
    segments: segments.length === 1 && segments[0] === '' ? [] : segments,
    query: new URLSearchParams(query.join('?')),
  };
}

const route = new ObservableValue(currentRoute());
window.addEventListener('hashchange', () => {
  route.set(currentRoute());
});

export function useRoute(): BrowserRoute {
  return useStore(route);
}

/** Returns the link to a route, as in `href(['files', 'photos'], { snapshot })`. It leaves out undefined parameters. */
export function href(segments: readonly string[], query: Query = {}): string {
  const parameters = new URLSearchParams();
  for (const [name, value] of Object.entries(query)) {
    if (value !== undefined) parameters.set(name, value);
  }
  return `#/${segments.map(encodeURIComponent).join('/')}${parameters.size === 0 ? '' : `?${parameters.toString()}`}`;
}

/**
 * Returns whether the route has a parameter, as in `#/backups?add`, and a function that removes it. A link can so open
 * a dialog.
 */
export function useRouteFlag(name: string): readonly [isSet: boolean, clear: () => void] {
  const { page, query } = useRoute();
  return [query.has(name), () => navigate(href([page]), { replace: true })];
}

/** Goes to a link from `href`. With `replace`, the Back button skips the present route. */
export function navigate(link: string, { replace = false } = {}): void {
  if (replace) location.replace(link);
  else location.hash = link;
}
