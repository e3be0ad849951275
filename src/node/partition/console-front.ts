/**
 * What the console needs in a cluster, where the daemon of partition 0 runs it for all nodes. The operator's requests go to the node, as
 * those of a command do. A user's request for a bucket of another partition is signed with the user's key and sent to that partition.
 */
import { Buffer } from 'node:buffer';
import { systemClock } from '../../base/async/clock.js';
import { OperatingError } from '../../base/errors.js';
import type { Peers } from '../../cluster/peers/peers.js';
import type { ConnectionPool } from '../../cluster/routing/connection-pool.js';
import { Forwarding, type StreamedBody } from '../../cluster/routing/forwarding.js';
import type { S3Response } from '../../frontend/s3/api/exchange.js';
import type { SiteRequest } from '../../frontend/s3/api/site.js';
import { signHeaders, type Signing } from '../../frontend/s3/auth/presign.js';
import type { Target } from '../../frontend/s3/protocol/target.js';
import { ControlClient } from '../../admin/socket/control-client.js';
import type { Caller } from '../../monitoring/audit/caller.js';
import type { ControlRequest } from '../../admin/control-protocol.js';

export class NodeControl {
  /** A paged task belongs to a connection. */
  readonly #clients = new WeakMap<AbortSignal, Promise<ControlClient | undefined>>();

  /** @param socket the node's control socket for partition 0 */
  constructor(private readonly socket: string) {}

  /** @param connection aborts when no further request will follow @throws OperatingError */
  async request(request: ControlRequest, connection: AbortSignal, caller: Caller): Promise<unknown> {
    const known = this.#clients.get(connection);
    const connecting = known ?? ControlClient.connect(this.socket);
    this.#clients.set(connection, connecting);
    const client = await connecting;
    if (client === undefined) throw new OperatingError('ECONNRESET', 'the node is shutting down');
    if (connection.aborted) client.close();
    else if (known === undefined) connection.addEventListener('abort', () => client.close());
    client.caller ??= caller;
    return client.request(request);
  }
}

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
