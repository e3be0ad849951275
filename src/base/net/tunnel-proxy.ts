/** An HTTP proxy on loopback that opens tunnels for a program of this machine, and chooses where each leads. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import { type AddressInfo, connect } from 'node:net';
import type { Duplex } from 'node:stream';
import { limitWait, systemClock } from '../async/clock.js';
import { CONNECT_MS } from './limits.js';
import { ignoreDisconnect } from '../expected-errors.js';

export interface TunnelProxy {
  readonly url: string;
  close(): void;
}

/** A member of etcd keeps about ten connections to each of the others. */
const CONNECTIONS_MAX = 256;

/**
 * Starts a proxy that accepts only CONNECT requests.
 * @param placeOf gets HOST:PORT, and returns where that is now; any other target is refused
 */
export async function startTunnelProxy(
  placeOf: (authority: string) => { host: string; port: number } | undefined,
): Promise<TunnelProxy> {
  const open = new Set<Duplex>();
  const server = createServer((_, response) => response.writeHead(405).end());
  server.maxConnections = CONNECTIONS_MAX;
  server.on('connect', ({ url = '' }, client: Duplex) => {
    client.on('error', () => client.destroy());
    const place = placeOf(url);
    if (place === undefined) {
      client.end('HTTP/1.1 403 Forbidden\r\n\r\n');
      return;
    }
    const target = connect({ ...place, noDelay: true });
    open.add(client);
    client.on('close', () => {
      open.delete(client);
      target.destroy();
    });
    target.on('error', () => target.destroy());
    target.on('close', () => client.destroy());
    const cancelTimeout = limitWait(systemClock, CONNECT_MS, () => target.destroy());
    target.on('close', cancelTimeout);
    target.once('connect', () => {
      cancelTimeout();
      client.write('HTTP/1.1 200 OK\r\n\r\n');
      client.pipe(target).pipe(client);
    });
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  server.on('error', ignoreDisconnect);
  const { port } = server.address() as AddressInfo;
  return {
    url: `http://127.0.0.1:${port}`,
    close() {
      server.close();
      for (const client of open) client.destroy();
    },
  };
}
