/** What both ends of a connection between nodes agree on. README.md describes the protocol. */
import { once } from 'node:events';
import { chmod, rm } from 'node:fs/promises';
import { connect, type Server, type Socket } from 'node:net';
import { asOperatingError } from '../../base/errors.js';
import { ignoreDisconnect } from '../../base/expected-errors.js';

/** OpenSSL's SSL_OP_NO_TICKET. With a session ticket, a removed node could connect without the current secret. */
const NO_TICKETS = 0x4000;
/**
 * The TLS settings of both ends. TLS 1.3 combines a pre-shared key with a Diffie-Hellman exchange. OpenSSL ties such a
 * key to SHA-256.
 */
export const TLS_OPTIONS = {
  minVersion: 'TLSv1.3',
  ciphers: 'TLS_AES_128_GCM_SHA256',
  secureOptions: NO_TICKETS,
} as const;
export const PSK_IDENTITY = 'ostraka-peer-1';
/** The listener's answer when it has joined the connection with the service. */
export const ACCEPTED = 'ok';
/** The listener's answer when this node does not serve what was asked for. */
export const NOT_SERVED = 'absent';
/** The service that sends a byte at regular intervals, to show that the node runs. The listener itself offers it. */
export const HEARTBEAT_SERVICE = 'heartbeat';

/**
 * Returns the path of the Unix socket at which this node serves a partition, if it does. `service` is a word in lower
 * case.
 */
export type SocketOf = (partition: number, service: string) => string | undefined;

/** Listens on a Unix socket that only this user can reach. @throws OperatingError */
export async function listenLocally(server: Server, path: string): Promise<void> {
  try {
    await rm(path, { force: true });
    await once(server.listen(path), 'listening');
    await chmod(path, 0o600);
  } catch (error) {
    server.close();
    throw asOperatingError(error, { path });
  }
  server.on('error', ignoreDisconnect);
}

/** Connects to a Unix socket. A later error closes the socket, and needs no listener. @throws OperatingError */
export function connectLocally(path: string, allowHalfOpen = false): Promise<Socket> {
  return new Promise((resolve, reject) => {
    const socket = connect({ path, allowHalfOpen }, () => resolve(socket));
    socket.on('error', (error) => reject(asOperatingError(error)));
  });
}
