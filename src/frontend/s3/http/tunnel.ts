/**
 * Turns a router's connection into a stream to the transfer worker of that node. What the router sends is no longer
 * HTTP. What the server sends is wrapped in interim responses, so that the final response can follow. The connection
 * ends with the request.
 */
import type { Buffer } from 'node:buffer';
import { Duplex } from 'node:stream';
import type { Tunnel } from '../api/direct.js';
import { TUNNEL_SILENCE_MS } from '../protocol/limits.js';
import type { HttpConnection } from './connection.js';
import { tunnelHead } from './hop.js';
import type { HttpRequestReader } from './incoming.js';
import type { HttpResponseWriter } from './outgoing.js';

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
