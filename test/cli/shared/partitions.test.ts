/** A command that runs for one partition after another ends with the worst of their exit codes. */
import t from 'tap';
import type { Context } from '../../../src/cli/shared/context.js';
import { runInPartitions } from '../../../src/cli/shared/partitions.js';

const nothing = (): undefined => undefined;
const output = { filtered: () => output, endProgress: nothing, result: nothing };

t.test('the exit code', async (t) => {
  for (const [codes, expected] of [
    [[7, 0], 7],
    [[7, 8], 7],
    [[8, 7], 7],
    [[8, 0], 8],
    [[0, 0], 0],
  ] as const) {
    await runInPartitions(
      { output } as unknown as Context,
      'each',
      ['0', '1'],
      async (pool) => void (process.exitCode = codes[Number(pool)]),
    );
    const found = process.exitCode;
    process.exitCode = undefined;
    t.equal(found, expected, codes.join());
  }
});
