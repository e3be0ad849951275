/** Sends a visitor's request to the loopback address, under any host name. It follows no redirect. */
import { type IncomingHttpHeaders, type IncomingMessage, request } from 'node:http';
import { text } from 'node:stream/consumers';

export interface Page {
  readonly status: number | undefined;
  readonly headers: IncomingHttpHeaders;
  readonly body: string;
}

export async function visitSite(
  server: string,
  host: string,
  path: string,
  headers: object = {},
  method = 'GET',
): Promise<Page> {
  const options = {
    host: '127.0.0.1',
    port: new URL(server).port,
    path,
    method,
    headers: { host, ...headers },
    agent: false,
  };
  const response = await new Promise<IncomingMessage>((resolve, reject) =>
    request(options, resolve).on('error', reject).end(),
  );
  return { status: response.statusCode, headers: response.headers, body: await text(response) };
}
