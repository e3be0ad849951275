/**
 * Tests that the event loop keeps polling for short requests, and sleeps again when none arrive. An idle FIFO stands in
 * for the kernel.
 */
import { openSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { FuseChannel } from '../../../src/base/native/native-fuse.js';
import { run } from '../../support/run.js';

/**
 * Prints the first state, R or S, in which its parent's main thread stays for twenty samples in a row. Its first line
 * causes an event-loop tick, because the tick before it had new pipes to watch.
 */
const WATCH = `
sleep 0.1
echo
while [ "$count" != 20 ]; do
  sleep 0.01
  state=$(sed -n 's/^State:.\\(.\\).*/\\1/p' /proc/$PPID/status)
  if [ "$state" = "$last" ] && [ "$state" != D ]; then count=$((count + 1)); else count=0 last=$state; fi
done
printf %s "$state"`;

const sleeps = async (): Promise<boolean> => (await run('sh', ['-c', WATCH])).stdout.trim() === 'S';

async function openChannel(t: Test, lingerMicroseconds: number): Promise<FuseChannel> {
  const folder = await mkdtemp(join(tmpdir(), 'ostraka-linger-'));
  t.teardown(() => rm(folder, { recursive: true }));
  await run('mkfifo', [join(folder, 'kernel')]);
  const channel = new FuseChannel({
    fd: openSync(join(folder, 'kernel'), 'r+'),
    requestBytesMax: 8192,
    batchRequests: 1,
    batchBytes: 8192,
    outboxBytes: 4096,
    spinMicroseconds: 100,
    tickMicroseconds: 1000,
    lingerMicroseconds,
    busyWord: undefined,
    onBatch: () => undefined,
    onGone: () => undefined,
  });
  t.teardown(() => {
    channel.close();
  });
  return channel;
}

t.test('awake while a reply is awaited, and other requests are received', async (t) => {
  const channel = await openChannel(t, 60_000_000);
  t.ok(await sleeps(), 'not before');
  channel.awaitsBrief = true;
  t.notOk(await sleeps());
  channel.awaitsBrief = false;
  channel.flush();
  t.ok(await sleeps(), 'nor after the reply');
});

t.test('a disk that takes longer is slept for', async (t) => {
  const channel = await openChannel(t, 1000);
  channel.awaitsBrief = true;
  t.ok(await sleeps());
});
