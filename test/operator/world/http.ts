/** Sends HTTP and S3 requests to the loopback address. The AWS SDK would cost more time than the pool does. */
import { hash } from 'node:crypto';
import { once } from 'node:events';
import * as http from 'node:http';
import * as https from 'node:https';
import { buffer } from 'node:stream/consumers';
import { sign, signingKey, stringToSign } from '../../../src/base/net/signing.js';
import { sleep } from '../../support/pool.js';
import { HANG_MS } from '../claims.js';

export interface Address {
  readonly port: number;
  /** The certificate of a server that speaks HTTPS. */
  readonly ca?: string | undefined;
  readonly region?: string | undefined;
}

export interface Request {
  readonly method?: string;
  readonly headers?: http.OutgoingHttpHeaders;
  readonly body?: Buffer | string;
}

export interface Reply {
  readonly status: number;
  readonly headers: http.IncomingHttpHeaders;
  readonly body: Buffer;
}

export interface Key {
  readonly id: string;
  readonly secret: string;
  readonly sessionToken?: string;
}

export interface S3Request extends Request {
  readonly query?: Readonly<Record<string, string>>;
}

/** A server slows down a client that it has often refused. */
const THROTTLED_TRIES_MAX = 100;
const THROTTLED_PAUSE_MS = 200;

async function sendOnce(address: Address, path: string, request: Request): Promise<Reply> {
  const { port, ca } = address;
  const { method, headers, body } = request;
  const options = { host: '127.0.0.1', port, path, method, headers, signal: AbortSignal.timeout(HANG_MS) };
  const sent = ca === undefined ? http.request(options) : https.request({ ...options, ca, servername: '' });
  try {
    const [response] = (await once(sent.end(body), 'response')) as [http.IncomingMessage];
    sent.on('error', () => undefined);
    return { status: response.statusCode ?? 0, headers: response.headers, body: await buffer(response) };
  } catch (error) {
    // A server may close an idle connection at any time.
    if (sent.reusedSocket && method !== 'POST') return sendOnce(address, path, request);
    throw error;
  }
}

export async function send(address: Address, path: string, request: Request = {}): Promise<Reply> {
  for (let tries = 1; ; tries++) {
    const reply = await sendOnce(address, path, request);
    const isThrottled = reply.status === 429 || (reply.status === 503 && /SlowDown|Throttl/.test(String(reply.body)));
    if (!isThrottled || tries === THROTTLED_TRIES_MAX) return reply;
    await sleep(THROTTLED_PAUSE_MS);
  }
}

/** Signs the request unless `key` is undefined. A request with the parameter "Action" goes to STS. */
export function sendS3(address: Address, key: Key | undefined, name: string, request: S3Request = {}): Promise<Reply> {
  const { method = 'GET', body = '', query = {} } = request;
  const path = encodeURI(`/${name}`);
  const search = new URLSearchParams(Object.entries(query).sort()).toString();
  const target = search === '' ? path : `${path}?${search}`;
  if (key === undefined) return send(address, target, request);

  const time = new Date().toISOString().replace(/[-:]|\.\d+/g, '');
  const service = 'Action' in query ? 'sts' : 's3';
  const scope = `${time.slice(0, 8)}/${address.region ?? 'us-east-1'}/${service}/aws4_request`;
  const digest = hash('sha256', body);
  const headers: Record<string, string> = {
    host: `127.0.0.1:${address.port}`,
    'x-amz-content-sha256': digest,
    'x-amz-date': time,
  };
  if (key.sessionToken !== undefined) headers['x-amz-security-token'] = key.sessionToken;
  const names = Object.keys(headers).join(';');
  const lines = Object.entries(headers).map((header) => header.join(':'));
  const canonical = [method, path, search, ...lines, '', names, digest].join('\n');
  const signature = sign(signingKey(key.secret, scope), stringToSign(`${time}\n${scope}`, canonical));
  headers.authorization = `AWS4-HMAC-SHA256 Credential=${key.id}/${scope}, SignedHeaders=${names}, Signature=${signature}`;
  return send(address, target, { method, headers, body });
}

/** Returns the text of the first XML element of this name. */
export function elementOf({ body }: Reply, name: string): string {
  return new RegExp(`<${name}>([^<]*)`).exec(String(body))?.[1] ?? '';
}

/** @throws unless the server has either served or refused the request */
export function isServed({ status, body }: Reply): boolean {
  if (status >= 500 || status === 429) throw new Error(`the server has answered with ${status}: ${String(body)}`);
  return status < 300;
}
