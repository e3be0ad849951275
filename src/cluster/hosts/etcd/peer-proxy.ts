/**
 * Lets a member of etcd reach the others under their former addresses. etcd changes an address only by a majority, which
 * it would never find after most hosts have moved. Unlike a forced new cluster, this cannot lose a committed write. TLS
 * passes through unchanged.
 */
import { once } from 'node:events';
import { createServer } from 'node:http';
import { type AddressInfo, connect } from 'node:net';
import type { Duplex } from 'node:stream';
import { ignoreFailure } from '../../../base/errors.js';
import { type Place, portOf } from '../host.js';
import { PORT_MS } from '../limits.js';

export interface PeerProxy {
  readonly url: string;
  close(): void;
}

/** A member keeps about ten connections to each of the others. */
const CONNECTIONS_MAX = 256;

/** @param placeOf finds the host that the URL of a peer stands for; any other target is refused */
export async function startPeerProxy(placeOf: (peerUrl: string) => Place | undefined): Promise<PeerProxy> {
  const open = new Set<Duplex>();
  const server = createServer((_, response) => response.writeHead(405).end());
  server.maxConnections = CONNECTIONS_MAX;
  server.on('connect', ({ url }, member: Duplex) => {
    member.on('error', () => member.destroy());
    const place = placeOf(`https://${url}`);
    if (place === undefined) {
      member.end('HTTP/1.1 403 Forbidden\r\n\r\n');
      return;
    }
    const peer = connect({ host: place.host, port: portOf(place, 'etcdPeers'), noDelay: true });
    open.add(member);
    member.on('close', () => {
      open.delete(member);
      peer.destroy();
    });
    peer.on('error', () => peer.destroy());
    peer.on('close', () => member.destroy());
    peer.setTimeout(PORT_MS, () => peer.destroy());
    peer.once('connect', () => {
      peer.setTimeout(0);
      member.write('HTTP/1.1 200 OK\r\n\r\n');
      member.pipe(peer).pipe(member);
    });
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  server.on('error', ignoreFailure);
  const { port } = server.address() as AddressInfo;
  return {
    url: `http://127.0.0.1:${port}`,
    close() {
      server.close();
      for (const member of open) member.destroy();
    },
  };
}
