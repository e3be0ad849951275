/** Tests the daemon's side of a worker, with a socket of this process in the worker's place. */
import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import t from 'tap';
import { SILENCE_CHECK_MS } from '../../../../src/frontend/s3/workers/limits.js';
import { Messages } from '../../../../src/frontend/s3/workers/messages.js';
import { WorkerProcess, SILENT_CHECKS_AT_START } from '../../../../src/frontend/s3/workers/worker-process.js';
import { ManualClock } from '../../../data/disk/manual-clock.js';
import type { Test } from '../../../engine/namespace/fixture.js';
import { BucketRig } from '../../../engine/objects/fixture.js';

async function spawn(t: Test): Promise<{ worker: WorkerProcess; far: Socket; clock: ManualClock }> {
  const { store } = await BucketRig.open(t);
  const clock = new ManualClock();
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const socket = connect((server.address() as AddressInfo).port, '127.0.0.1');
  const [far] = (await once(server, 'connection')) as [Socket];
  server.close();
  const child = { pid: 0, socket, exited: once(far, 'close').then(() => 'SIGKILL'), kill: () => void far.destroy() };
  const descriptors = { listener: -1, tables: -1 };
  const worker = await WorkerProcess.spawn({
    store,
    clock,
    log: () => undefined,
    launch: async () => child,
    generation: () => 0,
    ...descriptors,
  });
  return { worker, far, clock };
}

t.test('a worker whose message cannot be decoded is killed and released', async (t) => {
  const { worker, far } = await spawn(t);
  new Messages(far).send(Buffer.from('another protocol'));
  await worker.released;
  t.ok(far.destroyed);
});

t.test('so is one that hangs while it starts', async (t) => {
  const { worker, far, clock } = await spawn(t);
  await clock.advance(SILENT_CHECKS_AT_START * SILENCE_CHECK_MS);
  t.notOk(far.destroyed);
  await clock.advance(SILENCE_CHECK_MS);
  await worker.released;
  t.equal(await worker.exited, 'it did not respond');
});

t.test('and one that hangs while it closes', async (t) => {
  const { worker, clock } = await spawn(t);
  await Promise.all([worker.close(0, 1000), clock.advance(1000)]);
  t.equal(await worker.exited, 'it did not close in time');
});
