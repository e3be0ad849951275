/** Decodes the target of a request, which is its bucket, key and query, and encodes text as signatures need it. */
import { Buffer, isUtf8 } from 'node:buffer';
import { S3Error } from './errors.js';
import { isReadBeforeRouting, isSubResource } from './parameters.js';

/** The decoded target of a request: its path, bucket, key and query. */
export interface RequestUri {
  /** The path as it was sent, with one character for each byte. */
  readonly rawPath: string;
  /** The decoded path. */
  readonly path: string;
  readonly bucket: string;
  /** True if the bucket is named by the host. */
  readonly virtualHost: boolean;
  readonly key: string;
  readonly query: ReadonlyMap<string, string>;
  /** The further values of repeated parameters. The router refuses them unless it ignores the parameter. */
  readonly repeats?: readonly QueryParameter[];
  /** Only a request to a website has this. It is the query with its "?", or empty. */
  readonly search?: string;
}

export type QueryParameter = readonly [name: string, value: string];

/**
 * Decodes percent-encoded UTF-8, and throws InvalidURI if it is malformed.
 * @param raw has one character for each byte
 */
export function percentDecode(raw: string): string {
  if (!/[%\x80-\xff]/.test(raw)) return raw;
  if (/%(?![\da-f]{2})/i.test(raw)) {
    throw new S3Error('InvalidURI', 'The URI contains a "%" that two hexadecimal digits do not follow.');
  }
  const bytes = Buffer.from(
    raw.replace(/%(..)/g, (_, hex: string) => String.fromCharCode(parseInt(hex, 16))),
    'latin1',
  );
  if (!isUtf8(bytes)) throw new S3Error('InvalidURI', 'The URI does not encode valid UTF-8.');
  return bytes.toString();
}

/** Returns the UTF-8 of a text with one character for each byte, which is the form of a header's value. */
export function asBytes(text: string): string {
  return Buffer.from(text).toString('latin1');
}

/**
 * Returns the error for a query parameter that occurs twice. A signature does not cover the order of parameters, so
 * neither of two values could be trusted.
 */
export function repeatedParameter(name: string): S3Error {
  return new S3Error('InvalidArgument', 'A query parameter is repeated.', { fields: { ArgumentName: name } });
}

/**
 * Decodes the query of a URL, or a form in the same encoding.
 * @param repeats receives the further values of a parameter that may be ignored
 * @throws S3Error
 */
export function parseQuery(raw: string, repeats?: QueryParameter[]): Map<string, string> {
  const query = new Map<string, string>();
  if (raw === '') return query;
  for (const pair of raw.replaceAll('+', ' ').split('&')) {
    if (pair === '') continue;
    const equals = pair.indexOf('=');
    const name = percentDecode(equals < 0 ? pair : pair.slice(0, equals));
    const value = equals < 0 ? '' : percentDecode(pair.slice(equals + 1));
    if (!query.has(name)) query.set(name, value);
    else if (repeats === undefined || isReadBeforeRouting(name)) throw repeatedParameter(name);
    else repeats.push([name, value]);
  }
  return query;
}

function bucketOfHost(host: string, domain: string | undefined): string {
  const name = host.toLowerCase().replace(/\.?(:\d*)?$/, '');
  if (name === domain) return '';
  if (domain !== undefined && name.endsWith(`.${domain}`)) return name.slice(0, -domain.length - 1);
  return name.endsWith('.localhost') ? name.slice(0, -'.localhost'.length) : '';
}

/**
 * Finds the bucket, the key and the query in a request's URL and host name.
 * @param url the target of the request line
 * @param domain in lower case
 * @throws S3Error
 */
export function parseRequestUri(url: string, host: string, domain: string | undefined): RequestUri {
  // A client that takes the server for a proxy sends an absolute URL.
  const relative = url.startsWith('/') ? url : url.replace(/^https?:\/\/[^/?]*\/?/i, '/');
  if (!relative.startsWith('/')) throw new S3Error('InvalidURI');
  const mark = relative.indexOf('?');
  const rawPath = mark < 0 ? relative : relative.slice(0, mark);
  const repeats: QueryParameter[] = [];
  const query = parseQuery(mark < 0 ? '' : relative.slice(mark + 1), repeats);
  const path = percentDecode(rawPath);
  const named = bucketOfHost(host, domain);
  if (named !== '') return { rawPath, path, bucket: named, virtualHost: true, key: path.slice(1), query, repeats };
  const slash = path.indexOf('/', 1);
  const [bucket, key] = slash < 0 ? [path.slice(1), ''] : [path.slice(1, slash), path.slice(slash + 1)];
  if (bucket === '' && key !== '') throw new S3Error('InvalidURI', 'The path has a key but no bucket.');
  return { rawPath, path, bucket, virtualHost: false, key, query, repeats };
}

/** Returns true for a CreateBucket. */
export function createsBucket(method: string, { bucket, key, query }: RequestUri): boolean {
  return method === 'PUT' && bucket !== '' && key === '' && ![...query.keys()].some((name) => isSubResource(name));
}

/** Decodes an `x-amz-copy-source` header. The key is never normalised, so it cannot name another bucket. */
export function decodeCopySource(
  header: string,
): { bucket: string; key: string; versionId: string | undefined } | undefined {
  const [, path = '', versionId] = /^(.*?)(?:\?versionId=(.*))?$/s.exec(header) ?? [];
  // AWS takes a plus sign for a space here, and s5cmd relies on that.
  const bytes = Buffer.from(
    path.replaceAll('+', ' ').replace(/%([\da-f]{2})/gi, (_, hex: string) => String.fromCharCode(parseInt(hex, 16))),
    'latin1',
  );
  const [, bucket, key] = /^\/?([^/]+)\/(.+)$/s.exec(bytes.toString()) ?? [];
  return bucket === undefined || key === undefined || !isUtf8(bytes) ? undefined : { bucket, key, versionId };
}
