/** Sends the content of files and objects in such a way that a browser runs none of it. */
import { percentEncode } from '../../base/values/percent-encoding.js';
import type { S3Response } from '../s3/api/exchange.js';
import { parseRange } from '../s3/operations/ranges.js';
import type { ServedFile } from './api/route.js';
import { INERT_HEADERS } from './responses.js';
import { ignoreInCleanup } from '../../base/expected-errors.js';

/**
 * The types that are shown in the browser, by extension. An image element runs no script of an SVG, and the sandbox
 * covers a tab.
 */
const INLINE_TYPES: ReadonlyMap<string, string> = new Map([
  ...['avif', 'bmp', 'gif', 'jpeg', 'png', 'webp'].map((name) => [name, `image/${name}`] as const),
  ...['flac', 'ogg', 'wav'].map((name) => [name, `audio/${name}`] as const),
  ...['mp4', 'webm'].map((name) => [name, `video/${name}`] as const),
  ['jpg', 'image/jpeg'],
  ['ico', 'image/x-icon'],
  ['svg', 'image/svg+xml'],
  ['mp3', 'audio/mpeg'],
  ['m4a', 'audio/mp4'],
  ['opus', 'audio/ogg'],
  ['m4v', 'video/mp4'],
  ['mov', 'video/quicktime'],
]);

/** The headers of an S3 response that are passed on. The uploader of an object chooses most others. */
const PASSED_ON = /^(x-amz-.*|etag|last-modified|accept-ranges|content-(length|range))$/i;

function contentHeaders(name: string, inline: boolean): Record<string, string> {
  const type = inline ? INLINE_TYPES.get(name.slice(name.lastIndexOf('.') + 1).toLowerCase()) : undefined;
  return {
    ...INERT_HEADERS,
    'content-type': type ?? 'application/octet-stream',
    'content-disposition': `${type === undefined ? 'attachment' : 'inline'}; filename*=UTF-8''${percentEncode(name)}`,
  };
}

/**
 * Returns the response that sends a file, or a range of it.
 * @param range the Range header
 * @throws S3Error InvalidRange
 */
export async function contentResponse(
  content: ServedFile,
  range: string | undefined,
  inline: boolean,
): Promise<S3Response> {
  const { name, size, isSequential = false } = content;
  try {
    const part = range === undefined || isSequential ? undefined : parseRange(range, size);
    const { start, end } = part ?? { start: 0, end: size };
    const headers = {
      ...contentHeaders(name, inline),
      'accept-ranges': isSequential ? 'none' : 'bytes',
      'content-range': part && `bytes ${start}-${end - 1}/${size}`,
      'content-length': end - start,
    };
    return {
      status: part === undefined ? 200 : 206,
      headers,
      content: content.read(start, end),
      close: () => content.close(),
    };
  } catch (error) {
    await content.close().catch(ignoreInCleanup);
    throw error;
  }
}

/**
 * Returns an S3 response with only the headers that are safe to pass on, and those that keep a browser from running its
 * content.
 */
export function harmlessS3Response(response: S3Response, key: string, inline: boolean): S3Response {
  const passed = Object.fromEntries(Object.entries(response.headers ?? {}).filter(([name]) => PASSED_ON.test(name)));
  const own =
    response.content === undefined ? INERT_HEADERS : contentHeaders(key.slice(key.lastIndexOf('/') + 1), inline);
  return { ...response, headers: { ...passed, ...own } };
}
