/** What both ends of a connection between nodes agree on. README.md describes the protocol. */
import { Buffer } from 'node:buffer';
import { connect, type Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { asOperatingError, OperatingError } from '../../base/errors.js';

/** OpenSSL's SSL_OP_NO_TICKET. With a session ticket, a removed node could connect without the current secret. */
const NO_TICKETS = 0x4000;
/** TLS 1.3 combines a pre-shared key with a Diffie-Hellman exchange. OpenSSL ties such a key to SHA-256. */
export const TLS_OPTIONS = { minVersion: 'TLSv1.3', ciphers: 'TLS_AES_128_GCM_SHA256', secureOptions: NO_TICKETS } as const;
export const PSK_IDENTITY = 'ostraka-peer-1';
export const ACCEPTED = 'ok';
export const NOT_SERVED = 'absent';

/** Returns the path of the Unix socket at which this node serves a partition, if it does. `service` is a word in lower case. */
export type SocketOf = (partition: number, service: string) => string | undefined;

/** Reads one line, and leaves what follows in the stream, which does not flow afterwards. @throws OperatingError ECONNRESET, EPROTO */
export function readLine(stream: Duplex, bytesMax: number): Promise<string> {
  return new Promise((resolve, reject) => {
    let text = '';
    const stop = (): Duplex => stream.off('readable', read).off('end', fail).off('close', fail);
    const fail = (): void => {
      stop();
      reject(new OperatingError('ECONNRESET', stream.errored?.message ?? 'the connection was closed', { cause: stream.errored }));
    };
    const read = (): void => {
      const data = stream.read() as Buffer | null;
      if (data === null) return;
      const end = data.indexOf('\n');
      text += data.toString('latin1', 0, Math.min(end < 0 ? data.length : end, bytesMax + 1));
      if (end < 0 && text.length <= bytesMax) return;
      stop();
      if (text.length > bytesMax) reject(new OperatingError('EPROTO', 'the peer speaks another protocol'));
      else {
        if (end + 1 < data.length) stream.unshift(Buffer.from(data.subarray(end + 1)));
        resolve(text);
      }
    };
    if (stream.destroyed) fail();
    else stream.on('readable', read).on('end', fail).on('close', fail);
  });
}

/** Connects to a Unix socket. A later error closes the socket, and needs no listener. @throws OperatingError */
export function connectLocally(path: string, allowHalfOpen = false): Promise<Socket> {
  return new Promise((resolve, reject) => {
    const socket = connect({ path, allowHalfOpen }, () => resolve(socket));
    socket.on('error', (error) => reject(asOperatingError(error)));
  });
}
