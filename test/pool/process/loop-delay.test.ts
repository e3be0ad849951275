/** Tests that the event-loop meter misses no tick, and distinguishes work from waiting and from sleep. */
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import t from 'tap';
import { loopDelay, measureLoop, STALL_MS, type LoopDelay } from '../../../src/pool/process/loop-delay.js';

const TURNS = 5;
const LONG_MS = 2 * STALL_MS;

async function measured(turn: () => void): Promise<LoopDelay> {
  measureLoop();
  for (let n = 0; n < TURNS; n++) {
    await sleep(LONG_MS);
    turn();
  }
  await sleep(LONG_MS);
  return loopDelay();
}

/** Processor time of this thread: utime and stime of proc_pid_stat(5), in hundredths of a second. */
function workedMs(): number {
  const fields = readFileSync('/proc/thread-self/stat', 'utf8')
    .replace(/^.*\) /, '')
    .split(' ');
  return (Number(fields[11]) + Number(fields[12])) * 10;
}

t.test('every event-loop tick that works for long is a stall by its own work', async (t) => {
  const { stalls, ownStalls, buckets, max } = await measured(() => {
    const end = workedMs() + 2 * LONG_MS;
    while (workedMs() < end);
  });
  t.ok(stalls >= TURNS && ownStalls >= TURNS, `${stalls} and ${ownStalls}`);
  t.equal(buckets.length, 33 - Math.clz32(max), 'the longest is in the last bucket');
});

t.test('a tick that waits is no work', async (t) => {
  const { stalls, ownStalls } = await measured(() =>
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, LONG_MS),
  );
  t.ok(stalls >= TURNS && ownStalls < TURNS, `${stalls} and ${ownStalls}`);
});

t.test('sleep between ticks is neither', async (t) => {
  const { count, stalls } = await measured(() => undefined);
  t.ok(count >= TURNS && stalls < TURNS, `${stalls} of ${count}`);
});
