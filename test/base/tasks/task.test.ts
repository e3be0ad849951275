/** A task backs off, loses no request for a step, obeys the gate, and reports only what has succeeded as a success. */
import t from 'tap';
import { OperatingError } from '../../../src/base/errors.js';
import { Supervisor } from '../../../src/base/tasks/supervisor.js';
import type { TaskGate, TaskSpec } from '../../../src/base/tasks/task.js';
import { ManualClock } from '../../data/disk/manual-clock.js';

const broken = new OperatingError('EIO', 'broken');

function rig(spec: Partial<TaskSpec>, gate?: TaskGate) {
  const clock = new ManualClock();
  const starts: number[] = [];
  const lines: string[] = [];
  const tasks = new Supervisor({ clock, gate, log: (_level, message) => lines.push(message) });
  const step = async (isRetry: boolean) => {
    starts.push(clock.monotonicMs());
    await spec.step?.(isRetry);
  };
  return { clock, starts, lines, tasks, task: tasks.add({ name: 'a', what: 'work', effect: 'writes', ...spec, step }) };
}

t.test('the pause doubles after each failure, which is logged once, and a success resets it', async (t) => {
  const retries: boolean[] = [];
  const step = async (isRetry: boolean) => retries.push(isRetry) <= 2 && Promise.reject(broken);
  const { clock, starts, lines, task } = rig({ everyMs: 100, retry: { firstMs: 200, maxMs: 1000 }, step });
  task.start();
  await clock.advance(400);
  t.match(task.status(), { state: 'failing', reason: 'broken', succeededAt: undefined });
  task.wake(1);
  await clock.advance(450);
  await task.stop();
  await clock.advance(1000);
  t.same(
    [starts, retries],
    [
      [100, 300, 700, 800],
      [false, true, true, false],
    ],
  );
  t.same([lines, task.failure, task.status().state], [['work failed: broken'], undefined, 'stopped']);
});

t.test('requests during a step cause one more step', async (t) => {
  const { clock, starts, task } = rig({ step: (): Promise<void> => clock.sleep(100) });
  for (let count = 0; count < 3; count++) {
    task.run();
    await Promise.resolve();
    await clock.advance(10);
  }
  await clock.advance(1000);
  t.same(starts, [0, 100]);
});

t.test('a held task takes its step when the gate opens', async (t) => {
  let refusal: OperatingError | undefined = new OperatingError('EROFS', 'read-only');
  const { clock, starts, task, tasks } = rig({}, { refusal: () => refusal });
  task.run();
  await t.rejects(task.settled(), { code: 'EROFS' });
  await clock.advance(5000);
  t.same([starts, task.status().state, tasks.failing()], [[], 'held', []]);
  refusal = undefined;
  await clock.advance(5000);
  t.equal(starts.length, 1);
});

t.test('a step that an outage has cut short does not take its long pause', async (t) => {
  let refusal: OperatingError | undefined;
  const step = async (isRetry: boolean): Promise<void> => {
    if (isRetry) return;
    refusal = new OperatingError('EROFS', 'read-only');
    throw refusal;
  };
  const { clock, task } = rig({ retry: { firstMs: 600_000, maxMs: 600_000 }, step }, { refusal: () => refusal });
  task.start(1);
  await clock.advance(5000);
  t.ok(task.failure);
  refusal = undefined;
  await clock.advance(5000);
  t.equal(task.failure, undefined);
});

t.test('cleanup that fails is repeated, and holds up no other', async (t) => {
  const { clock, tasks } = rig({});
  const failuresLeft = { slow: 3, quick: 1 };
  for (const name of ['slow', 'quick'] as const) {
    await tasks.finish(async () => failuresLeft[name]-- > 0 && Promise.reject(broken));
  }
  await clock.advance(1500);
  t.same([failuresLeft, tasks.failing().length], [{ slow: 1, quick: -1 }, 1]);
  await clock.advance(60_000);
  t.same([failuresLeft, tasks.failing()], [{ slow: -1, quick: -1 }, []]);
});
