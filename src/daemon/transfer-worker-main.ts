/**
 * The entry point of a node's transfer worker (frontend/s3/direct/README.md). Its argument is the name of the cluster.
 */
import { Socket } from 'node:net';
import { systemClock, systemRandom } from '../base/async/clock.js';
import { repeatEvery } from '../base/async/repeat-every.js';
import type { Log } from '../base/log.js';
import { nativeIo } from '../base/native/native-io.js';
import type { NodeCalls } from '../cluster/routing/transfer-workers.js';
import { connectWithPoolTimeout } from '../data/disk/s3/connect.js';
import { channelOver } from '../frontend/s3/direct/protocol.js';
import { createTransferServer } from '../frontend/s3/direct/transfer-server.js';
import { HEARTBEAT_MS } from '../frontend/s3/workers/limits.js';
import { DESCRIPTORS } from '../frontend/s3/workers/protocol.js';
import { becomeWorker } from './worker-setup.js';

const exit = (): void => nativeIo().exitAtOnce(0);
const socket = new Socket({ fd: DESCRIPTORS.channel }).on('error', exit).on('close', exit);
const node = channelOver<NodeCalls>(socket, systemClock);
const log: Log = (level, message, detail) => node.notify('log', level, message, detail);

await becomeWorker('transfer-worker', (error) => {
  log('error', 'internal error in a transfer worker', { error });
  node.sendNow();
});
// A core dump would hold content and the keys of blobs (I13).
nativeIo().forbidCoreDumps();
repeatEvery(systemClock, HEARTBEAT_MS, () => node.notify('alive'));

const server = createTransferServer({ connect: connectWithPoolTimeout, clock: systemClock, random: systemRandom, log });
server.listen({ fd: DESCRIPTORS.listener });
