/**
 * A program that mounts the pool of forwarding-mount.ts once more, as another host does. Its arguments are
 * MOUNTPOINT ADDRESS PORT. It ends when the pool is unmounted.
 */
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { systemClock } from '../../../src/base/async/clock.js';
import { mountFuse } from '../../../src/frontend/fuse/mount.js';
import { connectMount } from './local-leader.js';

const [mountpoint = '', host = '', port = ''] = process.argv.slice(2);

async function attempt(): Promise<Socket> {
  const socket = connect({ host, port: Number(port), noDelay: true });
  await once(socket, 'connect');
  return socket;
}

const namespace = connectMount('', { peers: { clock: systemClock, attempt } });
const mount = await mountFuse({
  mountpoint,
  namespace,
  source: 'second',
  shared: namespace.shared,
  noAtime: true,
  spinMicroseconds: 0,
});
await mount.closed;
await namespace.close();
process.exit(0);
