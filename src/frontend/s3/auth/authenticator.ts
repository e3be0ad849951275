/** Finds out how a request is signed, and which user has signed it. */
import type { Clock } from '../../../base/async/clock.js';
import { V4_ALGORITHM } from '../../../base/net/signing.js';
import type { Compat } from '../api/exchange.js';
import { S3Error } from '../protocol/errors.js';
import { asBytes } from '../protocol/request-uri.js';
import { TOKEN_NAME, type Signed, type SignedRequest } from './credentials.js';
import { Keyring, type Directory } from './keyring.js';
import { SignatureV2, V2_PARAMETERS } from './signature-v2.js';
import { SignatureV4, V4_PARAMETERS, type Verified } from './signature-v4.js';

/**
 * A verified request. The `x-amz-…` parameters of a presigned URL have become headers, and its signature is gone from
 * the query. An anonymous request has no identity.
 */
export interface Authenticated extends Partial<Verified> {
  readonly query: ReadonlyMap<string, string>;
  readonly headers: ReadonlyMap<string, string>;
}

export interface AuthenticatorOptions {
  readonly region: string;
  readonly signatureV2: boolean;
  readonly compat?: Compat | undefined;
  readonly clock: Pick<Clock, 'now'>;
}

function moveParameters(
  { target, headers: sent }: SignedRequest,
  signature: readonly string[],
): Pick<Authenticated, 'query' | 'headers'> {
  const query = new Map<string, string>();
  const headers = new Map(sent);
  for (const [name, value] of target.query) {
    const header = name.toLowerCase();
    if (signature.includes(name)) continue;
    if (!header.startsWith('x-amz-')) {
      query.set(name, value);
    }
    // A line break would let one parameter pass for two signed headers.
    else if (
      !/^[\w!#$%&'*+.^`|~-]+$/.test(name) ||
      /[\0\r\n]/.test(value) ||
      (headers.get(header) ?? asBytes(value)) !== asBytes(value)
    ) {
      throw new S3Error('InvalidArgument', 'A query parameter is no valid header, or contradicts one.', {
        fields: { ArgumentName: name },
      });
    } else {
      headers.set(header, asBytes(value));
    }
  }
  // The AWS SDK for JavaScript presigns a PUT with the CRC32 of an empty body, whatever is uploaded later.
  if (target.query.get('x-amz-checksum-crc32') === 'AAAAAA==') {
    headers.delete('x-amz-checksum-crc32');
    headers.delete('x-amz-sdk-checksum-algorithm');
  }
  return { query, headers };
}

/**
 * A web application sends its own bearer token along, and upload libraries add an ACL to a presigned URL. MinIO ignores
 * both. They are removed, so that nothing without a signature has an effect.
 */
function withoutBrowserHeaders(request: SignedRequest): SignedRequest {
  const signed = request.target.query.get('X-Amz-SignedHeaders')?.split(';');
  const hasBearer = /^Bearer\b/i.test(request.headers.get('authorization') ?? '');
  const hasAddedAcl = request.headers.has('x-amz-acl') && signed?.includes('x-amz-acl') === false;
  if (!hasBearer && !hasAddedAcl) return request;
  const headers = new Map(request.headers);
  if (hasBearer && signed?.includes('authorization') !== true) headers.delete('authorization');
  if (hasAddedAcl) headers.delete('x-amz-acl');
  return { ...request, headers };
}

export class Authenticator {
  readonly #v4: SignatureV4;
  readonly #sts: SignatureV4;
  readonly #v2: SignatureV2 | undefined;
  readonly #compat: Compat | undefined;
  readonly #clock: AuthenticatorOptions['clock'];

  constructor(accounts: Directory, { region, signatureV2, compat, clock }: AuthenticatorOptions) {
    const keyring = new Keyring(accounts);
    this.#v4 = new SignatureV4(keyring, region, 's3', compat === 'minio');
    this.#sts = new SignatureV4(keyring, region, 'sts', compat === 'minio');
    this.#v2 = signatureV2 || compat === 'minio' ? new SignatureV2(keyring) : undefined;
    this.#compat = compat;
    this.#clock = clock;
  }

  /** @throws S3Error */
  authenticate(sent: SignedRequest): Authenticated {
    const request = this.#compat === 'minio' ? withoutBrowserHeaders(sent) : sent;
    const verified = this.#verify(request, this.#clock.now().seconds);
    if (verified.identity?.session === undefined && verified.headers.get(TOKEN_NAME)) throw new S3Error('InvalidToken');
    return verified;
  }

  /** Verifies a request to STS, which must be signed with version 4 for that service. @throws S3Error */
  authenticateSts(request: SignedRequest, bodySha256: string): Authenticated {
    const { headers, target } = request;
    const now = this.#clock.now().seconds;
    const authorization = headers.get('authorization');
    if (authorization === undefined) {
      return { ...this.#sts.verifyQuery(request, now, bodySha256), ...moveParameters(request, V4_PARAMETERS) };
    }
    if (!authorization.startsWith(`${V4_ALGORITHM} `) || target.query.has('X-Amz-Signature')) {
      throw new S3Error('AuthorizationHeaderMalformed', `The request must be signed once, with ${V4_ALGORITHM}.`);
    }
    return { ...this.#sts.verifyHeader(request, authorization, now, bodySha256), query: target.query, headers };
  }

  /**
   * Verifies the signature of a POST form's policy. A form with neither is anonymous.
   * @param fields with names in lower case
   * @throws S3Error
   */
  authenticateForm(fields: ReadonlyMap<string, string>): Partial<Signed> {
    const v4 = fields.has('x-amz-signature') || fields.has('x-amz-credential');
    const policy = fields.get('policy');
    if (!v4 && !fields.has('signature') && !fields.has('awsaccesskeyid') && policy === undefined) return {};
    if (policy === undefined) throw new S3Error('InvalidArgument', 'A signed form needs a policy.');
    if (!v4 && !fields.has('awsaccesskeyid')) {
      throw new S3Error('InvalidArgument', 'A form with a policy needs a signature.');
    }
    return (v4 ? this.#v4 : this.#allowedV2()).verifyForm(fields, policy, this.#clock.now().seconds);
  }

  #verify(request: SignedRequest, now: number): Authenticated {
    const { headers } = request;
    const { query } = request.target;
    const authorization = headers.get('authorization') ?? '';
    const queryV4 = query.has('X-Amz-Algorithm') || query.has('X-Amz-Signature');
    const queryV2 = query.has('AWSAccessKeyId') || query.has('Signature');
    if (Number(authorization !== '') + Number(queryV4) + Number(queryV2) > 1) {
      throw new S3Error('InvalidArgument', 'A request may be signed in only one way.');
    }
    if (authorization.startsWith(`${V4_ALGORITHM} `)) {
      const { identity, signature, chunks } = this.#v4.verifyHeader(request, authorization, now);
      return { identity, signature, chunks, query, headers };
    }
    if (queryV4) return { ...this.#v4.verifyQuery(request, now), ...moveParameters(request, V4_PARAMETERS) };
    if (authorization.startsWith('AWS ')) {
      return { ...this.#allowedV2().verifyHeader(request, authorization, now), query, headers };
    }
    if (queryV2) {
      const moved = moveParameters(request, V2_PARAMETERS);
      return { ...this.#allowedV2().verifyQuery({ ...request, headers: moved.headers }, now), ...moved };
    }
    if (authorization !== '') throw new S3Error('InvalidArgument', 'Unsupported Authorization Type');
    return { query, headers };
  }

  #allowedV2(): SignatureV2 {
    if (this.#v2 !== undefined) return this.#v2;
    // Some clients change to version 4 when they get exactly this message.
    throw new S3Error(
      'InvalidRequest',
      'The authorization mechanism you have provided is not supported. Please use AWS4-HMAC-SHA256.',
    );
  }
}
