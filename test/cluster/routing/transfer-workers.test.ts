/** A node starts its transfer workers when it needs them, and replaces one that dies or hangs. */
import { once } from 'node:events';
import { join } from 'node:path';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { systemClock } from '../../../src/base/async/clock.js';
import {
  TransferWorkers,
  TRANSFER_PAUSE_MS,
  TRANSFER_WORKER_IDLE_MS,
} from '../../../src/cluster/routing/transfer-workers.js';
import { channelOver, type TransferCalls } from '../../../src/frontend/s3/direct/protocol.js';
import { SILENCE_CHECK_MS } from '../../../src/frontend/s3/workers/limits.js';
import type { LaunchedWorker } from '../../../src/frontend/s3/workers/supervised-worker.js';
import { launchWorker } from '../../../src/pool/process/launch-worker.js';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { ManualClock } from '../../data/disk/manual-clock.js';

t.test('transfer workers', async (t) => {
  const folder = await mkdtemp(join(tmpdir(), 'ostraka-'));
  const clock = new ManualClock();
  const children: LaunchedWorker[] = [];
  const logged: string[] = [];
  const workers = new TransferWorkers({
    workersMax: 1,
    leads: (partition) => partition === 1,
    socketOf: (number) => join(folder, `${number}`),
    launch: async (listener) => (children[children.length] = await launchWorker('transfer', 'test', [listener])),
    clock,
    log: (_level, message) => logged.push(message),
  });
  t.teardown(() => workers.close().then(() => rm(folder, { recursive: true })));
  t.same([workers.offers(0), workers.offers(1), children.length], [true, false, 0]);
  const nothing = { start: 0, end: 0, sealed: undefined };
  for (const [signal, cause] of [
    ['SIGKILL', 'SIGKILL'],
    ['SIGSTOP', 'it did not respond'],
  ] as const) {
    const { control, body } = await workers.open(0);
    const channel = channelOver<TransferCalls>(control, systemClock);
    t.ok(await channel.call('download', nothing));
    process.kill(must(children.at(-1), 'a worker runs').pid, signal);
    for (; logged.length === 0; await systemClock.sleep(5)) {
      if (signal === 'SIGSTOP') await clock.advance(SILENCE_CHECK_MS);
    }
    const lastLine = logged.pop();
    t.match(lastLine, cause);
    await t.rejects(channel.call('download', nothing), { code: 'ECONNRESET' });
    body.destroy();
    t.notOk(workers.offers(0));
    await clock.advance(TRANSFER_PAUSE_MS);
    t.ok(workers.offers(0));
  }

  const { control, body } = await workers.open(0);
  body.destroy();
  await once(control.destroy(), 'close');
  const monotonicMs = clock.monotonicMs.bind(clock);
  clock.monotonicMs = () => monotonicMs() + TRANSFER_WORKER_IDLE_MS;
  await clock.advance(SILENCE_CHECK_MS);
  await must(children.at(-1), 'a worker ran').exited;
  t.same([logged, workers.offers(0)], [[], true], 'an idle worker ends, which is no failure');
});
