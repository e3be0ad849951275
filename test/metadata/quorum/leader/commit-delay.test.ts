/** Tests when a flush waits to group more commits, and for how long. The clock advances only when a test moves it. */
import t from 'tap';
import type { QuorumLog } from '../../../../src/metadata/quorum/api/quorum-log.js';
import { COMMIT_DELAY_MS } from '../../../../src/metadata/quorum/leader/leading-log.js';
import { put, quiet, World } from '../world.js';

async function opened(): Promise<{ world: World; log: QuorumLog }> {
  const world = await World.fresh(5);
  const { log } = await world.open({ options: { commitDelayMs: COMMIT_DELAY_MS } });
  await quiet();
  return { world, log };
}

/** So many write, and then all of them sync. */
function sync(log: QuorumLog, writers: number): Promise<unknown> {
  const positions = Array.from({ length: writers }, () => put(log, 'a'));
  return Promise.all(positions.map((position) => log.durable(position)));
}

async function isFlushed(log: QuorumLog): Promise<boolean> {
  await quiet();
  return log.durablePosition === log.head.position;
}

async function afterEight(): ReturnType<typeof opened> {
  const { world, log } = await opened();
  await sync(log, 8);
  await quiet();
  return { world, log };
}

void t.test('one or two writers never wait', async (t) => {
  const { log } = await opened();
  for (const writers of [1, 1, 2, 2, 1]) {
    const synced = sync(log, writers);
    t.ok(await isFlushed(log), `${writers}`);
    await synced;
  }
  await log.close();
});

void t.test('after eight, the next flush begins with the sixth', async (t) => {
  const { log } = await afterEight();
  const before = log.head.position;
  const waiting: Promise<unknown>[] = [];
  for (let writer = 1; writer <= 6; writer++) {
    waiting.push(sync(log, 1));
    t.equal(await isFlushed(log), writer === 6);
  }
  await Promise.all(waiting);
  t.equal(log.head.position, before + 7, 'one barrier for all');
  await log.close();
});

void t.test('a single remaining caller waits once, for the delay', async (t) => {
  const { world, log } = await afterEight();
  const first = sync(log, 1);
  t.notOk(await isFlushed(log));
  world.clock.advance(COMMIT_DELAY_MS);
  t.ok(await isFlushed(log));
  const second = sync(log, 1);
  t.ok(await isFlushed(log));
  await Promise.all([first, second, log.close()]);
});

void t.test('a close does not wait for it, and makes durable what did', async (t) => {
  const { world, log } = await afterEight();
  await Promise.all([sync(log, 1), log.close()]);
  world.crash(true, () => () => false);
  const { log: again } = await world.open();
  t.equal(world.working.state.data.length, 9);
  await again.close();
});
