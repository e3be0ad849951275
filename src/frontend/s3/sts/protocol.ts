/**
 * The query protocol of STS: recognises a request, reads and authenticates its parameters, and writes responses and
 * errors.
 */
import { Buffer } from 'node:buffer';
import { hash } from 'node:crypto';
import { KiB } from '../../../base/limits.js';
import type { Body, S3Handler, S3Request, S3Response } from '../api/exchange.js';
import type { Authenticated, Authenticator } from '../auth/authenticator.js';
import type { SignedRequest } from '../auth/credentials.js';
import type { BodySource } from '../body/verified-body.js';
import { S3Error, type S3ErrorCode } from '../protocol/errors.js';
import { parseQuery } from '../protocol/request-uri.js';
import { XML_DECLARATION, element, group } from '../protocol/xml.js';

/**
 * The largest body, which is read before its signature can be verified. The longest parameters fit in any
 * percent-encoding.
 */
const BODY_BYTES_MAX = 32 * KiB;
export const STS_VERSION = '2011-06-15';

/** The status and the code with which STS reports what S3 reports under another name. */
const TRANSLATIONS: Readonly<Partial<Record<S3ErrorCode, readonly [number, string]>>> = {
  AuthorizationHeaderMalformed: [400, 'IncompleteSignature'],
  AuthorizationQueryParametersError: [400, 'IncompleteSignature'],
  InternalError: [500, 'InternalFailure'],
  InvalidAccessKeyId: [403, 'InvalidClientTokenId'],
  InvalidArgument: [400, 'ValidationError'],
  InvalidToken: [403, 'InvalidClientTokenId'],
  InvalidURI: [400, 'MalformedQueryString'],
  MaxMessageLengthExceeded: [400, 'ValidationError'],
  RequestTimeTooSkewed: [400, 'RequestExpired'],
  SlowDown: [503, 'Throttling'],
};

const unreadable = (): Promise<never> => Promise.reject(new S3Error('InternalError'));
/** The body has become the request's parameters. */
const CONSUMED: Body = { bytes: 0, algorithm: undefined, receive: unreadable, buffer: unreadable };

export function isStsRequest({ method, target, headers }: SignedRequest): boolean {
  if (target.bucket !== '' || (method !== 'POST' && method !== 'GET')) return false;
  return (
    target.query.has('Action') ||
    (method === 'POST' && /^application\/x-www-form-urlencoded\b/i.test(headers.get('content-type') ?? ''))
  );
}

async function readBody(source: BodySource, announced: number): Promise<Buffer> {
  const tooLarge = (): S3Error =>
    new S3Error('MaxMessageLengthExceeded', `The body may have at most ${BODY_BYTES_MAX} bytes.`);
  if (announced > BODY_BYTES_MAX) throw tooLarge();
  let buffer = Buffer.alloc(0);
  let filled = 0;
  // The buffer grows with what has arrived, since a client without a key can announce any length.
  for (let data = await source.next(); data !== undefined; data = await source.next()) {
    if (filled + data.length > BODY_BYTES_MAX) throw tooLarge();
    if (filled + data.length > buffer.length) {
      buffer = Buffer.concat([buffer], Math.min(2 * (filled + data.length), BODY_BYTES_MAX));
    }
    filled += data.copy(buffer, filled);
  }
  return buffer.subarray(0, filled);
}

function document(root: string, ...children: readonly string[]): string {
  return `${XML_DECLARATION}<${root} xmlns="https://sts.amazonaws.com/doc/${STS_VERSION}/">${children.join('')}</${root}>`;
}

/**
 * Authenticates a request if it is signed, and passes it to the handler with all of its parameters in `query`.
 * @throws S3Error
 */
export async function answerSts(
  { authenticator, handler }: { readonly authenticator: Authenticator; readonly handler: S3Handler },
  request: SignedRequest,
  source: BodySource,
  { bucketUrl, client, notes, id }: Pick<S3Request, 'bucketUrl' | 'client' | 'notes'> & { readonly id: string },
): Promise<S3Response> {
  const isSigned = request.headers.has('authorization') || request.target.query.has('X-Amz-Signature');
  const bytes = await readBody(source, Number(request.headers.get('content-length') ?? 0));
  const unsigned: Authenticated = { headers: request.headers, query: request.target.query };
  const {
    identity,
    signature,
    headers,
    query: inUrl,
  } = isSigned ? authenticator.authenticateSts(request, hash('sha256', bytes)) : unsigned;
  notes.identity = identity;
  const query = new Map(inUrl);
  for (const [name, value] of parseQuery(bytes.toString('latin1'))) {
    if (query.has(name)) throw new S3Error('ValidationError', 'A parameter is both in the URL and in the body.');
    query.set(name, value);
  }
  const { method } = request;
  const place = { service: 'sts', bucket: '', key: '', bucketUrl } as const;
  const { xml = '' } = await handler({
    ...place,
    method,
    query,
    headers,
    identity,
    signature,
    client,
    notes,
    body: CONSUMED,
  });
  const root = `${query.get('Action') ?? ''}Response`;
  const responseHeaders = { 'x-amzn-RequestId': id, 'cache-control': 'no-store' };
  return { headers: responseHeaders, xml: document(root, xml, group('ResponseMetadata', element('RequestId', id))) };
}

export function stsErrorResponse({ s3Code, status: s3Status, message, headers }: S3Error, id: string): S3Response {
  const [status, code] = TRANSLATIONS[s3Code] ?? [s3Status, s3Code];
  const error = group(
    'Error',
    element('Type', status < 500 ? 'Sender' : 'Receiver'),
    element('Code', code),
    element('Message', message),
  );
  return {
    status,
    headers: { ...headers, 'x-amzn-RequestId': id },
    xml: document('ErrorResponse', error, element('RequestId', id)),
  };
}
