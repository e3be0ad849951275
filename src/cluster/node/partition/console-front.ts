/**
 * Sends a request of the console to another partition: a user's with that user's signature, and the operator's as it
 * is.
 */
import { Buffer } from 'node:buffer';
import { systemClock } from '../../../base/async/clock.js';
import { signHeaders, type Signing } from '../../../base/net/signing.js';
import type { Peers } from '../../peers/peers.js';
import type { ConnectionPool } from '../../routing/connection-pool.js';
import { Forwarding, type ForwardedBody } from '../../routing/forwarding.js';
import type { S3Response } from '../../../frontend/s3/api/exchange.js';
import type { ApplicationRequest } from '../../../frontend/s3/api/application.js';
import type { RequestUri } from '../../../frontend/s3/protocol/request-uri.js';

/**
 * Matches the headers that are not forwarded. They are the console's credentials, describe the browser's connection, or
 * are replaced.
 */
const NOT_FORWARDED =
  /^(cookie|x-console-.*|authorization|connection|expect|transfer-encoding|content-length|x-amz-(date|content-sha256))$/;

/** A user's request in the console, with the credentials that sign it. */
export interface UserRequest {
  readonly request: ApplicationRequest;
  readonly target: RequestUri;
  readonly signing: Omit<Signing, 'startSeconds'>;
}

type Sent = Pick<ApplicationRequest, 'url' | 'headers'>;

function forwardingOf(
  peers: Peers,
  pool: ConnectionPool,
  partition: number,
  request: ApplicationRequest,
  { url, headers }: Sent,
): Forwarding {
  const { method, client, bodyBytes } = request;
  const chunked = bodyBytes === Infinity;
  const framing = chunked ? ['transfer-encoding', 'chunked'] : ['content-length', String(bodyBytes)];
  const rawHeaders = [...headers, framing].flat();
  const streamed: ForwardedBody = {
    chunked,
    next: () => request.next(),
    free: () => undefined,
    interrupt: () => request.interrupt(),
  };
  const body = bodyBytes === 0 ? Buffer.alloc(0) : streamed;
  return new Forwarding(peers, pool, {
    method,
    url,
    rawHeaders,
    body,
    envelope: { client },
    partition: () => partition,
    signed: () => undefined,
  });
}

/** Forwards a request of the operator to the leader of a partition. @throws S3Error */
export async function forwardForOperator(
  peers: Peers,
  pool: ConnectionPool,
  partition: number,
  request: ApplicationRequest,
  headers: Sent['headers'],
): Promise<S3Response> {
  const forwarding = forwardingOf(peers, pool, partition, request, {
    url: request.url,
    headers: new Map(headers).set('host', 'console'),
  });
  try {
    const response = await forwarding.send();
    return { ...response, close: async () => forwarding.close() };
  } catch (error) {
    forwarding.close();
    throw error;
  }
}

/** Signs a user's request, and forwards it to the leader of a partition. @throws S3Error */
export async function forwardForUser(
  peers: Peers,
  pool: ConnectionPool,
  partition: number,
  wanted: UserRequest,
): Promise<S3Response> {
  const { request, target, signing } = wanted;
  const given = new Map([...request.headers].filter(([name]) => !NOT_FORWARDED.test(name)));
  // A name in the Host header could be taken for a bucket.
  given.set('host', 'console');
  const signed = signHeaders(request.method, target, given, { ...signing, startSeconds: systemClock.now().seconds });
  const forwarding = forwardingOf(peers, pool, partition, request, signed);
  const close = async (): Promise<void> => forwarding.close();
  try {
    const { status = 200, headers: answered = {}, content } = await forwarding.send();
    const isDownload = status < 300 && 'accept-ranges' in answered;
    if (content === undefined || isDownload) {
      return { status, headers: answered, content, close };
    }

    const pieces: Uint8Array[] = [];
    for await (const piece of content) pieces.push(Buffer.from(piece));
    return { status, headers: answered, xml: Buffer.concat(pieces).toString(), close };
  } catch (error) {
    forwarding.close();
    throw error;
  }
}
