/**
 * Verifies Signature Version 4: in the Authorization header, in a presigned URL, in a form, and on the chunks of a
 * body.
 */
import type { Buffer } from 'node:buffer';
import { LRUCache } from 'lru-cache';
import { sha256, sign, signingKey, stringToSign, V4_ALGORITHM } from '../../../base/net/signing.js';
import { isoTime } from '../../../base/values/moment.js';
import { percentEncode, percentEncodePath } from '../../../base/values/percent-encoding.js';
import type { SignerIdentity, Signature } from '../api/caller.js';
import { S3Error } from '../protocol/errors.js';
import { CLOCK_SKEW_SECONDS_MAX, PRESIGNED_SECONDS_MAX } from '../protocol/limits.js';
import { type RequestUri } from '../protocol/request-uri.js';
import {
  expiredRequestError,
  parseCompactTime,
  requestTime,
  sameSignature,
  type Signed,
  type SignedRequest,
  TOKEN_NAME,
  findSessionToken,
  withoutToken,
} from './credentials.js';
import type { Keyring } from './keyring.js';
import type { ChunkSigning } from '../api/direct.js';

/** The signing keys that are kept. There is one for each access key and day. */
const SIGNING_KEYS_KEPT = 1024;
/** The region of a signature if any is accepted. It is part of the name under which a signing key is kept. */
const REGION_CHARS_MAX = 256;

/** The parameters of a presigned URL's signature. */
export const V4_PARAMETERS = [
  'X-Amz-Algorithm',
  'X-Amz-Credential',
  'X-Amz-Date',
  'X-Amz-Expires',
  'X-Amz-SignedHeaders',
  'X-Amz-Signature',
];

const EMPTY_SHA256 = 'e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855';

/** The signatures of a body's chunks. Each covers the one before it, and the first covers the request's. */
export class ChunkSignatures {
  constructor(
    private readonly key: Buffer,
    private readonly timeAndScope: string,
    private previous: string,
  ) {}

  /** The arguments with which another process continues. */
  get state(): ChunkSigning {
    return [this.key, this.timeAndScope, this.previous];
  }

  verifyChunk(chunkSha256: string, signature: string): boolean {
    return this.#verify('PAYLOAD', `${EMPTY_SHA256}\n${chunkSha256}`, signature);
  }

  /** @param trailer lines of the form "name:value\n" */
  verifyTrailer(trailer: string, signature: string): boolean {
    return this.#verify('TRAILER', sha256(trailer), signature);
  }

  #verify(kind: string, digests: string, signature: string): boolean {
    this.previous = sign(this.key, `${V4_ALGORITHM}-${kind}\n${this.timeAndScope}\n${this.previous}\n${digests}`);
    return sameSignature(this.previous, signature);
  }
}

/** The result of a successful verification, with the means to verify the body's chunks if they are signed. */
export interface Verified extends Signed {
  readonly chunks?: ChunkSignatures;
}

/** The parts of a signature, wherever they were sent. */
interface Claim {
  readonly credential: string;
  /** The time of the signature, such as 20130524T000000Z. */
  readonly time: string;
  readonly signature: string;
  readonly described: Signature;
  /** The server's time, in seconds. */
  readonly now: number;
  readonly malformed: (reason: string, region?: string) => S3Error;
}

function malformedAs(code: S3Error['s3Code'], prefix: string): Claim['malformed'] {
  return (reason, Region) =>
    new S3Error(code, `${prefix}; ${reason}`, { fields: { Region }, headers: { 'x-amz-bucket-region': Region } });
}

// Clients find the region by matching these messages, so they have the wording of AWS.
const malformedHeader = malformedAs('AuthorizationHeaderMalformed', 'The authorization header is malformed');
const malformedQuery = malformedAs('AuthorizationQueryParametersError', 'Error parsing the X-Amz-Credential parameter');
const malformedForm = malformedAs('InvalidArgument', 'Error parsing the x-amz-credential field');

/**
 * @param sortsValues false keeps the values of a repeated parameter in the order in which they were sent, as MinIO's
 * clients sign them
 */
function canonicalQuery({ query, repeats = [] }: RequestUri, sortsValues: boolean): string {
  if (query.size === 0) return '';
  const order = (a: string, b: string): number => (a < b ? -1 : 1);
  return [...query, ...repeats]
    .filter(([name]) => name !== 'X-Amz-Signature')
    .map(([name, value]) => [percentEncode(name), percentEncode(value)] as const)
    .sort(([a, first], [b, second]) => {
      if (a !== b) return order(a, b);
      return sortsValues ? order(first, second) : 0;
    })
    .map(([name, value]) => `${name}=${value}`)
    .join('&');
}

function canonicalHeaders(headers: ReadonlyMap<string, string>, signedHeaders: string): string {
  const names = new Set(signedHeaders.split(';'));
  const unsigned = names.has('host') ? [] : ['host'];
  // The payload's hash is a line of the canonical request in any case.
  for (const name of headers.keys()) {
    if (name.startsWith('x-amz-') && name !== 'x-amz-content-sha256' && !names.has(name)) unsigned.push(name);
  }
  if (unsigned.length > 0) {
    const fields = { HeadersNotSigned: unsigned.join(', ') };
    throw new S3Error('AccessDenied', 'There were headers present in the request which were not signed', { fields });
  }
  let text = '';
  for (const name of names) text += `${name}:${(headers.get(name) ?? '').replace(/[ \t]+/g, ' ')}\n`;
  return text;
}

/** On AWS these requests may be signed for us-east-1, because a client makes them to find a bucket's region. */
function findsRegion({ method, target }: SignedRequest): boolean {
  return method === 'GET' && (target.bucket === '' || (target.key === '' && target.query.has('location')));
}

export class SignatureV4 {
  readonly #keys = new LRUCache<string, { readonly secret: string; readonly key: Buffer }>({ max: SIGNING_KEYS_KEPT });

  /** @param service the only one for which signatures are accepted */
  constructor(
    private readonly keyring: Keyring,
    private readonly region: string,
    private readonly service: 's3' | 'sts',
    private readonly acceptsAnyRegion: boolean,
  ) {}

  /** @param bodySha256 the hash of a body that has been read; by default, the request states it */
  verifyHeader(request: SignedRequest, authorization: string, now: number, bodySha256?: string): Verified {
    const parts = new Map<string, string>();
    for (const part of authorization.slice(V4_ALGORITHM.length).split(',')) {
      const equals = part.indexOf('=');
      parts.set(part.slice(0, Math.max(equals, 0)).trim(), part.slice(equals + 1).trim());
    }
    const credential = parts.get('Credential');
    const signedHeaders = parts.get('SignedHeaders');
    const signature = parts.get('Signature');
    if (credential === undefined || signedHeaders === undefined || signature === undefined || parts.size !== 3) {
      throw malformedHeader('it must consist of Credential, SignedHeaders and Signature.');
    }
    const seconds = requestTime(request.headers, now);
    const sent = request.headers.get('x-amz-date') ?? '';
    const time = /^\d{8}T\d{6}Z$/.test(sent) ? sent : isoTime(seconds).replace(/[-:]/g, '');
    const payload = bodySha256 ?? request.headers.get('x-amz-content-sha256');
    if (payload === undefined) {
      throw new S3Error('InvalidRequest', 'Missing required header for this request: x-amz-content-sha256');
    }
    const described = { version: V4_ALGORITHM, type: 'REST-HEADER', seconds } as const;
    return this.#verify(
      request,
      { credential, time, signature, described, now, malformed: malformedHeader },
      signedHeaders,
      payload,
    );
  }

  verifyQuery(request: SignedRequest, now: number, bodySha256?: string): Verified {
    const { query } = request.target;
    const [algorithm, credential, time = '', expires = '', signedHeaders, signature] = V4_PARAMETERS.map((name) =>
      query.get(name),
    );
    const invalid = (message: string): S3Error => new S3Error('AuthorizationQueryParametersError', message);
    if (algorithm !== V4_ALGORITHM) throw invalid(`X-Amz-Algorithm must be ${V4_ALGORITHM}.`);
    if (credential === undefined || signedHeaders === undefined || signature === undefined) {
      throw invalid(`A presigned URL needs the parameters ${V4_PARAMETERS.join(', ')}.`);
    }
    const start = parseCompactTime(time);
    if (Number.isNaN(start)) throw invalid('X-Amz-Date must have the form 20130524T000000Z.');
    if (!/^-?\d+$/.test(expires)) throw invalid('X-Amz-Expires must be a number of seconds.');
    if (Number(expires) > PRESIGNED_SECONDS_MAX) {
      throw new S3Error(
        'AccessDenied',
        `X-Amz-Expires must be at most a week, which is ${PRESIGNED_SECONDS_MAX} seconds.`,
      );
    }
    if (start > now + CLOCK_SKEW_SECONDS_MAX) throw new S3Error('AccessDenied', 'Request is not valid yet');
    if (Number(expires) <= 0 || now >= start + Number(expires)) throw expiredRequestError(now);
    const payload =
      bodySha256 ??
      query.get('X-Amz-Content-Sha256') ??
      request.headers.get('x-amz-content-sha256') ??
      'UNSIGNED-PAYLOAD';
    const described = { version: V4_ALGORITHM, type: 'REST-QUERY-STRING', seconds: start } as const;
    return this.#verify(
      request,
      { credential, time, signature, described, now, malformed: malformedQuery },
      signedHeaders,
      payload,
    );
  }

  /** @param fields the fields of a POST form, with names in lower case */
  verifyForm(fields: ReadonlyMap<string, string>, policy: string, now: number): Signed {
    const [algorithm, credential, time, signature] = ['algorithm', 'credential', 'date', 'signature'].map((name) =>
      fields.get(`x-amz-${name}`),
    );
    if (algorithm !== V4_ALGORITHM || credential === undefined || time === undefined || signature === undefined) {
      throw new S3Error(
        'InvalidArgument',
        `The form needs x-amz-algorithm (${V4_ALGORITHM}), x-amz-credential, x-amz-date and x-amz-signature.`,
      );
    }
    const described = { version: V4_ALGORITHM, type: 'POST', seconds: parseCompactTime(time) || undefined } as const;
    const claim = { credential, time, signature, described, now, malformed: malformedForm };
    const { identity, key } = this.#signingKey(claim, fields.get(TOKEN_NAME), false);
    if (!sameSignature(sign(key, policy), signature)) throw new S3Error('SignatureDoesNotMatch');
    return { identity, signature: described };
  }

  #verify(request: SignedRequest, claim: Claim, signedHeaders: string, payload: string): Verified {
    const { method, target, headers } = request;
    const token = findSessionToken(request);
    // The global endpoint of STS is in us-east-1.
    const { identity, key, id, scope } = this.#signingKey(claim, token, this.service === 'sts' || findsRegion(request));
    const query = canonicalQuery(target, true);
    const rest = `${canonicalHeaders(headers, signedHeaders)}\n${signedHeaders}\n${payload}`;
    const timeAndScope = `${claim.time}\n${scope}`;
    const canonical = (path: string, parameters = query): string => `${method}\n${path}\n${parameters}\n${rest}`;
    const toSign = (path: string, parameters?: string): string =>
      stringToSign(timeAndScope, canonical(path, parameters));
    const queries = target.repeats?.length ? [query, canonicalQuery(target, false)] : [query];
    const matches = (path: string): boolean =>
      queries.some((each) => sameSignature(sign(key, toSign(path, each)), claim.signature));
    // Some clients sign the path as they send it, and others its standard encoding. Both decode to the same key.
    if (matches(target.rawPath) || matches(percentEncodePath(target.path))) {
      return { identity, signature: claim.described, chunks: new ChunkSignatures(key, timeAndScope, claim.signature) };
    }
    const path = percentEncodePath(target.path);
    const fields = {
      AWSAccessKeyId: id,
      StringToSign: toSign(path),
      CanonicalRequest: withoutToken(canonical(path), token),
    };
    throw new S3Error('SignatureDoesNotMatch', undefined, { fields });
  }

  #signingKey(
    { credential, time, now, malformed }: Claim,
    token: string | undefined,
    isGlobal: boolean,
  ): { identity: SignerIdentity; key: Buffer; id: string; scope: string } {
    const parts = credential.split('/');
    const [id = '', date = '', region = '', service, terminator] = parts;
    if (parts.length !== 5 || terminator !== 'aws4_request') {
      throw malformed(`the credential must be KEY/YYYYMMDD/REGION/${this.service}/aws4_request.`);
    }
    if (date.length !== 8 || !time.startsWith(date)) {
      throw malformed("the credential's date is not the date of the request.");
    }
    if (service !== this.service) throw malformed(`the credential's service must be '${this.service}'.`);
    // MinIO's SDKs sign for STS without a region.
    const isDefault = (isGlobal && region === 'us-east-1') || (service === 'sts' && region === '');
    if (region !== this.region && !isDefault && !(this.acceptsAnyRegion && region.length <= REGION_CHARS_MAX)) {
      throw malformed(`the region '${region}' is wrong; expecting '${this.region}'`, this.region);
    }
    const { secret, identity } = this.keyring.find({ id, token }, now);
    const scope = credential.slice(id.length + 1);
    let cached = this.#keys.get(credential);
    if (cached?.secret !== secret) {
      cached = { secret, key: signingKey(secret, scope) };
      this.#keys.set(credential, cached);
    }
    return { identity, key: cached.key, id, scope };
  }
}
