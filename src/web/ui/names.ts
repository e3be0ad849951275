/**
 * Writes file names for URLs and for people. A name may hold bytes that are not UTF-8;
 * `frontend/console/files/messages.ts` says how.
 */

/** A path in the Files page, as a list of names. */
export type BrowserPath = readonly string[];

const RAW_BYTE_BASE = 0xdc00;
/** Stands for the empty name that an S3 key can have between two slashes. */
const EMPTY = '%';

function escapeCharacter(character: string): string {
  const byte = character.charCodeAt(0) - RAW_BYTE_BASE;
  if (byte >= 0x80 && byte <= 0xff) return `%${byte.toString(16).toUpperCase()}`;
  return encodeURIComponent(character.replace(/\p{Cs}/u, '\ufffd'));
}

export function escapeName(name: string): string {
  return name.replace(/[^\w.-]/gu, escapeCharacter);
}

export const escapePath = (path: BrowserPath): string => path.map(escapeName).join('/');

/** Returns the fields of a request for a path from a listing, which must get no other spelling. */
export function exactPath(path: BrowserPath): { readonly path: string[]; readonly escaped: true } {
  return { path: path.map(escapeName), escaped: true };
}

/** Matches one escaped character of UTF-8, or else one escaped byte. */
const ESCAPED = /%[cd][\da-f]%[89ab][\da-f]|%e[\da-f](?:%[89ab][\da-f]){2}|%f[0-4](?:%[89ab][\da-f]){3}|%[\da-f]{2}/gi;

function unescapeCharacter(escaped: string): string {
  try {
    return decodeURIComponent(escaped);
  } catch (error) {
    if (!(error instanceof URIError)) throw error;
    return escaped.replace(/%(..)/g, (_, digits: string) => String.fromCharCode(RAW_BYTE_BASE + parseInt(digits, 16)));
  }
}

/** Converts a name that has one character for each byte. */
export function nameOfBytes(bytes: string): string {
  return bytes
    .replace(/[%\x80-\xff]/g, (byte) => `%${byte.charCodeAt(0).toString(16)}`)
    .replace(ESCAPED, unescapeCharacter);
}

/** Returns the link to a folder. The router's own functions cannot carry a name that is not UTF-8. */
export function folderLink(path: BrowserPath, query: Readonly<Record<string, string | undefined>> = {}): string {
  const given = Object.entries(query).flatMap(([name, value]) =>
    value === undefined ? [] : `${name}=${escapeName(value)}`,
  );
  return (
    ['#/files', ...path.map((name) => escapeName(name) || EMPTY)].join('/') +
    (given.length === 0 ? '' : `?${given.join('&')}`)
  );
}

/** Returns the path that a link from `folderLink` leads to. */
export function pathOfLink(link: string): BrowserPath {
  const segments = link.replace(/^#\/?|\?.*/g, '').split('/');
  return segments.slice(1).flatMap((name) => {
    if (name === '') return [];
    return name === EMPTY ? '' : name.replace(ESCAPED, unescapeCharacter);
  });
}

/**
 * Shows invalid bytes, control characters and the marks that reorder text by their values, as the command line does.
 */
export function shownName(name: string): string {
  const hex = (character: string) => escapeCharacter(character).toLowerCase().replaceAll('%', '\\x');
  return name === '' ? '(no name)' : name.replace(/[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}\p{Cs}]/gu, hex);
}

export type FileKind = 'image' | 'audio' | 'video' | 'text' | 'file';

/** The server shows only these types in the browser. */
const KINDS: readonly (readonly [FileKind, RegExp])[] = [
  ['image', /\.(avif|bmp|gif|ico|jpe?g|png|svg|webp)$/i],
  ['audio', /\.(flac|m4a|mp3|ogg|opus|wav)$/i],
  ['video', /\.(m4v|mov|mp4|webm)$/i],
  ['text', /\.(csv|html?|json|log|md|txt|xml|ya?ml)$/i],
];

export function guessFileKind(name: string): FileKind {
  return KINDS.find(([, pattern]) => pattern.test(name))?.[0] ?? 'file';
}

/** Returns the paths of a restore. They are escaped only if that is needed, to keep the audit log readable. */
export function requestPaths(path: BrowserPath, to: BrowserPath) {
  const isText = !/\p{Cs}/u.test([...path, ...to].join('/'));
  return isText ? { path, to } : { path: path.map(escapeName), to: to.map(escapeName), escaped: true };
}
