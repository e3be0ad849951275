/** Tests how the scheduler shares event-loop ticks between waiting requests and arriving connections. */
import t from 'tap';
import { STARTS_PER_TICK } from '../../../../src/frontend/s3/overload/limits.js';
import { Scheduler, ACCEPTING_TICKS_MAX } from '../../../../src/frontend/s3/overload/scheduler.js';

t.test('arriving connections get short ticks, but do not starve requests', async (t) => {
  let endTick = (): void => undefined;
  const scheduler = new Scheduler({ yield: () => new Promise((resolve) => (endTick = resolve)) });
  let started = 0;
  for (let count = 0; count < 10 * STARTS_PER_TICK; count++) void scheduler.take('key')?.then(() => started++);
  const startsOfTick = async (accepts: boolean): Promise<number> => {
    started = 0;
    if (accepts) scheduler.accepted();
    endTick();
    await new Promise(setImmediate);
    return started;
  };
  t.strictSame(
    [await startsOfTick(false), await startsOfTick(true), await startsOfTick(false)],
    [STARTS_PER_TICK, 0, STARTS_PER_TICK],
  );
  const starts: number[] = [];
  for (let tick = 0; tick <= ACCEPTING_TICKS_MAX; tick++) starts.push(await startsOfTick(true));
  t.strictSame(starts, [...Array<number>(ACCEPTING_TICKS_MAX).fill(0), STARTS_PER_TICK]);
});
