/** Takes one request from its headers to its response: decodes the target, authenticates, runs the operation and reports failures. */
import { Buffer } from 'node:buffer';
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import type { Clock } from '../../../base/async/clock.js';
import { ignoreFailure } from '../../../base/errors.js';
import type { Client, RequestNotes } from '../api/caller.js';
import type { Handler, S3Response } from '../api/exchange.js';
import type { S3ServerOptions } from '../api/server.js';
import { Authenticator } from '../auth/authenticator.js';
import type { SignedRequest } from '../auth/credentials.js';
import { VerifiedBody, type BodyResources } from '../body/verified-body.js';
import { corsHeaders, preflight } from '../cors/rules.js';
import { isFormUpload, postObject } from '../forms/post-object.js';
import type { Hasher } from '../hashing/hasher.js';
import { asS3Error, type S3Error } from '../protocol/errors.js';
import { FAILURE_LOG_MS } from '../protocol/limits.js';
import { parseTarget, percentEncode } from '../protocol/target.js';
import type { Connection } from './connections.js';
import { Incoming } from './incoming.js';
import { Outgoing, errorDocument } from './outgoing.js';
import { RequestRecord } from './request-record.js';

function clientOf(socket: Socket | TLSSocket): Client {
  const address = (socket.remoteAddress ?? '::').replace(/^::ffff:(?=\d+\.)/, '');
  return 'encrypted' in socket
    ? { address, secure: true, tlsVersion: socket.getProtocol()?.replace('TLSv', '') }
    : { address, secure: false };
}

export class Dispatcher {
  /** Once this is set, every response closes its connection. */
  closing = false;
  readonly clock: Clock;
  readonly #authenticator: Authenticator;
  readonly #resources: BodyResources;
  readonly #domain: string | undefined;
  readonly #idPrefix: string;
  #requests = 0;
  #loggedMs = -Infinity;
  #unlogged = 0;

  constructor(
    private readonly options: S3ServerOptions,
    hasher: Hasher,
    private readonly handler: Handler,
  ) {
    this.clock = options.clock;
    this.#authenticator = new Authenticator(options.store.accounts, options);
    this.#resources = { hasher, clock: this.clock, bufferedBytes: 0 };
    this.#domain = options.domain?.toLowerCase();
    this.#idPrefix = Buffer.from(options.random.bytes(4)).toString('hex').toUpperCase();
  }

  /** It rejects only with a programmer error. */
  async dispatch(connection: Connection, request: IncomingMessage, response: ServerResponse, awaitsContinue: boolean): Promise<void> {
    const id = this.#idPrefix + (++this.#requests).toString(16).toUpperCase().padStart(8, '0');
    const incoming = new Incoming(connection, request, response, awaitsContinue);
    const outgoing = new Outgoing(connection, incoming, response, this);
    outgoing.addHeaders({ 'x-amz-request-id': id, Server: 'Ostraka' });
    const { method = '', url = '' } = request;
    const { headers } = incoming;
    const client = clientOf(connection.socket);
    const record = new RequestRecord(id, request, response, this.clock);
    const { notes } = record;
    let path: string | undefined;
    let answer: S3Response | undefined;
    try {
      const target = parseTarget(url, headers.get('host') ?? '', this.#domain);
      path = target.path;
      record.target = target;
      const bucket = this.options.store.buckets.get(target.bucket);
      if (method === 'OPTIONS') {
        notes.operation = 'Preflight';
        answer = preflight(bucket, headers);
      } else {
        outgoing.addHeaders(corsHeaders(bucket, method, headers));
        answer = await this.#answer({ method, target, headers }, incoming, client, notes);
      }
      await outgoing.send(answer);
    } catch (thrown) {
      const error = asS3Error(thrown);
      record.error = error.s3Code;
      if (error.s3Code === 'InternalError' || outgoing.started) this.#logFailure(error, { id, method, path });
      if (outgoing.started) connection.socket.destroy();
      else await outgoing.send({ status: error.status, headers: error.headers, xml: errorDocument(error, path, id) });
    } finally {
      this.options.audit?.record(record.ended(client.address, incoming, outgoing, answer));
      await answer?.content?.return().catch(ignoreFailure);
      await answer?.close?.().catch(ignoreFailure);
    }
  }

  #answer(request: SignedRequest, incoming: Incoming, client: Client, notes: RequestNotes): Promise<S3Response> {
    const { method, target } = request;
    const { bucket, key } = target;
    const origin = `${this.options.tls === undefined ? 'http' : 'https'}://${request.headers.get('host') ?? ''}`;
    const bucketUrl = target.virtualHost || bucket === '' ? origin : `${origin}/${percentEncode(bucket)}`;
    if (isFormUpload(request)) {
      const context = { authenticator: this.#authenticator, resources: this.#resources, handler: this.handler, clock: this.clock };
      return postObject(context, request, incoming, { bucketUrl, client, notes });
    }
    const { identity, signature, query, headers, chunks } = this.#authenticator.authenticate(request);
    notes.identity = identity;
    const body = new VerifiedBody(this.#resources, incoming, headers, chunks);
    return this.handler({ method, bucket, key, query, headers, bucketUrl, identity, signature, client, notes, user: identity.user, body });
  }

  /** The query is never logged, since it may hold a signature. */
  #logFailure(error: S3Error, detail: Readonly<Record<string, unknown>>): void {
    const nowMs = this.clock.monotonicMs();
    if (nowMs - this.#loggedMs < FAILURE_LOG_MS) {
      this.#unlogged++;
      return;
    }
    const { message } = error.cause instanceof Error ? error.cause : error;
    this.options.log('warn', `an S3 request failed: ${message}`, { ...detail, unloggedFailures: this.#unlogged });
    this.#loggedMs = nowMs;
    this.#unlogged = 0;
  }
}
