/** Computes Signature Version 4, and signs the headers of outgoing requests with it. */
import { Buffer } from 'node:buffer';
import { createHmac, hash } from 'node:crypto';
import { isoTime } from '../values/moment.js';
import { percentEncode, percentEncodePath } from '../values/percent-encoding.js';

export const V4_ALGORITHM = 'AWS4-HMAC-SHA256';
const SIGNED_NAME = /^(?:host$|content-type$|content-md5$|x-amz-)/;

/** Returns the SHA-256 hash in hexadecimal. A string must have one character for each byte. */
export const sha256 = (bytes: string | Uint8Array): string =>
  hash('sha256', typeof bytes === 'string' ? Buffer.from(bytes, 'latin1') : bytes);
export const sign = (key: Buffer, text: string): string => createHmac('sha256', key).update(text).digest('hex');

/**
 * Derives the key that signs requests from a secret access key.
 * @param scope DATE/REGION/SERVICE/aws4_request
 */
export function signingKey(secret: string, scope: string): Buffer {
  return scope
    .split('/')
    .reduce((key, part) => createHmac('sha256', key).update(part).digest(), Buffer.from(`AWS4${secret}`));
}

export function stringToSign(timeAndScope: string, canonicalRequest: string): string {
  return `${V4_ALGORITHM}\n${timeAndScope}\n${sha256(canonicalRequest)}`;
}

const canonicalValue = (value = ''): string => value.replace(/[ \t]+/g, ' ').replace(/^ | $/g, '');

/** The credentials, the region and the time with which a request is signed. */
export interface Signing {
  /** A temporary key has a session token. */
  readonly key: { readonly id: string; readonly secret: string; readonly sessionToken?: string | undefined };
  readonly region: string;
  readonly startSeconds: number;
  /** Replaces `signingKey`, for a caller that keeps the result. */
  readonly deriveKey?: typeof signingKey;
}

/**
 * Returns the URL and the headers of a request.
 * @param given with names in lower case
 * @param payload the SHA-256 of the body, if that is signed
 */
export function signHeaders(
  method: string,
  target: { readonly path: string; readonly query: ReadonlyMap<string, string> },
  given: ReadonlyMap<string, string>,
  { key, region, startSeconds, deriveKey = signingKey }: Signing,
  payload = 'UNSIGNED-PAYLOAD',
): { url: string; headers: Map<string, string> } {
  const time = isoTime(startSeconds).replace(/[-:]/g, '');
  const scope = `${time.slice(0, 8)}/${region}/s3/aws4_request`;
  const headers = new Map(given).set('x-amz-date', time).set('x-amz-content-sha256', payload);
  if (key.sessionToken !== undefined) headers.set('x-amz-security-token', key.sessionToken);
  const names = [...headers.keys()].filter((name) => SIGNED_NAME.test(name)).sort();
  const pairs = [...target.query].map(([name, value]) => [percentEncode(name), percentEncode(value)] as const);
  const query = pairs
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map((pair) => pair.join('='))
    .join('&');
  const path = percentEncodePath(target.path);
  const lines = names.map((name) => `${name}:${canonicalValue(headers.get(name))}\n`).join('');
  const text = stringToSign(
    `${time}\n${scope}`,
    `${method}\n${path}\n${query}\n${lines}\n${names.join(';')}\n${payload}`,
  );
  const signature = sign(deriveKey(key.secret, scope), text);
  headers.set(
    'authorization',
    `${V4_ALGORITHM} Credential=${key.id}/${scope}, SignedHeaders=${names.join(';')}, Signature=${signature}`,
  );
  return { url: query === '' ? path : `${path}?${query}`, headers };
}
