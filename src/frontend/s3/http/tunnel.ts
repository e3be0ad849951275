/**
 * The leader's end of the channel for a direct transfer. In a cluster, the router of the node that has received an S3
 * request forwards it to the partition's leader over HTTP. For a large body, the leader then directs a transfer worker
 * on the router's node, and reuses that HTTP connection to talk to it.
 */
import type { Buffer } from 'node:buffer';
import { Duplex } from 'node:stream';
import type { Tunnel } from '../api/direct.js';
import type { HttpConnection } from './connection.js';
import { tunnelHead } from './hop.js';
import type { HttpRequestReader } from './incoming.js';
import type { HttpResponseWriter } from './outgoing.js';

/**
 * A transfer worker that is silent for this long loses its leases and pins. Its node would have replaced it by then.
 */
const TUNNEL_SILENCE_MS = 30_000;

/**
 * Turns the HTTP connection of one forwarded request into a two-way byte stream to the transfer worker. Incoming bytes
 * are no longer parsed as HTTP. Each outgoing piece follows an interim response (102), so that the final response can
 * still be sent. The connection ends with the request.
 */
export class ConnectionTunnel implements Tunnel {
  constructor(
    private readonly connection: HttpConnection,
    private readonly incoming: HttpRequestReader,
    private readonly outgoing: HttpResponseWriter,
  ) {}

  async use<T>(work: (stream: Duplex) => Promise<T>): Promise<T> {
    const { connection } = this;
    const { socket } = connection;
    // Each side has only a few calls in flight, which bounds what is buffered.
    const stream = new Duplex({
      read: () => undefined,
      writev: (chunks: { chunk: Buffer }[], done) => {
        socket.cork();
        socket.write(tunnelHead(chunks.reduce((sum, { chunk }) => sum + chunk.length, 0)));
        for (const { chunk } of chunks) socket.write(chunk);
        socket.uncork();
        done();
      },
    });
    this.incoming.handOver();
    connection.allow(TUNNEL_SILENCE_MS);
    connection.divertInput((data) => {
      connection.allow(TUNNEL_SILENCE_MS);
      stream.push(data);
    });
    const watch = async (): Promise<void> => {
      while (!stream.destroyed && !connection.closed) {
        if (await connection.wait()) connection.close();
      }
      stream.destroy();
    };
    const watching = watch();
    try {
      return await work(stream);
    } finally {
      stream.destroy();
      connection.wake();
      await watching;
    }
  }

  progress(bytes: number): void {
    if (this.outgoing.started) this.outgoing.sentBytes = bytes;
    else this.incoming.readBytes = bytes;
  }
}
