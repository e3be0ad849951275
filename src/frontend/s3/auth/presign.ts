/** Presigns the URL of a GetObject with Signature Version 4. */
import { sign, type Signing, signingKey, stringToSign, V4_ALGORITHM } from '../../../base/net/signing.js';
import { isoTime } from '../../../base/values/moment.js';
import { percentEncode } from '../../../base/values/percent-encoding.js';

/** What a URL is signed with, and for how many seconds it is valid. */
export interface Presigning extends Signing {
  readonly seconds: number;
}

/**
 * Returns a presigned URL for a GET of a path.
 * @param path percent-encoded
 */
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
