/** Signs the request of a console's user for a bucket of another partition with the user's key, and sends it to that partition. */
import { Buffer } from 'node:buffer';
import { systemClock } from '../../base/async/clock.js';
import type { Peers } from '../../cluster/peers/peers.js';
import type { ConnectionPool } from '../../cluster/routing/connection-pool.js';
import { Forwarding, type StreamedBody } from '../../cluster/routing/forwarding.js';
import type { S3Response } from '../../frontend/s3/api/exchange.js';
import type { SiteRequest } from '../../frontend/s3/api/site.js';
import { signHeaders, type Signing } from '../../frontend/s3/auth/presign.js';
import type { Target } from '../../frontend/s3/protocol/target.js';

/** These are the console's credentials, describe the browser's connection, or are replaced. */
const NOT_FORWARDED =
  /^(cookie|x-console-.*|authorization|connection|expect|transfer-encoding|content-length|x-amz-(date|content-sha256))$/;

export interface UserRequest {
  readonly request: SiteRequest;
  readonly target: Target;
  readonly signing: Omit<Signing, 'startSeconds'>;
}

/** @throws S3Error */
export async function forwardForUser(peers: Peers, pool: ConnectionPool, partition: number, wanted: UserRequest): Promise<S3Response> {
  const { request, target, signing } = wanted;
  const { method, client, bodyBytes } = request;
  const chunked = bodyBytes === Infinity;
  // A name in the Host header could be taken for a bucket.
  const given = new Map([...request.headers].filter(([name]) => !NOT_FORWARDED.test(name))).set('host', 'console');
  const { url, headers } = signHeaders(method, target, given, { ...signing, startSeconds: systemClock.now().seconds });
  const rawHeaders = [...headers, chunked ? ['transfer-encoding', 'chunked'] : ['content-length', String(bodyBytes)]].flat();
  const streamed: StreamedBody = { chunked, next: () => request.next(), free: () => undefined, interrupt: () => request.interrupt() };
  const body = bodyBytes === 0 ? Buffer.alloc(0) : streamed;
  const parts = { method, url, rawHeaders, body, envelope: { client }, partition: () => partition, signed: () => undefined };
  const forwarding = new Forwarding(peers, pool, parts);
  const close = async (): Promise<void> => forwarding.close();
  try {
    const { status = 200, headers: answered = {}, content } = await forwarding.send();
    if (content === undefined || (status < 300 && 'accept-ranges' in answered)) return { status, headers: answered, content, close };
    const pieces: Uint8Array[] = [];
    for await (const piece of content) pieces.push(piece);
    return { status, headers: answered, xml: Buffer.concat(pieces).toString(), close };
  } catch (error) {
    forwarding.close();
    throw error;
  }
}
