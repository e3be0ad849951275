/** Verifies Signature Version 2: in the Authorization header, in a presigned URL and in a form. */
import { createHmac } from 'node:crypto';
import type { SignerIdentity } from '../api/caller.js';
import { S3Error } from '../protocol/errors.js';
import { asBytes, type RequestUri } from '../protocol/request-uri.js';
import {
  expiredRequestError,
  requestTime,
  sameSignature,
  type Signed,
  type SignedRequest,
  TOKEN_NAME,
  withoutToken,
} from './credentials.js';
import type { Keyring, Presented } from './keyring.js';

/** The parameters of a presigned URL's signature. */
export const V2_PARAMETERS = ['AWSAccessKeyId', 'Expires', 'Signature'];

/**
 * The only query parameters that this version signs, in order. Most clients do not sign `legal-hold`, `retention`,
 * `ownershipControls` and `publicAccessBlock`, and are refused. Otherwise the presigned URL for an upload could change
 * the object's lock too, for example.
 */
const SUBRESOURCES = [
  'accelerate',
  'acl',
  'analytics',
  'cors',
  'delete',
  'inventory',
  'legal-hold',
  'lifecycle',
  'location',
  'logging',
  'metrics',
  'notification',
  'object-lock',
  'ownershipControls',
  'partNumber',
  'policy',
  'publicAccessBlock',
  'replication',
  'requestPayment',
  'response-cache-control',
  'response-content-disposition',
  'response-content-encoding',
  'response-content-language',
  'response-content-type',
  'response-expires',
  'restore',
  'retention',
  'select',
  'select-type',
  'tagging',
  'torrent',
  'uploadId',
  'uploads',
  'versionId',
  'versioning',
  'versions',
  'website',
];

/** Returns the forms in which clients sign a target. A bucket is signed with or without a final slash. */
function resources({ rawPath, bucket, key, virtualHost, query }: RequestUri): string[] {
  const signed = SUBRESOURCES.filter((name) => query.has(name)).map((name) =>
    query.get(name) ? `${name}=${query.get(name)}` : name,
  );
  const suffix = signed.length === 0 ? '' : `?${asBytes(signed.join('&'))}`;
  const paths =
    bucket !== '' && key === ''
      ? [`/${asBytes(bucket)}/`, `/${asBytes(bucket)}`]
      : [virtualHost ? `/${bucket}${rawPath}` : rawPath];
  return paths.map((path) => path + suffix);
}

export class SignatureV2 {
  constructor(private readonly keyring: Keyring) {}

  verifyHeader(request: SignedRequest, authorization: string, now: number): Signed {
    const [, id, signature] = /^AWS ([^:]+):(.+)$/.exec(authorization) ?? [];
    if (id === undefined || signature === undefined) {
      throw new S3Error('InvalidArgument', 'The Authorization header must have the form "AWS KEY:SIGNATURE".');
    }
    const { headers } = request;
    const seconds = requestTime(headers, now);
    const date = headers.get('date') ?? '';
    // The specification leaves the Date line empty if there is an x-amz-date, but botocore fills it in.
    const identity = this.#verify(request, id, signature, headers.has('x-amz-date') ? ['', date] : [date], now);
    return { identity, signature: { version: 'AWS', type: 'REST-HEADER', seconds } };
  }

  /** The request's headers must include the `x-amz-…` parameters of its query. */
  verifyQuery(request: SignedRequest, now: number): Signed {
    const [id, expires = '', signature] = V2_PARAMETERS.map((name) => request.target.query.get(name));
    if (id === undefined || signature === undefined || !/^-?\d+$/.test(expires)) {
      throw new S3Error('AccessDenied', `A presigned URL needs the parameters ${V2_PARAMETERS.join(', ')}.`);
    }
    if (now >= Number(expires)) throw expiredRequestError(now);
    const identity = this.#verify(request, id, signature, [expires], now);
    return { identity, signature: { version: 'AWS', type: 'REST-QUERY-STRING', seconds: undefined } };
  }

  /** @param fields the fields of a POST form, with names in lower case */
  verifyForm(fields: ReadonlyMap<string, string>, policy: string, now: number): Signed {
    const id = fields.get('awsaccesskeyid');
    const signature = fields.get('signature');
    if (id === undefined || signature === undefined) {
      throw new S3Error('InvalidArgument', 'The form needs AWSAccessKeyId and signature.');
    }
    return {
      identity: this.#match({ id, token: fields.get(TOKEN_NAME) }, signature, [asBytes(policy)], now),
      signature: { version: 'AWS', type: 'POST', seconds: undefined },
    };
  }

  #verify(
    { method, target, headers }: SignedRequest,
    id: string,
    signature: string,
    dates: readonly string[],
    now: number,
  ): SignerIdentity {
    const names = [...headers.keys()].filter((name) => name.startsWith('x-amz-')).sort();
    const amz = names.map((name) => `${name}:${headers.get(name)}\n`).join('');
    const start = `${method}\n${headers.get('content-md5') ?? ''}\n${headers.get('content-type') ?? ''}\n`;
    const texts = dates.flatMap((date) => resources(target).map((resource) => `${start}${date}\n${amz}${resource}`));
    return this.#match({ id, token: headers.get(TOKEN_NAME) }, signature, texts, now);
  }

  #match(presented: Presented, signature: string, texts: readonly string[], now: number): SignerIdentity {
    const { secret, identity } = this.keyring.find(presented, now);
    if (
      texts.some((text) => sameSignature(createHmac('sha1', secret).update(text, 'latin1').digest('base64'), signature))
    ) {
      return identity;
    }
    const fields = { AWSAccessKeyId: presented.id, StringToSign: withoutToken(texts[0] ?? '', presented.token) };
    throw new S3Error('SignatureDoesNotMatch', undefined, { fields });
  }
}
