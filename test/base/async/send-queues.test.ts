/** Tests reading a connection's unacknowledged bytes from the kernel. */
import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import t from 'tap';
import { systemClock } from '../../../src/base/async/clock.js';
import { unacknowledgedBytes } from '../../../src/base/async/send-queues.js';
import { MiB } from '../../../src/base/limits.js';
import { until } from '../../support/pool.js';

t.test('the queue fills while the peer does not read, and empties when it does', async (t) => {
  const server = createServer({ pauseOnConnect: true }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const socket = connect((server.address() as AddressInfo).port, '127.0.0.1');
  const [peer] = (await once(server, 'connection')) as [Socket];
  t.teardown(() => {
    socket.destroy();
    peer.destroy();
    server.close();
  });
  socket.write(Buffer.alloc(64 * MiB));
  await until('bytes wait', async () => ((await unacknowledgedBytes(socket, systemClock)) ?? 0) > 0);
  peer.resume();
  await until('all are acknowledged', async () => (await unacknowledgedBytes(socket, systemClock)) === 0);
  socket.destroy();
  t.equal(await unacknowledgedBytes(socket, systemClock), undefined);
});
