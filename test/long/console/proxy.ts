/** A reverse proxy that ends TLS in front of the console. */
import { request } from 'node:http';
import { createServer } from 'node:https';
import type { Test } from 'tap';
import { certificate, listen } from '../../base/net/rig.js';

/** Returns the proxy's origin. */
export async function startProxy(t: Test, folder: string, upstream: URL): Promise<string> {
  const { key, cert } = await certificate(folder, 'proxy');
  const server = createServer({ key, cert }, (incoming, response) => {
    const headers = { ...incoming.headers, 'x-forwarded-proto': 'https', 'x-forwarded-for': '127.0.0.1' };
    const outgoing = request(upstream, { path: incoming.url, method: incoming.method, headers }, (answer) =>
      answer.pipe(response.writeHead(answer.statusCode ?? 502, answer.headers)),
    );
    incoming.pipe(outgoing.on('error', () => response.destroy()));
  });
  return `https://127.0.0.1:${await listen(t, server)}`;
}
