/**
 * Takes the place of a node's router, so that a test can send S3 requests to a partition's daemon while that node is
 * stopped.
 */
import { once } from 'node:events';
import { connect, createServer, type AddressInfo } from 'node:net';
import { envelopeLine } from '../../../../src/frontend/s3/http/hop.js';

export interface DaemonRelay {
  /** Each connection to it carries one request. */
  readonly endpoint: string;
  /** The number of requests that have been written to the daemon's socket. */
  readonly sent: () => number;
  readonly close: () => void;
}

/** The daemon must be running now. Later requests reuse its greeting, and need not wait for it. */
export async function relayTo(path: string): Promise<DaemonRelay> {
  const first = connect(path);
  const token = String(await once(first, 'data')).trim();
  first.destroy();
  const envelope = envelopeLine({ token, client: { address: '127.0.0.1', secure: false }, waits: false });
  let sent = 0;
  const server = createServer((client) => {
    const daemon = connect(path).on('error', () => client.destroy());
    client.on('error', () => undefined).on('close', () => daemon.destroy());
    client.once('data', (head: Buffer) => {
      daemon.write(
        head.toString('latin1').replace('\r\n', `\r\n${envelope}`),
        'latin1',
        (error) => (sent += error ? 0 : 1),
      );
      client.pipe(daemon);
    });
    daemon.on('end', () => client.end());
    daemon.once('data', (greeting: Buffer) => {
      client.write(greeting.subarray(token.length + 1));
      daemon.pipe(client);
    });
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return {
    endpoint: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    sent: () => sent,
    close: () => void server.close(),
  };
}
