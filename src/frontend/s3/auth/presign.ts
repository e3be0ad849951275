/** Presigns the URL of a GetObject, or signs the headers of a request, with Signature Version 4. */
import { isoTime } from '../../../base/values/moment.js';
import type { AccessKey } from '../../../engine/namespace/api/accounts.js';
import { percentEncode, percentEncodePath, type RequestUri } from '../protocol/request-uri.js';
import { TOKEN_NAME } from './credentials.js';
import { sign, signingKey, stringToSign, V4_ALGORITHM } from './signature-v4.js';

export interface Signing {
  /** A temporary key has a session token. */
  readonly key: Pick<AccessKey, 'id' | 'secret'> & { readonly sessionToken?: string };
  readonly region: string;
  readonly startSeconds: number;
}

export interface Presigning extends Signing {
  readonly seconds: number;
}

/** @param path percent-encoded */
export function presignGet(
  { origin, host }: URL,
  path: string,
  { key, region, startSeconds, seconds }: Presigning,
): string {
  const time = isoTime(startSeconds).replace(/[-:]/g, '');
  const scope = `${time.slice(0, 8)}/${region}/s3/aws4_request`;
  const credential = percentEncode(`${key.id}/${scope}`);
  const token = key.sessionToken === undefined ? '' : `&X-Amz-Security-Token=${percentEncode(key.sessionToken)}`;
  const query = `X-Amz-Algorithm=${V4_ALGORITHM}&X-Amz-Credential=${credential}&X-Amz-Date=${time}&X-Amz-Expires=${seconds}${token}&X-Amz-SignedHeaders=host`;
  const text = stringToSign(`${time}\n${scope}`, `GET\n${path}\n${query}\nhost:${host}\n\nhost\nUNSIGNED-PAYLOAD`);
  return `${origin}${path}?${query}&X-Amz-Signature=${sign(signingKey(key.secret, scope), text)}`;
}

/** Returns the URL and the headers of a request whose body is not signed. @param given with names in lower case */
export function signHeaders(
  method: string,
  target: RequestUri,
  given: ReadonlyMap<string, string>,
  { key, region, startSeconds }: Signing,
): { url: string; headers: Map<string, string> } {
  const time = isoTime(startSeconds).replace(/[-:]/g, '');
  const scope = `${time.slice(0, 8)}/${region}/s3/aws4_request`;
  const headers = new Map(given).set('x-amz-date', time).set('x-amz-content-sha256', 'UNSIGNED-PAYLOAD');
  if (key.sessionToken !== undefined) headers.set(TOKEN_NAME, key.sessionToken);
  const names = [...headers.keys()]
    .filter((name) => name === 'host' || name === 'content-type' || name.startsWith('x-amz-'))
    .sort();
  const pairs = [...target.query].map(([name, value]) => [percentEncode(name), percentEncode(value)] as const);
  const query = pairs
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map((pair) => pair.join('='))
    .join('&');
  const path = percentEncodePath(target.path);
  const lines = names.map((name) => `${name}:${headers.get(name)?.replace(/[ \t]+/g, ' ')}\n`).join('');
  const text = stringToSign(
    `${time}\n${scope}`,
    `${method}\n${path}\n${query}\n${lines}\n${names.join(';')}\nUNSIGNED-PAYLOAD`,
  );
  const signature = sign(signingKey(key.secret, scope), text);
  headers.set(
    'authorization',
    `${V4_ALGORITHM} Credential=${key.id}/${scope}, SignedHeaders=${names.join(';')}, Signature=${signature}`,
  );
  return { url: query === '' ? path : `${path}?${query}`, headers };
}
