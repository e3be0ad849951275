/**
 * An HTTP proxy on the loopback address that stands before a store, and lets a test decide the fate of each request.
 */
import { once } from 'node:events';
import {
  createServer,
  request as send,
  type IncomingHttpHeaders,
  type IncomingMessage,
  type ServerResponse,
} from 'node:http';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';
import type { Teardown } from '../../../support/pool.js';

export interface Answer {
  readonly status: number;
  readonly headers?: IncomingHttpHeaders;
  readonly body?: Buffer | string;
}

export interface Exchange {
  readonly method: string;
  readonly url: string;
  readonly headers: IncomingHttpHeaders;
  readonly response: ServerResponse;
  /** Passes the request to the store, even if its sender has given up, and returns the store's answer. */
  readonly forward: (body?: (sent: Buffer) => Buffer) => Promise<Answer>;
}

/** Returns the answer, or undefined to leave the response as it is. */
export type Fault = (exchange: Exchange) => Promise<Answer | undefined> | Answer | undefined;

export function s3Error(status: number, code: string): Answer {
  return { status, body: `<?xml version="1.0"?><Error><Code>${code}</Code><Message>injected</Message></Error>` };
}

export class FaultyProxy {
  endpoint = '';
  /** The method of each request so far. */
  readonly seen: string[] = [];
  /** Handles the requests for which no fault is queued. */
  always: Fault = ({ forward }) => forward();
  readonly #queued: Fault[] = [];

  static async start(t: Teardown, target: string): Promise<FaultyProxy> {
    const proxy = new FaultyProxy();
    const server = createServer((request, response) => {
      proxy.#handle(new URL(target), request, response).catch(() => response.destroy());
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    proxy.endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    t.teardown(() => {
      server.close().closeAllConnections();
    });
    return proxy;
  }

  /** Applies each fault to one of the next requests, and forgets the earlier requests. */
  next(...faults: readonly Fault[]): void {
    this.seen.length = 0;
    this.#queued.splice(0, Infinity, ...faults);
  }

  async #handle({ hostname, port }: URL, request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { method = '', url = '', headers } = request;
    const fault = this.#queued.shift() ?? this.always;
    this.seen.push(method);
    const sent = await buffer(request);
    const forward: Exchange['forward'] = async (change = (same) => same) => {
      const onward = send({ hostname, port, method, path: url, headers, agent: false }).on('error', () => undefined);
      if (headers.expect === undefined) onward.end(change(sent));
      else onward.once('continue', () => onward.end(change(sent)));
      const [answer] = (await once(onward, 'response')) as [IncomingMessage];
      return { status: answer.statusCode ?? 0, headers: answer.headers, body: await buffer(answer) };
    };
    const answer = await fault({ method, url, headers, response, forward });
    if (answer !== undefined) response.writeHead(answer.status, answer.headers).end(answer.body);
  }
}
