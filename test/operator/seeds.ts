/** Runs a history as a test. */
import type { Test } from 'tap';
import { run } from './driver.js';
import { historyOf } from './history.js';

/** @param count the default is every action once */
export async function testSeed(t: Pick<Test, 'test'>, seed: number, count?: number): Promise<void> {
  const history = historyOf(seed, count);
  await t.test(`the ${history.steps.length} commands of seed ${seed} keep their claims`, async (test) => {
    const { error, steps } = await run(history, { log: (line) => test.comment(line) });
    test.error(error, `npm run operate -- --seed ${seed} --steps ${steps}`);
  });
}
